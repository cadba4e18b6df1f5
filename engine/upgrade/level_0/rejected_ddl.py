"""Finds the DDL that level 0 logs and then rejects. The names are the subjects of error messages."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from exdbsql.engine.upgrade.level_1.renames import type_references
from exdbsql.schema.changes.alter_changes import alter_table
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.tokens import Token, TokenKind, tokenize
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements.ddl_actions import DropColumn, SetType
from exdbsql.schema.model.statements.ddl_statements import (
    AlterTable,
    AlterType,
    CommentOn,
    CreateIndex,
    CreateTable,
    CreateView,
    DdlStatement,
    RenameType,
)
from exdbsql.schema.model.table_rules import has_unique_key, index_expressions

_EXPRESSIONS: Final = {
    "regclass in a sequence function": r" (nextval|currval|setval) \( (cast \( )?(\S+|\( \S+ :: text \)) (:: regclass|as regclass \)) [,)]",
    "the type bpchar without a length": r" :: bpchar (?!\()| cast \([^()]* as bpchar \)",
    "a precision for the current time": r" (current_timestamp|localtimestamp|localtime) \( \d",
    "the function date()": r"(^|[-+(,=<>]| (select|where|and|or|by|on|when|then|else)) date \((?![^()]*\) as (\(|not |materialized ))",
    "a pattern escape function": r"[~*(,] (like_escape|similar_to_escape) \(",
    "a national character constant": r" N' ",
    "the operator @": r"(?<![@^]) @ (?![@?])",
}
"""Patterns over an expression's tokens, which are separated by spaces. A quote stands for a string or a quoted name."""

_QUALIFIED_RENAME: Final = "renaming a type that a definition names with its schema"


def new_definition(statement: DdlStatement, before: Dictionary) -> str | None:
    """A feature that level 0 parses and writes to the log, but rejects when it applies the entry.

    Such an entry must fail in every version, also when an old log is replayed. For the same reason, this function
    must never name a statement that level 0 accepts.
    """
    try:
        after = before.with_ddl(statement)
    except Error:
        return None
    if after is before:
        return None
    expressions: set[str] = set()
    match statement:
        case CommentOn(key) if key.kind == "COLUMN" and key.name in after.views:
            return "a comment on a column of a view"
        case CommentOn(key) if key.kind == "INDEX" and key.name not in after.indexes:
            return "a comment on the index of a constraint"
        case AlterType(name, RenameType()) if _rename_fails_at_level_0(name, before):
            return _QUALIFIED_RENAME
        case AlterTable() if _drops_last_column(statement, before):
            return "a table without columns"
        case CreateView(view):
            expressions = {view.query}
        case CreateIndex(index):
            expressions = {text for text, _ in index_expressions(index)}
        case CreateTable(Table(name=name)) | AlterTable(name) if name in after.tables:
            table = after.tables[name]
            if not all(has_unique_key(after.tables[key.parent], key.parent_columns) for key in table.foreign_keys):
                return "a foreign key to a unique index"
            expressions = set(_expressions_of(table))
            if isinstance(statement, AlterTable):
                expressions -= set(_expressions_of(before.tables[name]))
                expressions.update(a.using for a in statement.actions if isinstance(a, SetType) and a.using)
    shapes = [f" {' '.join(_shape(text, token) for token in tokenize(text))} " for text in expressions]
    return next((name for name, form in _EXPRESSIONS.items() if any(re.search(form, s) for s in shapes)), None)


def _drops_last_column(statement: AlterTable, before: Dictionary) -> bool:
    """Whether the table has no columns after one of the actions."""
    return any(
        not alter_table(before, replace(statement, actions=statement.actions[:count])).tables[statement.name].columns
        for count, action in enumerate(statement.actions, 1)
        if isinstance(action, DropColumn)
    )


def _rename_fails_at_level_0(name: str, before: Dictionary) -> bool:
    """Level 0 does not rename ``public.name``. It notices that in views and in the tables that the rename changes."""
    texts = [view.query for view in before.views.values()]
    for table in before.tables.values():
        has_column = any((column.type.element or column.type) == before.types[name] for column in table.columns)
        if has_column or not all(_qualifications(_expressions_of(table), name)):
            texts += _with_index_expressions(table, before)
    return any(_qualifications(texts, name))


def _qualifications(texts: Iterable[str], name: str) -> list[bool]:
    return [qualified for text in texts for _, qualified in type_references(text, name)]


def _with_index_expressions(table: Table, dictionary: Dictionary) -> list[str]:
    indexes = [index for index in dictionary.indexes.values() if index.table == table.name]
    return [*_expressions_of(table), *(text for index in indexes for text, _ in index_expressions(index))]


def _expressions_of(table: Table) -> Iterator[str]:
    yield from (check.expression for check in table.checks)
    yield from (text for column in table.columns for text in (column.default, column.generated) if text)


def _shape(text: str, token: Token) -> str:
    if token.kind is TokenKind.STRING and text[token.start] in "nN":
        return "N'"
    return {TokenKind.STRING: "'", TokenKind.QUOTED_NAME: '"'}.get(token.kind, token.value)
