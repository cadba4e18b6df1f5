"""Moves a table between memory and disk, beside commits.

A move copies the rows in steps while a journal records the keys that commits change. It copies these keys again, the
last of them under the commit lock, and then gives the table its new store.

A read that began earlier continues in the old store. Nothing changes there any more, so it stays right for the reader's
snapshot. The old store is freed with its last reader. Index entries in memory are freed once those snapshots have ended.
"""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from itertools import chain, islice
from typing import Final

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.versions import Key, Row, links, row_at
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.dots.dot_moves import DotsMove, move_dots
from exdbsql.engine.mvcc.memory import history
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.tables.storage import Storage
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.memory.gc_untracking import untrack_each
from exdbsql.schema.memory.lazy_free import LazyFree

STEP_ROWS: Final = 300


class Move(ABC):
    """One move. One thread at a time may use it. All methods but `step` need the commit lock.

    Attributes:
        done: the number of rows that were copied.
    """

    def __init__(self, store: StoredTable, keys: Iterable[Key]) -> None:
        self.store, self._old = store, store.storage
        self.done = self._size = 0
        self._indexes = store.secondary_indexes()
        self._journal = store.new_journal()
        self._is_broken = False
        self._keys: Iterator[Key] = iter(keys)

    @property
    def is_lost(self) -> bool:
        """Whether a step has failed, or the table has changed in a way that the journal does not tell."""
        store = self.store
        has_changed = not self._journal.follows(store.followed()) or self._indexes != store.secondary_indexes()
        return bool(self._is_broken or store.is_obsolete or has_changed)

    def step(self) -> bool:
        """Copy some rows of the current pass. Return False if there were none."""
        self._is_broken = True
        keys = list(islice(self._keys, STEP_ROWS))
        self._copy(dict(zip(keys, self.store.get_many(keys), strict=True)))
        self.done += len(keys)
        self._is_broken = False
        return bool(keys)

    def begin_pass(self) -> int:
        """Begin a pass for the keys that have changed. Return their number."""
        changed = self._journal.take()
        self._keys = chain(self._keys, changed)
        return len(changed)

    def finish(self, version: int) -> None:
        """Copy the remaining rows, and switch. `version` is the database's."""
        while self.step() or self.begin_pass():
            pass
        self.store._journals.abandon()
        new = self._new_store(version)
        try:
            self._switch(new)
        finally:  # An interrupt must not leave the table in both places.
            self._switch(new)

    def _switch(self, new: Storage) -> None:
        self.store.use(new)
        self.store.size = self._size

    @abstractmethod
    def _copy(self, writes: dict[Key, Row | None]) -> None:
        """Write rows to the new place."""

    @abstractmethod
    def _new_store(self, version: int) -> Storage:
        """Return a store with the copied rows and the old row versions."""


class MoveToDisk(Move):
    """The move of a table in memory."""

    _old: MemoryStore

    def __init__(self, store: StoredTable, disk: Disk) -> None:
        super().__init__(store, list(store.followed()))
        self._contents = Contents(store, disk)
        self._dots = None if store.distributed is None else DotsMove(store.distributed, disk)

    def step(self) -> bool:
        return super().step() or (self._dots is not None and self._dots.step())

    def begin_pass(self) -> int:
        if self._dots is not None:
            self._dots.begin_pass()
        return super().begin_pass()

    def _copy(self, writes: dict[Key, Row | None]) -> None:
        self._contents.fill(writes, self._indexes)

    def _new_store(self, version: int) -> Storage:
        store, versions = self.store, self._contents.versions
        if self._dots is not None:
            self._dots.finish()
        history.serves(self._old, -1, nullcontext())
        former: dict[int, dict[Key, Row | None]] = {}
        growth: Counter[int] = Counter()
        for key, newest in self._old._chains.items():
            after = store.newest(key)
            for changed_at, _ in links(newest):
                before = former.setdefault(changed_at, {})[key] = row_at(key, newest, None, changed_at - 1)
                growth[changed_at] += (before is None) - (after is None)
                after = before
        versions.count -= growth.total()
        for changed_at in sorted(former):
            versions.record(changed_at, former[changed_at], versions.count + growth[changed_at])
        store.arm_lazy_frees()
        for index in self._indexes:  # The switch must not fail.
            self._contents.space_of(index)
        new = DiskStore(store, self._contents.disk, self._contents)
        new._moved_at = version
        return new


class MoveToMemory(Move):
    """The move of a table on disk that `is_settled`."""

    _old: DiskStore

    def __init__(self, store: StoredTable) -> None:
        super().__init__(store, store.rows_at())
        self._rows: dict[Key, Row] = {}
        self._entries = {index: index.new_entries(is_ordered=True) for index in self._indexes}

    @property
    def is_lost(self) -> bool:
        """Memory has no place for an earlier generation, which may have ended since `is_settled`."""
        return super().is_lost or self._old._contents.has_past

    def _copy(self, writes: dict[Key, Row | None]) -> None:
        old = {key: self._rows.pop(key) for key in writes if key in self._rows}
        new = {key: row for key, row in writes.items() if row is not None}
        untrack_each(new.values())
        self._rows.update(new)
        for index, entries in self._entries.items():
            entries.remove_many(index.pairs(old, old.values()))
            entries.add_many(index.pairs(new, new.values()))

    def _new_store(self, version: int) -> Storage:
        store, new = self.store, MemoryStore(self.store)
        move_dots(store.distributed, None)
        new._rows, new._lazy_free, self._size = (
            self._rows,
            LazyFree(self._rows),
            store.size_of_rows(self._rows.values()),
        )
        new._chains, new._changes_from = dict(self._old._contents.versions.chains), version
        for index, entries in self._entries.items():
            index.adopt(entries)
            index._gone = history.gone_from(index, history.preimages(new._chains), version)
        if store.primary is not None:
            new.rebuild_index(store.primary)
        return new


def is_settled(store: StoredTable) -> bool:
    """Whether no build follows a table, and no snapshot reads an earlier place or generation of it."""
    storage = store.storage
    has_past = isinstance(storage, DiskStore) and (storage._contents.has_past or storage._moved_at is not None)
    return not (has_past or store._journals or storage._predecessor is not None)
