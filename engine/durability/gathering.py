"""Gathers the row changes of a recovery, and publishes them together.

Each index then sorts its new entries once, and a row that was changed many times is stored once.
"""

from collections.abc import Collection, Iterable
from typing import Any

from exdbsql.engine.mvcc.gc_tuning import untrack_rows
from exdbsql.engine.mvcc.sharing import BATCH_ROWS
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.state import EngineState
from exdbsql.engine.txn.write_set import rows_by_key
from exdbsql.schema.types.column_batches import BY_COLUMN


class Gathering:
    """The unpublished changes of a database that nobody reads yet."""

    def __init__(self, database: EngineState) -> None:
        self._database = database
        self._writes: dict[TableStore, dict[Key, Row | None]] = {}
        self._batches: dict[TableStore, tuple[list[Key], list[Row | None]]] = {}

    def add(self, store: TableStore, keys: Any, rows: Collection[Any]) -> int:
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
        if len(batch[0]) >= BATCH_ROWS:
            self._end_batch(store)
        return len(rows)

    def _add_columns(self, store: TableStore, batches: Iterable[bytes]) -> int:
        self._end_batch(store)
        writes, count = self._writes.setdefault(store, {}), 0
        for batch in batches:
            keys, rows = store.unpack(batch)
            untrack_rows(rows)
            writes.update(zip(keys, rows, strict=True))
            count += len(rows)
        return count

    def _end_batch(self, store: TableStore) -> None:
        if store in self._batches:
            self._merge(store, *self._batches.pop(store))

    def _merge(self, store: TableStore, keys: Collection[Key], rows: Collection[Any]) -> None:
        writes = rows_by_key(keys, rows, store)
        if self._writes.setdefault(store, writes) is not writes:
            self._writes[store].update(writes)

    def publish(self) -> None:
        """Publish what has been added."""
        for store in list(self._batches):
            self._end_batch(store)
        database = self._database
        while self._writes:
            with database.commit_lock:
                database.publish([self._writes.popitem()], database.head[1], ())
                database.prune_locked()
