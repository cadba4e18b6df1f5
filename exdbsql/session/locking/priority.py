"""Decides when an optimistic transaction that keeps losing conflicts gets priority, and on which rows.

The next transaction of a session counts as a retry if it begins soon after a conflict. It locks the contested rows
before it takes its snapshot, and other commits to those rows wait. The lock has a lease, so an idle client or a program
that drives several connections from one thread delays the others only briefly.
"""

from collections.abc import Hashable
from time import monotonic
from typing import Final

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.transaction import Transaction

ROW_LOSSES: Final = 2
"""Consecutive conflicts after which a retry locks its rows in the contested tables."""

TABLE_LOSSES: Final = 4
"""Consecutive conflicts after which a retry locks all rows of the contested and the written tables."""

MANY_ROWS: Final = 1000
"""A transaction that writes more rows of a table locks the whole table after its first conflict."""

RETRY_WITHIN_S: Final = 2.0
LEASE_S: Final = 0.1
LEASE_PER_ROW_S: Final = 0.00002
LONGEST_LEASE_S: Final = 60.0
EXPIRED_LEASES: Final = 3
"""A session that has outlasted this many leases gets no more until it commits."""


class Losses:
    """The consecutive conflicts of a session.

    Attributes:
        rows: the keys that the next attempt locks, by table.
        lease_s: the lease for the next attempt.
    """

    def __init__(self) -> None:
        self.rows: dict[StoredTable, set[Hashable]] = {}
        self.lease_s = 0.0
        self._count = self._expired = 0
        self._is_due = False
        self._began_at = self._lost_at = monotonic()

    def add(self, transaction: Transaction, contested: StoredTable, *, is_guarded: bool) -> None:
        """Record a conflict. `is_guarded` means that other transactions already queue for its rows."""
        self._lost_at = monotonic()
        duration_s = self._lost_at - self._began_at
        self._expired += self._is_due and duration_s > self.lease_s
        self._count += 1
        written = {store: overlay.writes for store, overlay in transaction.by_table.items()}
        keys = written.get(contested, ())
        if self._count >= TABLE_LOSSES:
            stores = (*self.rows, *written, contested)
            self.rows = {store: {ALL} for store in stores if not store.definition.is_temporary}
        else:
            self.rows[contested] = set(keys) if 0 < len(keys) <= MANY_ROWS else {ALL}
        size = sum(map(len, written.values()))
        self._is_due |= is_guarded or self._count >= ROW_LOSSES or size > MANY_ROWS
        self.lease_s = min(LEASE_S + 2 * duration_s, LONGEST_LEASE_S) + LEASE_PER_ROW_S * size

    @property
    def is_recent(self) -> bool:
        """Whether a transaction that begins now counts as a retry."""
        return monotonic() < self._lost_at + RETRY_WITHIN_S

    @property
    def earns_priority(self) -> bool:
        """Whether the next attempt locks `rows`."""
        return self._is_due and self._expired < EXPIRED_LEASES

    def begin_attempt(self) -> None:
        """Start timing an attempt."""
        self._began_at = monotonic()
