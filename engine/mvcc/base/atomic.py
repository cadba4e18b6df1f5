"""Copies of containers that another thread may modify.

Under the GIL, a slice is atomic, and so is ``list(x)`` of a list, set or dict. An iterator that one call creates and
another consumes is not. ``reversed(d)`` then overruns the hash table if that has shrunk while the length is unchanged.
The functions here therefore create their iterators inside the call that consumes them.
"""

from collections.abc import Iterable, Reversible
from contextlib import suppress
from itertools import chain, islice
from sys import maxsize


def copy_of[K, V](shared: dict[K, V]) -> dict[K, V]:
    """``shared.copy()``. An entry that changes meanwhile has its old or its new state."""
    try:
        return dict(shared)
    except RuntimeError:  # keys with equal hashes were compared in Python code, which let a writer run
        copy = {}
        for key in list(shared):
            with suppress(KeyError):
                copy[key] = shared[key]
        return copy


def first_of[V](shared: Iterable[V], most: int) -> list[V]:
    """Return the first items, atomically."""
    return list(islice(chain(shared), most if most < maxsize else None))


def last_of[V](shared: Reversible[V], most: int) -> list[V]:
    """Return the last items in reverse order, atomically."""
    return list(islice(chain.from_iterable(map(reversed, (shared,))), most if most < maxsize else None))
