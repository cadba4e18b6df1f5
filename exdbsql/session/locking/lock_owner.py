"""Acquires and releases a session's locks on any kind of resource.

A wait suspends the thread or fiber. It ends with `lock_timeout`, `statement_timeout`, a cancellation, a deadlock or the
end of the session. For a cluster-wide lock, `lock_timeout` starts when the leader reports a wait for another session.

Weak table locks stay on the node (:mod:`exdbsql.cluster.locks.weak`). All others are requests to a lock table (`Locks`).

In a cluster, a transaction with waiting locks notes the node's lock epoch before its first lock other than ACCESS
SHARE. It can commit only while that epoch lasts (:mod:`exdbsql.cluster.replica.lock_epochs`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from contextlib import suppress
from math import inf
from time import monotonic, time
from typing import TYPE_CHECKING, Any, Final
from weakref import ref

from greenlet import getcurrent

from exdbsql.cluster.locks.client import CommitLocks, LockClient, SequenceCall
from exdbsql.cluster.locks.table import ALL_BUSY, BUSY, DEADLOCK, GRANTED, LockRequest, Space
from exdbsql.cluster.locks.weak import WeakHolder
from exdbsql.cluster.replica.lock_epochs import NO_EPOCH, Epoch
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.engine.database import Database as Engine
from exdbsql.monitoring.statistics import DatabaseCounters
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, Error, OperationalError
from exdbsql.schema.isolation.lock_modes import (
    ACCESS_SHARE_LOCK,
    EXPLICIT,
    IMPLICIT,
    PROBE,
    TableLocks,
)
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.session.locking.lock_manager import LockManager, Locks
from exdbsql.session.locking.long_waits import POLL_S, wait_long

if TYPE_CHECKING:
    from exdbsql.cluster.host.lock_calls import LockCalls

MIXED_WAIT_S: Final = 10.0
"""The longest wait for a node-local lock while holding a cluster-wide one. Neither lock table sees such a deadlock."""

OWN_WAIT_S: Final = 10.0
"""A wait calls `LockOwner.check_long_wait` at this interval."""

SILENT_NODE_S: Final = 1.0
"""After this time, any wait for a strong table lock counts towards `lock_timeout`, because statements queue behind it."""

_FENCED: Final = EXPLICIT & ~ACCESS_SHARE_LOCK
"""The modes whose loss prevents a commit."""

_NO_LOCK: Final = ("none",)
"""The space of a request that stands for another wait for the leader."""

Grant = tuple[bool, Space, int, tuple[Hashable, ...]]
"""Whether a granted lock is the leader's, and its space, mode and keys. The garbage collector ignores such tuples."""


class _LockTimer:
    """The `lock_timeout` of a request to the leader. The event loop starts and stops it."""

    def __init__(self, timeout_s: float, requests: Sequence[LockRequest]) -> None:
        self._timeout_s = timeout_s
        self.ends = monotonic() + SILENT_NODE_S + timeout_s if any(one.is_strong for one in requests) else inf
        requests[0].on_blocked = self._note

    def _note(self, is_blocked: bool) -> None:
        self.ends = min(self.ends, monotonic() + self._timeout_s) if is_blocked else inf


