"""Runs the row work of a DDL statement in short slices, and reports its progress."""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from sys import maxsize
from typing import TYPE_CHECKING, TypeVar

from exdbsql.engine.mvcc.builds.slices import time_slices

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

T = TypeVar("T")


def in_slices(transaction: "Transaction", phase: str, items: Iterable[T], count: int) -> Iterator[Iterator[T]]:
    """Divide about `count` items. The caller exhausts each slice. `execute_in_transaction` clears the report."""
    rest, pacing = iter(items), transaction.pacing()
    for first, part in zip(rest, time_slices(maxsize), strict=False):
        transaction.own_builds().progress = phase, part.start, max(count, part.start)
        yield chain((first,), islice(rest, part.stop - part.start - 1))
        pacing.pause()
