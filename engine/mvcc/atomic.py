"""Copies of what another thread may change meanwhile, made in one step.

A call into C is not enough for that. Python 3.11 runs the collector wherever a container is allocated (later ones between instructions only:
"What's New In Python 3.12", gh-97922), the collector runs destructors, and in those another thread may get its turn. So:

- ``list(x)`` is atomic for a list, a set, a dictionary, its keys and its values: it allocates first, and looks afterwards.
- ``list(d.items())`` and ``tuple(d)`` allocate while they iterate, and may raise RuntimeError.
- A slice and ``copy()`` look first (`list_slice` in Objects/listobject.c, `PyDict_Copy` in dictobject.c). The slice of a list that has shrunk
  meanwhile reads freed memory, and the copy of a dictionary has the items of before with the length of after.
- ``reversed(d)`` keeps a place in the dictionary's table, and reads beyond its end where that has become smaller and the length is the same.

`slice_of` and `copy_of` drop an empty container just before. The interpreter keeps it as a spare, and hands that out without a collection.
So this module is not to be compiled.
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
    """The last ones, the very last first: the iterator is made and used up within one call."""
    return list(islice(chain.from_iterable(map(reversed, (shared,))), most))
