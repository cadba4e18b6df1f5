"""Detects DDL whose result depends on the version of :mod:`exdbsql.schema.base.coercion_rules`."""

import re
from typing import Final

from exdbsql.engine.query.binder.definitions import binds_differently, is_corrected
from exdbsql.schema.errors import Error
from exdbsql.schema.model.ddl_actions import AddColumn, SetType
from exdbsql.schema.model.ddl_statements import AlterTable, AlterType, CreateIndex, DdlStatement
from exdbsql.schema.model.dictionary import Dictionary

_PLAIN_CONSTANT: Final = re.compile(r"-?\d+|true|false|null|'\w*'", re.IGNORECASE)


def evaluates_stored_rows(statement: DdlStatement, before: Dictionary) -> bool:
    """Whether each node may evaluate an expression or a cast for stored rows, where some values give other results."""
    match statement:
        case CreateIndex(index):
            return not index.is_plain
        case AlterType():
            return any(_has_expressions(name, before) for name in before.tables)
        case AlterTable(name):
            try:
                after = before.with_ddl(statement)
            except Error:
                return False
            return (name in after.tables and _has_expressions(name, after)) or any(
                isinstance(action, SetType)
                or (isinstance(action, AddColumn) and not _PLAIN_CONSTANT.fullmatch(action.column.default or "null"))
                for action in statement.actions
            )
    return False


def _has_expressions(name: str, dictionary: Dictionary) -> bool:
    table = dictionary.tables[name]
    return (
        bool(table.checks)
        or any(column.generated for column in table.columns)
        or not all(index.is_plain for index in dictionary.indexes_of(name))
    )


def corrected_feature(statement: DdlStatement, before: Dictionary) -> str | None:
    """Name a statement that evaluates such an expression over stored rows, on which nodes of the two versions disagree."""
    if not isinstance(statement, (CreateIndex, AlterTable)):
        return None
    try:
        after = before.with_ddl(statement)
    except Error:
        return None
    differs = False
    match statement:
        case CreateIndex(index) if after is not before:
            differs = index.unique and is_corrected(after.tables[index.table], index, after)
        case AlterTable(name) if name in after.tables and name in before.tables:
            table = after.tables[name]
            texts = [check.expression for check in table.checks] + [c.generated for c in table.columns if c.generated]
            using = [action.using for action in statement.actions if isinstance(action, SetType) and action.using]
            differs = (
                any(binds_differently(text, table, after) for text in texts)
                or any(binds_differently(text, before.tables[name], before) for text in using)
                or any(index.unique and is_corrected(table, index, after) for index in after.indexes_of(name))
            )
    return "a definition with an expression that older nodes evaluate differently" if differs else None
