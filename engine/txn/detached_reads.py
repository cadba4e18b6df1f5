"""Lets a suspended query go on reading what it saw, whatever its transaction does next.

The query reads through a *reader*: a read-only copy of the transaction. A `SnapshotPin` preserves the row versions of
the reader's snapshot after the transaction has ended or moved to a newer one.
"""

from collections.abc import Collection

from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.storage import scan_state
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.transaction import Transaction


def reader_of(transaction: Transaction, tables: Collection[str]) -> Transaction:
    """A reader of these permanent tables. The transaction must have executed no DDL."""
    reader = type(transaction)(transaction._database, True, transaction.isolation)
    reader.snapshot, reader.position = transaction.snapshot, transaction.position
    reader.given_values, reader.began_at = transaction.given_values, transaction.began_at
    reader.start_times = transaction.start_times
    reader.scan_state = transaction.snapshot, scan_state(transaction)
    if isinstance(transaction, SerializableTransaction) and isinstance(reader, SerializableTransaction):
        reader.reads = transaction.reads  # the commit validates whatever has been read by then
    for store, overlay in transaction.by_table.items():
        if store.name in tables:
            copy = reader.by_table[store] = Overlay(store)
            copy.writes = overlay.writes.copy()
    return reader


class SnapshotPin:
    """Preserves the row versions of a transaction's snapshot between `hold` and `release`.

    Attributes:
        locker: that of the transaction. It identifies the session, which may outlive the transaction.
        may_wait_for_rows: as for a transaction. It is false unless the query `has_effects`, such as row locks.
    """

    def __init__(self, transaction: Transaction, *, has_effects: bool = False) -> None:
        self.may_wait_for_rows = has_effects and transaction.may_wait_for_rows
        self.snapshot, self.locker = transaction.snapshot, getattr(transaction, "locker", None)
        self.is_open = False
        self._engine = transaction._database

    def hold(self) -> None:
        """Call this while a transaction still has the snapshot."""
        self.is_open = True
        self._engine.snapshots.holders[self] = self._engine.head[0]
        self._engine.snapshots.keep(self, self.snapshot)

    def release(self) -> None:
        """Let the versions go."""
        if self.is_open:
            self.is_open = False
            self._engine.snapshots.holders.pop(self, None)
            if self._engine.pruner.unpruned:
                self._engine.pruner.prune()
