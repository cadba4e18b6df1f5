"""Sets of dots, as ranges of counters. A dot is (origin, counter), and names one change of a DISTRIBUTED row."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from dataclasses import field
from itertools import pairwise
from operator import and_, gt, or_
from typing import Final

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

type Provenance = int | bytes
"""See R10 in docs/internals/consensus.md. Bytes are a row state: counter totals or column times."""

type Dot = tuple[int, int] | tuple[int, int, Provenance]
"""Origin and counter. The dot of a row may add its provenance, which a set ignores."""

type Edges = tuple[int, ...]
"""Ascending bounds of ranges: (0, 4, 6, 9) stands for the counters 1 to 4 and 7 to 9."""


@lazy_dataclass(frozen=True)
class DotSet:
    """An immutable set of dots. `edges` has no entry for an origin without dots."""

    edges: Mapping[int, Edges] = field(default_factory=dict)

    @staticmethod
    def up_to(vector: Mapping[int, int]) -> DotSet:
        """Return the dots that a version vector covers."""
        return DotSet({origin: (0, counter) for origin, counter in vector.items() if counter})

    @staticmethod
    def of(dots: Iterable[Dot]) -> DotSet:
        """Return the set of these dots."""
        edges: dict[int, set[int]] = {}
        for origin, counter in {dot[:2] for dot in dots}:  # the common edge of two neighbours cancels out
            edges.setdefault(origin, set()).symmetric_difference_update((counter - 1, counter))
        return DotSet({origin: tuple(sorted(found)) for origin, found in edges.items()})

    @staticmethod
    def edges_of(counters: Collection[int]) -> set[int]:
        """Return the edges of the ranges of some counters."""
        return {counter - 1 for counter in counters}.symmetric_difference(counters)

    def __bool__(self) -> bool:
        return bool(self.edges)

    def __contains__(self, dot: Dot) -> bool:
        return bisect_left(self.edges.get(dot[0], ()), dot[1]) % 2 == 1

    def __or__(self, other: DotSet) -> DotSet:
        return self._combine(other, or_) if self and other else self or other

    def __and__(self, other: DotSet) -> DotSet:
        return self._combine(other, and_) if self and other else NO_DOTS

    def __sub__(self, other: DotSet) -> DotSet:
        return self._combine(other, gt) if self and other else self

    def __le__(self, other: DotSet) -> bool:
        return not self - other

    @property
    def bound(self) -> dict[int, int]:
        """The least version vector that covers the set."""
        return {origin: edges[-1] for origin, edges in self.edges.items()}

    def includes_all(self, dots: Collection[Dot]) -> bool:
        """Whether each of these dots is in the set."""
        if not dots:
            return True
        (origin, low), (last_origin, high) = min(dots)[:2], max(dots)[:2]
        return (origin == last_origin and self.includes_range(origin, low, high)) or all(map(self.__contains__, dots))

    def includes_range(self, origin: int, first: int, last: int) -> bool:
        """Whether the set has all counters from `first` to `last`."""
        edges = self.edges.get(origin, ())
        return bisect_left(edges, first) == bisect_left(edges, last) and (origin, first) in self

    def of_origins(self, origins: Container[int]) -> DotSet:
        """Return the dots of some origins."""
        return DotSet({origin: edges for origin, edges in self.edges.items() if origin in origins})

    def limited(self, count: int) -> DotSet:
        """Return a subset with at most `count` ranges for each origin: the first one and the last ones."""
        return DotSet({origin: edges[:2] + edges[2:][2 - 2 * count :] for origin, edges in self.edges.items()})

    def widened(self, count: int) -> DotSet:
        """Return a superset with at most `count` ranges for each origin. The first ones are joined."""
        return DotSet({origin: edges[:1] + edges[1:][1 - 2 * count :] for origin, edges in self.edges.items()})

    def _combine(self, other: DotSet, includes: Callable[[bool, bool], bool]) -> DotSet:
        """Visit only the origins in which the sets differ. An old table has thousands of others."""
        left, right = self.edges, other.edges
        found = dict(left) if includes(True, True) else {}
        for origin in _differing(left, right):
            if edges := _combined(left.get(origin, ()), right.get(origin, ()), includes):
                found[origin] = edges
            else:
                found.pop(origin, None)
        return DotSet(found)


NO_DOTS: Final = DotSet()


def _differing(left: Mapping[int, object], right: Mapping[int, object]) -> list[int]:
    """Return the origins whose entries differ, or that only one side has, in ascending order."""
    return sorted({origin for origin, _ in left.items() ^ right.items()})


def _combined(left: Edges, right: Edges, includes: Callable[[bool, bool], bool]) -> Edges:
    if not left or not right:
        return (left or right) if includes(bool(left), bool(right)) else ()
    if len(left) == len(right) == 2 and left[0] == right[0]:  # These are the entries of two version vectors.
        low, high = sorted((left[1], right[1]))
        has_rest = low < high and includes(left[1] == high, right[1] == high)
        return (left[0], high if has_rest else low) if includes(True, True) else (low, high) if has_rest else ()
    is_left_short = len(left) <= len(right)
    short, long = (left, right) if is_left_short else (right, left)
    result: list[int] = []
    # Between two edges of the short side, the result is constant or has the edges of the long side.
    for number, (low, high) in enumerate(pairwise((min(left[0], right[0]), *short, max(left[-1], right[-1]) + 1))):
        if low < high:
            is_inside, start = number % 2 == 1, bisect_right(long, low)
            outside, inside = (
                (includes(is_inside, False), includes(is_inside, True))
                if is_left_short
                else (includes(False, is_inside), includes(True, is_inside))
            )
            if (inside if start % 2 else outside) != len(result) % 2:
                result.append(low)
            if inside != outside:
                result += long[start : bisect_left(long, high, start)]
    return tuple(result)
