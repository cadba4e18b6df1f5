"""How a session coordinates with others on request: LOCK TABLE, advisory locks and notifications.

They follow savepoints and transaction ends through the hooks of the row locks, so other sessions pay nothing for them.

Certification cannot validate what an application protects with such a lock. A holder therefore asks the leader before
each replicated commit, and fails if a partition has cost it a lock.
"""

from collections import Counter
from collections.abc import Callable, Hashable
from contextlib import suppress
from typing import Any, Final

from exdbsql.cluster.features import NOTIFICATIONS
from exdbsql.cluster.locks import modes
from exdbsql.cluster.locks.messages import LOCK_LEVEL
from exdbsql.cluster.locks.table import ALL, LockRequest, Space
from exdbsql.commands.settings import Settings
from exdbsql.common.cancellation import Cancellation
from exdbsql.common.notifications import Notification
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, ConflictError, OperationalError
from exdbsql.schema.model.table import REPLICATED
from exdbsql.session.lock_status import lock_status
from exdbsql.session.locks import SessionLocks, rows_of
from exdbsql.session.notifications import SessionNotifications
from exdbsql.session.owner import SessionOwner

_CALLS: Final = -(2**63)
"""In the place of a sequence's id in `SessionValues`: the calls of a statement and their results."""

_ROW_MODES: Final = {
    modes.SHARE_LOCK: modes.SHARED,
    modes.SHARE_ROW_EXCLUSIVE_LOCK: modes.SHARED,
    modes.EXCLUSIVE_LOCK: modes.EXCLUSIVE,
    modes.ACCESS_EXCLUSIVE_LOCK: modes.EXCLUSIVE,
}
"""Writers take no table locks, so a table lock that excludes them also locks all rows."""


