"""A set of index values that finds those in conflict with another value under the operators of an EXCLUDE constraint.

Two values conflict if each pair of their parts satisfies its operator. The set hashes the parts that are compared with
``=``, and orders each such group by the first part that is compared with ``&&``.

A group consists of *chains*. Within a chain both ends of the spans ascend, so the spans that overlap a given one are
neighbors. A span joins the first chain in which it fits. Disjoint spans thus form one chain, and a group has about as
many chains as its spans are nested deep.

A type takes part through the `span` method of its values and the `excludes` of its operator class.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from operator import itemgetter
from typing import Any, Final, Protocol

Span = tuple[Any, Any]
"""Two *cuts*. ``(1, v, 0)`` lies just before the point v and ``(1, v, 1)`` just after it. ``(0,)`` and ``(2,)`` are the
ends of the line."""

_BLOCK_ENTRIES: Final = 256
_first: Final = itemgetter(0)

_Chain = list[list[tuple[Any, Any, Any]]]
"""Blocks of (low, high, value) in ascending order. No block is empty."""


class Spanning(Protocol):
    """A value that an exclusion constraint can compare with ``&&`` or ``-|-``."""

    def span(self) -> Span | None:
        """Return the cuts before and after the value's points, or None if it has none."""


def span_of_point(point: Any) -> Span:
    """Return the span that has only one point."""
    return (1, point, 0), (1, point, 1)


def _overlaps(left: Spanning, right: Spanning) -> bool:
    one, other = left.span(), right.span()
    return one is not None and other is not None and one[0] < other[1] and other[0] < one[1]


def _is_adjacent(left: Spanning, right: Spanning) -> bool:
    one, other = left.span(), right.span()
    return one is not None and other is not None and (one[1] == other[0] or other[1] == one[0])


OPERATORS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "=": lambda left, right: left is right or left == right,
    "<>": lambda left, right: left is not right and left != right,
    "&&": _overlaps,
    "-|-": _is_adjacent,
}
"""The operators of exclusion constraints, for operands that are not NULL."""


class Comparison:
    """The operators of one constraint. A value is bare for one operator, and a tuple for several.

    Attributes:
        leading: the position of the part by which groups are ordered or hashed again, or None.
        overlaps: whether that part is compared with ``&&``.
        equal: the positions of the parts that are compared with ``=``.
        group_of: reads the group from the parts, by their positions.
    """

    __slots__ = ("_is_bare", "_others", "_tests", "equal", "group_of", "leading", "overlaps")

    def __init__(self, operators: Sequence[str]) -> None:
        self.leading = next((operators.index(one) for one in ("&&", "-|-") if one in operators), None)
        self.overlaps = "&&" in operators
        self.equal = tuple(at for at, one in enumerate(operators) if one == "=")
        self._is_bare = len(operators) == 1
        self._tests = [(at, OPERATORS[one]) for at, one in enumerate(operators)]
        self._others = [(at, test) for at, test in self._tests if at != self.leading and at not in self.equal]
        self.group_of: Callable[[Any], Any] = itemgetter(*self.equal) if self.equal else lambda parts: None

    def place(self, value: Any) -> tuple[Any, Any] | None:
        """Return the group and the leading span of a value, or None if it conflicts with no value."""
        parts = (value,) if self._is_bare else value
        for part in parts:
            if part is None:
                return None
        if self.leading is None:
            return self.group_of(parts), None
        span = parts[self.leading].span()
        return None if span is None else (self.group_of(parts), span)

    def conflict(self, left: Any, right: Any) -> bool:
        """Whether two values conflict."""
        if self._is_bare:
            left, right = (left,), (right,)
        for at, test in self._tests:
            if left[at] is None or right[at] is None or not test(left[at], right[at]):
                return False
        return True

    def remaining(self, value: Any, candidates: list[Any]) -> list[Any]:
        """Return the candidates that conflict with a value. Its group and leading span have selected them."""
        return [one for one in candidates if self.conflict(value, one)] if self._others else candidates


@lru_cache(256)
def comparison_of(operators: tuple[str, ...]) -> Comparison:
    """Return a shared `Comparison`."""
    return Comparison(operators)


