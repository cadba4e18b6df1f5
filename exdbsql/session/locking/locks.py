"""The row locks of a session: waiting locks, SKIP LOCKED and NOWAIT, and priority after repeated conflicts.

With ``row_locks = wait``, a statement runs first and then takes its locks (:mod:`exdbsql.engine.txn.lock_needs`). If a
commit has changed what they protect, the statement is undone. Under READ COMMITTED or autocommit it runs again on a
new snapshot. An uncontended statement thus runs once, with one request.

An optimistic commit takes locks only on *guarded* tables and rows, which another transaction has recently locked.

The statements of a routine lock their own rows and run again on their own. Before they start, the calling statement
locks what it has written so far, so that locks are taken in the order of PostgreSQL.
"""

import itertools
import random
import weakref
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Sequence
from contextlib import suppress
from functools import lru_cache
from math import inf
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.locks.table import ALL, IMPLICIT_WAIT_S, LockRequest, is_guarded
from exdbsql.cluster.threads import fibers
from exdbsql.commands.configuration.setting_definitions import milliseconds
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.common.cancellation import Cancellation
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.lock_needs import LockNeeds, Needs, Rerun, changed_row, rows_of
from exdbsql.engine.txn.read_set import ReadSet, TableReads
from exdbsql.engine.txn.row_locker import is_written_by_others
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.transaction import Savepoint, Transaction
from exdbsql.schema.base import lock_modes as modes
from exdbsql.schema.base.isolation_levels import READ_COMMITTED, SERIALIZABLE
from exdbsql.schema.base.lock_modes import CLAIM, COMMIT, IMPLICIT, KEY_SHARE, PRIORITY, SHARED
from exdbsql.schema.errors import ClusterError, ConflictError, DataError, Error, IntegrityError, OperationalError
from exdbsql.schema.model.table import REPLICATED
from exdbsql.schema.sqlstate import EXCLUSION_VIOLATION, UNIQUE_VIOLATION
from exdbsql.session.locking.draw_order import Overtaken, before_rerun, overtaken
from exdbsql.session.locking.lock_manager import LockManager
from exdbsql.session.locking.ordered_sequences import OrderedSequences, placeholders
from exdbsql.session.locking.priority import LONGEST_LEASE_S, TABLE_LOSSES, Losses
from exdbsql.session.locking.short_draws import Short, run_drawing
from exdbsql.session.locking.short_locks import FEW_KEYS, ShortLocks, may_be_thin
from exdbsql.session.transactions.notifications import SessionNotifications

ATTEMPTS: Final = 100
"""How often the node runs a statement or a READ COMMITTED transaction before it reports a conflict."""

PATIENT_ATTEMPTS: Final = 3
"""A statement with more than `FEW_KEYS` locks that has run this often delays other writers until it has its locks."""

_COMMIT_MODES: Final = {modes.REPLACED: modes.COMMIT_REPLACE, KEY_SHARE: modes.COMMIT_REFERENCE}

Mark = tuple[int, int, int, int]
"""The numbers of granted requests, weak locks, selected rows and notification actions at a savepoint."""

NO_LOCKS: Final[Mark] = (0, 0, 0, 0)


