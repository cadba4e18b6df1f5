"""The staged batch (:mod:`..staged_batch`) of a table in memory.

Staging decodes the spilled writes, finds the rows that they replace, and computes the index values that come and go. The
commit is then left with a few calls that merge dicts. An index with many changes is built anew instead, and follows the
other commits until this one adopts its entries.
"""

from collections.abc import Mapping
from contextlib import AbstractContextManager, suppress
from itertools import chain, islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import FixedRows, Source
from exdbsql.engine.mvcc.builds.journal import Journal
from exdbsql.engine.mvcc.memory.index_build import IndexBuild
from exdbsql.engine.mvcc.memory.scan_cache import forget
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.spill.spilled_entries import identity_of
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error
from exdbsql.schema.memory.allocator import release_when_quiet
from exdbsql.schema.memory.gc_untracking import untrack_each
from exdbsql.schema.memory.lazy_free import LazyFree
from exdbsql.schema.threads.steps import Steps

MOST_IN_PLACE: Final = 30_000
"""The commit adds or removes at most so many index entries itself."""
_BUILT_PER_CHANGED: Final = 30
"""In a large table it does more. A load in many commits would otherwise spend most of its time on builds."""


class _IndexChange:
    """The values that keys lose and gain in one index, and the build of its new entries if it has one."""

    def __init__(self, index: Index) -> None:
        self.index = index
        self.lost: dict[Key, Any] = {}
        self.gained: dict[Key, Any] = {}
        self.build: IndexBuild | None = None

    def compare(self, old: Writes, new: Writes) -> None:
        """Add the differences between the rows of some keys. `new` has all these keys, and no earlier call had them."""
        index = self.index
        for key, row in new.items():
            former = old.get(key)
            before = OUTSIDE if former is None else key if index.is_primary else index.verify(former)
            after = OUTSIDE if row is None else key if index.is_primary else index.verify(row)
            if before != after:
                if before is not OUTSIDE:
                    self.lost[key] = before
                if after is not OUTSIDE:
                    self.gained[key] = after
        untrack_each((self.lost, self.gained))

    def cost(self) -> int:
        return (len(self.lost) + len(self.gained)) * self.index.entry_cost

    def is_for(self, index: Index) -> bool:
        own, other = ((type(one), one.split, identity_of(one)) for one in (self.index, index))
        return own == other and index.is_usable and self.index.is_usable


