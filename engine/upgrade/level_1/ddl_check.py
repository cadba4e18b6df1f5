"""Refuses the DDL statements that level 1 cannot parse."""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.upgrade import allow_list
from exdbsql.engine.upgrade.level_1.skipped_clauses import without_skipped_clauses
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.ddl import alter, constraints, parser
from exdbsql.schema.lexer.tokens import Token, TokenKind, tokenize
from exdbsql.schema.model import table_rules
from exdbsql.schema.model.objects.table import BUILT_IN_METHODS, IndexDef
from exdbsql.schema.model.statements.ddl_actions import AddColumn, AddConstraint, SetType
from exdbsql.schema.model.statements.ddl_statements import (
    AccessChange,
    AlterIndex,
    AlterTable,
    AlterType,
    CreateDatabase,
    CreateIndex,
    CreateTable,
    CreateView,
    DdlStatement,
    NoEffect,
)
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.types import type_names
from exdbsql.schema.types.nested_types import user_types
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.utility_reader import UtilityReader

_FORMS: Final = {
    "ONLY with parentheses": r"(alter table (if exists )?|create (unique )?index [^(]*\bon )only \(",
    "* after the name of a table": r"(alter table (if exists )?|create (unique )?index [^(]*\bon )\S+ (\. \S+ )*\*",
    "ALTER SEQUENCE ... SET LOGGED": r"alter sequence .* set (un)?logged$",
    "ALTER DEFAULT PRIVILEGES for functions": r"(as role .*)?alter default privileges .* on (functions|routines) ",
    "CREATE RECURSIVE VIEW": r"create (or replace )?(\w+ ){0,2}recursive view ",
    "an operator outside pg_catalog": r".*\boperator \( (?!pg_catalog )\S+ \. [^\w']",
    "this form of NOT NULL": r"(create (\w+ ){0,2}|alter )table .*(not null no inherit"
    r"|(\(|,|\badd) (constraint \S+ )?not null (?!(is|not)null )[\w']+($| [,)]| no inherit| not valid))",
    "ALTER EXTENSION": r"alter extension ",
    "this form of CREATE EXTENSION": r"create extension (?!(if not exists plpgsql( with schema pg_catalog)?"
    r"|if not exists pg_stat_statements( with schema public)?|pg_stat_statements)$)",
}
"""Spellings that leave no trace in the parsed statement, as patterns for the beginning of its `shape`."""


def shape(tokens: list[Token]) -> str:
    """The words and symbols, separated by spaces. A quote stands for any other token."""
    return " ".join(token.value if token.kind in (TokenKind.WORD, TokenKind.SYMBOL) else "'" for token in tokens)


@LEVEL_1.replaces(parser.read_ddl)
def _read_ddl(current: AnyFunction, reader: UtilityReader) -> DdlStatement:
    start = reader.start
    statement = without_skipped_clauses(current(reader))
    if isinstance(statement, AlterIndex) and statement.options:
        return NoEffect("ALTER INDEX", None if statement.if_exists else statement.name)
    text = reader.slice(start, reader.end)
    if isinstance(statement, CreateIndex):
        if statement.index.method not in BUILT_IN_METHODS:
            LEVEL_1.refuse(f"the index method {statement.index.method}")
        statement = replace(statement, index=statement.index.as_btree())
    if isinstance(statement, CreateDatabase) and statement.template in ("template0", "template1"):
        statement = replace(statement, template=None)  # Both were empty.
    for part in _parts(statement):
        kind = getattr(part, "type", None)
        if isinstance(kind, SqlType) and any(one.is_composite for one in user_types(kind)):
            LEVEL_1.refuse("a composite type")
        if (unknown := allow_list.unknown_part(part, allow_list.DDL)) is not None:
            LEVEL_1.refuse(unknown)
    tokens = tokenize(text)
    words = shape(tokens)
    for feature, form in _FORMS.items():
        if re.match(form, words):
            LEVEL_1.refuse(feature)
    if isinstance(statement, AlterTable) and any(isinstance(a, SetType) and a.using for a in statement.actions):
        for using in _using_expressions(text, tokens):
            if canonical_text(using, statement.name) != canonical_text(using, ""):
                LEVEL_1.refuse("a qualified column in USING")
    return statement


def _parts(part: Any) -> Iterator[Any]:
    yield part
    below: tuple[Any, ...] = ()
    match part:
        case AlterTable():
            below = part.actions
        case AlterType() | AccessChange():
            below = (part.action,)
        case CreateTable(table):
            below = (table, *table.columns, *table.uniques, *table.checks, *table.foreign_keys)
        case CreateIndex(index):
            below = (index, *index.columns)
        case CreateView(view):
            below = (view,)
        case AddColumn():
            below = (part.column, *part.constraints)
        case AddConstraint():
            below = (part.constraint,)
    for one in below:
        yield from _parts(one)


def _using_expressions(text: str, tokens: list[Token]) -> Iterator[str]:
    depth, start = 0, None
    for token in tokens:
        depth += token.is_symbol("(", "[") - token.is_symbol(")", "]")
        if depth == 0 and token.is_word("using"):
            start = token.end
        elif depth == 0 and token.is_symbol(",") and start is not None:
            yield text[start : token.start]
            start = None
    if start is not None:
        yield text[start:]


@LEVEL_1.replaces(table_rules.complete_index)
def _complete_index(current: AnyFunction, index: IndexDef, *others: Any) -> Any:
    """Level 1 has only btree indexes."""
    return current(index.as_btree().without_inert_collations(), *others)


@LEVEL_1.replaces(constraints.continues_expression)
def _continues_expression(current: AnyFunction, previous: Token | None, token: Token, following: Token | None) -> bool:
    if current(previous, token, following):
        LEVEL_1.refuse(f"{token.value.upper()} outside parentheses in this expression")
    return False


@LEVEL_1.replaces(alter.skip_to_next_action)
def _skip_to_next_action(_: AnyFunction, reader: UtilityReader) -> tuple[int, int]:
    offsets = constraints.skip_expression(reader)
    if reader.next_is("collate"):
        LEVEL_1.refuse("COLLATE outside parentheses in this expression")
    return offsets


@LEVEL_1.replaces(type_names.read_plain_type)
def _read_plain_type(current: AnyFunction, reader: UtilityReader, token: Token) -> SqlType:
    if token.value == "char":  # Level 1 takes "char" for character.
        token = token._replace(kind=TokenKind.WORD)
    found: SqlType = current(reader, token)
    if found.is_array and token.value.startswith("_") and token.value[1:] in TYPES.by_short_name:
        LEVEL_1.refuse(f"the type name {token.value}")
    name = found.name
    is_named = token.value in TYPES.by_spelling or token.value == "time"
    if is_named and (name not in allow_list.TYPES or name in allow_list.EXPRESSION_ONLY_TYPES):
        LEVEL_1.refuse(f"the type {name}")
    return found
