"""The locks of a transaction at its start, its savepoints and its commit, and priority after repeated conflicts.

An optimistic commit takes locks only on *guarded* tables and rows, which another transaction has recently locked.

`Losses` decides when an optimistic transaction that keeps losing conflicts gets priority, and on which rows. The next
transaction of a session counts as a retry if it begins soon after a conflict. It locks the contested rows before it
takes its snapshot, and other commits to those rows wait. The lock has a lease, so an idle client or a program that
drives several connections from one thread delays the others only briefly.
"""

import random
import weakref
from collections import defaultdict
from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from math import inf
from time import monotonic
from typing import Final

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import IMPLICIT_WAIT_S, is_guarded
from exdbsql.cluster.threads import fibers
from exdbsql.commands.configuration.setting_definitions import milliseconds
from exdbsql.commands.configuration.settings import Settings
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.overlay import changed_among
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.lock_needs import commit_needs, deferred_needs, rows_of
from exdbsql.engine.txn.reading.read_set import ReadSet
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.references import verify_deferred_parents
from exdbsql.schema.errors import ClusterError, ConflictError
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.isolation.lock_modes import CLAIM, COMMIT, IMPLICIT, KEY_SHARE, PRIORITY, ProvisionalLocks
from exdbsql.schema.model.objects.table import REPLICATED, TableKind
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.session.locking.lock_manager import LockManager
from exdbsql.session.locking.locked_rows import LockedRows
from exdbsql.session.locking.notifications import SessionNotifications
from exdbsql.session.locking.ordered_sequences import OrderedSequences
from exdbsql.session.locking.recent_claims import Claim
from exdbsql.session.locking.session_ids import SessionIds
from exdbsql.session.locking.statement_locks import StatementLocks

ATTEMPTS: Final = 100
"""How often the node runs a statement before it reports a conflict."""

_COMMIT_MODES: Final = {modes.REPLACED: modes.COMMIT_REPLACE, KEY_SHARE: modes.COMMIT_REFERENCE}

Mark = tuple[int, int, int, int]
"""The numbers of granted requests, weak locks, selected rows and notification actions at a savepoint."""

