"""The sizes of the batches in which rows are read."""

from collections.abc import Collection, Iterable, Mapping
from itertools import chain
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.versions import Key, Row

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


def batches_of(writes: Mapping[Key, Row | None]) -> Iterable[Mapping[Key, Row | None]]:
    """Return spilled writes in bounded batches, and others as one."""
    return writes.batches() if hasattr(writes, "batches") else (writes,)
