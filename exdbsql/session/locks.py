"""The row locks of a session: waiting locks, SKIP LOCKED and NOWAIT, and priority after repeated conflicts.

With ``row_locks = wait``, a statement runs first and then locks the rows and unique values that it wrote. If a commit
has changed one of them since the snapshot, the statement is undone. Under READ COMMITTED or autocommit it runs again on
a new snapshot, keeping its locks. An uncontended statement thus runs once, with one request for each table.

An optimistic commit takes locks only on *guarded* tables and rows, which another transaction has recently locked. Locks
never replace commit-time validation, so a lost lock can cause a conflict but no anomaly.
"""

import random
import weakref
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from math import inf
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.locks.modes import CLAIM, COMMIT, EXCLUSIVE, IMPLICIT, PRIORITY, SHARED
from exdbsql.cluster.locks.table import ALL, IMPLICIT_WAIT_S, Space, is_guarded
from exdbsql.cluster.threads import fibers
from exdbsql.commands.setting_definitions import milliseconds
from exdbsql.commands.settings import Settings
from exdbsql.common.cancellation import Cancellation
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.read_set import ReadSet, TableReads
from exdbsql.engine.txn.row_locker import is_written_by_others
from exdbsql.engine.txn.transaction import READ_COMMITTED, Transaction
from exdbsql.schema.errors import ClusterError, ConflictError, IntegrityError
from exdbsql.schema.model.table import REPLICATED
from exdbsql.session.lock_manager import LockManager
from exdbsql.session.lock_owner import LockOwner
from exdbsql.session.notifications import SessionNotifications
from exdbsql.session.priority import TABLE_LOSSES, Losses

ATTEMPTS: Final = 100
"""How often the node runs a statement or a READ COMMITTED transaction before it reports a conflict."""

Mark = tuple[int, int, int]
"""The numbers of granted requests, FOR SHARE rows and notification actions at a savepoint."""


def rows_of(store: TableStore) -> Space:
    """The lock space of a table's rows."""
    return ("row", store.definition.id)


def unique_values_of(store: TableStore) -> Space:
    """The lock space of a table's unique values. A key is an index name and a value."""
    return ("unique", store.definition.id)


