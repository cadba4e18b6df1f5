"""Holds the rows of a snapshot until they replace those of the replicated tables.

Rows wait in memory while they fit the node's budget. Beyond it, the largest tables go to staged stores on disk, with their
index entries. Publishing a staged store takes constant time.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.advisory_work import size_estimator
from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.engine.mvcc.base.row_sizes import KEY_ENTRY_BYTES, rows_size_function
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.disk.store import DiskStore, disk_store, staged_like
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.tables.inverted_index import with_companions
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.rebuilds import empty_index
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.table import Table, TableKind
from exdbsql.schema.types.codec import is_identical
from exdbsql.schema.types.column_batches import BY_COLUMN

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

_DRAINED_ROWS: Final = 128
_DRAIN_STEPS: Final = 200
"""A table leaves memory gradually, so that the node keeps answering. Each chunk moves at least this fraction of it."""


class _ReceivedTable:
    """The rows of one table.

    Attributes:
        stand_in: supplies keys and pools of values, because the table may not exist yet.
        rows: those that are not in `staged`.
        size: their estimated bytes as a table, or 0 once the table is staged.
    """

    def __init__(self, table: Table, dictionary: Dictionary) -> None:
        self.table, self.stand_in = table, new_table(table, 0)
        self.rows: dict[Key, Row] = {}
        self.size = 0
        self.staged: DiskStore | None = None
        self._dictionary = dictionary

    def add(self, rows: dict[Key, Row]) -> None:
        if self.staged is None:
            self.rows.update(rows)
        else:
            _fill(self.staged, rows)

    def measure(self, rows: dict[Key, Row]) -> int:
        """Count new rows in `size`, and return their bytes."""
        indexes = len(self.table.uniques) + len(self._dictionary.indexes_of(self.table.name))
        size = self._size_of(rows.values()) + len(rows) * indexes * KEY_ENTRY_BYTES
        self.size += size
        return size

    @cached_property
    def _size_of(self) -> Callable[[Iterable[Row]], int]:
        return size_estimator(rows_size_function, self.table)

    def stage(self, disk: Disk) -> DiskStore:
        """Send all later rows to disk."""
        if self.staged is None:
            self.staged, self.size = with_room(partial(self._empty_store, disk)), 0
        return self.staged

    def _empty_store(self, disk: Disk) -> DiskStore:
        store, dictionary = new_table(self.table, 0, disk), self._dictionary
        indexes = {one.name: empty_index(store, one, dictionary) for one in with_companions(self.table, dictionary)}
        store.adopt_indexes({**store.indexes, **indexes})
        return disk_store(store)

    def drain(self, count: int) -> None:
        """Move rows of a staged table out of memory."""
        while self.staged is not None and self.rows and count > 0:
            _fill(self.staged, dict(self.rows.popitem() for _ in range(min(_DRAINED_ROWS, len(self.rows)))))
            self.rows = self.rows or {}  # an emptied dict keeps its size
            count -= _DRAINED_ROWS


class ReceivedTables:
    """The rows that have arrived for the tables of `dictionary`."""

    def __init__(self, database: "EngineState", dictionary: Dictionary) -> None:
        self._database = database
        self._dictionary = dictionary
        self._tables: dict[int, _ReceivedTable] = {}
        self._draining: list[_ReceivedTable] = []
        self._size = 0

    def add(self, table_id: int, keys: Any, rows: Any) -> None:
        """Take the contents of a "rows" chunk."""
        received = self._table(table_id)
        decoded = _decoded(received.stand_in, keys, rows)
        received.add(decoded)
        if received.staged is None and (budget := self._database.placement.budget) is not None:
            self._size += received.measure(decoded)
            if self._size > budget:
                self._stage_largest()
        for one in self._draining:
            one.drain(max(len(decoded), len(one.rows) // _DRAIN_STEPS))
        self._draining = [one for one in self._draining if one.rows]

    def finish(self) -> int:
        """Complete the staged stores, and return the number of distinct rows."""
        for one in self._draining:
            one.drain(len(one.rows))
        return sum(len(one.rows) if one.staged is None else one.staged.count() for one in self._tables.values())

    def publish(self, changes: Changes, position: int, time_us: int | None) -> None:
        """Publish the rows and other changes as one version. The caller has the commit lock and adopts the dictionary."""
        database = self._database
        for store in database.tables_by_id.values():
            is_used = store.count() or store.storage.may_be_damaged
            if store.kind is not TableKind.REPLICATED or not (is_used or store.definition.id in self._tables):
                continue
            received = self._table(store.definition.id)
            if store.is_on_disk or received.staged is not None:
                staged = received.stage(database.disk)
                received.drain(len(received.rows))
                replace_rows(database, store, staged)
                _carry_reviews(staged, store)
            elif writes := _difference(store.rows_at(), received.rows):
                changes.append((store, writes))
        self._tables, self._draining = {}, []
        database.publish(changes, position, time_us=time_us)

    def _table(self, table_id: int) -> _ReceivedTable:
        if table_id not in self._tables:
            database, table = self._database, SYSTEM_TABLES.get(table_id) or self._dictionary.table_by_id(table_id)
            if table is None:
                raise ProtocolError(f"the snapshot has rows of a table {table_id} that its dictionary lacks")
            received = self._tables[table_id] = _ReceivedTable(table, self._dictionary)
            present = database.tables_by_id.get(table_id)
            stays_on_disk = present is not None and present.is_on_disk and present.definition == table
            if stays_on_disk or database.placement.option_of(table) == "disk":
                received.stage(database.disk)
        return self._tables[table_id]

    def _stage_largest(self) -> None:
        movable = [one for one in self._tables.values() if one.size and self._database.placement.allows_disk(one.table)]
        if movable:
            largest = max(movable, key=lambda one: one.size)
            self._size -= largest.size
            largest.stage(self._database.disk)
            self._draining.append(largest)


def replace_rows(database: "EngineState", store: StoredTable, staged: DiskStore | None) -> None:
    """Give a table the rows of a staged store, or none. The caller has the commit lock, and publishes the next version."""
    database.placement.move_now(store)
    disk_store(store).replace_contents(database.head[0] + 1, staged or staged_like(store, database.disk))
    database.unpruned[store] = None


def _fill(staged: DiskStore, rows: dict[Key, Row]) -> None:
    """Also review the rows (:mod:`exdbsql.engine.ddl.index_problems`), which saves the installation a scan."""
    staged.fill(rows)
    for index in staged.table.functional_indexes:
        if index.is_constraint and index.has_conflicts(rows.values()):
            index.warn_of_conflicts()


def _carry_reviews(staged: DiskStore, store: StoredTable) -> None:
    warnings = {index.name: index.warnings for index in staged.table.functional_indexes}
    for index in store.functional_indexes:
        index.is_reviewed = index.name in warnings
        index.warnings.update(warnings.get(index.name, ()))


def _decoded(store: StoredTable, keys: Any, rows: Any) -> dict[Key, Row]:
    if keys == BY_COLUMN:
        decoded: dict[Key, Row] = {}
        for batch in rows:
            decoded.update(zip(*store.unpack(batch), strict=True))
        return decoded
    if set(map(type, rows)) - {tuple} or set(map(len, rows)) - {len(store.definition.columns)}:
        raise ProtocolError(f"the snapshot has rows of another shape for table {store.name}")
    rows = store.sharing.many(rows)
    if keys is None:
        if store.key_of is None:
            raise ProtocolError(f"the snapshot lacks the row ids of table {store.name}")
        keys = map(store.key_of, rows)
    return dict(zip(keys, rows, strict=True))


def _difference(current: Mapping[Key, Row], target: dict[Key, Row]) -> Mapping[Key, Row | None]:
    """Return the row changes that turn `current` into `target`."""
    if not current:
        return target
    writes: dict[Key, Row | None] = {key: None for key in current if key not in target}
    writes.update((key, row) for key, row in target.items() if not is_identical(current.get(key), row))
    return writes
