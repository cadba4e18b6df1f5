"""A session's strong table locks, advisory locks and notifications.

They follow savepoints and transaction ends through the hooks of the row locks, so other sessions pay nothing for them.

The holder of a LOCK TABLE or an advisory lock asks the leader before each replicated commit, and fails if it has lost a
lock. The loss of an advisory lock also ends the session (:mod:`exdbsql.cluster.host.advisory_watch`).
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Mapping
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

from exdbsql.cluster.locks.server import RECONNECT_S
from exdbsql.cluster.locks.table import LockRequest, Space
from exdbsql.cluster.threads.waits import Wait
from exdbsql.commands.configuration.settings import Settings
from exdbsql.common.notifications import Notification
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.system.update_counts import can_count, is_counted
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, Error, NoQuorumError, OperationalError
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.schema.values.input_clock import at_time
from exdbsql.session.locking.locks import SessionLocks
from exdbsql.session.locking.long_waits import POLL_S
from exdbsql.session.locking.notifications import SessionNotifications
from exdbsql.session.locking.ordered_sequences import OrderedSequences
from exdbsql.session.locking.session_ids import SessionIds
from exdbsql.session.owner import SessionOwner

if TYPE_CHECKING:
    from exdbsql.cluster.host.advisory_watch import AdvisoryWatch

log = logging.getLogger("exdbsql.service")

_ADVISORY_MODES: Final = (modes.SHARE_LOCK, modes.EXCLUSIVE_LOCK)

_SLOTS: Final = (modes.ADVISORY, "", "replication slots")

FIRST_EXCLUSION_S: Final = 0.05
LONGEST_EXCLUSION_S: Final = 1.0
"""How long `exclude_writers` lets new writers queue, in its first attempt and at most."""


class SessionCoordination(SessionLocks):
    """The table locks, advisory locks and notifications of a session.

    Attributes:
        advisory: how often the session has taken each session-level advisory lock, by key and mode.
        defining: the transaction whose DDL is running, for progress reports.
        database_name: the scope of advisory keys and channels. It is empty for the default database.
        end_session: ends the session with an error, from any thread.
        after_explicit_lock: lets an optimistic transaction see the commits of a lock's former holder, or raises. Its
            second argument tells whether that holder may be on another node.
    """

    def __init__(
        self, database: SessionOwner, settings: Settings, running: Cancellation, notice: Callable[[str], None]
    ) -> None:
        super().__init__(
            database.locks, database.engine, running, SessionNotifications(database.broker), SessionIds(database)
        )
        self.advisory: Counter[tuple[Hashable, int]] = Counter()
        self.database = database
        self._owed: Counter[tuple[Hashable, int]] = Counter()
        self._undone: list[tuple[object, Any]] = []
        self.defining: Transaction | None = None
        self.end_session: Callable[[Error], None] = lambda error: None
        self.after_explicit_lock: Callable[[Transaction, bool], None] = lambda transaction, cluster_wide: None
        self._watch: AdvisoryWatch | None = None
        self._settings = settings
        self._notice = notice
        self._start_wait = Wait(running.check)
        if database.replication is not None:
            self._wait_member = partial(database.replication.wait_member, self._start_wait)
        self.conflicts = database.statistics.conflicts
        self.use_database("")

    def refresh(self, settings: Settings) -> None:
        """Apply changed settings."""
        super().refresh(settings)
        if settings.get("sequence_allocation") != "ordered" or self.database.replication is None:
            self.ordered = None
        elif self.ordered is None:
            self.ordered = OrderedSequences(self, self.database)

    def use_database(self, name: str) -> None:
        """Choose the scope of advisory keys, channels and counters."""
        self.database_name = name
        self.counters = self.database.statistics.counters_of(name)

    def call(self, transaction: Transaction, method: str, *arguments: Any) -> Any:
        """Run a method for an SQL function."""
        self.settle()
        own = (transaction,) if method == "advisory_lock" else ()
        result = self._running.shielded(getattr(self, method), *own, *arguments)
        self.check_cancelled()
        return result

    def run_once(self, work: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function whose effect cannot be undone. A new attempt of the statement gets the first result."""
        call = self._running.started, work, arguments
        if self._undone and self._undone[-1][0] == call:
            result = self._undone.pop()[1]
        else:
            self._undone.clear()
            result = work(*arguments)
        self.effects.append(partial(self._undone.append, (call, result)))
        return result

    def ask_ids(self, transaction: Transaction, method: str, *arguments: int) -> Any:
        """Run a method of `ids` for an SQL function."""
        self.active = self.ids.is_used = True
        return self._running.shielded(getattr(self.ids, method), transaction, *arguments)

    def before_large_object_write(self) -> None:
        """Raise an error unless this node can commit changes of large objects."""
        if self.database.system_keeper.is_detached:
            raise ClusterError("a detached node cannot change large objects")
        if self.database.replication is not None:
            self.require_quorum()

    def counts_updates(self, store: StoredTable) -> bool:
        """Begin the update counts of a table if that is possible. Return whether this node's commits write them."""
        keeper = self.database.system_keeper
        if can_count(self._engine, store) and not is_counted(self._engine, store):
            self._running.shielded(keeper.begin_counts, store)
        return is_counted(self._engine, store) and not keeper.is_detached

    def run_ddl(self, transaction: Transaction, work: Callable[[], object], command: str = "") -> None:
        """Run the row work of a transaction's DDL. It obeys cancellation and `statement_timeout`, but not `work_mem`."""
        outer = self.defining, self._running.limits_memory, self._running.command
        self.defining, self._running.limits_memory, self._running.command = transaction, False, command
        try:
            at_time(transaction.now(), self._running.run, work)
        finally:
            self.defining, self._running.limits_memory, self._running.command = outer
            if transaction.builds is not None and self.defining is None:
                transaction.builds.job.end()

    def reset(self) -> None:
        """DISCARD ALL."""
        self.advisory_unlock_all()
        self.notifications.unlisten_all()

    def close(self) -> None:
        """Release all locks and stop listening."""
        self.notifications.unlisten_all()
        if self._watch is not None:
            self._watch.holders.pop(self.owner, None)
        self.ids.end()
        super().close()

    # Locks

    def lock_table(self, transaction: Transaction | None, store: StoredTable, mode: int, waits: bool) -> bool:
        """Lock a table until the transaction ends, or return False. `transaction` is None before the first snapshot."""
        if mode == modes.ACCESS_SHARE_LOCK:  # a dump must work without a quorum
            with suppress(ClusterError):
                return self._lock_tables([store], mode, waits)
            return True
        if store.kind is REPLICATED:
            self._need_leader()
        position, had_lock = self.position, store.definition.id in self._held_keys(modes.RELATIONS, mode)
        if not self._lock_tables([store], mode, waits):
            return False
        if transaction is not None and mode > modes.ROW_EXCLUSIVE_LOCK and not (had_lock or self.waits):
            try:
                self.after_explicit_lock(transaction, store.kind is REPLICATED)
            except BaseException:
                self.unlock_from(position)
                raise
        return True

    def lock_tables(self, wanted: Mapping[int, int], names: Mapping[str, int]) -> None:
        """Wait for the locks of a statement on tables, then on sequences, both by id, and then on names."""
        tables = self._engine.tables_by_id
        for mode in sorted(set(wanted.values()), reverse=True):
            self._lock_tables([tables[one] for one in wanted if wanted[one] == mode and one in tables], mode, True)
        sequences = {one: mode for one, mode in wanted.items() if one not in tables and self._is_sequence(one)}
        for space, mode_of in (modes.RELATIONS, sequences), (modes.CATALOG, names):
            for mode in sorted(set(mode_of.values()), reverse=True):
                self.acquire(space, [key for key, one in mode_of.items() if one == mode], mode)

    def _lock_tables(self, stores: list[StoredTable], mode: int, waits: bool) -> bool:
        for wide in False, True:
            tables = [store.definition.id for store in stores if (store.kind is REPLICATED) is wide]
            if not self.acquire(modes.RELATIONS, tables, mode, cluster_wide=wide, waits=waits):
                return False
        return True

    def await_table(self, table_id: int, mode: int, waits: bool) -> bool:
        """Lock a table and release it. Return False if it is busy, or has been dropped."""
        store, position, is_free = self._engine.tables_by_id.get(table_id), self.position, True
        if store is not None:
            with suppress(ClusterError):  # Maintenance needs no quorum.
                is_free = self._lock_tables([store], mode, waits)
            self.unlock_from(position)
        return is_free and table_id in self._engine.tables_by_id

    def await_writers(self, table_id: int) -> None:
        """Wait for the transactions that are writing to a table, on all nodes. New writers do not wait."""
        store = self._engine.tables_by_id.get(table_id)
        if store is not None:
            position = self.position
            self._lock_tables([store], modes.AWAIT_WRITERS, True)
            self.unlock_from(position)

    def exclude_writers(self, transaction: Transaction, table_id: int) -> None:
        """Take a SHARE lock without making writers queue behind a long transaction.

        A request that is not granted soon is withdrawn. The next one follows when the current writers have ended.
        """
        store = self._engine.tables_by_id.get(table_id)
        if store is None:
            return
        timeout_s = FIRST_EXCLUSION_S
        self.while_waiting = None if transaction.builds is None else transaction.builds.keep_alive
        try:
            self.await_writers(table_id)
            while not self._lock_within(store, modes.SHARE_LOCK, timeout_s):
                timeout_s = min(2 * timeout_s, LONGEST_EXCLUSION_S)
                self.await_writers(table_id)
        finally:
            self.while_waiting = None

    def _lock_within(self, store: StoredTable, mode: int, timeout_s: float) -> bool:
        setting, self.lock_timeout_s = self.lock_timeout_s, timeout_s
        try:
            return self._lock_tables([store], mode, True)
        except OperationalError as error:
            if error.sqlstate != sqlstate.LOCK_NOT_AVAILABLE:
                raise
            return False
        finally:
            self.lock_timeout_s = setting

    @property
    def has_read(self) -> bool:
        """Whether a statement of the transaction may have used a table."""
        return not self.waits or any(self.weak)

    @property
    def meets_locks(self) -> bool:
        """Whether this session takes waiting locks, or another one may hold some."""
        return self.waits or bool(self.manager.may_guard)

    def lock_catalog(self, tables: Collection[int], rewritten: Collection[int]) -> None:
        """Wait for the right to commit DDL on tables. An optimistic session has not locked them yet.

        Raises:
            ConflictError: in an optimistic session, an open transaction writes to one of the tables, or locks rows of
                one that is `rewritten`.
        """
        if self.meets_locks and not self.waits:
            began, stores = monotonic(), [*filter(None, map(self._engine.tables_by_id.get, tables))]
            strongest = modes.COMMIT_REWRITE if self._engine.features.has_level_6() else modes.COMMIT_DDL
            for mode, is_rewritten in (strongest, True), (modes.COMMIT_DDL, False):
                some = [store for store in stores if (store.definition.id in rewritten) is is_rewritten]
                if not self._lock_tables(some, mode, True):
                    raise self.locked(f"table {' or '.join(store.name for store in some)}", some[0].name, began)

    def require_quorum(self) -> None:
        """Like `Database.require_quorum`. A lock holder first waits for as long as it could keep its locks."""
        polls = 0
        while (replication := self.database.replication) is not None:
            try:
                replication.require_quorum(self._start_wait)
                return
            except NoQuorumError:
                if self.epoch is None:
                    raise
                if polls >= round((RECONNECT_S + replication.node.round_trips.voters_allowance_ms() / 1000) / POLL_S):
                    raise
                polls += 1
                self.pause()

    def _need_leader(self) -> None:
        self.database.require_quorum()
        self.verifies = self.checks_commit = True

    @property
    def _advisory_space(self) -> Space:
        return (modes.ADVISORY, self.database_name)

    def advisory_lock(self, transaction: Transaction, shared: bool, for_session: bool, waits: bool, *key: int) -> bool:
        """Take an advisory lock, or return False."""
        space, mode, position = (
            self._advisory_space,
            modes.SHARE_LOCK if shared else modes.EXCLUSIVE_LOCK,
            self.position,
        )
        self._need_leader()
        self.confirm_advisory_locks()
        self._join_watch()
        had_lock = self._has_advisory_lock(key, mode) or self._has_advisory_lock(key, modes.EXCLUSIVE_LOCK)
        if for_session:
            is_granted = (key, mode) in self.advisory or self.acquire_for_session(space, key, mode, waits=waits)
        else:
            is_granted = self.acquire(space, [key], mode, waits=waits)
        if is_granted and not (had_lock or self.waits):
            try:
                self.after_explicit_lock(transaction, True)
            except BaseException:  # The caller will not unlock what it has failed to get.
                if for_session:
                    self.release_for_session(space, key, mode)
                self.unlock_from(position)
                raise
        if is_granted and for_session:
            self.advisory[key, mode] += 1
            self.effects.append(partial(self._owed.subtract, [(key, mode)]))
        self.confirm_advisory_locks()  # a leader that has stalled can grant a lock before it learns of its successor
        return is_granted

    def _has_advisory_lock(self, key: Hashable, mode: int) -> bool:
        return (key, mode) in self.advisory or key in self._held_keys(self._advisory_space, mode)

    def lock_slot(self, name: str) -> bool:
        """Lock a replication slot, or return False. As for an advisory lock, its loss ends the session."""
        self.database.require_quorum()
        self.confirm_advisory_locks()
        self._join_watch()
        return self.acquire_for_session(_SLOTS, name, modes.EXCLUSIVE_LOCK, waits=False)

    def unlock_slot(self, name: str) -> None:
        """Undo `lock_slot`."""
        self.release_for_session(_SLOTS, name, modes.EXCLUSIVE_LOCK)

    def is_slot_locked(self, name: str) -> bool:
        """Whether another session of any node has locked a replication slot."""
        if is_free := self.acquire_for_session(_SLOTS, name, modes.SHARE_LOCK, waits=False):
            self.release_for_session(_SLOTS, name, modes.SHARE_LOCK)
        return not is_free

    @property
    def is_certain_of_locks(self) -> bool:
        """Whether the leader is known to have the session's slots and advisory locks."""
        return self.ended_by is None and (self._watch is None or self._watch.is_certain)

    def _join_watch(self) -> None:
        self._watch = self._current_watch()
        if self._watch is not None:
            self._watch.holders[self.owner] = self._lose_advisory_lock

    def _current_watch(self) -> AdvisoryWatch | None:
        cluster = self.manager.cluster
        return None if cluster is None else cluster.advisory

    def _holds_advisory_lock(self) -> bool:
        space = self._advisory_space
        return bool(self.advisory or any(self._held_keys(space, mode) for mode in _ADVISORY_MODES))

    def confirm_advisory_locks(self) -> None:
        """Wait while the node is in doubt about this session's advisory locks. Raises 57P01 if one is lost."""
        while self.ended_by is None and self._holds_advisory_lock():
            watch = self._current_watch()
            if watch is not self._watch:
                self._lose_advisory_lock("Its node has joined or left the cluster.")
            elif watch is None or watch.is_certain:
                break
            else:
                self.check_cancelled()
                self.pause()
        if self.ended_by is not None:
            raise self.ended_by

    def _lose_advisory_lock(self, cause: str) -> None:
        """End the session. Callable from any thread."""
        log.warning("ending session %d, which lost an advisory lock. %s", self.notifications.pid, cause)
        error = OperationalError(
            "terminating connection because the session lost an advisory lock or a replication slot",
            sqlstate=sqlstate.ADMIN_SHUTDOWN,
            detail=cause,
            hint="Connect again and take the lock again. Another session may have held it meanwhile.",
        )
        self.end_with(error)

    def end_with(self, error: Error) -> None:
        """End the session from any thread. Its next use raises the error, also in an embedded database."""
        self.ended_by = error
        self.end_session(error)

    def advisory_unlock(self, shared: bool, *key: int) -> bool:
        """Undo one session-level `advisory_lock`. Return whether the session had the lock."""
        mode = modes.SHARE_LOCK if shared else modes.EXCLUSIVE_LOCK
        self.confirm_advisory_locks()
        count = self.advisory.pop((key, mode), 0)
        self.effects.append(partial(self._owed.update, [(key, mode)] if count else []))
        if count > 1:
            self.advisory[key, mode] = count - 1
        elif count:
            self.release_for_session(self._advisory_space, key, mode)
            with suppress(ClusterError):  # the lock must be free on all nodes when the call returns
                self._reach_leader()
        else:
            self._notice(f"WARNING: you don't own a lock of type {modes.NAMES[mode]}")
        return count > 0

    def advisory_unlock_all(self) -> None:
        """Release all session-level advisory locks."""
        if self.advisory:
            self.effects.append(partial(self._owed.update, dict(self.advisory)))
            while self.advisory:
                self.release_for_session(self._advisory_space, *self.advisory.popitem()[0])
            with suppress(ClusterError):
                self._reach_leader()

    def undo_effects(self, kept: int = 0) -> None:
        """Also return to the earlier session-level advisory locks."""
        super().undo_effects(kept)
        while self._owed:
            lock, difference = self._owed.popitem()
            count = self.advisory[lock] + difference
            if count > 0:
                if lock not in self.advisory:
                    self.acquire_for_session(self._advisory_space, *lock)
                self.advisory[lock] = count
            elif self.advisory.pop(lock, 0):
                self.release_for_session(self._advisory_space, *lock)

    def _session_request(self, key: Hashable, mode: int) -> LockRequest:
        return LockRequest(self.owner, self._advisory_space, {key}, mode, False, True)

    def _still_holds(self, request: LockRequest) -> bool:
        cluster = self.manager.cluster
        return cluster is None or cluster.client.holds(request)

    def verify(self) -> None:
        """Raise OperationalError if the session has lost a table lock (55P03) or an advisory lock (57P01)."""
        if not self.verifies:
            return
        cluster = self.manager.cluster
        held = [
            LockRequest(self.owner, space, keys, mode)
            for is_remote, space, mode, keys in self._granted
            if is_remote and cluster is not None and mode & modes.OBJECT_LOCKS
        ]
        held += [self._session_request(key, mode) for key, mode in self.advisory]
        self.verifies = bool(held)
        if held:
            self.enter_epoch()  # the log fences a loss after this check
            self._reach_leader()
            self.confirm_advisory_locks()
            if not all(map(self._still_holds, held)):
                raise OperationalError(
                    "the session lost a table lock while its node was disconnected from the leader",
                    sqlstate=sqlstate.LOCK_NOT_AVAILABLE,
                    hint="Roll back, and take the locks again.",
                )

    # Notifications

    def notify(self, channel: str | None, payload: str | None) -> None:
        """Send a notification when the transaction commits."""
        self.active = True
        self.effects.append(partial(self.notifications.rollback_to, len(self.notifications.pending)))
        self.notifications.notify(channel or "", payload or "")

    def listen(self, channel: str, listens: bool) -> None:
        """Start or stop listening when the transaction commits. An empty name stops all channels."""
        if listens and self.database.is_joining:
            self._wait_member()
        self.active = True
        self.notifications.pending.append((channel, listens))

    def listening_channels(self) -> list[tuple[str]]:
        """The rows of ``pg_listening_channels()``."""
        return [(channel,) for channel in self.notifications.channels]

    def receive(self, timeout_s: float) -> list[Notification]:
        """Wait for the next batch of notifications. A cancellation ends the wait; `statement_timeout` does not."""
        running, limit_s = self._running, self._running.timeout_s
        try:
            running.timeout_s = float("inf")
            return running.statement(self.notifications.wait, timeout_s, self.check_cancelled)
        finally:
            running.timeout_s = limit_s
