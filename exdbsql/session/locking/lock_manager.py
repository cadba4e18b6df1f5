"""The locks of a database: a lock table in this process and, in a cluster, the leader's."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count, filterfalse
from math import inf
from time import monotonic
from typing import TYPE_CHECKING, Final, Protocol

from exdbsql.cluster.locks.table import WAITING, LockInfo, LockRequest, LockTable, LockWait, Owner, Space, describe
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.schema.isolation.lock_modes import COMMIT_REPLACE, RELATIONS, STRONG
from exdbsql.schema.threads.locks import new_lock
from exdbsql.session.locking.recent_claims import RecentClaims

if TYPE_CHECKING:
    from exdbsql.cluster.host.lock_calls import LockCalls
    from exdbsql.replication.replicator import Replication

_WAITING_SESSIONS: Final = ("waiting sessions",)
"""A guard that makes all optimistic commits of a standalone database take locks."""

_NO_SESSION: Final[Owner] = (0, 0)


class Locks(Protocol):
    """A lock table as a session uses it. `LocalLocks` is in this process, and `LockCalls` reaches the leader's."""

    def acquire(self, requests: Sequence[LockRequest]) -> Call | int:
        """Request locks of one owner in turn. Return the outcome, or a call that will have it.

        Unless all are granted, the caller must `unlock` each of them. A single busy row lock leaves nothing to undo.
        """

    def poll(self, *requests: LockRequest) -> None:
        """Called regularly during a wait. It raises an error if no answer can come."""

    def unlock(self, request: LockRequest) -> None:
        """Undo a request."""

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """Release the locks of a transaction or a session."""


class LocalLocks:
    """A thread-safe lock table. It has no timer; waiting sessions and guarded commits advance its clock."""

    def __init__(self, weak: WeakLocks) -> None:
        self._table = LockTable()
        self._weak = weak
        self._has_strong_locks = False
        self.mutex = new_lock()
        self.guarded = self._table.guarded

    def acquire(self, requests: Sequence[LockRequest]) -> Call | int:
        """Return the outcome, or a call that will have it."""
        with self.mutex:
            for request in requests:
                if request.mode & STRONG and request.space == RELATIONS:
                    self._has_strong_locks = True
                    for held in self._weak.contest(request.keys, cluster_wide=False):
                        self._table.grant(held)
            self._table.now = monotonic()
            outcome = self._table.acquire(requests)
            if outcome != WAITING:
                return outcome
            call = Call()
            self._table.notify_later(requests[0].owner, call.settle)
            return call

    def poll(self, *requests: LockRequest) -> None:
        """Handle timeouts, and examine waiting requests in case an interrupt has lost their wakeup."""
        with self.mutex:
            self._table.now = monotonic()
            self._table.expire()
            for request in requests:
                self._table.try_again(request)

    def unlock(self, request: LockRequest) -> None:
        """Undo a request."""
        with self.mutex:
            self._table.unlock(request)
            if self._has_strong_locks:
                self._end_contests()

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """Release the locks of a transaction or a session."""
        with self.mutex:
            self._table.release(owner, session_ends)
            if self._has_strong_locks:
                self._end_contests()

    @contextmanager
    def lock_free_rows(self, space: Space, keys: Sequence[Hashable]) -> Iterator[Sequence[Hashable]]:
        """Lock the rows that no session has locked, for one step of an eviction. Yield their keys."""
        try:
            with self.mutex:
                free = [] if space[1] in self._table.strong_tables() else self._table.free_keys(space, keys)
                self._table.grant(LockRequest(_NO_SESSION, space, free, COMMIT_REPLACE))
            yield free
        finally:
            self.release(_NO_SESSION)

    def first_locked_row(self, space: Space, keys: Sequence[Hashable]) -> Hashable | None:
        """The first of these rows that a session has locked, or None."""
        with self.mutex:
            free = self._table.free_keys(space, keys)
        return None if len(free) == len(keys) else next(filterfalse(set(free).__contains__, keys))

    def _end_contests(self) -> None:
        tables = self._table.strong_tables()
        self._weak.keep_contested(tables, cluster_wide=False)
        self._has_strong_locks = bool(tables)

    def blockers(self, owner: Owner) -> list[Owner]:
        """See :meth:`LockTable.blockers`."""
        with self.mutex:
            return self._table.blockers(owner)

    def listing(self, is_brief: bool = False) -> list[LockInfo]:
        """The held and awaited locks."""
        with self.mutex:
            return self._table.listing(is_brief)

    def waits(self, with_ahead: bool) -> list[LockWait]:
        """See :meth:`LockTable.waits`. Other sessions can take the mutex between two waits."""
        with self.mutex:
            owners = self._table.waiters()
        waits = []
        for owner in owners:
            with self.mutex:
                waits += self._table.waits([owner], with_ahead)
        return waits