class SessionLocks(ShortLocks):
    """Implements :class:`~exdbsql.engine.txn.row_locker.RowLocker` and the session's hooks.

    Attributes:
        notifications: the session's notifications, which are undone together with the locks.
        conflicts: the node's conflict counts by table ID.
        checks_commit: whether `verifies` may be set, or the transaction has selected rows.
        guarded: false if `before_commit` may be skipped.
        losses: the recent conflicts, or None.
        selected: the rows that the running statement has selected for locking.
        ordered: the source of sequence values if `sequence_allocation` is ``ordered`` in a cluster, else None.
        effects: functions that undo what the running statement has done outside its transaction, if it runs again.
    """

    __slots__ = (
        "_has_lost",
        "_shared",
        "checks_commit",
        "effects",
        "guarded",
        "losses",
        "notifications",
        "ordered",
    )

    def __init__(
        self, manager: LockManager, engine: Engine, running: Cancellation, notifications: SessionNotifications
    ) -> None:
        super().__init__(manager, engine, running)
        self.notifications = notifications
        self.effects: list[Callable[[], object]] = []
        self.conflicts: defaultdict[int, int] = defaultdict(int)
        self._counted: weakref.ref[ConflictError] | None = None
        self.checks_commit = False
        self.ordered: OrderedSequences | None = None
        self.guarded = manager.may_guard
        self.selected: list[tuple[TableStore, Sequence[Key], int]] = []
        self._shared: dict[tuple[TableStore, Key], Row | None] = {}
        self.losses: Losses | None = None
        self._has_lost = False
        self._refusal: ConflictError | None = None

    def refresh(self, settings: Settings) -> None:
        """Apply changed settings."""
        self.waits = settings.get("row_locks") == "wait"
        self.manager.note_mode(self.owner, waits=self.waits)
        self.lock_timeout_s = milliseconds(settings.get("lock_timeout")) / 1000 or inf

    @property
    def may_wait(self) -> bool:
        """Whether the next statement of a transaction block may wait for the leader or a lock. Any commit may wait."""
        return self.waits or self.losses is not None or self.ordered is not None

    # Statements

    def run_drawing(
        self, short: Short, locks: bool, planned: PlannedStatement, parameters: Any, transaction: Transaction
    ) -> Any:
        """Run a short form that calls nextval. Requires `ordered`."""
        assert self.ordered is not None
        return run_drawing(self.ordered, self._wanted if locks else None, short, planned, parameters, transaction)

    def run_planned(
        self, planned: PlannedStatement, transaction: Transaction, call: Callable[..., Any], values: Any, alone: bool
    ) -> Any:
        """`run` for a client's statement. CALL and DO have no rows of their own to lock."""
        if planned.statement.calls_routines and not planned.locks_rows:
            return call(transaction, values)
        return self.run(transaction, call, values, alone)

    def run_routines(self, work: Callable[[Transaction], None], transaction: Transaction) -> None:
        """Run routines that no statement calls. They share their draws from sequences, as those of a statement do."""
        if self.ordered is None:
            work(transaction)
        else:
            self.ordered.run(transaction.given_values, None, None, work, transaction)

    def run(self, transaction: Transaction, call: Callable[[Transaction, Any], Any], values: Any, alone: bool) -> Any:
        """Run a writing statement with waiting locks. `alone` means that it is an autocommit transaction.

        Raises:
            ConflictError: a locked row has changed, and the transaction cannot take a new snapshot.
            DefinitionsChanged: the statement must be planned again.
        """
        session = transaction.given_values
        outer, session.statement = session.statement, {}  # a routine's statement reuses only its own values
        try:
            return self._run_until_locked(transaction, call, values, alone)
        finally:
            own, session.statement = session.statement, outer
            if own and outer is not None:
                for sequence, drawn in own.items():
                    outer.setdefault(sequence, []).extend(drawn)

    def _run_until_locked(self, transaction: Transaction, call: Callable[..., Any], values: Any, alone: bool) -> Any:
        start = 0 if alone else self.position if self._attempt_from is None else self._attempt_from
        self._attempt_from = self.outdated = None
        has_savepoints, mark = transaction.has_savepoints, transaction.savepoint()
        dictionary, may_refresh = self._engine.dictionary, alone or transaction.isolation == READ_COMMITTED
        notified, effects, session = len(self.notifications.pending), len(self.effects), transaction.given_values
        if self.ordered is not None and self.ordered.trial_sequence is not None and self.position == start:
            self._run_trial(self.ordered, transaction, call, values, mark)
        for attempt in itertools.count(1):
            needs = LockNeeds(transaction)
            needs.attempt, needs.earlier = attempt, start if self.position > start else None
            outcome = self._attempt(transaction, call, values, needs, mark.length)
            if type(outcome) is Rerun:
                stale: Error | None = outcome.stale
            else:
                self._lock_needs(needs)
                stale = self._stale(transaction, needs) or (needs.skipped if may_refresh and not outcome else None)
            if stale is None:
                break
            transaction.rollback_to(mark)
            self.notifications.rollback_to(notified)
            self.undo_effects(effects)
            if not isinstance(stale, Overtaken):
                if not may_refresh:
                    raise self._after_wait(transaction, outcome if isinstance(outcome, Error) else None, stale)
                self._refresh(transaction, stale, needs if attempt >= PATIENT_ATTEMPTS else None)
            before_rerun(transaction, stale)
            if may_refresh and self._engine.dictionary is not dictionary:
                self._attempt_from = start
                raise DefinitionsChanged
        if attempt > 1:
            session.former = {}  # a later statement must not get the unused values
        if isinstance(outcome, Error):
            raise outcome
        if transaction.later is not None:
            transaction.catch_up()
        if attempt > PATIENT_ATTEMPTS:
            self._unlock_some(start, lambda request: request.keys if request.mode == PRIORITY else set())
        if needs.deferred:
            self.acquire_all(self._wanted(needs.deferred), waits=False)
        for store, keys, mode in needs.selected:
            self.share(transaction, store, () if mode == KEY_SHARE else keys)
        transaction.has_savepoints = has_savepoints
        return outcome

    def _stale(self, transaction: Transaction, needs: LockNeeds) -> Error | None:
        """The reason why a statement that has just taken locks must run again, or None."""
        stale = needs.conflict()
        if stale is None and transaction.given_values.statement and transaction.snapshot != self._engine.head[0]:
            return overtaken(transaction, needs)
        return stale

    def _run_trial(
        self,
        ordered: OrderedSequences,
        transaction: Transaction,
        call: Callable[..., Any],
        values: Any,
        mark: Savepoint,
    ) -> None:
        """Find the locks of a short change by a trial run, and request them together with its sequence values."""
        sequence, session, ordered.trial_sequence = ordered.trial_sequence, transaction.given_values, None
        if sequence is None or (transaction.catalog is not None and sequence.id in transaction.catalog.own_sequences):
            return
        trial = transaction.given_values = session.for_trial(sequence.id, placeholders(sequence))
        needs = LockNeeds(transaction)
        try:
            outcome = self._attempt(transaction, call, values, needs, mark.length)
        finally:
            transaction.given_values = session
        transaction.rollback_to(mark)
        taken = session.after_trial(trial, sequence.id)
        if taken and not isinstance(outcome, Error):
            ordered.draw_with_locks(sequence, taken, self._wanted(needs.keys))

    def _attempt(
        self,
        transaction: Transaction,
        call: Callable[[Transaction, Any], Any],
        values: Any,
        needs: LockNeeds,
        length: int,
    ) -> Any:
        """Collect the locks. The outcome is an error if an open change of a row could prevent it, or a `Rerun`."""
        transaction.needs, needs.start, needs.length = needs, length, length
        try:
            outcome = call(transaction, values)
        except (IntegrityError, DataError) as error:
            outcome = error
            if isinstance(error, IntegrityError):
                needs.add_violation(error)
        except Error as error:
            if not needs.has_routines or isinstance(error, OperationalError) and not error.is_raised:
                raise
            outcome = error
        except Rerun as rerun:
            if rerun.needs is not needs:
                raise
            return rerun
        finally:
            transaction.needs = None
        if needs.length != transaction.undo_length:
            self._add_written(transaction, needs)
        return outcome

    def _add_written(self, transaction: Transaction, needs: LockNeeds) -> None:
        for store, keys in transaction.written_since(needs.length).items():
            if store in transaction.links.outgoing or not self._is_alone_in(store):
                needs.add_writes(store, keys)

    def lock_so_far(self, transaction: Transaction, needs: LockNeeds) -> None:
        """Take the locks that a running statement needs by now. Raises `Rerun` if its rows have changed."""
        if needs.length != transaction.undo_length:
            self._add_written(transaction, needs)
            needs.length = transaction.undo_length
        if needs.keys:
            self._lock_needs(needs)
            if (stale := self._stale(transaction, needs)) is not None:
                raise Rerun(stale, needs)
            needs.forget()
        needs.earlier = None  # the locks that follow are those of routines

    def undo_effects(self, length: int) -> None:
        """Undo the effects from a position on."""
        while len(self.effects) > length:
            self.effects.pop()()

    def _lock_needs(self, needs: LockNeeds) -> None:
        """A statement that waited with the locks of its earlier attempts would cause deadlocks, so it releases them.

        One with routines learns its needs step by step. To make progress, it keeps them unless it must wait now.
        """
        if not needs.keys and needs.earlier is None and self.in_routine:  # `lock_so_far` has taken them
            return
        wanted, earlier, attempt = self._wanted(needs.keys), needs.earlier, needs.attempt
        if earlier is None and self._take_few(wanted):
            return
        if earlier is not None:
            if not needs.has_routines:
                self._unlock_rows(earlier, needs.keys)
            if self.acquire_all(wanted, waits=False):
                return
            if not needs.has_claims and (attempt <= PATIENT_ATTEMPTS or _size(needs) <= FEW_KEYS):
                self._unlock_rows(earlier, {})
        self.acquire_all(wanted)

    def _unlock_rows(self, position: int, kept: Needs) -> None:
        def choose(request: LockRequest) -> set[Hashable]:
            if request.space[0] not in ("row", "unique", modes.EXCLUSION) or ALL in request.keys:
                return set()
            return request.keys.difference(kept.get((request.space, request.mode), ()))

        self._unlock_some(position, choose)

    def _refresh(self, transaction: Transaction, stale: Error, starving: LockNeeds | None) -> None:
        """Take a new snapshot. A large statement that keeps meeting new rows first stops their writers."""
        if starving is not None and _size(starving) > FEW_KEYS:
            spaces = {(space, wide) for space, _, _, wide in self._wanted(starving.keys) if space[0] == "row"}
            self.acquire_all(
                [(space, [ALL], PRIORITY, wide) for space, wide in sorted(spaces)], lease_s=LONGEST_LEASE_S
            )
        with self._engine.commit_lock:  # the conflicting commit may not have published its version yet
            snapshot = transaction.snapshot
        transaction.refresh()
        if transaction.snapshot == snapshot:
            raise self._after_wait(transaction, None, stale)

    def _after_wait(self, transaction: Transaction, failure: Error | None, stale: Error) -> Error:
        """The error of a statement that cannot run again. A duplicate key is a conflict if it may have been read."""
        if isinstance(stale, IntegrityError) and _may_have_read(transaction, stale):
            stale = constraints.unique_conflict(stale)
        if isinstance(stale, ConflictError):
            self.lost(transaction, stale)
            return stale
        return failure or stale

    def claim(self, transaction: Transaction, store: TableStore, keys: Sequence[Key], mode: int, skips: bool) -> bool:
        """Lock all the rows without waiting, or return False and lock none."""
        if not transaction.is_shared(store):
            return True
        self._journal_thin_locks()
        space, mode = rows_of(store), mode if self.waits else SHARED if mode & (SHARED | KEY_SHARE) else CLAIM
        keys = [key for key in keys if not self.holds(space, key, mode)]
        if not keys or transaction.former is not None:  # a replay must select the same rows
            return not keys
        if is_written_by_others(self._engine.snapshots, transaction, store, keys):
            return False
        # Otherwise `run` executes the statement again, or reports the conflict.
        refuses_changed = not self.waits or (skips and transaction.isolation == READ_COMMITTED)
        if refuses_changed and _has_changed(transaction, store, keys, mode):
            return False
        position = self.position
        if not self.acquire(space, keys, mode, cluster_wide=store.kind is REPLICATED, waits=False):
            return False
        if refuses_changed and _has_changed(transaction, store, keys, mode):  # the last holder has just committed
            self._unlock_from(position)
            return False
        if transaction.needs is not None:
            transaction.needs.has_claims = True
        return True

    def lock_sequence(self, sequence_id: int) -> None:
        """With waiting locks, wait for uncommitted DDL on a sequence, and delay later DDL until the transaction ends."""
        if self.waits and (wanted := _use_of_sequence(sequence_id)) not in self.weak:
            self.lock_weakly(wanted)

    def share(self, transaction: Transaction, store: TableStore, keys: Collection[Key]) -> None:
        """Require that selected rows stay unchanged until the commit."""
        own = transaction.by_table[store].writes if store in transaction.by_table else ()
        self.active = self.guarded = self.checks_commit = True
        for key in keys if transaction.is_shared(store) else ():
            if key not in own and (transaction.former is not None or (store, key) not in self._shared):
                self._shared[store, key] = transaction.get(store, key)

    # Transactions

    def before_snapshot(self) -> None:
        """Give a retry its priority. Call it before a transaction begins, if there are `losses`."""
        losses, self._has_lost = self.losses, False
        if losses is None or not losses.is_recent:
            self.losses = None
            return
        if losses.earns_priority:
            with suppress(ClusterError):
                for store in sorted(losses.rows, key=rows_of):
                    keys, wide = losses.rows[store], store.kind is REPLICATED
                    self.acquire(rows_of(store), keys, PRIORITY, cluster_wide=wide, lease_s=losses.lease_s)
        losses.begin_attempt()

    def lock_deferred(self, transaction: Transaction) -> None:
        """With waiting locks, take those of the deferred checks."""
        if self.waits:
            needs = LockNeeds(transaction)
            for store, writes in changes_of(transaction):
                needs.add_deferred(store, writes)
            if self._held:
                self._drop_held_references(needs.keys)
            if needs.keys and not self._take_few(wanted := self._wanted(needs.keys)):
                self.acquire_all(wanted)

    def before_commit(self, transaction: Transaction) -> None:
        """Take the locks that a commit needs. Call it before every commit, if `guarded`.

        Raises:
            ConflictError: a row or table is still locked, or a selected row has changed.
        """
        if not self.waits:
            self._lock_for_commit(transaction)
        elif self._engine.code.has_deferrable:
            self.lock_deferred(transaction)
        if self._shared:
            transaction.shared = self._shared_reads(transaction) or None

    def _lock_for_commit(self, transaction: Transaction) -> None:
        began, stores = monotonic(), [store for store in transaction.by_table if transaction.is_shared(store)]
        if not self.lock_weakly(frozenset([(store.definition.id, COMMIT) for store in stores])):
            name = next((store for store in stores if store.definition.id in self.contested), stores[0]).name
            raise self.locked(f"table {name}", name, began)
        locks_all = self.manager.has_waiting_sessions
        guarded = () if locks_all else self.manager.guarded()
        if not (locks_all or guarded):
            return
        needs = LockNeeds(transaction)
        for store, writes in changes_of(transaction):
            needs.add_writes(store, writes)
            if self._engine.code.has_deferrable:
                needs.add_deferred(store, writes)
        wanted = [
            (space, keys, _COMMIT_MODES.get(mode, COMMIT), wide)
            for space, keys, mode, wide in self._wanted(needs.keys)
            if mode != modes.PROBE
        ]
        if (
            locks_all
            and _size(needs) <= FEW_KEYS
            and may_be_thin(wanted)
            and self.take([((s, key), m) for s, keys, m, _ in wanted for key in keys])
        ):
            return
        if needs.conflict() is not None:  # the commit fails without waiting
            return
        for space, keys, mode, wide in sorted(wanted, key=lambda one: one[0]):
            own = self._held.get((space, PRIORITY), set())
            if ALL in own or own.issuperset(keys) or not (locks_all or is_guarded(guarded, space, keys)):
                continue
            if not self.acquire(space, keys, mode, cluster_wide=wide):
                name = self._engine.tables_by_id[space[1]].name if space[1] in self._engine.tables_by_id else ""
                raise self.locked(f"a row of table {name}", name, began)

    def locked(self, what: str, table: str, began: float) -> ConflictError:
        """The error of an optimistic commit whose bounded wait has ended."""
        hint = "Run the transaction again, or use SET row_locks = wait."
        conflict = ConflictError(f"{what} is locked by another transaction", hint=hint, table=table)
        if monotonic() - began >= IMPLICIT_WAIT_S:  # otherwise it was a deadlock, which a retry resolves
            self._refusal = conflict
        return conflict

    def _shared_reads(self, transaction: Transaction) -> ReadSet:
        reads: ReadSet = {}
        for (store, key), row in self._shared.items():
            if store.newest(key) != row:
                raise constraints.read_conflict(store, key, None)
            if store not in transaction.by_table or key not in transaction.by_table[store].writes:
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
        """Record a conflict, and release the locks that optimistic transactions wait for.

        A routine with waiting locks gets no priority, which would lock its rows in another order than it does itself.
        """
        if self.postponed:  # the statement will wait for its locks, so it needs no priority
            self.back_off()
            return
        self.count_conflict(conflict)
        if self.position:
            self._unlock_some(0, lambda request: request.keys if request.mode & IMPLICIT else set())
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
            fibers.sleep(random.uniform(0, min(0.0001 * 2**attempt, 0.02)))
        return True

    def mark(self) -> Mark:
        """The position for a savepoint."""
        return self.position, len(self.weak), len(self._shared), len(self.notifications.pending)

    def rollback_to(self, mark: Mark) -> None:
        """Release the locks taken since a savepoint."""
        self._attempt_from = self.outdated = None
        self._unlock_from(mark[0])
        self._unlock_weak_from(mark[1])
        if mark[:2] == NO_LOCKS[:2]:
            self.epoch = None
        while len(self._shared) > mark[2]:
            self._shared.popitem()
        self.notifications.rollback_to(mark[3])

    def end(self) -> None:
        """Release the locks after a commit has been applied, or after a rollback. Call it if `active`."""
        self.release()
        self._attempt_from = self.outdated = None
        if self.notifications.pending:
            self.notifications.rollback_to(0)
        if self._shared:
            self._shared.clear()
        if self.checks_commit:
            self.guarded, self.checks_commit = self.manager.may_guard, self.verifies
        if not self._has_lost:
            self.losses = None
            self.active = False


