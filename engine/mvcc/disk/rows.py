"""The part of the store on disk on which its other modules build."""

from collections.abc import Collection, Mapping
from itertools import repeat
from typing import Any
from weakref import ref

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.rocks import FEW_KEYS
from exdbsql.engine.mvcc.base.versions import Key, Row, row_at
from exdbsql.engine.mvcc.disk import generations
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.pinned_rows import PinnedRows
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import NEWEST, Storage, Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.memory.lazy_free import LazyFree


class DiskRows(Storage):
    """The state of a `DiskStore`, its reads by key and its small commits.

    Attributes:
        _contents: the newest generation.
        _moved_at: the version of the move from memory, until the index entries there are freed.
    """

    disk: Disk

    def __init__(self, table: StoredTable, disk: Disk, contents: Contents | None = None) -> None:
        self.table, self.disk, self._contents = table, disk, contents or Contents(table, disk)
        self._lazy_free = LazyFree({})
        self._moved_at: int | None = None
        self._predecessor: DiskRows | None = None

    def attach(self) -> None:
        self._adopt_contents(self._contents)

    def _adopt_contents(self, contents: Contents) -> None:
        """Read and write these contents from now on. The call may be repeated after an interrupt."""
        indexes = self.table.secondary_indexes()
        for index in indexes:
            contents.space_of(index)
        self._contents, self.table.newest, self.table.apply = contents, contents.get, self._apply
        for index in indexes:
            index.bucket_of = _Buckets(index).get

    def get(self, key: Key, snapshot: int) -> Row | None:
        contents = (newest := self._contents).at(snapshot)
        row = contents.get(key) if contents is newest else generations.get_earlier(newest, contents, key, snapshot)
        return row_at(key, contents.versions.chains.get(key), row, snapshot)

    def get_many(self, keys: Collection[Key], snapshot: int = NEWEST) -> list[Any]:
        contents = self._contents.at(snapshot)
        if contents is not self._contents and len(keys) <= FEW_KEYS:
            return [self.get(key, snapshot) for key in keys]
        rows = [item and item[1] for item in contents.items(list(map(contents.encode, keys)))]
        if contents.versions.latest <= snapshot:
            return rows
        return list(map(row_at, keys, map(contents.versions.chains.get, keys), rows, repeat(snapshot)))

    def rows_at(self, snapshot: int = NEWEST, writes: Writes | None = None) -> Mapping[Key, Row]:
        return PinnedRows(self._contents.at(snapshot), snapshot, writes or {})

    def changed_since(self, key: Key, snapshot: int) -> bool:
        return bool(self.changed_keys(snapshot, (key,)))

    def changed_keys(self, snapshot: int, among: Collection[Key] | None = None) -> list[Key]:
        return [] if self.table.changed_at <= snapshot else generations.changed_keys(self._contents, snapshot, among)

    def count(self) -> int:
        return self._contents.versions.count

    def count_at(self, snapshot: int) -> int:
        return self._contents.at(snapshot).versions.count_at(snapshot)

    def version_count(self) -> int:
        return generations.version_count(self._contents)

    def _apply(self, table: StoredTable, version: int, writes: Writes, is_repeated: bool = False) -> int:
        table.changed_at = version
        table._journals.note(writes)
        self._contents.commit(version, writes, table.secondary_indexes(), table.counts, is_repeated=is_repeated)
        return 0

    def apply_again(self, version: int, writes: Writes) -> None:
        self._apply(self.table, version, writes, True)


class _Buckets:
    """Answers the templates of :mod:`exdbsql.engine.mvcc.tables.table`, which read the hash part of an index."""

    __slots__ = ("_index",)

    def __init__(self, index: Index) -> None:
        self._index = ref(index)

    def get(self, value: Any, default: Any = None) -> Any:
        """Return the key of the only newest row with a value, a dict of several keys, or `default`."""
        index: Any = self._index()
        keys = index.store.lookup(index, (value,))
        return dict.fromkeys(keys) if len(keys) > 1 else keys[0] if keys else default
