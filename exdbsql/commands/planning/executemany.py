"""Executes one statement for many parameter rows.

A plain INSERT reads nothing, so a collector replaces the transaction and passes all rows to the engine in one batch. A
statement that needs more from the transaction (a SELECT, ON CONFLICT, UPDATE, DELETE) restarts and runs row by row. The
restart is safe because nothing has been written yet.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from exdbsql.engine.txn.transaction import Transaction

Run = Callable[[Any, tuple[Any, ...]], int]


class _NotBatchable(Exception):
    """The statement is no plain INSERT."""


class _Collector:
    """What a plain INSERT wants of a transaction."""

    def __init__(self, transaction: Transaction) -> None:
        self.sequences = transaction.sequences
        self.given_values = transaction.given_values
        self.now = transaction.now
        self.table: Any = None
        self.rows: list[tuple[Any, ...]] = []

    def insert(self, table: Any, row: tuple[Any, ...]) -> None:
        self.table = table
        self.rows.append(row)

    def insert_many(self, table: Any, rows: Sequence[tuple[Any, ...]]) -> None:
        self.table = table
        self.rows.extend(rows)

    def end_statement(self) -> None:
        """The statement ends when all rows are there."""

    def abort_statement(self) -> None:
        """Nothing has been written yet."""

    def __getattr__(self, name: str) -> Any:
        raise _NotBatchable(name)


def run_inserts(call: Run, transaction: Transaction, values: Iterable[tuple[Any, ...]]) -> int | None:
    """Run an INSERT for each tuple of values as one statement; how many rows, or None if it is no plain INSERT."""
    collector = _Collector(transaction)
    try:
        count = sum([call(collector, one) for one in values])
    except _NotBatchable:
        return None
    if not collector.rows:
        return 0
    try:
        transaction.insert_many(collector.table, collector.rows)
        transaction.end_statement()
    except BaseException:
        transaction.abort_statement()
        raise
    return count