@lru_cache(1024)
def _use_of_sequence(sequence_id: int) -> modes.TableLocks:
    return frozenset([(sequence_id, modes.ROW_EXCLUSIVE_LOCK)])


def _may_have_read(transaction: Transaction, violation: IntegrityError) -> bool:
    """Whether the transaction may have seen that the row which has since caused a violation did not exist."""
    if constraints.was_looked_for(violation, transaction.arbiters):
        return True
    if violation.sqlstate == EXCLUSION_VIOLATION and isinstance(transaction, SerializableTransaction):
        reads = (one for store, one in transaction.reads.items() if store.name == violation.table)
        return any(one.whole or one.number > len(one.keys) for one in reads)
    return violation.sqlstate == UNIQUE_VIOLATION and transaction.isolation == SERIALIZABLE


def _size(needs: LockNeeds) -> int:
    return sum(map(len, needs.keys.values()))


def _has_changed(transaction: Transaction, store: TableStore, keys: Sequence[Key], mode: int) -> bool:
    """Whether one of the rows has changed since the snapshot. It may still qualify, so the statement notes that."""
    conflict = changed_row(store, keys, mode, transaction.snapshot) if store.changed_at > transaction.snapshot else None
    if conflict is not None and transaction.needs is not None:
        transaction.needs.skipped = conflict
    return conflict is not None or store.dropped