class SessionLocks(LockOwner):
    """Implements :class:`~exdbsql.engine.txn.row_locker.RowLocker` and the session's hooks.

    Attributes:
        waits: whether `row_locks` is ``wait``.
        notifications: the session's notifications, which are undone together with the locks.
        conflicts: the node's conflict counts by table ID.
        verifies: whether the session may hold table or advisory locks, which a commit must verify.
        guarded: false if `before_commit` may be skipped.
        selected: the rows that the running statement has selected for locking.
    """

    def __init__(
        self, manager: LockManager, engine: Engine, running: Cancellation, notifications: SessionNotifications
    ) -> None:
        super().__init__(manager, running)
        self.notifications = notifications
        self.conflicts: defaultdict[int, int] = defaultdict(int)
        self._counted: weakref.ref[ConflictError] | None = None
        self.verifies = False
        self.waits = False
        self.guarded = manager.may_guard
        self.selected: list[tuple[TableStore, Sequence[Key], bool]] = []
        self._engine = engine
        self._shared: dict[tuple[TableStore, Key], Row | None] = {}
        self._stale: ConflictError | None = None
        self._skipped: ConflictError | None = None
        self._losses: Losses | None = None
        self._has_lost = False
        self._refusal: ConflictError | None = None

    def refresh(self, settings: Settings) -> None:
        """Apply changed settings."""
        self.waits = settings.get("row_locks") == "wait"
        self.lock_timeout_s = milliseconds(settings.get("lock_timeout")) / 1000 or inf
        self.statement_timeout_s = milliseconds(settings.get("statement_timeout")) / 1000 or inf

    @property
    def may_wait(self) -> bool:
        """Whether the next statement of a transaction block may wait for a lock. Any commit may wait."""
        return self.waits or self._losses is not None

    # Statements

    def run(self, transaction: Transaction, call: Callable[[Transaction, Any], Any], values: Any, alone: bool) -> Any:
        """Run a writing statement with waiting locks. `alone` means that it is an autocommit transaction.

        Raises:
            ConflictError: a locked row has changed, and the transaction cannot take a new snapshot.
        """
        self.begin_statement()
        engine, mark = self._engine, transaction.savepoint()
        dictionary, may_refresh = engine.dictionary, alone or transaction.isolation == READ_COMMITTED
        notified = len(self.notifications.pending)
        while True:
            self._stale = self._skipped = None
            outcome = call(transaction, values)
            for store, keys in transaction.written_since(mark).items():
                if not store.definition.is_temporary:
                    self._lock_writes(transaction, store, keys)
            if self._skipped is not None and may_refresh and not outcome:  # the changed row may still qualify
                self._stale = self._skipped
            if self._stale is None:
                return outcome
            transaction.rollback_to(mark)
            self.notifications.rollback_to(notified)
            snapshot, given = transaction.snapshot, transaction.given_values.statement
            if given:
                given.clear()
            if may_refresh:
                with engine.commit_lock:  # the conflicting commit may not have published its version yet
                    pass
                transaction.refresh()
            if transaction.snapshot == snapshot or engine.dictionary is not dictionary:
                self.lost(transaction, self._stale)
                raise self._stale

    def _lock_writes(self, transaction: Transaction, store: TableStore, keys: Collection[Key]) -> None:
        cluster_wide = store.kind is REPLICATED
        is_known = store.key_of is not None or any(key in store.rows for key in keys)  # nobody else knows a new row id
        if is_known or rows_of(store) in self.manager.guarded():
            self.acquire(rows_of(store), keys, EXCLUSIVE, cluster_wide=cluster_wide)
        if store.changed_at > transaction.snapshot or store.dropped:
            self._stale = self._stale or _first_conflict(transaction, store, keys)
        if store.unique_indexes and self._stale is None:
            self._lock_unique_values(transaction, store, keys)

    def _lock_unique_values(self, transaction: Transaction, store: TableStore, keys: Collection[Key]) -> None:
        writes = transaction.by_table[store].writes
        values = _new_unique_values(store, writes, keys)
        if not values:
            return
        self.acquire(unique_values_of(store), values, EXCLUSIVE, cluster_wide=store.kind is REPLICATED)
        if store.changed_at > transaction.snapshot:
            with self._engine.commit_lock:
                violation = constraints.newest_violation(store, {key: writes[key] for key in keys if key in writes})
                if violation is not None:  # an earlier statement may have freed the value
                    violation = constraints.newest_violation(store, writes)
            deferred = transaction.deferral.deferred_of(store)
            if isinstance(violation, IntegrityError) and violation.constraint not in deferred:
                self._stale = constraints.unique_conflict(violation)

    def claim(
        self, transaction: Transaction, store: TableStore, keys: Sequence[Key], shared: bool, skips: bool
    ) -> bool:
        """Lock all the rows without waiting, or return False and lock none."""
        if store.definition.is_temporary:
            return True
        space, mode = rows_of(store), SHARED if shared else EXCLUSIVE if self.waits else CLAIM
        keys = [key for key in keys if not (self.holds(space, key, mode) or self.holds(space, key, EXCLUSIVE))]
        if not keys or transaction.former is not None:  # a replay must select the same rows
            return not keys
        if is_written_by_others(self._engine.snapshots, transaction, store, keys):
            return False
        refuses_changed = skips or not self.waits  # otherwise `run` executes the statement again
        if refuses_changed and self._has_changed(transaction, store, keys):
            return False
        length = len(self._journal)
        if not self.acquire(space, keys, mode, cluster_wide=store.kind is REPLICATED, waits=False):
            return False
        if refuses_changed and self._has_changed(transaction, store, keys):  # the previous holder has just committed
            self._unlock_from(length)
            return False
        return True

    def _has_changed(self, transaction: Transaction, store: TableStore, keys: Sequence[Key]) -> bool:
        conflict = _first_conflict(transaction, store, keys)
        self._skipped = conflict or self._skipped
        return conflict is not None

    def share(self, transaction: Transaction, store: TableStore, keys: Sequence[Key]) -> None:
        """Require that rows selected FOR SHARE stay unchanged until the commit."""
        is_replay = transaction.former is not None
        if self.waits and not is_replay:
            self.acquire(rows_of(store), keys, SHARED, cluster_wide=store.kind is REPLICATED)
            self._stale = self._stale or _first_conflict(transaction, store, keys)
            if self._stale is not None:
                return
        self.active = self.guarded = True
        for key in keys:
            if is_replay or (store, key) not in self._shared:
                self._shared[store, key] = transaction.get(store, key)

    # Transactions

    def before_snapshot(self) -> None:
        """Give a retry its priority. Call it before a transaction begins, if `active`."""
        losses, self._has_lost = self._losses, False
        if losses is None or not losses.is_recent:
            self._losses = None
            return
        if losses.earns_priority:
            self.begin_statement()
            with suppress(ClusterError):
                for store in sorted(losses.rows, key=rows_of):
                    keys, wide = losses.rows[store], store.kind is REPLICATED
                    self.acquire(rows_of(store), keys, PRIORITY, cluster_wide=wide, lease_s=losses.lease_s)
        losses.begin_attempt()

    def before_commit(self, transaction: Transaction) -> None:
        """Wait for the holders of locks on the written rows. Call it before every commit, if `guarded`.

        Raises:
            ConflictError: a row is still locked, or a row selected FOR SHARE has changed.
        """
        if not self.waits and (guarded := self.manager.guarded()):
            self.begin_statement()
            for store in sorted(transaction.by_table, key=rows_of):
                if not store.definition.is_temporary:
                    self._lock_for_commit(transaction, store, guarded)
        elif self.waits:
            for store, overlay in transaction.by_table.items():
                if store.key_of is None and rows_of(store) in self.manager.guarded():  # LOCK TABLE came after an INSERT
                    self.begin_statement()
                    self.acquire(rows_of(store), overlay.writes, EXCLUSIVE, cluster_wide=store.kind is REPLICATED)
        if self._shared:
            transaction.shared = self._shared_reads()

    def _lock_for_commit(self, transaction: Transaction, store: TableStore, guarded: Collection[Space]) -> None:
        space, writes = rows_of(store), transaction.by_table[store].writes
        if is_guarded(guarded, space, writes):
            if _first_conflict(transaction, store, writes) is not None:  # the commit fails without waiting
                return
            own = self._held.get((space, PRIORITY), set())
            if not (ALL in own or own.issuperset(writes)):
                self._await_holders(store, space, writes)
        if unique_values_of(store) in guarded:
            self._await_holders(store, unique_values_of(store), _new_unique_values(store, writes, writes))

    def _await_holders(self, store: TableStore, space: Space, keys: Collection[Key]) -> None:
        began = monotonic()
        if not self.acquire(space, keys, COMMIT, cluster_wide=store.kind is REPLICATED):
            conflict = ConflictError(
                f"a row of table {store.name} is locked by another transaction",
                hint="Run the transaction again, or use SET row_locks = wait.",
                table=store.name,
            )
            if monotonic() - began >= IMPLICIT_WAIT_S:  # otherwise it was a deadlock, which a retry resolves
                self._refusal = conflict
            raise conflict

    def _shared_reads(self) -> ReadSet:
        reads: ReadSet = {}
        for (store, key), row in self._shared.items():
            if store.rows.get(key) != row:
                raise constraints.read_conflict(store, key, None)
            reads.setdefault(store, TableReads()).keys.add(key)
        return reads

    def count_conflict(self, conflict: ConflictError) -> None:
        """Add a conflict to the statistics, unless it was the last one added."""
        if self._counted is None or self._counted() is not conflict:
            self._counted = weakref.ref(conflict)
            self.counters.conflicts += 1
            if (store := self._engine.tables.get(conflict.table or "")) is not None:
                self.conflicts[store.definition.id] += 1

    def lost(self, transaction: Transaction, conflict: ConflictError) -> None:
        """Record a conflict, and release the locks that optimistic transactions wait for."""
        self.count_conflict(conflict)
        for locks, request in self._journal:
            if request.mode & IMPLICIT and request.keys <= self._held[request.space, request.mode]:
                self._held[request.space, request.mode] -= request.keys
                locks.unlock(request)
        store = self._engine.tables.get(conflict.table or "")
        if store is not None and conflict is not self._refusal:
            self._losses = self._losses or Losses()
            keys = transaction.by_table[store].writes if store in transaction.by_table else ()
            self._losses.add(transaction, store, is_guarded=is_guarded(self.manager.guarded(), rows_of(store), keys))
            self.active = self._has_lost = True

    def retries(self, conflict: ConflictError, attempt: int) -> bool:
        """Whether the node should run a transaction again after its conflict number `attempt`. It may pause first."""
        if conflict is self._refusal or attempt >= ATTEMPTS or self._running.has_ended:
            return False
        if attempt > TABLE_LOSSES:  # priority does not help against a pending commit or a node of an older version
            fibers.sleep(random.uniform(0, min(0.0001 * 2**attempt, 0.02)))
        return True

    def mark(self) -> Mark:
        """The position for a savepoint."""
        return len(self._journal), len(self._shared), len(self.notifications.pending)

    def rollback_to(self, mark: Mark) -> None:
        """Release the locks taken since a savepoint."""
        self._unlock_from(mark[0])
        self.notifications.rollback_to(mark[2])
        while len(self._shared) > mark[1]:
            self._shared.popitem()

    def end(self) -> None:
        """Release the locks after a commit has been applied, or after a rollback. Call it if `active`."""
        self.release()
        if self.notifications.pending:
            self.notifications.rollback_to(0)
        if self._shared:
            self._shared.clear()
        self.guarded = self.manager.may_guard
        if not self._has_lost:
            self._losses = None
            self.active = False


def _new_unique_values(store: TableStore, writes: Mapping[Key, Row | None], keys: Collection[Key]) -> list[Key]:
    values: list[Key] = []
    for index in store.unique_indexes:
        for key in keys:
            row, old = writes.get(key), store.rows.get(key)
            if row is not None:
                value = index.value_of(row)
                if (old is None or index.value_of(old) != value) and not index.is_null(value):
                    values.append((index.name, value))
    return values


def _first_conflict(transaction: Transaction, store: TableStore, keys: Collection[Key]) -> ConflictError | None:
    """The conflict for the first of the rows that has changed since the snapshot."""
    snapshot = transaction.snapshot
    if store.dropped:
        return constraints.missing_table_conflict(store.name)
    if store.changed_at > snapshot:
        for key in keys:
            if store.changed_since(key, snapshot):
                return constraints.write_conflict(store, key, None)
    return None