class LockOwner:
    """The locks of one session.

    Attributes:
        active: whether `end` must be called after the transaction.
        waits: whether the transaction uses waiting locks.
        reads_locally: whether `read_consistency` is ``local``. Its constraint checks then rely on the leader's grants.
        epoch: the lock epoch on which the transaction depends, or None.
        counters: those of the session's database.
        awaited: the requests for which the session waits, and the wall-clock time at which the wait began.
        weak: the weak table locks of the transaction's statements.
        contested: the tables on which weak locks must be requested.
        in_routine: whether a routine is running. Its statements share the timeout and cancellation of the outer one.
        on_wait: called when a wait begins.
        check_long_wait: raises an error if a long wait can never end.
        last_caller: the greenlet, or that of the thread, that has last asked for a lock. The reference is weak, because
            greenlet frees that of an ended thread unless it finds a referrer, and it cannot find a frozen one.
        while_waiting: called repeatedly during a wait for a lock, or None.
        verifies: whether the session may hold table or advisory locks, which a commit must verify.
        grants: counts the granted requests.
        ended_by: the error with which the loss of a lock or a snapshot has ended the session, or None.
        lock_timeout_s: the setting, or infinity.
    """

    # Every statement with waiting locks reads these attributes, and slots are faster than a large dictionary.
    __slots__ = (
        "__dict__",
        "_engine",
        "_granted",
        "_held",
        "_holder",
        "_local",
        "_running",
        "_used",
        "active",
        "awaited",
        "contested",
        "counters",
        "epoch",
        "grants",
        "last_caller",
        "manager",
        "owner",
        "waits",
        "weak",
    )

    def __init__(self, manager: LockManager, engine: Engine, running: Cancellation) -> None:
        self.manager = manager
        self.owner = manager.new_owner()
        self.active = self.waits = self.reads_locally = False
        self.epoch: Epoch | None = None
        self._epoch_client: LockClient | None = None
        self.counters = DatabaseCounters()
        self.awaited: tuple[Sequence[LockRequest], float] | None = None
        self.verifies = False
        self.grants = 0
        self._has_met_all = False  # The last refusal has met a lock on all keys.
        self.ended_by: Error | None = None
        self.lock_timeout_s = inf
        self._engine, self._running = engine, running
        self.in_routine = False
        self._granted: list[Grant] = []
        self._held: dict[Space, dict[int, set[Hashable]]] = {}
        self._used: set[Locks] = set()
        self._used_for_session: set[Locks] = set()
        self._local = manager.local
        self._holder = manager.weak.holders[self.owner] = WeakHolder(self.owner)
        self.weak, self.contested = self._holder.entries, manager.weak.contested
        self.on_wait: Callable[[], None] = lambda: None
        self.check_long_wait: Callable[[], None] = lambda: None
        self.last_caller: Callable[[], object] = lambda: None
        self._wait_member: Callable[[], None] = lambda: None
        self.while_waiting: Callable[[], None] | None = None

    def _held_keys(self, space: Space, mode: int) -> set[Hashable]:
        """The keys that the transaction has acquired in exactly this mode."""
        return self._held.get(space, {}).get(mode, set())

    def enter_epoch(self, *, awaits_start: bool = False) -> None:
        """Make the transaction depend on the current lock epoch. A node that has none first asks the leader.

        With `awaits_start`, a starting node waits for its cluster. A statement that writes or locks replicated rows
        would otherwise wait later, and its commit would fail for lack of an epoch.
        """
        cluster = self.manager.cluster
        if self.epoch is not None or cluster is None:
            return
        client = cluster.client
        if client.epoch == NO_EPOCH or client.has_ended(client.epoch):
            with suppress(ClusterError):
                if awaits_start:
                    self._wait_member()
                cluster.require_quorum()
                self._reach_leader()
        self.active, self._epoch_client, self.epoch = True, client, client.epoch

    @property
    def has_lost_locks(self) -> bool:
        """Whether this node knows that the transaction's epoch has ended. Leaving the cluster also ends it."""
        if self.epoch is None:
            return False
        cluster, client = self.manager.cluster, self._epoch_client
        return cluster is None or client is not cluster.client or client.has_ended(self.epoch)

    @property
    def has_leader_locks(self) -> bool:
        """Whether the leader has granted the transaction a lock other than a weak one."""
        return any(is_remote and mode & _FENCED for is_remote, _, mode, _ in self._granted)

    def _reach_leader(self) -> None:
        """Make a round trip. Messages keep their order, so both sides have then handled all earlier ones."""
        cluster = self.manager.cluster
        if cluster is not None:
            self._request(cluster, [LockRequest(self.owner, ("round trip",), (), PROBE, False)])

    def lock_weakly(self, wanted: TableLocks) -> bool:
        """Take weak table locks. Return False if a bounded wait has ended. A node without a quorum goes without."""
        if not self.manager.is_standalone and self.epoch is None and self.waits:
            for table, mode in wanted:
                if mode != ACCESS_SHARE_LOCK and self._is_replicated(table):
                    self.enter_epoch(awaits_start=True)
                    break
        self.active, self.last_caller = True, ref(getcurrent())
        self.weak[wanted] = None
        return not self.contested or self._lock_contested(wanted)

    def _lock_contested(self, wanted: TableLocks) -> bool:
        """Wait without the statement's uncontested locks, because the holder may go on to a partition or a sequence."""
        is_granted = True
        while is_granted and (requests := self.manager.weak.to_request(self._holder, wanted)):
            del self.weak[wanted]
            self.weak[type(wanted)((_relation_of(one), one.mode) for one, _ in requests)] = None
            self._unlock_weak_from(len(self.weak))
            is_granted = self._request_weak(sorted(requests, key=lambda pair: self._lock_order(pair[0])))
            self.weak[wanted] = None
        return is_granted

    def _is_replicated(self, relation_id: int) -> bool:
        store = self._engine.tables_by_id.get(relation_id)
        return store is not None and store.kind is REPLICATED

    def _is_sequence(self, relation_id: int) -> bool:
        return self._engine.dictionary.sequence_by_id(relation_id) is not None

    def _lock_order(self, request: LockRequest) -> tuple[float, int]:
        """Parents precede their partitions, and sequences come last, as in DDL. The strongest mode of each is first."""
        dictionary = self._engine.dictionary
        table = dictionary.table_by_id(_relation_of(request))
        return inf if table is None else len(ancestors_of(dictionary, table)), -request.mode

    def _request_weak(self, requests: Iterable[tuple[LockRequest, bool]]) -> bool:
        for request, cluster_wide in requests:
            locks = (cluster_wide and self.manager.cluster) or self._local
            self._used.add(locks)
            with suppress(ClusterError):
                locks.poll(request)
                if not self._request(locks, [request]):
                    return False
        return True

    @property
    def position(self) -> int:
        """The number of granted requests."""
        return len(self._granted)

    def acquire(
        self,
        space: Space,
        keys: Collection[Hashable],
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
        held = self._held_keys(space, mode)
        request = LockRequest(self.owner, space, [key for key in keys if key not in held], mode, waits, False, lease_s)
        return not request.keys or self._acquire((cluster_wide and self.manager.cluster) or self._local, [request])

    def for_commit(self, *, has_ddl: bool) -> CommitLocks | None:
        """What a replicated commit asks of the lock server. If it succeeds, the caller must end the transaction."""
        releases = len(self._used) > (self._local in self._used) and not (self.verifies or has_ddl)
        if releases or self.epoch is not None:
            return CommitLocks(self.owner, releases, self.epoch)
        return None

    def _acquire(self, locks: Locks, requests: Sequence[LockRequest]) -> bool:
        if locks is not self._local and self.epoch is None and self.waits and requests[0].mode & _FENCED:
            self.enter_epoch()
        self.active = True
        self._used.add(locks)
        if not self._request(locks, requests):
            return False
        self._record(locks, requests)
        return True

    def _record(self, locks: Locks, requests: Iterable[LockRequest]) -> None:
        for request in requests:
            space, mode = request.space, request.mode
            if mode != PROBE:
                keys = tuple(request.keys if request.most else request.order)
                self._granted.append((locks is not self._local, space, mode, keys))
                self._held.setdefault(space, {}).setdefault(mode, set()).update(request.keys)

    def call_sequence_server(self, cluster: LockCalls, wanted: SequenceCall) -> Any:
        """Return the leader's answer, and keep the locks that come with it. Errors are those of `acquire`."""
        awaited = LockRequest(self.owner, _NO_LOCK, (), PROBE, False)
        if wanted.spaces:
            self.active = True
            self._used.add(cluster)
        try:
            call = self._running.shielded(cluster.call, wanted)  # it may run the node's replica
            result: Any = call.result if isinstance(call.result, tuple) else self._wait(cluster, [awaited], call)
        except BaseException:
            cluster.unlock(awaited)
            raise
        finally:
            self.awaited = None
        answer, requests, outcome = result
        for request in requests:
            if not (held := self._held_keys(request.space, request.mode)).isdisjoint(request.keys):
                # Undoing the draw must not release a key that the transaction has locked before.
                request = LockRequest(self.owner, request.space, request.keys - held, request.mode)
            if outcome == GRANTED and not self._is_for_stored_row(request):
                self._record(cluster, [request])
            else:
                cluster.unlock(request)
        return answer

    def _is_for_stored_row(self, drawn: LockRequest) -> bool:
        """Whether a single drawn key has a row. Its lock may then have passed a loan of KEY_SHARE (R22 f)."""
        store = self._engine.tables_by_id.get(drawn.space[1]) if len(drawn.keys) == 1 else None
        return store is not None and store.newest(*drawn.keys) is not None

    def acquire_for_session(self, space: Space, key: Hashable, mode: int, *, waits: bool = True) -> bool:
        """Take a cluster-wide lock that outlasts transactions. The session must not hold it already."""
        locks = self.manager.cluster or self.manager.local
        self._used_for_session.add(locks)
        return self._request(locks, [LockRequest(self.owner, space, {key}, mode, waits, True)])

    def release_for_session(self, space: Space, key: Hashable, mode: int) -> None:
        """Undo `acquire_for_session`."""
        for locks in self._used_for_session:
            locks.unlock(LockRequest(self.owner, space, {key}, mode, False, True))

    def _request(self, locks: Locks, requests: Sequence[LockRequest]) -> bool:
        outcome: object = None
        timer, self.last_caller = None, ref(getcurrent())
        try:
            if locks is self._local:
                outcome = locks.acquire(requests)
            else:
                if self.lock_timeout_s < inf and _is_timed(requests[0]):
                    timer = _LockTimer(self.lock_timeout_s, requests)
                requests[0].refuses_loans = self.reads_locally
                outcome = self._running.shielded(locks.acquire, requests)  # The call may run the node's replica.
            if isinstance(outcome, Call):
                outcome = self._wait(locks, requests, outcome, timer)
        finally:
            self.awaited = None
            if outcome != GRANTED and (outcome not in (BUSY, ALL_BUSY) or len(requests) > 1 or requests[0].is_strong):
                for request in requests:
                    locks.unlock(request)
        if outcome == GRANTED:
            self.grants += 1
            return True
        self._has_met_all = outcome == ALL_BUSY
        if outcome == DEADLOCK and not requests[0].mode & IMPLICIT:
            self.counters.deadlocks += 1
            raise _deadlock("The transaction waits for a lock whose holder waits for this transaction.")
        return False

    def _wait(
        self, locks: Locks, requests: Sequence[LockRequest], call: Call, timer: _LockTimer | None = None
    ) -> object:
        began, request = monotonic(), requests[0]
        self.awaited = None if request.space == _NO_LOCK else (requests, time())
        self.on_wait()
        timeout_s = self.lock_timeout_s if _is_timed(request) else inf
        is_mixed = locks is self.manager.local and len(self._used) > 1
        next_check = began + OWN_WAIT_S

        def remaining_s() -> float:
            return (began + timeout_s if timer is None else timer.ends) - monotonic()

        def poll() -> float:
            nonlocal next_check
            self.check_cancelled()
            if remaining_s() <= 0:
                raise lock_timeout()
            if monotonic() >= next_check:
                self.check_long_wait()
                next_check = monotonic() + OWN_WAIT_S
            mixed_s = began + MIXED_WAIT_S - monotonic() if is_mixed else inf
            if mixed_s <= 0:
                self.counters.deadlocks += 1
                raise _deadlock(f"The transaction has waited {MIXED_WAIT_S:g} s for a row of a node-local table.")
            locks.poll(*requests)
            if self.while_waiting is not None:
                self.while_waiting()
            until_check_s = next_check - monotonic() if self.while_waiting is None else POLL_S
            return min(timeout_s, remaining_s(), mixed_s, until_check_s)

        def wait() -> None:
            if not call.wait(max(0.0, min(POLL_S, timeout_s, remaining_s()))):
                wait_long(call, self.manager.waiters[locks], self._running, poll)
            self.check_cancelled()

        self._running.wait(wait)
        if isinstance(call.result, Error):
            raise call.result
        return call.result

    def wait_for(self, call: Call, check: Callable[[], object]) -> None:
        """Wait for something other than a lock, until the statement is cancelled or times out, or `check` raises.

        `check` must concern the whole node, because the sessions that wait with it share their polls.
        """

        def poll() -> float:
            self.check_cancelled()
            check()
            return inf

        def wait() -> None:
            if not call.wait(POLL_S):
                wait_long(call, self.manager.waiters[check], self._running, poll)

        self._running.wait(wait)

    def pause(self) -> None:
        """Let other sessions run for `POLL_S`."""
        self._running.wait(Call().wait, POLL_S)
        if self._running.thread > 0:
            self.check_cancelled()

    def check_cancelled(self) -> None:
        """Raise an error if the statement was cancelled or has timed out, or the session has ended."""
        if self.ended_by is not None:
            raise self.ended_by
        self._running.check()

    def unlock_from(self, position: int) -> None:
        """Release the locks that were taken since a position."""
        while len(self._granted) > position:
            self._unlock(*self._granted.pop())

    def _unlock_some(self, position: int, is_chosen: Callable[[Space, int, Hashable], object]) -> None:
        """Release some of the locks from a position on. `is_chosen` gets a space, a mode and a key."""
        for at, (is_remote, space, mode, keys) in enumerate(self._granted[position:], position):
            if chosen := {key for key in keys if is_chosen(space, mode, key)}:
                self._granted[at] = is_remote, space, mode, tuple(key for key in keys if key not in chosen)
                self._unlock(is_remote, space, mode, chosen)

    def _unlock(self, is_remote: bool, space: Space, mode: int, keys: Collection[Hashable]) -> None:
        self._held_keys(space, mode).difference_update(keys)
        for locks in self._used:
            if (locks is not self._local) == is_remote:
                locks.unlock(LockRequest(self.owner, space, keys, mode))

    def _unlock_weak_from(self, length: int) -> None:
        while len(self.weak) > length:
            self.weak.popitem()
        if self.contested or self._holder.registered:  # in this order; see `WeakLocks`
            for request, cluster_wide in self.manager.weak.to_release(self._holder):
                if not request.keys <= self._held_keys(request.space, request.mode):  # LOCK TABLE has it too
                    ((cluster_wide and self.manager.cluster) or self._local).unlock(request)

    def release(self) -> None:
        """Release the transaction's locks."""
        self.weak.clear()
        self.epoch = None
        if self.contested or self._holder.registered:
            for _, cluster_wide in self.manager.weak.to_release(self._holder):
                self._used.add((cluster_wide and self.manager.cluster) or self._local)
        if self._used:
            self._granted.clear()
            self._held.clear()
            for locks in tuple(self._used):
                locks.release(self.owner)
            self._used.clear()

    @property
    def may_block_close(self) -> bool:
        """Whether releasing the locks needs a mutex that the current thread may hold. For destructors."""
        is_locked = self._local.mutex.locked() or self.manager.weak.mutex.locked()
        used = self._used | self._used_for_session
        return is_locked or bool(self._holder.registered) or any(locks is not self._local for locks in used)

    def close(self) -> None:
        """Release all locks of the session."""
        self.release()
        self.manager.weak.holders.pop(self.owner, None)
        self.manager.note_mode(self.owner, waits=False)
        for locks in self._used_for_session:
            locks.release(self.owner, session_ends=True)


def _is_timed(request: LockRequest) -> bool:
    return request.waits and request.mode & EXPLICIT != 0


def _relation_of(weak_request: LockRequest) -> int:
    (relation_id,) = weak_request.keys
    assert isinstance(relation_id, int)
    return relation_id


def lock_timeout() -> OperationalError:
    """The error for a wait that has exceeded the setting."""
    return OperationalError("canceling statement due to lock timeout", sqlstate=sqlstate.LOCK_NOT_AVAILABLE)


def _deadlock(detail: str) -> OperationalError:
    return OperationalError(
        "deadlock detected",
        sqlstate=sqlstate.DEADLOCK_DETECTED,
        detail=detail,
        hint="Run the transaction again.",
        retryable=True,
    )
