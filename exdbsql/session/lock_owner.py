"""Acquires and releases a session's locks on any kind of resource.

A wait suspends the thread or fiber. It ends with `lock_timeout`, `statement_timeout`, a cancellation, a deadlock or the
end of the session.
"""

from collections.abc import Hashable, Iterable
from math import inf
from time import monotonic, time
from typing import Final

from exdbsql.cluster.locks.modes import EXPLICIT, IMPLICIT
from exdbsql.cluster.locks.table import DEADLOCK, GRANTED, LockRequest, Space
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.common.cancellation import Cancellation, StatementCancelled
from exdbsql.common.workers import blocking
from exdbsql.monitoring.statistics import DatabaseCounters
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.session.lock_manager import LockManager, Locks
from exdbsql.session.watchdog import StatementTimedOut

POLL_S: Final = 0.05

MIXED_WAIT_S: Final = 10.0
"""The longest wait for a node-local lock while holding a cluster-wide one. Neither lock table sees such a deadlock."""


class LockOwner:
    """The locks of one session.

    Attributes:
        active: whether `end` must be called after the transaction.
        counters: those of the session's database.
        awaited: the request for which the session waits, and the wall-clock time at which the wait began.
        lock_timeout_s, statement_timeout_s: the settings, or infinity.
    """

    def __init__(self, manager: LockManager, running: Cancellation) -> None:
        self.manager = manager
        self.owner = manager.new_owner()
        self.active = False
        self.counters = DatabaseCounters()
        self.awaited: tuple[LockRequest, float] | None = None
        self.lock_timeout_s = self.statement_timeout_s = inf
        self._running = running
        self._is_cancelled = False
        self._statement_ends = inf
        self._journal: list[tuple[Locks, LockRequest]] = []
        self._held: dict[tuple[Space, int], set[Hashable]] = {}
        self._used: set[Locks] = set()
        self._used_for_session: set[Locks] = set()

    def begin_statement(self) -> None:
        """Call this before a statement's first request."""
        self._is_cancelled = False
        if self.statement_timeout_s != inf or self._statement_ends != inf:
            self._statement_ends = monotonic() + self.statement_timeout_s

    def cancel(self) -> None:
        """End the current statement's wait. Callable from any thread."""
        self._is_cancelled = True

    def holds(self, space: Space, key: Hashable, mode: int) -> bool:
        """Whether the transaction has acquired a key in exactly this mode."""
        return key in self._held.get((space, mode), ())

    def acquire(
        self,
        space: Space,
        keys: Iterable[Hashable],
        mode: int,
        *,
        cluster_wide: bool = True,
        waits: bool = True,
        lease_s: float = 0.0,
    ) -> bool:
        """Lock all the keys until the transaction ends, or return False and lock none.

        Raises:
            OperationalError: 40P01 after a deadlock, 55P03 after `lock_timeout`, 57014 after a cancellation.
            ClusterError: the node cannot reach a leader.
        """
        held = self._held.setdefault((space, mode), set())
        missing = set(keys) - held if held else set(keys)
        if not missing:
            return True
        locks = (cluster_wide and self.manager.cluster) or self.manager.local
        request = LockRequest(self.owner, space, missing, mode, waits, False, lease_s)
        self.active = True
        self._used.add(locks)
        if not self._request(locks, request):
            return False
        self._journal.append((locks, request))
        held |= missing
        return True

    def acquire_for_session(self, space: Space, key: Hashable, mode: int, *, waits: bool = True) -> bool:
        """Take a cluster-wide lock that outlasts transactions. The session must not hold it already."""
        locks = self.manager.cluster or self.manager.local
        self._used_for_session.add(locks)
        return self._request(locks, LockRequest(self.owner, space, {key}, mode, waits, True))

    def release_for_session(self, space: Space, key: Hashable, mode: int) -> None:
        """Undo `acquire_for_session`."""
        for locks in self._used_for_session:
            locks.unlock(LockRequest(self.owner, space, {key}, mode, False, True))

    def _request(self, locks: Locks, request: LockRequest) -> bool:
        running = self._running
        try:
            thread = running.thread
            if thread > 0 and locks is not self.manager.local:
                running.shield()  # the call may use the node's replica and connections
                answer = locks.acquire(request)
                running.thread = thread
            else:
                answer = locks.acquire(request)
            outcome = answer if isinstance(answer, int) else self._wait(locks, request, answer)
        except BaseException:
            locks.unlock(request)
            raise
        finally:
            self.awaited = None
        if outcome == DEADLOCK and not request.mode & IMPLICIT:
            self.counters.deadlocks += 1
            raise _deadlock("The transaction waits for a lock whose holder waits for this transaction.")
        return outcome == GRANTED

    def _wait(self, locks: Locks, request: LockRequest, call: Call) -> object:
        running, began = self._running, monotonic()
        self.awaited = request, time()
        ends = began + self.lock_timeout_s if request.waits and request.mode & EXPLICIT else inf
        is_mixed = locks is self.manager.local and len(self._used) > 1
        thread = running.thread
        if thread > 0:
            running.shield()  # other fibers use the thread meanwhile
        with blocking():
            while not call.wait(max(0.0, min(POLL_S, ends - monotonic()))):
                self._check_cancelled()
                if monotonic() >= ends:
                    raise OperationalError(
                        "canceling statement due to lock timeout", sqlstate=sqlstate.LOCK_NOT_AVAILABLE
                    )
                if is_mixed and monotonic() >= began + MIXED_WAIT_S:
                    self.counters.deadlocks += 1
                    raise _deadlock(f"The transaction has waited {MIXED_WAIT_S:g} s for a row of a node-local table.")
                locks.poll(request)
        self._check_cancelled()
        if thread > 0:
            running.thread = thread
        if isinstance(call.result, Error):
            raise call.result
        return call.result

    def _check_cancelled(self) -> None:
        if self._is_cancelled or self._running.has_ended:
            raise OperationalError(StatementCancelled.message, sqlstate=StatementCancelled.sqlstate)
        if monotonic() >= self._statement_ends:
            raise OperationalError(StatementTimedOut.message, sqlstate=StatementTimedOut.sqlstate)

    def _unlock_from(self, length: int) -> None:
        while len(self._journal) > length:
            locks, request = self._journal.pop()
            self._held[request.space, request.mode] -= request.keys
            locks.unlock(request)

    def release(self) -> None:
        """Release the transaction's locks."""
        self._journal.clear()
        self._held.clear()
        for locks in tuple(self._used):
            locks.release(self.owner)
        self._used.clear()

    @property
    def may_block_close(self) -> bool:
        """Whether releasing the locks needs a mutex that the current thread may hold. For destructors."""
        local = self.manager.local
        return any(locks is not local or local.mutex.locked() for locks in self._used | self._used_for_session)

    def close(self) -> None:
        """Release all locks of the session."""
        for locks in self._used | self._used_for_session:
            locks.release(self.owner, session_ends=True)


def _deadlock(detail: str) -> OperationalError:
    return OperationalError(
        "deadlock detected",
        sqlstate=sqlstate.DEADLOCK_DETECTED,
        detail=detail,
        hint="Run the transaction again.",
        retryable=True,
    )
