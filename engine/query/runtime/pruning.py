"""Selects the leaves of a partitioned table that can hold rows for the values of one execution.

The tests of each key part become intervals (:mod:`.key_intervals`). Each level of the tree then looks up its own parts.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from math import prod
from typing import Any, Final

from exdbsql.engine.partitions.bounds import MAXVALUE, MINVALUE, Bounds, ListBounds, RangeBounds, RangeEnd
from exdbsql.engine.partitions.tree import Branch, Leaf, PartitionTree
from exdbsql.engine.query.ir.plan import KeyTest, Pruning
from exdbsql.engine.query.runtime.key_intervals import EVERYTHING, NULL, Edge, Interval, intersection, intervals
from exdbsql.engine.query.runtime.ranges import Box
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.threads.recursion import recursive

_MOST_KEYS: Final = 4096
"""Lists on several key parts multiply. Beyond this many combinations, later parts are ignored."""


class Pruner:
    """Applies a `Pruning` to a tree. `leaves` takes one value for each of `tests`."""

    def __init__(self, tree: PartitionTree, pruning: Pruning) -> None:
        self._tree, self._pruning = tree, pruning
        self.tests = _tests(pruning)
        equal = {
            test.part: at
            for at, test in enumerate(pruning.tests)
            if test.op == "==" and not (test.is_list or test.cast)
        }
        self._whole_key = [equal[part] for part in sorted(equal)] if len(equal) == len(tree.parts) else None

    def leaves(self, *values: Any) -> Sequence[Leaf]:
        """The leaves that remain, in the order of their bounds."""
        if self._whole_key is not None:
            key = [values[at] for at in self._whole_key]
            leaf = None if None in key else self._tree.leaf_of(*key)
            return () if leaf is None else (leaf,)
        return [self._tree.leaves[at] for at in sorted(self._numbers(self._pruning, {}, iter(values)))]

    @recursive
    def _numbers(self, pruning: Pruning, outer: Box, values: Iterator[Any]) -> set[int]:
        box = dict(outer)
        for test in pruning.tests:
            allowed = _intervals(test, next(values))
            box[test.part] = intersection(box[test.part], allowed) if test.part in box else allowed
        if not pruning.disjunctions:
            return _leaves_in(self._tree.root, box) if all(box.values()) else set()
        found = [
            set[int]().union(*[self._numbers(arm, box, values) for arm in yielding(arms)])
            for arms in pruning.disjunctions
        ]
        return set.intersection(*found)


@recursive
def _tests(pruning: Pruning) -> list[KeyTest]:
    return [*pruning.tests, *(test for arms in pruning.disjunctions for arm in arms for test in _tests(arm))]


def _intervals(test: KeyTest, value: Any) -> list[Interval]:
    if not test.padding or value is None:
        return intervals(test, value)
    trimmed = [one and one.rstrip(" ") for one in (value if test.is_list else (value,))]  # as in the bounds
    return intervals(KeyTest(test.part, test.op, test.value, True), trimmed)


def _leaves_in(root: Branch, box: Box) -> set[int]:
    found, branches = set(), [root]
    for branch in branches:
        for name in set(_partitions(branch.bounds, [box.get(part, EVERYTHING) for part in branch.parts])):
            if name is None:
                continue
            if isinstance(child := branch.children[name], Leaf):
                found.add(child.number)
            else:
                branches.append(child)
    return found


def _partitions(bounds: Bounds, parts: list[list[Interval]]) -> Iterable[str | None]:
    """At least the direct partitions that have keys within the intervals of each part."""
    if isinstance(bounds, ListBounds):
        return [name for one in yielding(parts[0]) for name in _in_list(bounds, one)]
    if isinstance(bounds, RangeBounds):
        if any(part == [NULL] for part in parts):
            return [bounds.default]
        found = [name or bounds.default for name in _in_ranges(bounds, parts, ())]
        return [*found, bounds.default] if any(part[-1] == NULL for part in parts) else found
    if prod(map(len, parts)) > _MOST_KEYS or not all(_is_point(one) for part in parts for one in part):
        return bounds.names
    return map(bounds.route, product(*([start[1] for start, _ in part] for part in parts)))


def _is_point(interval: Interval) -> bool:
    return interval[0][:2] == interval[1][:2]


def _in_list(bounds: ListBounds, interval: Interval) -> list[str | None]:
    if _is_point(interval):
        return [bounds.owners.get(interval[0][1], bounds.default)]
    start, stop = (
        None if is_infinite else (bisect_right if is_above else bisect_left)(bounds.values, value)
        for is_infinite, value, is_above in interval
    )
    return [*map(bounds.owners.get, bounds.values[start:stop]), bounds.default]


def _in_ranges(bounds: RangeBounds, parts: list[list[Interval]], prefix: RangeEnd) -> Iterator[str | None]:
    """The owners of the keys that begin with `prefix`. A single value of the next part extends the prefix."""
    at, ends = len(prefix), bounds.ends
    later = len(parts) - at - 1
    for interval in yielding(parts[at]):
        if interval == NULL:
            continue
        start, stop = interval
        if later and _is_point(interval) and prod(map(len, parts[: at + 2])) <= _MOST_KEYS:
            yield from _in_ranges(bounds, parts, (*prefix, start[:2]))
            continue
        includes_stop = stop[2] and not (stop[0] or later)
        last = (bisect_right if includes_stop else bisect_left)(ends, prefix + _as_end(stop, later))
        yield from bounds.owners[bisect_right(ends, prefix + _as_end(start, later)) : last + 1]


def _as_end(edge: Edge, later: int) -> RangeEnd:
    is_infinite, value, is_above = edge
    rest = MAXVALUE if is_above else MINVALUE
    return (rest if is_infinite else (0, value), *[rest] * later)
