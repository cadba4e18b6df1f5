"""Shows the tables as a statement found them, while it writes, waits or calls routines.

The statement's own scans and its STABLE and IMMUTABLE routines read this view. A volatile routine reads the
transaction instead, and clears `txn.statement_start` while it runs.
"""

from collections.abc import Callable, Collection, Iterable
from itertools import islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import same
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.detached_reads import reader_of
from exdbsql.engine.txn.journal import Rows
from exdbsql.engine.txn.transaction import Transaction

Run = Callable[[Any, tuple[Any, ...]], Any]

_FEW_WRITES: Final = 64
"""A write buffer of this size is copied at once. A larger one is copied only if it is read after a change."""


class StatementStart:
    """A position in the journal, with its snapshot. `demand` counts the rows that a cursor has asked for."""

    demand = _rollbacks = 0
    opened_by = ""
    """For a cursor, the role that needs the privileges for its query."""
    _reader: Transaction | None = None
    _written: frozenset[str] = frozenset()

    def __init__(self, txn: Transaction) -> None:
        self.snapshot, self._log_position = txn.snapshot, txn.position
        self._journal = txn.open_journal()
        self._start = self._examined = self._journal.position

    def resume(self, count: int) -> None:
        """Continue a cursor's query for `count` rows. A rollback may have replaced entries since its last fetch."""
        self.demand += count
        if self._rollbacks != self._journal.rollbacks:
            self._examined, self._rollbacks = self._start, self._journal.rollbacks

    def has_written(self, tables: Collection[str]) -> bool:
        """Whether the statement or its routines have written to one of the tables."""
        if self._examined < self._journal.position:
            self._written |= {overlay.store.name for overlay, _, _ in self._journal.writes_since(self._examined)}
            self._examined = self._journal.position
        return not self._written.isdisjoint(tables)

    def few_writes(self) -> Iterable[tuple[Overlay, Rows, Rows]] | None:
        """`Journal.writes_since` the start, or None if a search of them would be slow."""
        return self._journal.writes_since(self._start) if self._journal.position - self._start <= _FEW_WRITES else None

    def reader(self, txn: Transaction, tables: Collection[str]) -> Any:
        """An object with the read methods of a transaction (`Reads`), for the named tables."""
        for store, overlay in txn.by_table.items():
            if len(overlay.writes) > _FEW_WRITES and store.name in tables and not self._can_pin(overlay):
                return _SharingReader(self, txn, tables)
        return self.copy(txn, tables)

    def _can_pin(self, overlay: Overlay) -> bool:
        """Whether the copy of a buffer has a constant cost."""
        return overlay.is_spilled and not self.has_written((overlay.store.name,))

    def view(self, txn: Transaction) -> Transaction:
        """A read-only transaction with the snapshot and without writes."""
        reader = reader_of(txn, ())
        reader.snapshot, reader.position = self.snapshot, self._log_position
        return reader

    def copy(self, txn: Transaction, tables: Collection[str]) -> Transaction:
        """A `view` with its own copies of the earlier writes to the tables."""
        reader = self._reader = self._reader or self.view(txn)
        copies = {
            store: Overlay(store) for store in txn.by_table if store.name in tables and store not in reader.by_table
        }
        if copies:
            for store, copy in copies.items():
                copy.writes = txn.by_table[store].writes.copy()
            for overlay, keys, previous in self._journal.writes_since(self._start):
                if overlay.store in copies:
                    copies[overlay.store].restore(keys, previous)
            reader.by_table.update(copies)
        return reader


class _SharingReader:
    """Reads the transaction's buffers until they change. Each result is a list, because a write may follow any row.

    A long read of a table on disk uses a copy of the buffers instead.
    """

    def __init__(self, start: StatementStart, txn: Transaction, tables: Collection[str]) -> None:
        self.snapshot = start.snapshot
        self._start, self._txn, self._tables = start, txn, tables
        self._shared = start.view(txn)
        self._shared.by_table = txn.by_table

    def get(self, store: StoredTable, key: Key) -> Row | None:
        """As `Reads.get`. The journal has the earlier row, so a small statement need not copy a large buffer."""
        if not self._start.has_written(self._tables):
            return self._shared.get(store, key)
        if (writes := self._start.few_writes()) is None:
            return self._start.copy(self._txn, self._tables).get(store, key)
        row = self._shared.get(store, key)
        for overlay, keys, previous in writes:
            if overlay.store is store and key in keys:
                row = previous[key] if key in previous else store.get(key, self.snapshot)
        return row

    def seek(self, index: Index, value: Any, columns: frozenset[int] | None = None) -> Iterable[Row]:
        """As `Reads.seek`, and like `get` without a copy."""
        store, start = index.store, self._start
        if store.is_on_disk and _is_long(self._shared.seek(index, value), store):
            return start.copy(self._txn, self._tables).seek(index, value, columns)
        if not start.has_written(self._tables):
            return list(self._shared.seek(index, value))
        writes = start.few_writes()
        written = [keys for overlay, keys, _ in writes or () if overlay.store is store]
        if writes is None or sum(map(len, written)) > _FEW_WRITES:
            return list(start.copy(self._txn, self._tables).seek(index, value))
        earlier = {key: self.get(store, key) for keys in written for key in keys}
        found = [row for key, row in self._shared.seek_items(index, value) if key not in earlier]
        return found + [row for row in earlier.values() if row is not None and same(index.value_of(row), value)]

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def read(*arguments: Any, **options: Any) -> Any:
            start, tables = self._start, self._tables
            source = start.copy(self._txn, tables) if start.has_written(tables) else self._shared
            found = getattr(source, name)(*arguments, **options)
            if found is None or name in ("count", "scan_in_batches"):  # That scan copies the writes.
                return found
            store = getattr(arguments[0], "store", arguments[0])
            if isinstance(found, list) or not store.is_on_disk:
                return list(found)
            first = list(islice(found, most := store.batch_rows()))
            return first if len(first) < most else getattr(start.copy(self._txn, tables), name)(*arguments, **options)

        return read


def _is_long(rows: Iterable[Row], store: StoredTable) -> bool:
    return next(islice(rows, store.batch_rows(), None), None) is not None


def with_statement_start(call: Run) -> Run:
    """Wrap the function of a statement. One that belongs to a STABLE routine keeps the start of the caller."""

    def run(txn: Transaction, parameters: tuple[Any, ...]) -> Any:
        outer = txn.statement_start, txn.kept_snapshots
        try:
            txn.statement_start = txn.statement_start or StatementStart(txn)
            txn.kept_snapshots += (txn.snapshot,)
            return call(txn, parameters)
        finally:
            txn.statement_start, txn.kept_snapshots = outer

    return run