class ConflictSet:
    """Distinct values. One thread at a time may use it."""

    __slots__ = ("_groups", "comparison")

    def __init__(self, comparison: Comparison) -> None:
        self.comparison = comparison
        self._groups: dict[Any, Any] = {}

    def containers(self) -> list[Any]:
        """Return the containers that grow with the number of groups."""
        return [self._groups]

    def conflicting(self, value: Any) -> list[Any]:
        """Return the values that conflict with a value, which may be among them."""
        place = self.comparison.place(value)
        return [] if place is None else self._conflicting(value, *place)

    def add(self, value: Any) -> None:
        """Add a value that is not in the set."""
        if (place := self.comparison.place(value)) is not None:
            self._add(value, *place)

    def add_if_free(self, value: Any) -> list[Any]:
        """Return the values that conflict with a value. If there are none, add it, as `add` does."""
        place = self.comparison.place(value)
        if place is None:
            return []
        found = self._conflicting(value, *place)
        if not found:
            self._add(value, *place)
        return found

    def discard(self, value: Any) -> None:
        """Remove a value if it is in the set."""
        place, groups = self.comparison.place(value), self._groups
        if place is None:
            return
        group, span = place
        if self.comparison.overlaps:
            chains = groups.get(group, ())
            if any(_remove(chain, span, value) for chain in chains) and not all(chains):
                chains.remove([])
                if not chains:
                    del groups[group]
            return
        for key in _hash_keys(group, span, is_search=False):
            if (values := groups.get(key)) is not None:
                values.pop(value, None)
                if not values:
                    del groups[key]

    def groups(self, most: int) -> list[Any] | None:
        """Return the groups, or None if there are more than `most`. The comparison must have ``&&``."""
        return list(self._groups) if len(self._groups) <= most else None

    def overlapping(self, group: Any, span: Span) -> list[Any]:
        """Return the values of a group whose leading span overlaps a span. The comparison must have ``&&``."""
        found: list[Any] = []
        for chain in self._groups.get(group, ()):
            _collect(chain, span, found)
        return found

    def _conflicting(self, value: Any, group: Any, span: Any) -> list[Any]:
        if self.comparison.overlaps:
            found = self.overlapping(group, span)
        else:
            found = [one for key in _hash_keys(group, span, is_search=True) for one in self._groups.get(key, ())]
        return found and self.comparison.remaining(value, found)

    def _add(self, value: Any, group: Any, span: Any) -> None:
        if not self.comparison.overlaps:
            for key in _hash_keys(group, span, is_search=False):
                self._groups.setdefault(key, {})[value] = None
            return
        chains, entry = self._groups.get(group), (span[0], span[1], value)
        if chains is None:
            self._groups[group] = [[[entry]]]
            return
        for chain in chains:
            if _insert(chain, span, entry):
                return
        chains.append([[entry]])


def _hash_keys(group: Any, span: Span | None, *, is_search: bool) -> Iterator[Any]:
    """The keys of a value without ``&&``. A search for ``-|-`` looks for each of its ends among the opposite ones."""
    if span is None:
        yield group
    else:
        yield group, span[0], is_search
        yield group, span[1], not is_search


def _locate(chain: _Chain, probe: tuple[Any, ...]) -> tuple[int, int]:
    """Return the block and position after the last entry below `probe`. A shorter probe never compares values."""
    at = bisect_left(chain, probe, 1, key=_first) - 1
    return at, bisect_left(chain[at], probe)


def _collect(chain: _Chain, span: Span, found: list[Any]) -> None:
    at, position = _locate(chain, span[1:])
    block, low = chain[at], span[0]
    while position or at:
        if not position:
            at -= 1
            block = chain[at]
            position = len(block)
        position -= 1
        if not low < block[position][1]:
            return
        found.append(block[position][2])


def _insert(chain: _Chain, span: Span, entry: tuple[Any, Any, Any]) -> bool:
    at, position = _locate(chain, span)
    block = chain[at]
    following = block[position] if position < len(block) else chain[at + 1][0] if at + 1 < len(chain) else entry
    if (position and span[1] < block[position - 1][1]) or following[1] < span[1]:
        return False
    block.insert(position, entry)
    if len(block) >= 2 * _BLOCK_ENTRIES:
        chain[at : at + 1] = block[:_BLOCK_ENTRIES], block[_BLOCK_ENTRIES:]
    return True


def _remove(chain: _Chain, span: Span, value: Any) -> bool:
    first, start = _locate(chain, span)
    for at in range(first, len(chain)):
        block = chain[at]
        for position in range(start, len(block)):
            if block[position][:2] != span:
                return False
            if block[position][2:] == (value,):
                del block[position]
                if not block:
                    del chain[at]
                return True
        start = 0
    return False