class LockManager:
    """Chooses where a lock is kept.

    Attributes:
        local: the locks of a standalone database, a detached node, and LOCAL and DISTRIBUTED tables.
        cluster: the cluster-wide locks, or None outside a cluster and on a confined site.
        waiters: by what they poll; see :func:`~exdbsql.session.locking.long_waits.wait_long`.
        weak: the weak table locks.
        recent_claims: the DISTRIBUTED rows that optimistic commits had selected FOR UPDATE.
        is_standalone: whether all locks are local.
        may_guard: an object that is false while no optimistic commit needs a lock.
    """

    def __init__(self, replication: Replication | None) -> None:
        cluster: LockCalls | None = None if replication is None else getattr(replication.node, "locks", None)
        self.weak = WeakLocks() if cluster is None else cluster.weak
        self.local = LocalLocks(self.weak)
        self.waiters: defaultdict[object, list[Callable[[], None]]] = defaultdict(list)
        self.recent_claims = RecentClaims()
        self.is_standalone = replication is None
        self._waiting_sessions: set[Owner] = set()
        self.may_guard: object = self.local.guarded if replication is None else True
        self._replication = replication
        self._sessions = count(1)
        self.cluster = self._node_locks = None if replication is not None and replication.confined else cluster
        if replication is not None:
            replication.on_detachment = self._follow_detachment
            self._follow_detachment(replication.is_detached)

    def _follow_detachment(self, is_detached: bool) -> None:
        self.cluster = None if is_detached else self._node_locks

    @property
    def is_cut_off(self) -> bool:
        """Whether the node cannot learn the outcomes of pending commits and exchanges now."""
        return self._replication is not None and bool(self._replication.node.reads.is_cut_off)

    def new_owner(self) -> Owner:
        """The identity of a new session."""
        return (0 if self._replication is None else self._replication.node_id, next(self._sessions))

    def note_mode(self, owner: Owner, *, waits: bool) -> None:
        """Record whether a session uses waiting locks. One guard then covers also its first lock on a table."""
        if self.is_standalone and waits != (owner in self._waiting_sessions):
            with self.local.mutex:
                self._waiting_sessions ^= {owner}
                if self._waiting_sessions:
                    self.local.guarded[_WAITING_SESSIONS] = inf
                else:
                    del self.local.guarded[_WAITING_SESSIONS]

    @property
    def has_waiting_sessions(self) -> bool:
        """Whether a session of a standalone database uses waiting locks."""
        return bool(self._waiting_sessions)

    def guarded(self) -> Collection[Space]:
        """The spaces in which optimistic commits must take locks."""
        cluster = self.cluster
        spaces = () if cluster is None else cluster.client.guarded
        if self.local.guarded:
            self.local.poll()
            return {*self.local.guarded, *spaces}
        return spaces

    def listing(self, is_brief: bool = False, check: Callable[[], None] | None = None) -> list[LockInfo]:
        """The locks that this node's sessions hold or await."""
        cluster = self.cluster
        holders = list(self.weak.holders.values())
        weak = [
            LockRequest(one.owner, RELATIONS, {table}, mode) for one in holders for table, mode in one.unregistered()
        ]
        return (
            describe(weak)
            + self.local.listing(is_brief)
            + ([] if cluster is None else cluster.listing(is_brief, check))
        )
