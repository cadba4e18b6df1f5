"""Reads a large table in batches, for a scan that the table's cached lists cannot serve.

A sort, and a statement that calls volatile routines, still list all rows.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.batches import CACHED_ROWS, batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import View
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.types.value_size import rows_fit

COPIED_ROWS: Final = 16_384
"""A table with fewer rows is copied instead, which is faster."""

_KEPT_ROW_BYTES: Final = 256


def reads_disk(view: View, store: StoredTable) -> bool:
    """Whether the rows of a table, or the reader's writes to it, are on disk."""
    return store.is_on_disk or (store in view.by_table and view.by_table[store].is_spilled)


def is_large(store: StoredTable) -> bool:
    """Whether a table is worth reading in batches."""
    return store.count() >= COPIED_ROWS


class TableScan:
    """The rows that a transaction sees now, without its later writes. The snapshot must stay open.

    The first pass holds one batch at a time. A second pass lists the rows, because a nested loop makes many more.
    The two passes may differ in their order.
    """

    def __init__(self, view: View, store: StoredTable) -> None:
        self._store, self._snapshot = store, view.snapshot
        self._writes = view.by_table[store].writes.copy() if store in view.by_table else {}
        self._was_read = False
        self._listed: list[Row] | None = None

    def __iter__(self) -> Iterator[Row]:
        if not self._was_read:
            self._was_read = True
            return chain.from_iterable(self.batches())
        if self._listed is None:
            self._listed = list(chain.from_iterable(self.batches()))
        return iter(self._listed)

    def columns(self, positions: Sequence[int]) -> list[list[Any]]:
        """The list of each of some columns."""
        lists: list[list[Any]] = [[] for _ in positions]
        for rows in self.batches():
            for values, position in zip(lists, positions, strict=True):
                values.extend(map(itemgetter(position), rows))
        return lists

    def batches(self) -> Iterator[list[Row]]:
        """Yield the stored rows as changed by the transaction, and then those that it has inserted."""
        unseen = self._writes.copy()
        for keys, rows in self._store.export(self._snapshot, CACHED_ROWS):
            if unseen and not unseen.keys().isdisjoint(keys):
                yield [row for row in map(unseen.pop, keys, rows) if row is not None]
            else:
                yield rows
        yield [row for row in unseen.values() if row is not None]


class StreamingScan:
    """Like `TableScan`, for rows that may not fit into memory. Later passes keep only a small table.

    Columns outside `columns` may be None. With `keyed`, each row ends with its key.
    """

    def __init__(self, view: View, store: StoredTable, columns: frozenset[int] | None, keyed: bool) -> None:
        self._store, self._snapshot, self._columns, self._keyed = store, view.snapshot, columns, keyed
        self._writes = view.by_table[store].writes.copy() if store in view.by_table else {}
        self._passes = 0
        self._listed: list[Row] | None = None

    def __iter__(self) -> Iterator[Row]:
        self._passes += 1
        if self._passes == 2 and not is_large(self._store):
            self._listed = self._few_rows()
        return chain.from_iterable(self.batches()) if self._listed is None else iter(self._listed)

    def _few_rows(self) -> list[Row] | None:
        listed: list[Row] = []
        for rows in filter(None, self.batches()):
            listed += rows
            if len(listed) > COPIED_ROWS or not rows_fit(rows, len(rows) * _KEPT_ROW_BYTES):
                return None
        return listed

    def batches(self) -> Iterator[list[Row]]:
        """Yield the stored rows that the transaction has not written, and then its own."""
        own = (self._rows(batch.items()) for batch in batches_of(self._writes))
        for rows in chain(self._committed(), own):
            if preempted:
                give_way()
            yield rows

    def _committed(self) -> Iterator[list[Row]]:
        store, snapshot = self._store, self._snapshot
        if not store.is_on_disk:
            return (self._unwritten([*zip(*batch, strict=True)]) for batch in store.export(snapshot, CACHED_ROWS))
        if self._writes or self._keyed or store.key_of is None:
            return map(self._unwritten, store.scan(snapshot, list, True, itemgetter(0), self._columns))
        return store.scan(snapshot, list, False, store.key_of, self._columns)

    def _unwritten(self, items: list[tuple[Key, Row]]) -> list[Row]:
        writes = self._writes
        written = writes if isinstance(writes, dict) else writes.held([key for key, _ in items])
        return self._rows([item for item in items if item[0] not in written] if written else items)

    def _rows(self, items: Iterable[tuple[Key, Row | None]]) -> list[Row]:
        if self._keyed:
            return [(*row, key) for key, row in items if row is not None]
        return [row for _, row in items if row is not None]
