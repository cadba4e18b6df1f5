"""The rows that locking clauses have selected, with the values that they had then. The commit compares these.

A lock alone does not keep its row unchanged: an exchange takes no locks, and neither does an optimistic commit that
began before the table's first lock.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.backlog import Backlog, most_keys, room_for
from exdbsql.engine.txn.reading.read_set import ReadSet, TableReads
from exdbsql.engine.txn.row_locks import current_version
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.types.codec import is_identical

_FEW_ROWS: Final = 16
"""A smaller batch stays in memory, where it costs little more than its entry."""


class _Batch(NamedTuple):
    """Rows in a file. The record `number` has their keys, and the next one their values."""

    file: Backlog
    number: int

    def read(self, offset: int) -> Sequence[Key]:
        return self.file.record(self.number + offset)[0][1]


class LockedRows(dict[tuple[StoredTable, Key], Row | None]):
    """Each entry is one row, or a `_Batch` in the place of a key. A savepoint is a number of entries."""

    _file: Backlog | None = None
    _compared_at: dict[_Batch, int]

    def add(self, transaction: Transaction, store: StoredTable, rows: dict[Key, Row | None]) -> None:
        """Remember rows. One that is already there keeps its first value."""
        if len(rows) < _FEW_ROWS or len(self) <= room_for(transaction, rows.items()):
            for key, row in rows.items():
                self.setdefault((store, key), row)
            return
        if self._file is None:
            self._file, self._compared_at = Backlog(transaction), {}
        self[store, _Batch(self._file, self._file.add([(None, rows)]))] = None
        self._file.add([(None, rows.values())])

    def clear(self) -> None:
        """Forget all rows."""
        super().clear()
        self._file = None

    def verified(self, transaction: Transaction) -> ReadSet:
        """Raise ConflictError if a row has changed. Return the keys of the rows that the transaction has not written.

        If a table has too many keys for that, it is added to `Transaction.unlisted_locks`.
        """
        reads: ReadSet = {}
        for locked, keys in self._unchanged(transaction):
            if transaction.catalog is not None and not locked.is_committed:
                _add_originals(reads, transaction.catalog, locked.definition.id, keys)
                continue
            store = locked.identity.current
            own = transaction.by_table[store].writes if store in transaction.by_table else ()
            if keys := [key for key in keys if key not in own]:
                listed = reads.setdefault(store, TableReads()).keys
                if self._file is None or len(listed) < most_keys(transaction._database):
                    listed.update(keys)
                else:
                    transaction.unlisted_locks |= {store}
        return reads

    def _unchanged(self, transaction: Transaction) -> Iterator[tuple[StoredTable, Sequence[Key]]]:
        """Compare the rows of committed tables with the newest ones, and yield all keys in batches."""
        single: dict[StoredTable, list[Key]] = {}
        for (locked, key), row in self.items():
            if type(key) is _Batch:
                yield locked, self._compare_batch(transaction, locked, key)
                continue
            if locked.is_committed and not is_identical((store := current_version(locked)).newest(key), row):
                raise constraints.read_conflict(store, key, None)
            single.setdefault(locked, []).append(key)
        yield from single.items()

    def _compare_batch(self, transaction: Transaction, locked: StoredTable, batch: _Batch) -> Sequence[Key]:
        """A second comparison runs under the commit lock, so it reads the values only if a key has changed since."""
        keys, snapshot = batch.read(0), transaction.snapshot
        if locked.is_committed:
            store = current_version(locked)
            is_known = self._compared_at.get(batch) == snapshot and store.since <= snapshot
            if not is_known or store.changed_keys(snapshot, keys):
                for key, row, newest in zip(keys, batch.read(1), store.get_many(keys), strict=True):
                    if not is_identical(row, newest):
                        raise constraints.read_conflict(store, key, None)
                self._compared_at[batch] = snapshot
        return keys


def _add_originals(reads: ReadSet, catalog: PrivateCatalog, table_id: int, keys: Iterable[Key]) -> None:
    """Add rows of a table that the transaction has altered as reads of the committed table.

    All rows count if the transaction has changed the table's keys, or has dropped it since.
    """
    found = reads.setdefault(catalog.shared[table_id], TableReads())
    if (altered := catalog.altered.get(table_id)) is None or altered.has_other_stored_keys:
        found.read_all()
    else:
        found.keys.update(keys)
