"""Gives the store of a table's next definition the key spaces of the previous one, at a constant cost.

- A transaction's private table *borrows* a pinned state of them.
- The committed successor *takes them over*. The old store keeps a frozen generation for its readers.
- The empty successor after TRUNCATE *follows* the old store, whose generations become its own earlier ones.
"""

from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager
from copy import copy
from typing import Any
from weakref import WeakKeyDictionary

from exdbsql.engine.disk.masked_space import Mask, MaskedSpace
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.generations import Generation
from exdbsql.engine.mvcc.disk.old_versions import OldVersions
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.encoding.layouts import Item
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import AFTER_ALL, Writes


class _Patched(Contents):
    """Read-only contents in which some rows differ from the stored ones.

    The stored rows count as a change after every snapshot, so all readers take `patches` for their old versions.
    """

    def __init__(self, stored: Contents, patches: Writes, count: int) -> None:
        vars(self).update(vars(stored))
        self._patches, self.versions = patches, OldVersions(count)
        self._unindexed = [(key, row) for key, row in patches.items() if row is not None]
        if patches:
            self.versions.record(AFTER_ALL, patches, count)

    def unindexed_rows(self) -> Collection[Item]:
        return self._unindexed

    def get(self, key: Key) -> Row | None:
        return self._patches[key] if key in self._patches else super().get(key)


def borrow(
    store: DiskRows, lender: DiskRows, snapshot: int, projection: Projection, lent: Mapping[Index, Index]
) -> None:
    """Let a new, read-only store show the rows of an open snapshot. `lent` has the lender's index for some of its own."""
    seen = lender._contents.at(snapshot)
    pinned = seen.projected(store.table, projection)
    pinned.rows = seen.rows.pinned()
    for index in store.table.indexes.values():
        pinned.spaces[index] = seen.space_of(lent[index]).pinned() if index in lent else store.disk.new_space()
    # This comes last, so that it covers the commits that the pins have seen.
    changed = seen.versions.former_rows(snapshot)
    patches = {key: None if row is None else projection.convert(row) for key, row in changed.items()}
    store._adopt_contents(_Patched(pinned, patches, seen.versions.count_at(snapshot)))


class DiskTakeover:
    """The :class:`~exdbsql.engine.mvcc.tables.storage.Inheritance` of a store on disk.

    A mask hides the rows of the keys `without` until `complete`, which deletes them. The rows under spilled writes
    instead stay for the staged batch, which replaces them. The row count includes those.
    """

    def __init__(self, store: DiskRows, old: DiskRows, without: Collection[Key]) -> None:
        self._store, self._predecessor = store, old
        self._omitted: dict[bytes, Key] = {}
        self._mask: Mask | None = None
        if isinstance(without, SpilledWrites):
            self._mask = without.has_stored
        elif omitted := {stored: key for key in without if self._old.rows.get(stored := self._old.encode(key))}:
            self._omitted, self._mask = omitted, lambda keys: list(map(omitted.__contains__, keys))
        self._count = old.count() - len(self._omitted)
        self._projection: Projection | None = None
        self._indexes: dict[Index, Index] = {}

    @property
    def _old(self) -> Contents:
        """A generation may end between the calls."""
        return self._predecessor._contents

    def rows(self, projection: Projection) -> None:
        """See `Inheritance`."""
        self._projection, store = projection, self._store
        contents = self._old.projected(store.table, projection)
        contents.versions.count = self._count
        if self._mask is not None:
            contents.rows = MaskedSpace(contents.rows, self._mask)
        store._adopt_contents(contents)

    def entries(self, index: Index, former: Index) -> None:
        """See `Inheritance`. Readers skip the entries of omitted rows."""
        self._store._contents.spaces[index] = self._old.space_of(former)
        self._indexes[index] = former

    def complete(self, version: int) -> None:
        """See `Inheritance`."""
        store, live = self._store, self._old.fork()
        # These rows need not fit the expressions of the new indexes.
        live.fill(dict.fromkeys(self._omitted.values()), list(self._indexes.values()))
        live.versions.count = self._count
        contents = store._contents if self._projection is None else live.projected(store.table, self._projection)
        contents.spaces.update({index: live.space_of(former) for index, former in self._indexes.items()})
        store._adopt_contents(contents)
        store.table.changed_at = version


def follow(store: DiskRows, old: DiskRows) -> None:
    """See `Storage.follow`. A generation builds the entries of an index with expressions again if a reader needs them."""
    alike = {
        index: former
        for name, index in store.table.indexes.items()
        if (former := old.table.indexes.get(name)) is not None
        and not (index.is_computed or former.is_computed)
        and (index.definition, index.method) == (former.definition, former.method)
    }
    store._contents.changes, store._contents.begin = old._contents.changes, store.table.since
    for end, generation, is_replaced in (*old._contents.past, (store.table.since, old._contents, True)):
        own, spaces = copy(generation), generation.spaces
        own.past, own.changes = [], []
        own.spaces = WeakKeyDictionary({index: spaces[former] for index, former in alike.items() if former in spaces})
        store._contents.past.append(Generation(end, own, is_replaced))
    store._predecessor = old


def serves(store: DiskRows, snapshot: int, commit_lock: AbstractContextManager[Any]) -> bool:
    """See `Storage.serves`."""
    if store._predecessor is not None:
        with commit_lock:
            while store.table.since > snapshot and (old := store._predecessor) is not None:
                store.table.since, store._predecessor = old.table.since, old._predecessor
    return store.table.since <= snapshot
