"""Copies of containers that another thread may modify.

A single C call is not always atomic. Python 3.11 may run the garbage collector at any container allocation, and a
destructor may then switch threads. Later versions collect only between instructions ("What's New In Python 3.12",
gh-97922).

- ``list(x)`` is atomic for a list, a set, a dict, its keys and its values, because it allocates before it reads.
- ``list(d.items())`` and ``tuple(d)`` allocate while they iterate, and may raise RuntimeError.
- A slice and ``copy()`` read before they allocate (`list_slice` in Objects/listobject.c, `PyDict_Copy` in
  dictobject.c). A slice of a list that shrinks reads freed memory. A dict copy can have the old items and the new
  length.
- ``reversed(d)`` holds a position in the hash table, and overruns it if the table shrinks while the length is
  unchanged.

The functions here therefore create their result first, and then fill it.
"""

from collections.abc import Iterable, Reversible
from contextlib import suppress
from itertools import chain, islice
from sys import maxsize
from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


def slice_of(shared: list[V], start: int, stop: int) -> list[V]:
    """``shared[start:stop]``, for bounds that are not negative. It is atomic if `start` is 0."""
    if 4 * start > 3 * stop:  # indexing a few items is cheaper than skipping many
        try:
            return list(map(shared.__getitem__, range(start, stop)))
        except IndexError:
            pass
    return list(islice(shared, start, stop if stop < maxsize else None))


def copy_of(shared: dict[K, V]) -> dict[K, V]:
    """``shared.copy()``. An entry that changes meanwhile has its old or its new state."""
    try:
        return dict(shared)
    except RuntimeError:  # keys with equal hashes were compared in Python code, which let a writer run
        copy = {}
        for key in list(shared):
            with suppress(KeyError):
                copy[key] = shared[key]
        return copy


def first_of(shared: Iterable[V], most: int) -> list[V]:
    """Return the first items, atomically."""
    return list(islice(chain(shared), most if most < maxsize else None))


def last_of(shared: Reversible[V], most: int) -> list[V]:
    """Return the last items in reverse order, atomically."""
    return list(islice(chain.from_iterable(map(reversed, (shared,))), most if most < maxsize else None))
