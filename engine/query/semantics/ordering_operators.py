"""Checks the operator of ORDER BY ... USING. Each gives the order of its type without a collation."""

from typing import Final

from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import TEXT, SqlType

_TYPES: Final = {"~<~": ("text", "citext"), "#<#": ("hstore",), "*<": ("record",)}
"""The "less" operators of btree's classes other than <, and the types that they take."""


def check_ordering_operator(context: StatementContext, key: syntax.SortKey, kind: SqlType | None) -> None:
    """Raise an error unless the key's operator, if it has one, orders values of this type."""
    if key.using is None:
        return
    kind, types = kind or TEXT, _TYPES.get(key.using.replace(">", "<"))
    if types is None:
        raise context.error(key, f"operator {key.using} is not a valid ordering operator", sqlstate.WRONG_OBJECT_TYPE)
    if ("text" if kind.is_text else "record" if kind.is_record else kind.name) not in types:
        raise context.error(key, f"operator does not exist: {kind} {key.using} {kind}", sqlstate.UNDEFINED_FUNCTION)
    if kind.is_record:  # Its order is that of the bytes in PostgreSQL's files.
        raise context.unsupported(key, f"the operator {key.using}")
