"""Makes the large dicts of a table grow in different commits.

A dict grows in one call, whose time is proportional to its size. The rows, the indexes and the other dicts of a table
often have equally many keys, so one commit would wait for all of them. Each dict therefore uses up a different number of
entries once per doubling, which moves its growth forward. The slot of a deleted key is free again only after a growth.
"""

from collections import deque
from collections.abc import Iterable
from itertools import repeat
from typing import Any, Final

LARGE_KEYS: Final = 1 << 19
"""A smaller dict grows within milliseconds."""

_SHIFT: Final = 8
"""Neighbours grow more than half a percent of their size apart, which exceeds a piece of an exchange."""
_MOST_RANKS: Final = 24
_FILLER: Final = "\0filler"
"""A string, because any other key would convert a dict of strings."""


class Staggering:
    """Remembers at which size each dict of one owner was last moved forward."""

    __slots__ = ("_bits",)

    def __init__(self) -> None:
        self._bits: dict[int, int] = {}

    def advance(self, dicts: Iterable[dict[Any, Any]]) -> None:
        """Treat the first dict that has doubled. The caller is their only writer, and keeps their order."""
        for rank, one in enumerate(dicts):
            bits = len(one).bit_length()
            if len(one) < LARGE_KEYS:
                self._bits.pop(rank, None)
            elif self._bits.get(rank) != bits and _FILLER not in one:
                self._bits[rank] = bits
                fillers = repeat(_FILLER, (1 + rank % _MOST_RANKS) << bits >> _SHIFT)
                # One call that allocates no container, so no reader sees the key.
                deque(map(one.pop, map(one.setdefault, fillers, repeat(_FILLER))), 0)
                return
