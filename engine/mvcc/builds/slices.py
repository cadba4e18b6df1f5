"""Reads and sorts many rows in short steps.

Copying the keys of a table, growing a dict and a full garbage collection cannot be divided.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from itertools import islice
from sys import maxsize
from typing import Any, Final

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.derived_rows import Rows
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.threads.jobs import step_ranges
from exdbsql.schema.threads.steps import Steps

RUN_VALUES: Final = 4096
"""One call sorts about this many values."""

_SAMPLES_PER_RUN: Final = 32


def row_slices(rows: Rows) -> Iterator[tuple[list[Key], list[Row]]]:
    """Like `step_ranges`, for rows that may stream. No slice is larger than their batches."""
    sizes = (part.stop - part.start for part in step_ranges(maxsize))
    for batch in batches_of(rows):
        keys, values, left = iter(batch), iter(batch.values()), len(batch)
        while left > 0:
            left -= (size := next(sizes))
            yield list(islice(keys, size)), list(islice(values, size))


def sort_in_steps(
    values: list[Any], sort: Callable[[list[Any]], list[Any]], append: Callable[[list[Any]], None]
) -> Steps[None]:
    """Sort distinct values by regular sampling (Shi and Schaeffer, 1992).

    Args:
        values: in any order.
        sort: sorts a short list. Its results must be comparable with ``<``.
        append: receives the result in ascending parts.
    """
    if len(values) <= RUN_VALUES:
        append(sort(values))
        return
    runs, samples = [], []
    for start in range(0, len(values), RUN_VALUES):
        run = sort(values[start : start + RUN_VALUES])
        runs.append(run)
        samples += run[:: max(RUN_VALUES // _SAMPLES_PER_RUN, 1)]
        yield 0
    samples.sort()
    starts = [0] * len(runs)
    for splitter in (*samples[_SAMPLES_PER_RUN::_SAMPLES_PER_RUN], None):
        part = []
        for number, run in enumerate(runs):
            start = starts[number]
            if start < len(run) and (splitter is None or run[start] < splitter):
                end = starts[number] = len(run) if splitter is None else bisect_left(run, splitter, start)
                part += run[start:end]
        part.sort()
        append(part)
        yield 0
