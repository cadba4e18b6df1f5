"""Runs the row work of a DDL statement in short slices, and reports its progress."""

from collections.abc import Collection, Iterator
from itertools import islice
from typing import TYPE_CHECKING, TypeVar

from exdbsql.engine.mvcc.builds.slices import time_slices

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

T = TypeVar("T")


def in_slices(transaction: "Transaction", phase: str, items: Collection[T]) -> Iterator[list[T]]:
    """Divide items that do not change meanwhile. `execute_in_transaction` clears the report."""
    rest, pacing = iter(items), transaction.pacing()
    for part in time_slices(len(items)):
        transaction.own_builds().progress = phase, part.start, len(items)
        yield list(islice(rest, part.stop - part.start))
        pacing.pause()
