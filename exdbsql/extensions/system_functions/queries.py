"""Runs a query over the catalogs from within a function, with the caller's role and snapshot."""

from collections.abc import Sequence
from typing import Any

from exdbsql.engine.routines.inputs import Parameters
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.sql_types import SqlType

Rows = list[tuple[Any, ...]]


def query_rows(sql: str, types: Sequence[SqlType], transaction: Any, *values: object) -> Rows:
    """The rows of a query whose parameters have these types."""
    host, rows = transaction and transaction.given_values.host, Rows()
    if host is None:
        raise NotSupportedError("system information is not available in this context")

    def run(transaction: Any) -> None:
        statement = host.prepare(sql, Parameters(types), read_only=True, is_dynamic=True)
        rows.extend(statement.run(transaction, tuple(values[one.key.position] for one in statement.uses)))

    host.in_series(transaction, run)
    return rows


def query_value(sql: str, types: Sequence[SqlType], transaction: Any, *values: object) -> Any:
    """The first value of `query_rows`, or None."""
    rows = query_rows(sql, types, transaction, *values)
    return rows[0][0] if rows else None
