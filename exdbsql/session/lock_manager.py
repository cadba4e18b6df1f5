"""The locks of a database: a lock table in this process and, in a cluster, the leader's."""

from collections.abc import Collection
from itertools import count
from time import monotonic

from exdbsql.cluster.host.lock_calls import LockCalls
from exdbsql.cluster.locks.table import WAITING, LockInfo, LockRequest, LockTable, Owner, Space
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.replication.replicator import Replication
from exdbsql.schema.base.locks import new_lock


class LocalLocks:
    """A thread-safe lock table. It has no timer; waiting sessions and guarded commits advance its clock."""

    def __init__(self) -> None:
        self._table = LockTable()
        self.mutex = new_lock()
        self.guarded = self._table.guarded

    def acquire(self, request: LockRequest) -> Call | int:
        """Return the outcome of a request, or a call that will have it."""
        with self.mutex:
            self._table.now = monotonic()
            outcome = self._table.acquire(request)
            if outcome != WAITING:
                return outcome
            call = Call()
            request.notify = call.settle
            return call

    def poll(self, request: LockRequest | None = None) -> None:
        """Handle timeouts, and examine a waiting request in case an interrupt has lost its wakeup."""
        with self.mutex:
            self._table.now = monotonic()
            self._table.expire()
            if request is not None:
                self._table.try_again(request)

    def unlock(self, request: LockRequest) -> None:
        """Undo a request."""
        with self.mutex:
            self._table.unlock(request)

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """Release the locks of a transaction or a session."""
        with self.mutex:
            self._table.release(owner, session_ends)

    def listing(self) -> list[LockInfo]:
        """The held and awaited locks."""
        with self.mutex:
            return self._table.listing()


Locks = LocalLocks | LockCalls


class LockManager:
    """Chooses where a lock is kept.

    Attributes:
        local: the locks of a standalone database, a detached node, and LOCAL and DISTRIBUTED tables.
        may_guard: an object that is false while no optimistic commit needs a lock.
    """

    def __init__(self, replication: Replication | None) -> None:
        self.local = LocalLocks()
        self.may_guard: object = self.local.guarded if replication is None else True
        self._replication = replication
        self._sessions = count(1)

    def new_owner(self) -> Owner:
        """The identity of a new session."""
        return (0 if self._replication is None else self._replication.node_id, next(self._sessions))

    @property
    def cluster(self) -> LockCalls | None:
        """The cluster-wide locks, or None outside a cluster."""
        replication = self._replication
        if replication is None or replication.is_detached:
            return None
        return getattr(replication.node, "locks", None)

    def guarded(self) -> Collection[Space]:
        """The spaces in which optimistic commits must take locks."""
        cluster = self.cluster
        spaces = () if cluster is None else cluster.client.guarded
        if self.local.guarded:
            self.local.poll()
            return {*self.local.guarded, *spaces}
        return spaces

    def listing(self) -> list[LockInfo]:
        """The locks that this node's sessions hold or await."""
        cluster = self.cluster
        return self.local.listing() + ([] if cluster is None else cluster.listing())
