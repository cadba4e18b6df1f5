"""The data of a table on disk: one key space of rows, and one for the entries of each index.

An ordinary commit records the rows that it replaces (:mod:`.old_versions`), and then writes the key spaces. A reader
takes these steps in reverse order.

A bulk change keeps no row versions. It ends a generation (:mod:`.generations`), whose successor takes the change.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import copy
from itertools import compress, filterfalse
from operator import is_not, itemgetter, not_
from typing import Any, Final
from weakref import WeakKeyDictionary

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.key_space import BATCH_KEYS, KeySpace
from exdbsql.engine.disk.rocks import BATCH_BYTES
from exdbsql.engine.mvcc.base.advisory_work import size_estimator
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.row_sizes import row_size_function
from exdbsql.engine.mvcc.base.versions import Key, Row, row_before
from exdbsql.engine.mvcc.disk.column_cache import ENTRIES
from exdbsql.engine.mvcc.disk.entry_values import EntryValues
from exdbsql.engine.mvcc.disk.generations import BulkKeys, ChangedKeys, Generation
from exdbsql.engine.mvcc.disk.old_versions import OldVersions
from exdbsql.engine.mvcc.disk.row_cache import CachedRows
from exdbsql.engine.mvcc.encoding.entry_keys import encode_parts, entry_keys
from exdbsql.engine.mvcc.encoding.key_sample import KeySample
from exdbsql.engine.mvcc.encoding.layouts import Item, Layouts
from exdbsql.engine.mvcc.encoding.stale_keys import case_rules, is_current, is_worth_saving, stamp_of
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.row_counts import RowCounts
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.sqlstate import SNAPSHOT_TOO_OLD
from exdbsql.schema.types.key_encoding import encode_key

_CACHE_ENTRY_BYTES: Final = 120
_DECODED_GROWTH: Final = 8
"""A decoded row is about so many times as large as a stored one."""
_SMALL_SHARE: Final = 4

_Change = tuple[bytes, Key, Row | None, Row | None]
"""The stored key, the key, the old row and the new row."""


class Contents:
    """One generation of a table. One thread at a time may change it, and any thread may read it.

    Attributes:
        rows: the encoded rows by stored key.
        spaces: the entries of each secondary index.
        entry_values: the readers of the entries of an index, and of its stored keys.
        encode: returns the stored form of a key.
        has_integer_keys: whether the key is one integer or a row ID.
        past: the earlier generations that snapshots may need, oldest first.
        changes: the changed keys that the row versions of these generations and of this one lack.
        begin: the first version that it serves.
        journal_epoch: shared by the generations between which the journals have missed no change.
        row_bytes: the estimated size of all encoded rows.
        written: counts the changed rows.
        statistics: what :mod:`.estimates` has derived from `sample`.
    """

    def __init__(self, store: StoredTable, disk: Disk, rows: KeySpace | None = None) -> None:
        self.disk, self.rows = disk, rows or disk.new_space()
        self.spaces: WeakKeyDictionary[Index, KeySpace] = WeakKeyDictionary()
        self.entry_values: WeakKeyDictionary[Index, tuple[EntryValues, EntryValues]] = WeakKeyDictionary()
        self.layouts = Layouts(store)
        key_types = [store.definition.columns[at].type for at in store.definition.key_positions]
        self.encode = encode_parts if len(key_types) > 1 else encode_key
        self.has_integer_keys = len(key_types) <= 1 and all(one.is_integer for one in key_types)
        self.versions, self.cache, self.sample = OldVersions(), CachedRows(disk), KeySample()
        self.past: list[Generation] = []
        self.changes: list[ChangedKeys | BulkKeys] = []
        self.begin, self.journal_epoch = -1, object()
        self.row_bytes = self.written = 0
        self.statistics: dict[object, Any] = {}
        self._size_of = size_estimator(row_size_function, store.definition)

    # Generations

    @property
    def has_past(self) -> bool:
        """Whether it keeps anything for the snapshots of earlier generations."""
        return bool(self.past or self.changes)

    def at(self, snapshot: int) -> Contents:
        """Return the generation that a snapshot reads."""
        if snapshot >= self.begin:
            return self
        for end, earlier, _ in self.past:
            if earlier.begin <= snapshot < end:
                return earlier
        raise ConflictError("snapshot too old: its rows have been removed", sqlstate=SNAPSHOT_TOO_OLD)

    def pinned(self) -> Contents:
        """Return a frozen copy of the newest state. No commit may run meanwhile."""
        return self._copy(self.rows.pinned(), {index: space.pinned() for index, space in self.spaces.items()})

    def fork(self) -> Contents:
        """Freeze this generation, and return its successor, which has no `past` yet."""
        return self._copy(self.rows.fork(), {index: space.fork() for index, space in self.spaces.items()})

    def projected(self, store: StoredTable, projection: Projection) -> Contents:
        """Return the newest rows under the definition of `store`, without indexes. Both use one handle of the rows."""
        other = self._copy(self.rows, {})
        other.layouts, other.entry_values = self.layouts.projected(store, projection), WeakKeyDictionary()
        other._size_of = size_estimator(row_size_function, store.definition)
        return other

    def _copy(self, rows: KeySpace, spaces: Mapping[Index, KeySpace]) -> Contents:
        other = copy(self)
        other.rows, other.spaces, other.past, other.statistics = rows, WeakKeyDictionary(spaces), [], {}
        other.versions, other.cache = OldVersions(self.versions.count), CachedRows(self.disk)
        other.changes, other.begin, other.journal_epoch = [], -1, object()
        other.sample = KeySample(self.sample.threshold, self.sample.keys)
        return other

    # The newest rows

    def get(self, key: Key) -> Row | None:
        """Return the newest row of a key, or None."""
        item = self.item(self.encode(key))
        return item and item[1]

    def unindexed_rows(self) -> Collection[Item]:
        """Return the newest rows that the key spaces lack (:mod:`.successors`)."""
        return ()

    def item(self, stored_key: bytes) -> Item | None:
        """Return the key and the newest row of a stored key, or None."""
        cache = self.cache
        if (item := cache.young.get(stored_key)) is None:
            writes = cache.writes
            if (item := cache.old.get(stored_key)) is None:
                if (data := self.rows.get(stored_key)) is None:
                    return None
                cache.shared.misses += 1
                item = self.layouts.decode(data)
            cache.keep({stored_key: item}, _CACHE_ENTRY_BYTES + self._size_of(item[1]), writes)
        cache.shared.reads += 1
        return item

    def items(self, stored_keys: Sequence[bytes]) -> list[Any]:
        """Return the result of `item` for each stored key."""
        if len(stored_keys) == 1:
            return [self.item(stored_keys[0])]
        return self.cached_items(stored_keys, None, self.cache.writes)

    def cached_items(self, stored_keys: Sequence[bytes], datas: list[bytes] | None, writes: int) -> list[Any]:
        """Like `items`. `datas` has the stored rows if they were read already, after the cache's `writes` was noted."""
        cache = self.cache
        items = list(map(cache.young.get, stored_keys))
        if all(items):
            cache.shared.reads += len(items)
            return items
        missing = list(compress(stored_keys, map(not_, items)))
        found = {key: item for key in missing if (item := cache.old.get(key))} if cache.old else {}
        missing = list(filterfalse(found.__contains__, missing))
        if datas is None:
            datas = self.rows.get_many(missing)
        elif len(missing) < len(datas):
            datas = list(map(dict(zip(stored_keys, datas, strict=True)).__getitem__, missing))
        keys, rows = self.layouts.decode_many(list(filter(None, datas)))
        found.update(zip(compress(missing, datas), zip(keys, rows, strict=True), strict=True))
        cache.shared.reads += len(items) - len(missing) + len(keys)
        cache.shared.misses += len(keys)
        if not found:
            return items
        size = sum(map(self._size_of, map(itemgetter(1), found.values()))) + _CACHE_ENTRY_BYTES * len(found)
        if size * _SMALL_SHARE <= cache.shared.capacity:
            cache.keep(found, size, writes)
        return list(map(found.get, stored_keys, items))

    @property
    def is_small(self) -> bool:
        """Whether a scan may fill the caches. As in PostgreSQL, the table must fit into a quarter of the row cache."""
        size = self.row_bytes * _DECODED_GROWTH + self.versions.count * _CACHE_ENTRY_BYTES
        return size * _SMALL_SHARE <= self.cache.shared.capacity

    @property
    def batch_rows(self) -> int:
        """How many rows of this table make a batch."""
        return max(1, min(BATCH_KEYS, BATCH_BYTES * (self.versions.count + 1) // (self.row_bytes + 1)))

    def space_of(self, index: Index) -> KeySpace:
        """Return the entries of an index. Missing ones are built first, and the rows must not change meanwhile."""
        if index.is_primary:
            return self.rows
        if (space := self.spaces.get(index)) is None:
            space = self.disk.new_space()
            for stored_keys, datas in self.rows.batches() if self.versions.count else ():
                keys, rows = self.layouts.decode_many(datas)
                space.write(_entry_writes(index, zip(stored_keys, keys, [None] * len(rows), rows, strict=True)))
            space = self.spaces.setdefault(index, space)
        return space

    # Changes

    def commit(
        self, version: int, writes: Writes, indexes: Sequence[Index], counts: RowCounts, *, is_repeated: bool = False
    ) -> None:
        """Change rows and keep their old versions. A repetition finishes an interrupted call."""
        versions, changes = self.versions, self._changes(writes, version if is_repeated else None)
        count = (versions.count_at(version - 1) if is_repeated else versions.count) + _growth(changes)
        versions.record(version, {key: old for _, key, old, _ in changes}, count)
        for some in _batches(changes):
            self._write(some, indexes)
            size = sum([_CACHE_ENTRY_BYTES + (self._size_of(row) if row else 0) for _, _, _, row in some])
            self.cache.replace({at: None if row is None else (key, row) for at, key, _, row in some}, size)
            if self.cache.segments:
                self._evict_chunks(some, indexes)
        for _, _, old, row in changes:
            if old is None:
                counts.inserted += 1
                continue
            self.disk.replaced_bytes += self._size_of(old)
            if row is None:
                counts.deleted += 1
            else:
                counts.updated += 1

    def _evict_chunks(self, changes: list[_Change], indexes: Sequence[Index]) -> None:
        """A functional index loses all its chunks, so that its expressions run only once."""
        by_space: dict[int, Index | None] = {self.space_of(one).number: one for one in indexes if not one.is_functional}
        by_space[self.rows.number] = None
        for number, segments in self.cache.segments.copy().items():
            if segments:
                changed = list(_changed_chunks(by_space[number], changes)) if number in by_space else None
                self.cache.evict_chunks(number, changed)

    def fill(self, writes: Writes, indexes: Sequence[Index]) -> list[Key]:
        """Change rows that no snapshot reads yet. Return the keys that had a row."""
        changes = self._changes(writes, None)
        for some in _batches(changes):
            self._write(some, indexes)
            self.versions.count += _growth(some)
        self.cache.clear()
        return [key for _, key, old, _ in changes if old is not None]

    def _changes(self, writes: Writes, repeated: int | None) -> list[_Change]:
        stored_keys, changes = list(map(self.encode, writes)), []
        for stored_key, (key, row), item in zip(stored_keys, writes.items(), self.items(stored_keys), strict=True):
            old = item and item[1]
            if repeated is not None and self.versions.has_changed(key, repeated - 1):
                old = row_before(key, self.versions.chains[key])
            if old is not None or row is not None:
                changes.append((stored_key, key, old, row))
        return changes

    def _write(self, changes: list[_Change], indexes: Sequence[Index]) -> None:
        for index in indexes:
            self.space_of(index).write(_entry_writes(index, changes))
        kept: list[Any] = [change for change in changes if change[3] is not None]
        added = [stored_key for stored_key, _, old, _ in kept if old is None]
        # The size of a replaced row is not known, so it counts as an average one.
        replaced = len(changes) - len(added)
        self.row_bytes -= self.row_bytes * replaced // max(self.versions.count, replaced, 1)
        if kept:
            stored_keys, keys, _, rows = zip(*kept, strict=True)
            datas = self.layouts.encode(keys, rows)
            self.rows.write(zip(stored_keys, datas, strict=True))
            self.row_bytes += sum(map(len, datas))
            self.sample.add(added)
        if len(kept) < len(changes):
            deleted = [stored_key for stored_key, _, _, row in changes if row is None]
            self.rows.write(dict.fromkeys(deleted).items())
            self.sample.keys.difference_update(deleted)
        self.written += len(changes)

    # Checkpoints

    def to_wire(self, store: StoredTable) -> list[Any]:
        """Describe the newest state, for a copy of the disk that is saved before the next commit."""
        spaces = [
            [name, self.space_of(index).number, stamp_of(index)]
            for name, index in store.indexes.items()
            if is_worth_saving(index)
        ]
        rules = case_rules(store.definition)
        sample = [self.sample.threshold, list(self.sample.keys)]
        return [self.rows.number, spaces, self.layouts.to_wire(), self.versions.count, self.row_bytes, sample, rules]

    @staticmethod
    def from_wire(store: StoredTable, disk: Disk, wire: Sequence[Any]) -> Contents:
        """The inverse of `to_wire`, on a restored disk."""
        rows, spaces, layouts, count, row_bytes, sample, rules = wire
        contents = Contents(store, disk, disk.space(rows))
        contents.layouts, contents.sample = Layouts.from_wire(store, layouts), KeySample(*sample)
        contents.versions.count, contents.row_bytes = count, row_bytes
        if rules != case_rules(store.definition):
            return contents._with_new_keys(store)
        for name, number, stamp in spaces:
            if (index := store.indexes.get(name)) is not None and is_current(stamp):
                contents.spaces[index] = disk.space(number)
                if isinstance(index, ComputedIndex):
                    index.is_reviewed = True
        return contents

    def _with_new_keys(self, store: StoredTable) -> Contents:
        other = Contents(store, self.disk)
        for _, datas in self.rows.batches():
            other.fill(dict(map(self.layouts.decode, datas)), ())
        return other


def _growth(changes: list[_Change]) -> int:
    return sum([(old is None) - (row is None) for _, _, old, row in changes])


def _batches(changes: list[_Change]) -> list[list[_Change]]:
    return [changes[at : at + BATCH_KEYS] for at in range(0, len(changes), BATCH_KEYS)]


def _changed_chunks(index: Index | None, changes: list[_Change]) -> Iterator[tuple[bytes, Iterable[int]]]:
    for key, _, old, row in changes:
        lost, gained = [
            () if one is None else entry_keys(index, key, one, index.value_of) if index else (key,)
            for one in (old, row)
        ]
        if old and row and lost == gained:
            yield from ((entry, compress(range(len(row)), map(is_not, old, row))) for entry in lost)
        else:
            yield from ((entry, (ENTRIES,)) for entry in (*lost, *gained))


def _entry_writes(index: Index, changes: Iterable[_Change]) -> Iterator[tuple[bytes, bytes | None]]:
    value_of, inputs = index.stored_value_of, index.inputs
    for stored_key, _, old, row in changes:
        if old and row and not any(map(is_not, map(old.__getitem__, inputs), map(row.__getitem__, inputs))):
            continue
        lost = () if old is None else entry_keys(index, stored_key, old, value_of)
        gained = () if row is None else entry_keys(index, stored_key, row, value_of)
        for entry in lost:
            if entry not in gained:
                yield entry, None
        for entry in gained:
            if entry not in lost:
                yield entry, stored_key