class StagedRows:
    """What spilled writes change in a table. It is one of their `prevalidations`, and ends with these.

    All methods but `prepare` need the commit lock. `source` is the table, or the build that fills it.
    """

    def __init__(self, store: MemoryStore, source: Source, indexes: list[Index]) -> None:
        self._store, self._table, self._source, self._rows = store, store.table, source, source.followed()
        self._journal: Journal | None = source.new_journal()
        self._changes = list(map(_IndexChange, indexes))
        self._keys: dict[Key, None] = {}
        self._old: dict[Key, Row] = {}
        self._new: dict[Key, Row] = {}
        self._deleted: list[Key] = []
        self.growth = 0
        self._is_right = True

    def prepare(self, writes: SpilledWrites, commit_lock: AbstractContextManager[Any]) -> Steps[None]:
        """Do the long work. No lock is held between the steps. Raises the error of an index expression."""
        for batch in writes.batches():
            new = self._table.sharing.writes({key: row for key, row in batch.items() if row is not None}, False)
            self._add({**batch, **new}, new)
            yield len(batch)
        room, rebuilt = max(MOST_IN_PLACE, len(self._rows) // _BUILT_PER_CHANGED), []
        for change in sorted(self._changes, key=_IndexChange.cost):
            if (room := room - change.cost()) < 0:
                rebuilt.append(change)
        if rebuilt:
            with commit_lock:
                if not self.holds(writes):
                    return
                rows = dict(self._rows)
            yield 0
            self._merge_into(rows)
            for change in rebuilt:
                yield from self._build(change, rows)
        writes.prevalidations[StagedRows] = self

    def _add(self, batch: Writes, new: Mapping[Key, Row]) -> None:
        old = {key: row for key, row in zip(batch, map(self._rows.get, batch), strict=True) if row is not None}
        for change in self._changes:
            change.compare(old, batch)
        self._new.update(new)
        self._old.update(old)
        self._keys.update(dict.fromkeys(batch))
        untrack_each(chain(batch, new.values(), (self._old, self._new, self._keys)))
        self._deleted += [key for key in old if key not in new]
        self.growth += self._table.size_of_rows(new.values()) - self._table.size_of_rows(old.values())

    def _merge_into(self, rows: dict[Key, Row]) -> None:
        for key in self._deleted:
            del rows[key]
        rows.update(self._new)

    def _build(self, change: _IndexChange, rows: dict[Key, Row]) -> Steps[None]:
        change.gained = {}
        build = change.build = self._store.build_index(change.index, FixedRows(rows), None, True)
        build.begin_pass(follows=False)
        while build.step():
            yield 0

    def keys_behind(self) -> int:
        """See `Follower`."""
        return 0 if (journal := self._journal) is None else len(journal.former)

    def close(self) -> None:
        """See `Follower`."""
        self._journal = None

    def holds(self, writes: SpilledWrites, most: int | None = None) -> bool:
        """Follow the next `most` keys that others have changed. Return whether the batch is still right."""
        journal, was_right, self._is_right = self._journal, self._is_right, False  # also after an interrupt
        if journal is None or not (was_right and journal.follows(self._source.followed())):
            self.close()
            return False
        old = {key: journal.former.pop(key) for key in list(islice(journal.former, most))}
        if self._keys.keys().isdisjoint(old):
            with suppress(Error):
                for change in self._changes:
                    if change.build is not None:
                        later = _IndexChange(change.index)
                        later.compare(old, {key: self._rows.get(key) for key in old})
                        change.index.change_entries(change.build.entries, later.lost, later.gained)
                self._is_right = True
        return self._is_right

    def has_rows_of(self, table: StoredTable) -> bool:
        """A commit with DDL has new tables. A created or emptied one also has a new dict."""
        rows = table.followed()
        return rows is self._rows or not (rows or self._rows)

    def changes_for(self, table: StoredTable) -> dict[Index, _IndexChange] | None:
        """Return the change of each index, or None if the batch is for other rows or indexes."""
        left, found = list(self._changes), {}
        if not self.has_rows_of(table):
            return None
        for index in table._all_indexes():
            if (change := next((one for one in left if one.is_for(index)), None)) is None:
                return None
            left.remove(change)
            found[index] = change
        return found

    def apply(self, store: MemoryStore, version: int, changes: dict[Index, _IndexChange]) -> int:
        """Take the steps of a commit (:mod:`.rows`), and return the growth in estimated bytes."""
        table, count = store.table, store.count()
        table.changed_at = max(version, table.changed_at)
        table._journals.note(self._keys)
        forget(store, version)
        store._has_gone = True
        store._lengthen_chains(version, self._keys, self._old)
        store._spent.append((version, LazyFree([self._old, *(one.lost for one in changes.values())])))
        for index, change in changes.items():
            if change.lost and not index.is_primary:
                index.note_all_gone(change.lost, version)
            if change.build is None:
                index.change_entries(index._entries, change.lost, change.gained)
            else:
                index.lazy_free.arm()
                index.adopt(change.build.entries, change.build.lazy_free)
        if count or store.is_converting or table._journals:
            self._merge_into(store._rows)
        else:  # Nothing follows the empty dict, so a first load need not copy its rows.
            store._adopt_rows(self._new, table.size)
        table.counts.note(len(self._new), len(self._deleted), store.count() - count)
        table.size += self.growth
        store.note_growth()
        release_when_quiet()
        return self.growth


def apply_in_memory(store: MemoryStore, version: int, writes: SpilledWrites, staged: StagedRows | None) -> int:
    """Apply spilled writes, with their batch if it `holds` and fits. Return the growth in estimated bytes."""
    if staged is not None and (changes := staged.changes_for(store.table)) is not None:
        return staged.apply(store, version, changes)
    return store.table.apply(store.table, version, dict(writes.items()))