NO_LOCKS: Final[Mark] = (0, 0, 0, 0)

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
        isolation: the level of the last attempt.
    """

    def __init__(self) -> None:
        self.isolation = ""
        self.rows: dict[StoredTable, set[Hashable]] = {}
        self.lease_s = 0.0
        self._count = self._expired = 0
        self._is_due = False
        self._began_at = self._lost_at = monotonic()

    def add(self, transaction: Transaction, contested: StoredTable, *, is_guarded: bool) -> None:
        """Record a conflict. `is_guarded` means that other transactions already queue for its rows."""
        self._lost_at, self.isolation = monotonic(), transaction.isolation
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


class SessionLocks(StatementLocks):
    """Implements :class:`~exdbsql.engine.txn.row_locker.RowLocker` and the session's hooks.

    Attributes:
        notifications: the session's notifications, which are undone together with the locks.
        ids: has the transaction's ID, which ends together with the locks.
        conflicts: the node's conflict counts by table ID.
        checks_commit: whether `verifies` may be set, or the transaction has selected rows.
        guarded: false if `before_commit` may be skipped.
        losses: the recent conflicts, or None.
        selected: see `RowLocker`.
        ordered: the source of sequence values if `sequence_allocation` is ``ordered`` in a cluster, else None.
        effects: functions that undo what the running statement has done outside its transaction, if a conflict ends it.
    """

    __slots__ = (
        "_claimed",
        "_has_lost",
        "_shared",
        "checks_commit",
        "effects",
        "guarded",
        "ids",
        "losses",
        "notifications",
        "ordered",
    )

    def __init__(
        self,
        manager: LockManager,
        engine: Engine,
        running: Cancellation,
        notifications: SessionNotifications,
        ids: SessionIds,
    ) -> None:
        super().__init__(manager, engine, running)
        self.notifications, self.ids = notifications, ids
        self.effects: list[Callable[[], object]] = []
        self.conflicts: defaultdict[int, int] = defaultdict(int)
        self._counted: weakref.ref[ConflictError] | None = None
        self.checks_commit = False
        self.ordered: OrderedSequences | None = None
        self.guarded = manager.may_guard
        self.selected: list[tuple[StoredTable, Sequence[Key], int]] = []
        self._shared = LockedRows()
        self._claimed: set[Claim] = set()
        self.losses: Losses | None = None
        self._has_lost = False
        self._refusal: ConflictError | None = None

    def refresh(self, settings: Settings) -> None:
        """Apply changed settings."""
        self.reads_locally = settings.get("read_consistency") == "local"
        self.lock_timeout_s = milliseconds(settings.get("lock_timeout")) / 1000 or inf

    def choose_mode(self, waits: bool) -> None:
        """Switch between waiting locks and the optimistic mode."""
        self.waits = waits
        self.manager.note_mode(self.owner, waits=waits)

    @property
    def may_wait(self) -> bool:
        """Whether the next statement of a transaction block may wait for the leader or a lock. Any commit may wait."""
        return self.waits or self.losses is not None or self.ordered is not None

    # Statements

    def run_routines(self, work: Callable[[Transaction], None], transaction: Transaction) -> None:
        """Run routines that no statement calls. They share their draws from sequences, as those of a statement do."""
        if self.ordered is None:
            work(transaction)
        else:
            self.ordered.run(None, None, work, transaction)

    def release_spare(self, transaction: Transaction, since: Mark) -> None:
        """After a client's statement, release the provisional locks that no row has needed.

        `since` is the last savepoint. The locks before it must keep their positions.
        """
        transaction.has_spare_locks, needed = False, transaction.needed_tables
        for held in [*self.weak][since[1] :]:
            if type(held) is ProvisionalLocks:
                self.weak[held.kept.union([one for one in held if one[0] in needed]) if needed else held.kept] = None
                del self.weak[held]
        self._unlock_weak_from(len(self.weak))

    def undo_effects(self, kept: int = 0) -> None:
        """Undo all but the first `kept` of the `effects`, before a new attempt."""
        while len(self.effects) > kept:
            self.effects.pop()()

    def share(self, transaction: Transaction, store: StoredTable, rows: dict[Key, Row | None]) -> None:
        """See :meth:`RowLocker.share`. The commit checks the rows that the transaction has written anyway."""
        self.active = self.guarded = self.checks_commit = True
        if transaction.is_shared(store):
            if (overlay := transaction.by_table.get(store)) is not None:
                rows = {key: row for key, row in rows.items() if key not in overlay.writes}
            self._shared.add(transaction, store, rows)

    def excludes_writers(self, store: StoredTable) -> bool:
        """See :meth:`RowLocker.excludes_writers`."""
        held = self._held.get(modes.RELATIONS, {})
        return any(mode & modes.STRONG and store.definition.id in tables for mode, tables in held.items())

    @property
    def has_shared_rows(self) -> bool:
        """Whether a locking clause has selected rows that must stay unchanged until the commit."""
        return bool(self._shared)

    # Transactions

    def before_snapshot(self, isolation: str) -> None:
        """Give a retry its priority. Call it before a transaction begins, if there are `losses`."""
        losses, self._has_lost = self.losses, False
        if losses is None or not losses.is_recent or losses.isolation != isolation:
            self.losses = None
            return
        if losses.earns_priority:
            # A lease runs on the leader, also while the later locks, the read barrier and the commit travel.
            lease_s = losses.lease_s + (len(losses.rows) + 1) * self.round_trip_ms / 1000
            with suppress(ClusterError):
                for store in sorted(losses.rows, key=rows_of):
                    keys, wide = losses.rows[store], store.kind is REPLICATED
                    self.acquire(rows_of(store), keys, PRIORITY, cluster_wide=wide, lease_s=lease_s)
        losses.begin_attempt()

    def lock_deferred_tables(self, transaction: Transaction) -> None:
        """Lock the tables of the deferred foreign key checks. DDL may have replaced them since the snapshot."""
        if transaction.needed_tables:
            self.lock_weakly(frozenset([(table, modes.ROW_SHARE_LOCK) for table in transaction.needed_tables]))

    def lock_deferred(self, transaction: Transaction) -> None:
        """With waiting locks, take those of the deferred checks."""
        if self.waits:
            needs = (need for store, _ in changes_of(transaction) for need in deferred_needs(transaction, store))
            for some in zip(needs) if transaction.is_bulk else (needs,):
                self.lock(some)

    def before_commit(self, transaction: Transaction) -> None:
        """Take the locks that a commit needs. Call it before every commit, if `guarded`.

        Raises:
            ConflictError: a row or table is still locked, or a selected or referenced row has changed.
        """
        if not self.waits:
            self._lock_for_commit(transaction)
        elif self._engine.code.has_deferrable:
            self.lock_deferred(transaction)
            outgoing = transaction.links.outgoing
            verify_deferred_parents(
                transaction, (one for store in transaction.by_table for one in outgoing.get(store, ()))
            )
        if self._shared:
            transaction.shared = self.shared_reads(transaction) or None
            for store, reads in (transaction.shared or {}).items():
                if store.kind is TableKind.DISTRIBUTED:
                    keys = reads.keys & self._held_keys(rows_of(store), CLAIM)
                    self._claimed.update((store.definition.id, key) for key in keys)

    def _lock_for_commit(self, transaction: Transaction) -> None:
        began, stores = monotonic(), [store for store in transaction.by_table if transaction.is_shared(store)]
        if not self.lock_weakly(frozenset([(store.definition.id, COMMIT) for store in stores])):
            name = next((store for store in stores if store.definition.id in self.contested), stores[0]).name
            raise self.locked(f"table {name}", name, began)
        locks_all = self.manager.has_waiting_sessions
        guarded = () if locks_all else self.manager.guarded()
        if not (locks_all or guarded):
            return
        changes, snapshot = changes_of(transaction), transaction.snapshot
        for store, writes in changes:
            if store.changed_at > snapshot and changed_among(store, snapshot, writes):
                return  # The commit fails without waiting.
        needs = (need for store, _ in changes for need in commit_needs(transaction, store))
        for space, keys, mode in needs if transaction.is_bulk else sorted(needs, key=lambda need: need[0]):
            own = self._held_keys(space, PRIORITY)
            if ALL in own or own.issuperset(keys) or not (locks_all or is_guarded(guarded, space, keys)):
                continue
            if not self.lock([(space, keys, _COMMIT_MODES.get(mode, COMMIT))]):
                name = self._engine.tables_by_id[space[1]].name if space[1] in self._engine.tables_by_id else ""
                raise self.locked(f"a row of table {name}", name, began)

    def locked(self, what: str, table: str, began: float) -> ConflictError:
        """The error of an optimistic commit whose bounded wait has ended."""
        hint = "Run the transaction again, or use SET row_locks = wait."
        conflict = ConflictError(f"{what} is locked by another transaction", hint=hint, table=table)
        if monotonic() - began >= IMPLICIT_WAIT_S:  # otherwise it was a deadlock, which a retry resolves
            self._refusal = conflict
        return conflict

    def shared_reads(self, transaction: Transaction) -> ReadSet:
        """The selected rows that the transaction has not written. It raises ConflictError if one has changed."""
        return self._shared.verified(transaction)

    def count_conflict(self, conflict: ConflictError) -> None:
        """Add a conflict to the statistics, unless it was the last one added."""
        if self._counted is None or self._counted() is not conflict:
            self._counted = weakref.ref(conflict)
            self.counters.conflicts += 1
            if (store := self._engine.tables.get(conflict.table or "")) is not None:
                self.conflicts[store.definition.id] += 1

    def lost(self, transaction: Transaction, conflict: ConflictError) -> None:
        """Record a conflict, and release the locks that optimistic transactions wait for.

        A routine with waiting locks gets no priority, which would lock its rows in another order than it does itself.
        """
        self.count_conflict(conflict)
        if self.position:
            self._unlock_some(0, lambda space, mode, key: mode & IMPLICIT)
        store = self._engine.tables.get(conflict.table or "")
        if store is not None and conflict is not self._refusal and not (self.waits and self.in_routine):
            self.losses = self.losses or Losses()
            keys = transaction.by_table[store].writes if store in transaction.by_table else ()
            self.losses.add(transaction, store, is_guarded=is_guarded(self.manager.guarded(), rows_of(store), keys))
            self.active = self._has_lost = True

    def retries(self, conflict: ConflictError, attempt: int) -> bool:
        """Whether the node should run a transaction again after its conflict number `attempt`. It may pause first."""
        if conflict is self._refusal or attempt >= ATTEMPTS or self._running.has_ended:
            return False
        if attempt > TABLE_LOSSES:  # priority does not help against a pending commit
            fibers.sleep(random.SystemRandom().uniform(0, min(0.0001 * 2**attempt, 0.02)))
        return True

    def mark(self) -> Mark:
        """The position for a savepoint."""
        if self._queue:
            self.settle()
        return len(self._granted), len(self.weak), len(self._shared), len(self.notifications.pending)

    def rollback_to(self, mark: Mark) -> None:
        """Release the locks taken since a savepoint."""
        self._drop_queue()
        self.unlock_from(mark[0])
        self._unlock_weak_from(mark[1])
        if mark[:2] == NO_LOCKS[:2]:
            self.epoch = None
        while len(self._shared) > mark[2]:
            self._shared.popitem()
        self.notifications.rollback_to(mark[3])

    def release(self) -> None:
        """Release the transaction's locks."""
        if self._claimed:
            self.manager.recent_claims.add(self._engine, self._claimed)
            self._claimed.clear()
        super().release()

    def end(self) -> None:
        """Release the locks after a commit has been applied, or after a rollback. Call it if `active`."""
        self.release()
        self._queue, self.queued_by, self._key_count, self._expects_many = [], None, 0, False
        if self.ids.is_used:
            self.ids.end()
        if self.notifications.pending:
            self.notifications.rollback_to(0)
        if self._shared:
            self._shared.clear()
        if self.checks_commit:
            self.guarded, self.checks_commit = self.manager.may_guard, self.verifies
        if not self._has_lost:
            self.losses = None
            self.active = False
