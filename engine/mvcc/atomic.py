"""Atomic copies of containers that another thread may modify.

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

`slice_of` and `copy_of` first release an empty container. The interpreter reuses it from its free list without a
collection.
"""

from collections.abc import Reversible
from itertools import chain, islice
from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


def slice_of(shared: list[V], start: int, stop: int | None) -> list[V]:
    """``shared[start:stop]``."""
    part = slice(start, stop)  # allocates too
    return [] or shared[part]  # the spare


def copy_of(shared: dict[K, V]) -> dict[K, V]:
    """``shared.copy()``."""
    return {} or shared.copy()  # the spare


def last_of(shared: Reversible[V], most: int) -> list[V]:
    """Return the last items in reverse order, atomically."""
    return list(islice(chain.from_iterable(map(reversed, (shared,))), most))
