"""Reads rows in batches."""

from abc import abstractmethod
from collections.abc import Collection, ItemsView, Iterable, Iterator, Mapping, ValuesView
from itertools import chain
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.base.versions import Key, Row

FIRST_BATCH: Final = 12
GROWTH: Final = 4
LARGEST_BATCH: Final = 1024

CACHED_ROWS: Final = 512
"""So many rows stay in the processor's cache between the passes of a bulk change."""


class _Readable(Protocol):
    def get_many(self, keys: Collection[Key], snapshot: int) -> list[Any]: ...


def rows_of_keys(store: _Readable, keys: list[Key], snapshot: int) -> Iterable[Row]:
    """Fetch rows that `snapshot` sees, in batches that stay in the processor's cache."""
    if len(keys) <= CACHED_ROWS:
        return store.get_many(keys, snapshot)
    starts = range(0, len(keys), CACHED_ROWS)
    return chain.from_iterable(store.get_many(keys[at : at + CACHED_ROWS], snapshot) for at in starts)


def batches_of[V](rows: Mapping[Key, V]) -> Iterable[Mapping[Key, V]]:
    """Return rows or writes on disk in bounded batches, and others as one."""
    return rows.batches() if hasattr(rows, "batches") else (rows,)


class BatchedMapping[V](Mapping[Key, V]):
    """Rows or writes on disk, which are iterated one batch at a time."""

    @abstractmethod
    def batches(self) -> Iterator[dict[Key, V]]:
        """Yield all items in batches of bounded rows and bytes, in the same order each time."""

    def __iter__(self) -> Iterator[Key]:
        return chain.from_iterable(self.batches())

    def items(self) -> ItemsView[Key, V]:
        return _Items(self)

    def values(self) -> ValuesView[V]:
        return _Values(self)


class _Items[V](ItemsView[Key, V]):
    def __init__(self, mapping: BatchedMapping[V]) -> None:
        super().__init__(mapping)
        self._batches = mapping.batches

    def __iter__(self) -> Iterator[tuple[Key, V]]:
        return chain.from_iterable(batch.items() for batch in self._batches())


class _Values[V](ValuesView[V]):
    def __init__(self, mapping: BatchedMapping[V]) -> None:
        super().__init__(mapping)
        self._batches = mapping.batches

    def __iter__(self) -> Iterator[V]:
        return chain.from_iterable(batch.values() for batch in self._batches())
