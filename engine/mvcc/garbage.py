"""Frees the old row versions of large exchanges gradually.

Pruning drops a table's version chains in one assignment. Freeing a million rows there would hold the commit lock and
the GIL for a long time. This module keeps a second reference to them, and drops it piece by piece after the pruning.
"""

from collections import deque
from collections.abc import Iterator, Sized
from contextlib import contextmanager
from typing import Any, Final

from exdbsql.engine.mvcc.base.atomic import last_of
from exdbsql.engine.mvcc.memory.scan_cache import forget
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.memory.gc_untracking import untrack

FREE_AT_ONCE: Final = 100_000
"""The number of references that one call drops."""


class Garbage:
    """What the installation of an exchange leaves behind in one table."""

    def __init__(self, table: StoredTable) -> None:
        assert isinstance(table.storage, MemoryStore)
        self._store = table.storage
        self._chains: object = None
        self._parts: deque[Sized] = deque()

    def _old_versions(self) -> list[dict[Any, Any]]:
        return [self._store._chains, *(index._gone for index in self._store.table.indexes.values())]

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Retain the old versions that the block adds to the table."""
        before = list(map(len, self._old_versions()))
        yield
        for count, versions in zip(before, self._old_versions(), strict=True):
            part = last_of(versions.values(), len(versions) - count)
            untrack(part)
            self._parts.append(part)

    def seal(self, writes: Sized, dots: Sized) -> None:
        """End the collection. The large containers are freed first, one per call, and their contents afterwards."""
        if writes:  # the scan cache has recorded them out of version order
            forget(self._store, self._store.table.changed_at)
        self._chains = self._store._chains
        self._parts.extendleft([writes, dots, *self._old_versions()])

    def free_some(self) -> bool:
        """Drop some references if the table has been pruned. Return whether any are left."""
        store = self._store
        if (
            store._chains is not self._chains
            or not self._chains
            or store.table.dropped
            or store.table.storage is not store
        ):
            self._chains, freed = None, 0
            while self._parts and freed < FREE_AT_ONCE:
                freed += len(self._parts.popleft())
        return bool(self._parts)
