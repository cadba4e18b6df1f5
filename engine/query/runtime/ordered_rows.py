"""Operators over rows that arrive in order. Each reads little more than its reader asks for."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cmp_to_key, partial
from heapq import merge
from itertools import chain, groupby, islice
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.query.ir.plan import RangeAccess
from exdbsql.engine.query.runtime.ordering import Key, first_rows, sorted_rows
from exdbsql.schema.threads.preemption import yielding

_FIRST_ROWS: Final = 128
_FIRST_PREFIX: Final = 32


def sorted_on_demand(rows: Sequence[Row], keys: Sequence[Key]) -> Iterator[Row]:
    """The rows in order. All of them are sorted only if the reader goes beyond the first ones."""
    yield from first_rows(rows, _FIRST_ROWS, keys)
    if len(rows) > _FIRST_ROWS:
        yield from islice(sorted_rows(rows, keys), _FIRST_ROWS, None)


def sorted_incrementally(rows: Iterable[Row], keys: Sequence[Key], presorted: int) -> Iterator[Row]:
    """Sort rows that are ordered by the first `presorted` keys, one run of ties at a time."""
    runs, rest = groupby(yielding(rows), itemgetter(*[key[0] for key in keys[:presorted]])), keys[presorted:]
    return chain.from_iterable(sorted_rows(list(run), rest) for _, run in runs)


def merged(keys: Sequence[Key], sources: Iterable[Iterable[Row]]) -> Iterable[Row]:
    """The rows of several sources that are ordered by `keys`, in that order."""
    return yielding(merge(*sources, key=cmp_to_key(partial(_compare, keys))))


def merged_ranges(index: Index, access: RangeAccess, items: bool, ranges: Iterable[Iterable[Any]]) -> Iterable[Any]:
    """The rows, or items, of the ordered ranges behind several prefixes, in the order of the other key parts."""
    key = range_order(index, access)
    return yielding(merge(*yielding(ranges), key=(lambda item: key(item[1])) if items else key))


def range_order(index: Index, access: RangeAccess) -> Callable[[Row], Any]:
    """The sort key by which an ordered range returns its rows."""
    order, first, keys = index.order, len(access.prefix), []
    for at in range(first, order.width):
        descending = order.descending[at] != access.reverse
        nulls_are_low = order.nulls[at].is_low != (access.nulls_swapped and at == first)
        keys.append((at, descending, nulls_are_low != descending))
    comparable, value_of = cmp_to_key(partial(_compare, keys)), index.value_of
    return (lambda row: comparable(value_of(row))) if order.width > 1 else lambda row: comparable((value_of(row),))


def _compare(keys: Sequence[Key], left: Row, right: Row) -> int:
    for at, descending, nulls_first in keys:
        a, b = left[at], right[at]
        if a == b:
            continue
        if a is None or b is None:
            return -1 if (a is None) is nulls_first else 1
        return 1 if (a < b) is descending else -1
    return 0


def growing_prefixes(pairs: Iterable[tuple[Any, Any]], *offsets: int | None) -> Iterator[tuple[list[Any], int, int]]:
    """Yield (rows, start, stop) for ever longer prefixes of (key, row) pairs. The slices cover each row once.

    Prefixes and slices end only where the key changes. Except at the end, a slice is followed by at least as many rows
    as the largest offset. Prefixes double, so that processing each one whole takes linear time in total.
    """
    ahead = max((abs(offset or 0) for offset in offsets), default=0)
    rows: list[Any] = []
    start = stop = 0
    for _, run in groupby(yielding(pairs), itemgetter(0)):
        rows += map(itemgetter(1), run)
        if stop == start and len(rows) >= max(_FIRST_PREFIX, 2 * start):
            stop = len(rows)
        if stop > start and len(rows) >= stop + ahead:
            yield rows, start, stop
            start = stop
    yield rows, start, len(rows)
