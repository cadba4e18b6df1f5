"""Remembers the hash remainders of small integer keys, such as those from a sequence.

Computing a hash takes as long as the lookup of a row. A remainder depends only on the key and the modulus, so all tables
share it and it never becomes stale. Threads need no lock, because an array only grows and they write equal values.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, Final, TypeVar

T = TypeVar("T")

RECENT_KEYS: Final = 1024
"""The number of other keys whose partitions are cached. Keys such as tenants repeat."""
MAX_MODULUS: Final = 1024
KEY_LIMIT: Final = 2**21
"""An array has two bytes for each key up to the largest that it has seen below this limit."""
_UNKNOWN: Final = array("h", [-1])
_GROWTH: Final = 1024


@lru_cache(4)
def _remainders(_modulus: int) -> array[int]:
    return array("h")


def integer_router(hash_of: Callable[[Any], int], targets: Sequence[T]) -> Callable[[Any], T]:
    """A function from a key to its target. `targets` has one for each remainder."""
    modulus = len(targets)
    known = _remainders(modulus)

    @lru_cache(RECENT_KEYS)
    def remainder_of(key: Any) -> int:
        return hash_of(key) % modulus

    def route(key: Any) -> T:
        if type(key) is not int or not 0 <= key < KEY_LIMIT:
            return targets[remainder_of(key)]
        if key >= len(known):
            known.extend(_UNKNOWN * (key - len(known) + _GROWTH))
        if (remainder := known[key]) < 0:
            remainder = known[key] = hash_of(key) % modulus
        return targets[remainder]

    return route
