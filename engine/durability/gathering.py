"""Gathers the row changes of a recovery, and publishes them together.

Each index then sorts its new entries once, and a row that was changed many times is stored once. Where tables
can move to disk, the changes are also published whenever they exceed the size of a buffer.
"""

from collections.abc import Callable, Collection, Iterable
from itertools import islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.advisory_work import advisory, size_estimate
from exdbsql.engine.mvcc.base.row_sizes import KEY_ENTRY_BYTES, rows_size_function
from exdbsql.engine.mvcc.base.sharing import BATCH_ROWS
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.write_set import rows_by_key
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.memory.gc_untracking import untrack_rows
from exdbsql.schema.types.column_batches import BY_COLUMN
from exdbsql.schema.types.value_size import room_behind

_SAMPLED_ROWS: Final = 16
_DISK_BYTES: Final = 4 << 20
"""A table on disk gains little from larger commits."""


class Gathering:
    """The unpublished changes of a database that nobody reads yet."""

    def __init__(self, database: EngineState) -> None:
        self._database = database
        self._writes: dict[StoredTable, dict[Key, Row | None]] = {}
        self._batches: dict[StoredTable, tuple[list[Key], list[Row | None]]] = {}
        self._size = 0
        self._sizers: dict[StoredTable, Callable[[Iterable[Row]], int]] = {}

    def add(self, store: StoredTable, keys: Any, rows: Collection[Any]) -> int:
        """Add decoded keys and the row of each or None, or `BY_COLUMN` and batches. Return the number of rows."""
        if keys == BY_COLUMN:
            return self._add_columns(store, rows)
        if len(keys) != len(rows):
            raise ValueError(f"it has {len(keys)} keys for {len(rows)} rows")
        if len(rows) >= BATCH_ROWS:
            self._end_batch(store)
            self._merge(store, keys, rows)
            return len(rows)
        batch = self._batches.get(store) or self._batches.setdefault(store, ([], []))
        batch[0].extend(keys)
        batch[1].extend(rows)
        if len(batch[0]) >= BATCH_ROWS or (len(batch[0]) == len(rows) and _is_wide(rows)):
            self._end_batch(store)
        return len(rows)

    def _add_columns(self, store: StoredTable, batches: Iterable[bytes]) -> int:
        self._end_batch(store)
        count = 0
        for batch in batches:
            keys, rows = store.unpack(batch)
            untrack_rows(rows)
            self._writes.setdefault(store, {}).update(zip(keys, rows, strict=True))
            self._make_room(store, rows)
            count += len(rows)
        return count

    def _end_batch(self, store: StoredTable) -> None:
        if store in self._batches:
            self._merge(store, *self._batches.pop(store))

    def _merge(self, store: StoredTable, keys: Collection[Key], rows: Collection[Any]) -> None:
        writes = rows_by_key(keys, rows, store)
        if self._writes.setdefault(store, writes) is not writes:
            self._writes[store].update(writes)
        self._make_room(store, rows)

    def _make_room(self, store: StoredTable, added: Collection[Row | None]) -> None:
        placement = self._database.placement
        if not placement.allows_disk(store.definition):
            return
        self._size += max(self._sampled_size(store, added), len(added) * KEY_ENTRY_BYTES)
        if self._size > placement.spill_bytes or (store.is_on_disk and self._size > _DISK_BYTES):
            self._publish_merged()

    @size_estimate
    def _sampled_size(self, store: StoredTable, rows: Collection[Row | None]) -> int:
        size_of = self._sizers.get(store) or self._sizers.setdefault(store, rows_size_function(store.definition))
        step = 1 + len(rows) // _SAMPLED_ROWS
        return size_of(filter(None, islice(rows, 0, None, step))) * step

    def publish(self) -> None:
        """Publish what has been added."""
        for store in list(self._batches):
            self._end_batch(store)
        self._publish_merged()
        self._sizers.clear()

    def _publish_merged(self) -> None:
        database, self._size = self._database, 0
        while self._writes:
            with database.commit_lock:
                database.publish([self._writes.popitem()], database.head[1], ())
                database.pruner.prune_locked()


@advisory("estimate a size", bool)
def _is_wide(rows: Iterable[Row | None]) -> bool:
    """Whether a whole batch of rows like the first would be too large."""
    first = next(iter(rows), None)
    return room_behind(first or (), _DISK_BYTES // BATCH_ROWS) < 0
