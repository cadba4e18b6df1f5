"""Reads several ranges of one index, and unions of access paths."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, product
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.ir.plan import KeyTest, RangeAccess
from exdbsql.engine.query.runtime.key_intervals import (
    EVERYTHING,
    HIGHEST,
    NOT_NULL,
    NULL,
    Interval,
    intersection,
    intervals,
    point,
)
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.schema.threads.preemption import yielding

Part = tuple[Any, ...]
Box = dict[int, list[Interval]]
"""The values that one alternative allows, by key part."""
Span = tuple[Part, Interval | None]
"""The entries with a prefix, and with the next column in an interval if there is one."""

_COUNTED_SPANS: Final = 8
_MOST_SKIPS: Final = 256


def ranges(
    txn: Reads,
    index: Index | StoredTable,
    prefixes: Iterable[Part],
    low: Part,
    high: Part,
    low_inclusive: bool,
    high_inclusive: bool,
    nulls: bool,
    items: bool,
    columns: frozenset[int] | None = None,
) -> Iterator[Any]:
    """Rows (or their items) between the bounds behind each prefix; `low` and `high` are of one value, or empty."""
    read = txn.range_items if items else txn.range
    return chain.from_iterable(
        read(index, (*prefix, *low), (*prefix, *high), low_inclusive, high_inclusive, False, nulls, columns=columns)
        for prefix in yielding(prefixes)
    )


def distinct_rows(branches: Iterable[Iterable[tuple[Key, Row]]], items: bool) -> Iterator[Any]:
    """The rows, or items, of several access paths. Each key comes once."""
    seen = set()
    for item in yielding(chain.from_iterable(branches)):
        if item[0] not in seen:
            seen.add(item[0])
            yield item if items else item[1]


def distinct_tests(access: RangeAccess) -> list[KeyTest]:
    """The tests of all alternatives, each once."""
    return list(dict.fromkeys(chain.from_iterable(access.alternatives)))


class KeyRanges:
    """Turns the `alternatives` of an access into disjoint ranges in key order, once their values are known.

    The intervals of all alternatives cut the first free column into segments. A segment of one value extends the
    prefix, and the alternatives that allow that value cut the next column. Any other segment is one range.

    Attributes:
        tests: the distinct tests. The methods take a value for each.
    """

    def __init__(self, index: Index, access: RangeAccess) -> None:
        self._index, self._access = index, access
        numbers = {test: at for at, test in enumerate(distinct_tests(access))}
        self._alternatives = [[(test.part, numbers[test]) for test in tests] for tests in access.alternatives]
        self.tests = list(numbers)

    def rows(
        self,
        txn: Reads,
        prefixes: Iterable[Part],
        values: Sequence[Any],
        items: bool,
        columns: frozenset[int] | None = None,
    ) -> Iterator[Any]:
        """The rows, or items, of all ranges behind each prefix."""
        boxes, reverse = self._boxes(values), self._access.reverse
        return chain.from_iterable(
            self._read(txn, span, reverse, items, columns)
            for prefix in yielding(prefixes)
            for span in (self._skipping(txn, prefix, boxes) if self._access.skips else self._spans(prefix, boxes))
        )

    def estimate(self, estimator: Any, prefix: Part, values: Sequence[Any], overlay: Overlay | None) -> int:
        """About how many entries the ranges behind a prefix have. A few ranges stand for all."""
        index, count, spans = self._index, 0, list(self._spans(prefix, self._boxes(values)))
        some = spans[:: 1 + len(spans) // _COUNTED_SPANS]
        for fixed, interval in some:
            if len(fixed) == index.width:
                count += estimator.estimate_value(index, fixed if index.width > 1 else fixed[0], overlay)
                continue
            start, stop = index.order.bounds(*self._bounds((fixed, interval)))
            if interval and index.width > 1 and index.order.may_be_null[len(fixed)]:
                start, stop = index.order.without_nulls(start, stop, index.order.entry(fixed))
            count += estimator.estimate_range(index, start, stop, overlay)
        return count and count * len(spans) // len(some)

    def _boxes(self, values: Sequence[Any]) -> list[Box]:
        """The alternatives that some key can meet."""
        allowed, found = list(map(intervals, self.tests, values)), []
        for tests in self._alternatives:
            box: Box = {} if self._access.nulls else {len(self._access.prefix): [NOT_NULL]}
            for part, number in tests:
                box[part] = intersection(box[part], allowed[number]) if part in box else allowed[number]
            if all(box.values()):
                found.append(box)
        return found

    def _spans(self, prefix: Part, boxes: list[Box]) -> Iterator[Span]:
        """The ranges behind one prefix."""
        for at, value in enumerate(prefix):
            boxes = [box for box in boxes if at not in box or intersection(box[at], [point(value)])]
        return self._cut(prefix, boxes)

    def _cut(self, prefix: Part, boxes: list[Box]) -> Iterator[Span]:
        at, order = len(prefix), self._index.order
        segments = _segments(boxes, at)
        is_swapped = self._access.nulls_swapped and at == len(self._access.prefix)
        if segments and order.nulls[at].is_low != is_swapped and segments[-1][0] == NULL:
            segments.insert(0, segments.pop())
        if self._access.reverse is not order.descending[at]:
            segments.reverse()
        for interval, allowing in yielding(segments):
            if not allowing:
                yield prefix, interval
            elif all(at + 1 in box for box in allowing):
                yield from self._cut((*prefix, interval[0][1]), allowing)
            else:
                yield (*prefix, interval[0][1]), None

    def _skipping(self, txn: Reads, prefix: Part, boxes: list[Box]) -> Iterator[Span]:
        """The ranges behind each value of the next column. If it has many values after all, the rest is one range."""
        index, at, rest = self._index, len(prefix), NOT_NULL
        if index.order.may_be_null[at]:
            yield from self._spans((*prefix, None), boxes)
        for _ in range(_MOST_SKIPS):
            row = next(
                iter(txn.range(index, *self._bounds((prefix, rest)), index.order.descending[at], False, 1)), None
            )
            if row is None:
                return
            value = index.value_of(row)[at]
            yield from self._spans((*prefix, value), boxes)
            rest = point(value)[1], HIGHEST
        yield prefix, rest

    def _bounds(self, span: Span) -> tuple[Any, Any, bool, bool]:
        """The bounds for `Reads.range` of a span that is not a whole key."""
        prefix, interval = span
        (_, low, is_above_low), (_, high, is_above_high) = interval or NOT_NULL
        if self._index.width > 1:
            low = (prefix or None) if low is None else (*prefix, low)
            high = (prefix or None) if high is None else (*prefix, high)
        return low, high, not is_above_low, is_above_high

    def _read(
        self, txn: Reads, span: Span, reverse: bool, items: bool, columns: frozenset[int] | None
    ) -> Iterable[Any]:
        index, (prefix, interval) = self._index, span
        if len(prefix) < index.width:
            read = txn.range_items if items else txn.range
            return read(index, *self._bounds(span), reverse, interval is None, columns=columns)
        key = prefix if index.width > 1 else prefix[0]
        if not index.is_primary:
            return (txn.seek_items if items else txn.seek)(index, key, columns)
        row = txn.get(index.store, key)
        return () if row is None else ((key, row) if items else row,)


def _segments(boxes: list[Box], at: int) -> list[tuple[Interval, list[Box]]]:
    """Cut a column at the edges of all boxes. A segment of one value comes with the boxes that allow it."""
    if len(boxes) == 1:
        return [(one, boxes if one[0][:2] == one[1][:2] else []) for one in boxes[0].get(at, EVERYTHING)]
    edges = [(edge, number) for number, box in enumerate(boxes) for one in box.get(at, EVERYTHING) for edge in one]
    edges.sort()
    found: list[tuple[Interval, list[Box]]] = []
    inside: dict[int, Box] = {}
    start = HIGHEST
    for edge, number in yielding(edges):
        if inside and edge != start:
            found.append(((start, edge), list(inside.values()) if start[:2] == edge[:2] else []))
        if inside.pop(number, None) is None:
            inside[number] = boxes[number]
        start = edge
    return found


def row_keys(lists: Sequence[Iterable[Part]], places: Sequence[tuple[int, int]]) -> list[Any]:
    """The distinct keys from one row of each list. `places` has the list and the field for each key part."""
    keys = dict.fromkeys(tuple([rows[number][field] for number, field in places]) for rows in yielding(product(*lists)))
    return list(keys) if len(places) > 1 else [key[0] for key in keys]