class SessionCoordination(SessionLocks):
    """The table locks, advisory locks and notifications of a session.

    Attributes:
        advisory: how often the session has taken each session-level advisory lock, by key and mode.
        database_name: the scope of advisory keys and channels. It is empty for the default database.
    """

    def __init__(
        self, database: SessionOwner, settings: Settings, running: Cancellation, notice: Callable[[str], None]
    ) -> None:
        super().__init__(database.locks, database.engine, running, SessionNotifications(database.broker))
        self.advisory: Counter[tuple[Hashable, int]] = Counter()
        self.database = database
        self._settings = settings
        self._notice = notice
        self.conflicts = database.statistics.conflicts
        self.use_database("")

    def use_database(self, name: str) -> None:
        """Choose the scope of advisory keys, channels and counters."""
        self.database_name = name
        self.counters = self.database.statistics.counters_of(name)

    def call(self, transaction: Transaction, method: str, *arguments: Any) -> Any:
        """Run a method for an SQL function. A replayed statement gets the first results and has no new effect."""
        values, running = transaction.given_values, self._running
        if transaction.former is not None:
            call, result = next(values.former.get(_CALLS, iter(())), (None, None))
            if call != (method, arguments):
                raise ConflictError("a concurrent transaction changed the arguments of a notification or advisory lock")
            return result
        thread = running.thread
        self.begin_statement()
        if thread > 0:
            running.shield()
        result = getattr(self, method)(*arguments)
        if values.statement is not None:
            values.statement.setdefault(_CALLS, []).append(((method, arguments), result))
        if thread > 0:
            running.thread = thread
        self._check_cancelled()
        return result

    def reset(self) -> None:
        """DISCARD ALL."""
        self.advisory_unlock_all()
        self.notifications.unlisten_all()

    def close(self) -> None:
        """Release all locks and stop listening."""
        self.notifications.unlisten_all()
        super().close()

    # Locks

    def lock_table(self, store: TableStore, mode: int, waits: bool) -> bool:
        """Lock a table until the transaction ends, or return False."""
        if mode == modes.ACCESS_SHARE_LOCK:  # a dump must work without a quorum and beside older nodes
            with suppress(ClusterError):
                return self._lock_table(store, mode, waits)
            return True
        if store.kind is REPLICATED:
            self._need_leader()
        return self._lock_table(store, mode, waits)

    def _lock_table(self, store: TableStore, mode: int, waits: bool) -> bool:
        wide = store.kind is REPLICATED
        return self.acquire(("relation",), [store.definition.id], mode, cluster_wide=wide, waits=waits) and (
            mode not in _ROW_MODES
            or self.acquire(rows_of(store), [ALL], _ROW_MODES[mode], cluster_wide=wide, waits=waits)
        )

    def _need_leader(self) -> None:
        self.database.require_quorum()
        self.database.require_level(LOCK_LEVEL, "a table or advisory lock")
        self.verifies = True

    @property
    def _advisory_space(self) -> Space:
        return ("advisory", self.database_name)

    def advisory_lock(self, shared: bool, for_session: bool, waits: bool, *key: int) -> bool:
        """Take an advisory lock, or return False."""
        mode = modes.SHARE_LOCK if shared else modes.EXCLUSIVE_LOCK
        self._need_leader()
        if not for_session:
            return self.acquire(self._advisory_space, [key], mode, waits=waits)
        if (key, mode) in self.advisory:
            self.verify()
        elif not self.acquire_for_session(self._advisory_space, key, mode, waits=waits):
            return False
        self.advisory[key, mode] += 1
        return True

    def advisory_unlock(self, shared: bool, *key: int) -> bool:
        """Undo one session-level `advisory_lock`. Return whether the session had the lock."""
        mode = modes.SHARE_LOCK if shared else modes.EXCLUSIVE_LOCK
        count = self.advisory.pop((key, mode), 0)
        is_held = count > 0 and self._still_holds(self._session_request(key, mode))
        if is_held and count > 1:
            self.advisory[key, mode] = count - 1
        elif count:
            self.release_for_session(self._advisory_space, key, mode)
            with suppress(ClusterError):  # the lock must be free on all nodes when the call returns
                self._reach_leader()
        if not is_held:
            self._notice(f"WARNING: you don't own a lock of type {modes.NAMES[mode]}")
        return is_held

    def advisory_unlock_all(self) -> None:
        """Release all session-level advisory locks."""
        if self.advisory:
            while self.advisory:
                self.release_for_session(self._advisory_space, *self.advisory.popitem()[0])
            self.begin_statement()
            with suppress(ClusterError):
                self._reach_leader()

    def _session_request(self, key: Hashable, mode: int) -> LockRequest:
        return LockRequest(self.owner, self._advisory_space, {key}, mode, False, True)

    def _still_holds(self, request: LockRequest) -> bool:
        cluster = self.manager.cluster
        return cluster is None or cluster.client.holds(request)

    def _reach_leader(self) -> None:
        """Make a round trip. Messages keep their order, so both sides have then handled all earlier ones."""
        cluster = self.manager.cluster
        if cluster is not None:
            request = LockRequest(self.owner, ("round trip",), set(), modes.ACCESS_SHARE_LOCK, False)
            self._request(cluster, request)
            cluster.unlock(request)

    def verify(self) -> None:
        """Raise OperationalError 55P03 if the session has lost a table or advisory lock."""
        cluster = self.manager.cluster
        held = [request for locks, request in self._journal if locks is cluster and request.mode & modes.OBJECT_LOCKS]
        held += [self._session_request(key, mode) for key, mode in self.advisory]
        self.verifies = bool(held)
        if held:
            self.begin_statement()
            self._reach_leader()
            if not all(map(self._still_holds, held)):
                raise OperationalError(
                    "the session lost a table or advisory lock while its node was disconnected from the leader",
                    sqlstate=sqlstate.LOCK_NOT_AVAILABLE,
                    hint="Roll back, call pg_advisory_unlock_all(), and take the locks again.",
                )

    def lock_status(self) -> list[tuple[Any, ...]]:
        """The rows of ``pg_locks``."""
        return lock_status(self.database)

    # Notifications

    def notify(self, channel: str | None, payload: str | None) -> None:
        """Send a notification when the transaction commits."""
        self.database.require_level(NOTIFICATIONS, "NOTIFY")
        self.active = True
        self.notifications.notify(channel or "", payload or "")

    def listen(self, channel: str, listens: bool) -> None:
        """Start or stop listening when the transaction commits. An empty name stops all channels."""
        if listens:
            self.database.wait_ready()
        self.active = True
        self.notifications.pending.append((channel, listens))

    def listening_channels(self) -> list[tuple[str]]:
        """The rows of ``pg_listening_channels()``."""
        return [(channel,) for channel in self.notifications.channels]

    def receive(self, timeout_s: float) -> list[Notification]:
        """Wait for the next batch of notifications. A cancellation ends the wait; `statement_timeout` does not."""
        self._is_cancelled, self._statement_ends = False, float("inf")
        return self.notifications.wait(timeout_s, self._check_cancelled)
