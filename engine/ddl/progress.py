"""Runs the row work of a DDL statement in short slices, and reports its progress."""

from collections.abc import Iterable, Iterator
from itertools import chain, islice
from sys import maxsize
from typing import TYPE_CHECKING

from exdbsql.schema.threads.jobs import step_ranges

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


def in_slices[T](transaction: Transaction, phase: str, items: Iterable[T], count: int) -> Iterator[Iterator[T]]:
    """Divide about `count` items. The caller exhausts each slice. `execute_in_transaction` clears the report."""
    rest, job = iter(items), transaction.own_builds().job
    for first, part in zip(rest, step_ranges(maxsize), strict=False):
        job.report(phase, part.start, max(count, part.start))
        yield chain((first,), islice(rest, part.stop - part.start - 1))
        job.pause()
