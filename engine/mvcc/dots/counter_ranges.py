"""Divides the counters of one origin into ranges, like the leaves of a B-tree.

A range splits when it is full and disappears when it is empty. The number of ranges therefore follows the number of
dots, whether the counters are consecutive or timestamps.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final

LAST_COUNTER: Final = (1 << 64) - 1


class CounterRanges[T](dict[int, T]):
    """A value for each range, by its first counter. A range ends where the next one starts.

    Add and remove ranges only with `put` and `remove`. Both may be repeated after an interrupt.
    """

    __slots__ = ("starts",)

    def __init__(self) -> None:
        self.starts: list[int] = []

    def start_of(self, counter: int) -> int:
        """Return the start of a counter's range, or 0 if the counter precedes all ranges."""
        at = bisect_right(self.starts, counter)
        return self.starts[at - 1] if at else 0

    def last_of(self, counter: int) -> int:
        """Return the last counter of a counter's range."""
        at = bisect_right(self.starts, counter)
        return self.starts[at] - 1 if at < len(self.starts) else LAST_COUNTER

    def overlapping(self, first: int, last: int) -> list[int]:
        """Return the starts of the ranges that include a counter from `first` to `last`."""
        return self.starts[max(0, bisect_right(self.starts, first) - 1) : bisect_right(self.starts, last)]

    def groups(self, counters: Sequence[int]) -> Iterator[tuple[int, int]]:
        """Group ascending counters by range. Yield the least counter and the size of each group."""
        at = 0
        while at < len(counters):
            stop = bisect_right(counters, self.last_of(counters[at]), at)
            yield counters[at], stop - at
            at = stop

    def put(self, start: int, value: T) -> None:
        """Set the value of a range, which may be new."""
        self[start] = value
        self.starts[bisect_left(self.starts, start) : bisect_right(self.starts, start)] = [start]

    def remove(self, start: int) -> None:
        """Join an empty range to its predecessor."""
        del self.starts[bisect_left(self.starts, start) : bisect_right(self.starts, start)]
        self.pop(start, None)


def split_at(counter: int, following: Sequence[int], size: int) -> tuple[int, Sequence[int]]:
    """Choose where a full range of `size` dots splits before it takes `counter`. Appending leaves it full.

    Args:
        following: its counters from `counter` on, ascending.

    Returns:
        The start of the new range, and the counters that move there.
    """
    if len(following) <= size // 2:
        return counter, following
    moved = following[-(size // 2) :]
    return moved[0], moved
