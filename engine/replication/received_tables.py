"""Holds the rows of a snapshot until they replace those of the replicated tables.

Rows wait in memory while they fit the node's budget. Beyond it, the largest tables are staged as spilled writes, with
their index entries. A table takes these over in constant time (:mod:`exdbsql.engine.mvcc.staged_batch`).
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.ddl.stores import indexes_for
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.advisory_work import size_estimator
from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.engine.mvcc.base.row_sizes import KEY_ENTRY_BYTES, rows_size_function
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import replace_all
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import Changes
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.types.codec import is_identical
from exdbsql.schema.types.column_batches import BY_COLUMN

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_DRAINED_ROWS: Final = 128
_DRAIN_STEPS: Final = 200
"""A table leaves memory gradually, so that the node keeps answering. Each chunk moves at least this fraction of it."""


class _ReceivedTable:
    """The rows of one table.

    Attributes:
        stand_in: supplies keys, indexes and pools of values, because the table may not exist yet.
        rows: those that are not in `staged`.
        size: their estimated bytes as a table, or 0 once the table is staged.
    """

    def __init__(self, table: Table, dictionary: Dictionary) -> None:
        self.table, self.stand_in = table, new_table(table, 0)
        self.rows: dict[Key, Row] = {}
        self.size = 0
        self.staged: SpilledWrites | None = None
        self._dictionary = dictionary

    def add(self, rows: dict[Key, Row]) -> None:
        """Staged rows are also reviewed (:mod:`exdbsql.engine.ddl.index_problems`), which saves the installation a scan."""
        if self.staged is None:
            self.rows.update(rows)
            return
        self.staged.load(rows)
        for index in self.stand_in.functional_indexes:
            if index.is_constraint and _has_conflicts(self.staged, index, map(index.value_of, rows.values())):
                index.warn_of_conflicts()

    def measure(self, rows: dict[Key, Row]) -> int:
        """Count new rows in `size`, and return their bytes."""
        indexes = len(self.table.uniques) + len(self._dictionary.indexes_of(self.table.name))
        size = self._size_of(rows.values()) + len(rows) * indexes * KEY_ENTRY_BYTES
        self.size += size
        return size

    @cached_property
    def _size_of(self) -> Callable[[Iterable[Row]], int]:
        return size_estimator(rows_size_function, self.table)

    def stage(self, disk: Disk) -> SpilledWrites:
        """Send all later rows to disk."""
        if self.staged is None:
            self.stand_in.adopt_indexes(with_room(partial(indexes_for, self.stand_in, self.table, self._dictionary)))
            self.staged, self.size = SpilledWrites(disk, self.stand_in), 0
        return self.staged

    def drain(self, count: int) -> None:
        """Move rows of a staged table out of memory."""
        while self.staged is not None and self.rows and count > 0:
            self.add(dict(self.rows.popitem() for _ in range(min(_DRAINED_ROWS, len(self.rows)))))
            self.rows = self.rows or {}  # an emptied dict keeps its size
            count -= _DRAINED_ROWS


class ReceivedTables:
    """The rows that have arrived for the tables of `dictionary`."""

    def __init__(self, database: EngineState, dictionary: Dictionary) -> None:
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
        """Complete the staged tables, and return the number of distinct rows."""
        for one in self._draining:
            one.drain(len(one.rows))
        return sum(len(one.staged or one.rows) for one in self._tables.values())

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
                replace_rows(database, store, staged, _match_indexes(store, received.stand_in))
            elif writes := _difference(store.rows_at(), received.rows):
                changes.append((store, writes))
        self._tables, self._draining = {}, []
        database.history.skip_to(position)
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


def replace_rows(
    database: EngineState, store: StoredTable, staged: SpilledWrites, stand_ins: Mapping[Index, Index] | None = None
) -> None:
    """Move a table to disk and call `replace_all`. The caller has the commit lock, and publishes the next version."""
    database.placement.move_now(store)
    replace_all(store, database.head[0] + 1, staged, stand_ins or {})
    database.pruner.unpruned[store] = None


def _has_conflicts(staged: SpilledWrites, index: Index, values: Iterable[Any]) -> bool:
    if isinstance(index, ExclusionIndex):
        return any(len([*staged.conflicting(index, value)]) > 1 for value in filter(index.holds, values))
    return staged.entries(index).repeats_any(values)


def _match_indexes(store: StoredTable, stand_in: StoredTable) -> dict[Index, Index]:
    """Give a table the results of the review, and return the stand-in of each index. Both follow one dictionary."""
    warnings = {index.name: index.warnings for index in stand_in.functional_indexes}
    for index in store.functional_indexes:
        index.is_reviewed = index.name in warnings
        index.warnings.update(warnings.get(index.name, ()))
    return {index: stand_in.indexes.get(name, index) for name, index in store.indexes.items()}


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
