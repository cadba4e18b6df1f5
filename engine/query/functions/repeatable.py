"""Volatile functions whose results stay the same when the session runs their statement again."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema.types.sql_types import SqlType

_RESULTS: Final = 1 - 2**63
"""The key of these results among a statement's recorded values. No sequence has this ID."""


def repeatable(name: str, args: tuple[SqlType, ...], result: SqlType, function: Callable[..., Any]) -> Function:
    """A volatile overload that calls `function`. A replay needs the results that the client has already seen."""

    def call(transaction: Any, *values: Any) -> Any:
        if transaction is None:
            return function(*values)
        session = transaction.given_values
        record = next(session.former.get(_RESULTS, iter(())), None)
        if record is None or record[0] != (name, values):
            record = (name, values), function(*values)
        if session.statement is not None:
            session.statement.setdefault(_RESULTS, []).append(record)
        return record[1]

    slots = "".join(f", {{{i}}}" for i in range(len(args)))
    return Function(name, args, result, f"called(txn{slots})", names=(("called", call),), volatility="volatile")
