"""Converts a test of one key column to sorted, disjoint intervals of its values.

An interval lies between two edges. An edge is a place between values: ``(0, value, False)`` is just below a value, and
``(0, value, True)`` just above it. Edges compare as tuples. NULL has an interval of its own, above all values.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import canonical
from exdbsql.engine.query.ir.plan import KeyTest
from exdbsql.engine.query.runtime.patterns import PREFIX_FUNCTIONS, matches_only, next_start
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.session_zone import without_zone

Edge = tuple[int, Any, bool]
Interval = tuple[Edge, Edge]

LOWEST: Final[Edge] = (-1, None, False)
HIGHEST: Final[Edge] = (1, None, True)
NOT_NULL: Final[Interval] = (LOWEST, HIGHEST)
NULL: Final[Interval] = ((2, None, False), (2, None, True))
EVERYTHING: Final = [NOT_NULL, NULL]

TIME_CASTS: Final = ("with_zone({0})", "date_to_timestamp({0})", "date_to_timestamptz({0})")
"""The templates of the casts that `intervals` inverts."""
_NEARBY: Final = (timedelta(hours=-25), timedelta(0), timedelta(hours=25))


def intervals(test: KeyTest, value: Any) -> list[Interval]:
    """At least the column values that pass a test. For a list, `value` is a collection."""
    if test.op == "NOT IN":
        return _gaps(_union([point(one) for one in yielding(value) if one is not None]))
    if test.is_list:
        return _union([_interval(test, one) for one in yielding(value) if one is not None])
    if value is None:
        return [NULL] if test.op == "IS" else [NOT_NULL] if test.op == "IS NOT" else []
    return [_interval(test, value)]


def _interval(test: KeyTest, value: Any) -> Interval:
    op = test.op
    if op in PREFIX_FUNCTIONS:
        stop = next_start(start := PREFIX_FUNCTIONS[op](value))
        if op == "~" and matches_only(value, start):
            return point(start)
        return (0, start, False), HIGHEST if stop is None else (0, stop, False)
    if test.cast:
        low, high = _before_cast(test.cast, value)
    else:
        value = value.ljust(test.padding) if test.padding else canonical(value)
        low, high = (0, value, op == ">"), (0, value, op != "<")
    return LOWEST if op[0] == "<" else low, HIGHEST if op[0] == ">" else high


def _before_cast(cast: str, value: datetime) -> Interval:
    """An interval such that a cast takes all values below it below `value`, and all values above it above `value`.

    Local times are not in the order of their instants near a change of the zone's offset. The interval therefore spans
    the local times of `value` under each offset of the days around it.
    """
    local = [value.replace(tzinfo=None)]
    if value.tzinfo is not None and not isinstance(value, Infinite):
        try:
            local = [without_zone(value + shift) - shift for shift in _NEARBY]
        except OverflowError, DataError:
            return NOT_NULL
    if cast.startswith("date"):
        return (0, min(local).date(), False), (0, max(local).date(), True)
    return (0, min(local), False), (0, max(local), True)


def _union(some: Iterable[Interval]) -> list[Interval]:
    found: list[Interval] = []
    for start, stop in yielding(sorted(some)):
        if found and start <= found[-1][1]:
            found[-1] = found[-1][0], max(found[-1][1], stop)
        else:
            found.append((start, stop))
    return found


def _gaps(points: list[Interval]) -> list[Interval]:
    """The values outside of a list. NULL passes NOT IN only for an empty list."""
    edges = [LOWEST, *(edge for one in points for edge in one), HIGHEST]
    return list(zip(edges[::2], edges[1::2], strict=True)) if points else EVERYTHING


def intersection(left: list[Interval], right: list[Interval]) -> list[Interval]:
    """The values that are in both."""
    found, i, j = [], 0, 0
    while i < len(left) and j < len(right):
        start = max(left[i][0], right[j][0])
        if left[i][1] < right[j][1]:
            stop, i = left[i][1], i + 1
        else:
            stop, j = right[j][1], j + 1
        if start < stop:
            found.append((start, stop))
    return found


def point(value: Any) -> Interval:
    """The interval of one value, which may be NULL."""
    return NULL if value is None else ((0, canonical(value), False), (0, canonical(value), True))
