"""Advisory row claims for SKIP LOCKED and NOWAIT.

Transactions never wait for rows, and the first committer wins. A claim only lets concurrent workers choose different
rows instead of conflicting at commit. A row is unavailable if:

- Another open transaction changed it or selected it FOR UPDATE.
- Another open transaction claimed it with SKIP LOCKED or NOWAIT.
- A commit changed it after the caller's snapshot.

A claim lasts until its transaction ends and applies to one node. Certification resolves conflicts between nodes.
"""

from typing import Final

from exdbsql.engine.mvcc.snapshots import SnapshotRegistry
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.locks import new_lock

_SOME: Final = 64
"""So many claims may be of transactions that have ended, before they are looked through."""


class RowClaims:
    """The row claims of a database's open transactions."""

    def __init__(self, snapshots: SnapshotRegistry) -> None:
        self._snapshots = snapshots
        self._holders: dict[tuple[TableStore, Key], Transaction] = {}
        self._most = _SOME
        self._lock = new_lock()

    def take(self, transaction: Transaction, store: TableStore, key: Key) -> bool:
        """Claim a row for a transaction; False if it is taken."""
        with self._lock:
            holder = self._holders.get((store, key))
            if holder is not transaction:
                is_held = holder is not None and holder is not transaction.former and holder.is_open
                if is_held or self._is_changed(transaction, store, key):
                    return False
                if store.changed_since(key, transaction.snapshot):
                    return False  # asked last: who has ended meanwhile had published before
                self._holders[store, key] = transaction
                if len(self._holders) > self._most:
                    self._forget_ended()
        return True

    def _is_changed(self, transaction: Transaction, store: TableStore, key: Key) -> bool:
        own = (transaction, transaction.former)
        others = [other for other in list(self._snapshots.holders) if other not in own]
        return any(isinstance(other, Transaction) and _has_changed(other, store, key) for other in others)

    def _forget_ended(self) -> None:
        self._holders = {row: holder for row, holder in self._holders.items() if holder.is_open}
        self._most = max(_SOME, 2 * len(self._holders))


def _has_changed(other: Transaction, store: TableStore, key: Key) -> bool:
    """Whether a transaction, which another thread may be using, has changed a row."""
    overlay = other.by_table.get(store)
    return overlay is not None and key in overlay.writes
