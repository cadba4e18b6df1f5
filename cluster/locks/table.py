"""The lock table: granted locks, wait queues and deadlock detection. It has no clock and is not thread-safe.

A resource is a key in a *space*, such as the rows of one table. A request names a set of keys and is granted as a
whole, so locking many rows costs a few set operations. The key `ALL` stands for every key of its space. Keys
conflict if they are equal, except in the spaces of exclusion constraints (:mod:`.overlap`).

Conflicting requests are granted in arrival order, unless that order would cause a deadlock. Row locks follow
PostgreSQL, which takes them one by one: a waiting request delays later ones only on its keys before the first busy one.
An AWAIT_WRITERS request is outside the queue, and waits only for the holders that it has found at first.

A request for `ALL` delays every later one. It *passes* a holder of single keys with which it would deadlock, so its owner
must still request each key that it uses. If it is for rows and must not wait, it passes all such holders. A passed
holder does not wait for that lock when it strengthens its own.

A request with `most` serves SKIP LOCKED. The table narrows it to its first free keys whenever it examines the request.
A lock on `ALL` does not tell which keys its owner uses. It refuses the keys that nobody holds with ALL_BUSY.

An owner with a negative session number stands for a loan (:mod:`.loans`). A request awaits its return even if it must not
wait for a lock.

An owner waits for one request at a time. A cycle is detected when a wait begins. The few cycles that form later, when
a waiting request advances or a node reports its weak locks, are detected by `expire`.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import islice, takewhile
from typing import Any, Final, NamedTuple

from exdbsql.cluster.locks.overlap import ALL, OverlappingKeys
from exdbsql.schema.isolation.lock_modes import (
    ADVISORY,
    AWAIT_WRITERS,
    CONFLICTS,
    EXCLUSION,
    EXPLICIT,
    GUARDING,
    IMPLICIT,
    KEY_SHARE,
    PRIORITY,
    PROBE,
    RELATIONS,
    ROW_LOCKS,
    SHARE_UPDATE_EXCLUSIVE_LOCK,
    STRONG,
    UNREPORTED,
)

Owner = tuple[int, int]
"""A node id and a session number."""

Space = tuple[Any, ...]
"""A kind of resource, followed by values that identify it. Spaces and keys consist of SQL values."""

Hold = tuple[Owner, int, bool]
"""An owner, a mode, and whether the lock outlasts the owner's transaction."""

WAITING: Final = 0
GRANTED: Final = 1
BUSY: Final = 2
DEADLOCK: Final = 3
ALL_BUSY: Final = 4
"""Like BUSY, but a requested key may be free apart from a lock on `ALL`. Only nodes of level 6 send or get it."""

IMPLICIT_WAIT_S: Final = 1.0
"""How long an optimistic transaction waits for an explicit lock."""

GUARD_S: Final = 1.0
"""How long a space stays guarded after its last guarding lock."""

PRIORITY_GUARD_S: Final = 0.2
"""The same after a PRIORITY lock, which occasional conflicts also cause."""

MAX_KEY_GUARDS: Final = 64
"""PRIORITY locks guard single keys while there are at most this many guards, and then whole spaces."""


def is_guarded(guards: Collection[Space], space: Space, keys: Collection[Hashable]) -> bool:
    """Whether an optimistic commit of the keys must take a lock. A guard is a space, or a pair of space and key."""
    if space in guards:
        return True
    if len(keys) > len(guards):
        return any(guard[0] == space and guard[1] in keys for guard in guards)
    return any((space, key) in guards for key in keys)


def is_loan(hold: Hold) -> bool:
    """Whether a lock stands for the grants that a node has yet to report."""
    return hold[0][1] < 0


class LockRequest:
    """A request for keys of one space.

    Attributes:
        order: the keys in the order in which the statement met them.
        reserved: while it waits for rows, the keys before the first busy one.
        rest: while it waits, the later requests of the same call.
        writers: for AWAIT_WRITERS, the owners that it still waits for, or None until all nodes have reported.
        passed: for `ALL`, the owners whose single keys it ignores.
        waits: whether to queue. Otherwise a conflict gives BUSY.
        for_session: whether the lock outlasts the transaction.
        lease_s: the time after which the granted lock expires, or 0.
        notify: receives the outcome of a request that had to wait.
        most: if not 0, `order` has candidates, and `keys` becomes the first so many free ones. It excludes `waits`.
        after: with `most`, a log position or 0. The server also skips keys that commits have released after it.
        on_blocked: receives True when the request waits for another session, and False if only its position is missing.
        is_new: whether it is for keys that no row has.
        refuses_loans: whether the grant must come from the leader, so that it brings the node up to date.
        passes_own_loans: whether its node keeps it apart from the locks that it grants itself.
    """

    overtakes = is_overdue = is_new = refuses_loans = passes_own_loans = False
    reserved: Collection[Hashable] = ()
    rest: Sequence[LockRequest] = ()
    writers: set[Owner] | None = None
    passed: tuple[Owner, ...] = ()
    since = 0.0
    most = after = 0
    on_blocked: Callable[[bool], object] | None = None
    notify: Callable[[object], object]

    def __init__(
        self,
        owner: Owner,
        space: Space,
        keys: Collection[Hashable],
        mode: int,
        waits: bool = True,
        for_session: bool = False,
        lease_s: float = 0.0,
    ) -> None:
        self.owner = owner
        self.space = space
        self.keys: set[Hashable] = (
            OverlappingKeys(space[2], keys) if space[0] == EXCLUSION else keys if type(keys) is set else {*keys}
        )
        self.order = keys
        self.mode = mode
        self.waits = waits
        self.for_session = for_session
        self.lease_s = lease_s
        self.blocker: Owner | None = None

    def conflicts(self, mode: int, keys: set[Hashable]) -> bool:
        """Whether another owner's lock in the same space excludes this request."""
        if not CONFLICTS[self.mode] & mode or (mode == PRIORITY and not self.waits):
            return False
        if mode == UNREPORTED and self.is_overdue:
            return False
        return not keys.isdisjoint(self.keys) or ALL in keys or ALL in self.keys

    def passes(self, loan: Hold) -> bool:
        """Whether it may be granted beside a conflicting loan of row locks (R22 e, f)."""
        is_own = self.passes_own_loans and loan[0][0] == self.owner[0] and loan[1] != UNREPORTED
        return is_own or (self.is_new and loan[1] == KEY_SHARE)

    def queues_behind(self, other: LockRequest) -> bool:
        """Whether an earlier request, which waits, must be granted first."""
        if other.space != self.space or not self.conflicts(other.mode, other.keys):
            return False
        if AWAIT_WRITERS in (self.mode, other.mode) or not (other.waits or other.space == RELATIONS):
            return False
        are_rows = self.mode & (ROW_LOCKS | PROBE) and other.mode & (ROW_LOCKS | PROBE)
        return not are_rows or ALL in other.reserved or not self.keys.isdisjoint(other.reserved)

    @property
    def passes_all(self) -> bool:
        """Whether it ignores every holder of single keys."""
        return not self.waits and self.mode & ROW_LOCKS != 0 and self.keys == {ALL}

    @property
    def is_strong(self) -> bool:
        """Whether it is a table lock that conflicts with weak ones."""
        return bool(self.mode & STRONG) and self.space == RELATIONS


class LockInfo(NamedTuple):
    """One held or awaited lock."""

    owner: Owner
    space: Space
    key: Hashable
    mode: int
    for_session: bool
    granted: bool


class LockWait(NamedTuple):
    """A waiting request, the owners and modes of the locks that delay it, and the owners that wait ahead of it."""

    owner: Owner
    space: Space
    holders: list[tuple[Owner, int]]
    ahead: list[Owner]


class LockTable:
    """The locks of one lock server.

    Attributes:
        now: the time in seconds, which the caller sets.
        guarded: the guards (see `is_guarded`), with the time at which they end unless a lock still needs them.
        recall: called with the owner of each loan that delays a request, possibly several times.
    """

    def __init__(self) -> None:
        self.now = 0.0
        self.guarded: dict[Space, float] = {}
        self.recall: Callable[[Owner], None] = lambda loan: None
        self._held: dict[Space, dict[Hold, set[Hashable]]] = {}
        self._owned: dict[Owner, dict[tuple[Space, Hold], None]] = {}
        self._waiting: dict[Owner, LockRequest] = {}
        self._leases: dict[tuple[Space, Hold], float] = {}

    def acquire(self, requests: Sequence[LockRequest]) -> int:
        """Acquire locks of one owner in turn. Return GRANTED, or the first other outcome; the earlier locks then stay.

        `notify_later` must follow WAITING.
        """
        for request in requests:
            self.guard(request)
            if request.most:
                self._narrow(request)
            if self._waiting or (request.space in self._held and self._holders(request)):
                self._waiting.pop(request.owner, None)  # `_go_on` runs while the previous request is being granted.
                request.blocker = self._blocker(request)
            if request.blocker is None:
                self.grant(request)
            elif (outcome := self._enqueue(request, requests[requests.index(request) + 1 :])) != GRANTED:
                return outcome
        return GRANTED

    def _narrow(self, request: LockRequest) -> None:
        """Choose the keys of a request with `most`. If none is free, it keeps all, and so is refused."""
        request.keys = wanted = {*request.order}
        busy = set().union(*map(wanted.intersection, self._held_by_others(request)))
        free = (key for key in request.order if key not in busy)
        request.keys = {*islice(free, request.most)} or wanted

    def _enqueue(self, request: LockRequest, rest: Sequence[LockRequest]) -> int:
        if self._is_busy(request):
            return self._refusal(request)
        outcomes: list[Any] = [WAITING]
        request.since, request.rest, request.notify = self.now, rest, outcomes.append
        self._waiting[request.owner] = request
        self._resolve_cycles(request)
        return int(outcomes[-1])

    def notify_later(self, owner: Owner, notify: Callable[[object], object]) -> None:
        """Name the function that receives the final outcome of an owner's waiting `acquire`."""
        request = self._waiting[owner]
        request.notify = partial(self._go_on, request.rest, notify) if request.rest else notify

    def _go_on(self, rest: Sequence[LockRequest], notify: Callable[[object], object], outcome: object) -> None:
        if outcome == GRANTED:
            outcome = self.acquire(rest)
        if outcome == WAITING:
            self.notify_later(rest[0].owner, notify)
        else:
            notify(outcome)

    def are_free(self, requests: list[LockRequest]) -> bool:
        """Whether none of the requests would wait."""
        for request in requests:
            if (request.space in self._held and self._holders(request)) or (self._waiting and self._ahead(request)):
                return False
        return True

    def free_keys(self, space: Space, keys: Sequence[Hashable]) -> list[Hashable]:
        """The keys on which nobody holds a lock."""
        free = list(keys)
        for held in self._held.get(space, {}).values():
            free = [] if ALL in held else [key for key in free if key not in held]
        return free

    def _is_busy(self, request: LockRequest) -> bool:
        """Whether a blocked request is refused. One that must not wait still awaits the return of loans."""
        if request.waits:
            return False
        return not all(map(is_loan, self._holders(request))) or bool(self._ahead(request))

    def _held_by_others(self, request: LockRequest) -> list[set[Hashable]]:
        """The keys of each conflicting lock, except loans."""
        return [self._held[request.space][hold] for hold in self._holders(request) if not is_loan(hold)]

    def _refusal(self, request: LockRequest) -> int:
        """The outcome of a request for which `_is_busy` is true."""
        held = self._held_by_others(request)
        if ALL in request.keys or not any(ALL in keys for keys in held):
            return BUSY
        return BUSY if all(any(key in keys for keys in held) for key in request.keys) else ALL_BUSY

    def guard(self, request: LockRequest) -> None:
        """Oblige optimistic commits to take locks where they could conflict with a request."""
        if request.mode == PRIORITY:
            self._guard_priority(request.space, request.keys)
        elif request.mode & GUARDING or (request.is_strong and request.mode & EXPLICIT):
            self.guarded[request.space] = self.now + GUARD_S

    def _guard_priority(self, space: Space, keys: set[Hashable]) -> None:
        by_key = ALL not in keys and len(self.guarded) + len(keys) <= MAX_KEY_GUARDS
        for guard in [(space, key) for key in keys] if by_key else [space]:
            self.guarded[guard] = max(self.guarded.get(guard, 0.0), self.now + PRIORITY_GUARD_S)

    def grant(self, request: LockRequest) -> None:
        """Record a lock without checking for conflicts."""
        owner, space = request.owner, request.space
        if request.mode & (PROBE | AWAIT_WRITERS):
            return
        hold = (owner, request.mode, request.for_session)
        holds = self._held.get(space) or {}
        if hold in holds:
            holds[hold].update(request.keys)
        else:
            self._owned.setdefault(owner, {})[space, hold] = None  # First, so that `release` cleans up after Ctrl-C.
            holds[hold] = request.keys.copy()
            self._held[space] = holds
        if request.lease_s:
            self._leases[space, hold] = self.now + request.lease_s

    def unlock(self, request: LockRequest) -> None:
        """Release the keys of a request, and withdraw the owner's waiting request."""
        hold = (request.owner, request.mode, request.for_session)
        keys = self._held.get(request.space, {}).get(hold)
        if keys is not None:
            keys -= request.keys
            if not keys:
                self._drop(request.space, hold)
        self._waiting.pop(request.owner, None)
        self._wake(request.owner)

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """Release the locks of an owner's transaction, or all its locks, and withdraw its waiting request."""
        for space, hold in list(self._owned.get(owner, ())):
            if session_ends or not hold[2]:
                self._drop(space, hold)
        if self._waiting:
            self._waiting.pop(owner, None)
            self._wake(owner)

    def withdraw_node(self, node_id: int) -> None:
        """Withdraw the waiting requests of a node's sessions."""
        owners = [owner for owner in self._waiting if owner[0] == node_id]
        for owner in owners:
            del self._waiting[owner]
        for owner in owners:
            self._wake(owner)

    @contextmanager
    def replacing_node(self, node_id: int) -> Iterator[None]:
        """Release the locks of a node. Waiting requests see only the outcome, with the locks that the block grants."""
        self.withdraw_node(node_id)
        owners = [owner for owner in self._owned if owner[0] == node_id]
        for owner in owners:
            for space, hold in list(self._owned[owner]):
                self._drop(space, hold)
        yield
        for owner in owners:
            self._wake(owner)

    def expire(self) -> None:
        """End the leases, bounded waits and guards whose time has passed."""
        now = self.now
        for (space, hold), end in list(self._leases.items()):
            if end <= now:
                self._drop(space, hold)
                self._wake(hold[0])
        for request in list(self._waiting.values()):
            is_due = request.mode & IMPLICIT and request.since + IMPLICIT_WAIT_S <= now
            if self._waiting.get(request.owner) is not request:
                continue
            if is_due and self._awaits_explicit(request):
                self._refuse(request, BUSY)
            elif is_due and request.is_strong:  # an optimistic commit does not wait for a silent node
                request.is_overdue = True
                self.try_again(request)
            elif request.is_strong or request.reserved:
                self._resolve_cycles(request)
        for guard, end in list(self.guarded.items()):
            if end <= now:
                if self._is_needed(guard):
                    self.guarded[guard] = now + PRIORITY_GUARD_S
                else:
                    del self.guarded[guard]

    def strong_tables(self) -> set[Hashable]:
        """The tables on which a strong lock is held or awaited."""
        held = [keys for hold, keys in self._held.get(RELATIONS, {}).items() if hold[1] & STRONG]
        awaited = [one.keys for first in self._waiting.values() for one in (first, *first.rest) if one.is_strong]
        return set().union(*held, *awaited)

    def has_ddl_locks(self) -> bool:
        """Whether a table is locked in a mode that DDL takes, which includes that of CREATE INDEX CONCURRENTLY."""
        return any(mode & (STRONG | SHARE_UPDATE_EXCLUSIVE_LOCK) for _, mode, _ in self._held.get(RELATIONS, ()))

    def blockers(self, owner: Owner) -> list[Owner]:
        """The owners that hold a lock for which an owner waits, or wait for one ahead of it."""
        request = self._waiting.get(owner)
        if request is None:
            return []
        return [hold[0] for hold in self._holders(request)] + [other.owner for other in self._ahead(request)]

    def waiters(self) -> list[Owner]:
        """The owners whose requests wait."""
        return list(self._waiting)

    def waits(self, owners: Iterable[Owner], with_ahead: bool) -> list[LockWait]:
        """What delays these owners, unless they await only the return of a loan for NOWAIT or SKIP LOCKED.

        `ahead` stays empty without `with_ahead`, because its total size is quadratic in the length of a queue.
        """
        ahead = self._ahead if with_ahead else lambda _: ()
        return [
            LockWait(one.owner, one.space, [hold[:2] for hold in self._holders(one)], [o.owner for o in ahead(one)])
            for one in map(self._waiting.get, owners)
            if one is not None and one.waits
        ]

    def _is_needed(self, guard: Space) -> bool:
        """Whether a held or awaited lock depends on a guard."""
        is_of_key = isinstance(guard[0], tuple)
        space = guard[0] if is_of_key else guard
        locked = [keys for hold, keys in self._held.get(space, {}).items() if hold[1] & (GUARDING | STRONG)]
        locked += [one.keys for one in self._waiting.values() if one.space == space and one.mode & (GUARDING | STRONG)]
        if is_of_key:
            return any(guard[1] in keys for keys in locked)
        return any((space, key) not in self.guarded for keys in locked for key in keys)

    def _holds(self, request: LockRequest) -> bool:
        hold = (request.owner, request.mode, request.for_session)
        return request.keys <= self._held.get(request.space, {}).get(hold, set())

    def held(self) -> Iterator[LockRequest]:
        """The granted locks, as requests that do not wait."""
        for space, holds in self._held.items():
            for (owner, mode, for_session), keys in holds.items():
                yield LockRequest(owner, space, keys, mode, False, for_session)

    def modes_in(self, space: Space) -> Iterator[tuple[Owner, int, bool]]:
        """The owner and mode of each held or awaited lock in a space, and whether it expires."""
        for hold in self._held.get(space, ()):
            yield hold[0], hold[1], (space, hold) in self._leases
        yield from ((one.owner, one.mode, one.lease_s > 0) for one in self._waiting.values() if one.space == space)

    def held_by(self, owner: Owner) -> Iterator[tuple[Space, int, set[Hashable]]]:
        """The space, mode and keys of each lock of an owner."""
        return ((space, hold[1], self._held[space][hold]) for space, hold in self._owned.get(owner, ()))

    def listing(self, is_brief: bool = False) -> list[LockInfo]:
        """All held locks, then the awaited ones in arrival order. See `describe`."""
        return describe(self.held(), self._waiting.values(), is_brief)

    def _drop(self, space: Space, hold: Hold) -> None:
        holds, owned = self._held.get(space, {}), self._owned[hold[0]]
        holds.pop(hold, None)
        if not holds:
            self._held.pop(space, None)
        if self._leases:
            self._leases.pop((space, hold), None)
        del owned[space, hold]
        if not owned:
            del self._owned[hold[0]]

    # Queues

    def _holders(self, request: LockRequest) -> list[Hold]:
        found, wanted = [], request.keys
        for hold, keys in self._held.get(request.space, {}).items():
            if hold[0] == request.owner or (keys.isdisjoint(wanted) and ALL not in keys and ALL not in wanted):
                continue
            if ALL not in keys and (hold[0] in request.passed or request.passes_all):
                continue
            if ALL in keys and keys.isdisjoint(wanted) and self._was_passed(request, hold[1]):
                continue
            if hold[0][1] < 0 and request.passes(hold):
                continue
            if request.conflicts(hold[1], keys) and (request.writers is None or hold[0] in request.writers):
                found.append(hold)
        return found

    def _was_passed(self, request: LockRequest, mode: int) -> bool:
        """Whether the owner holds every requested key in a mode that conflicts with `mode`."""
        holds = self._held[request.space].items()
        own = [keys for hold, keys in holds if hold[0] == request.owner and CONFLICTS[mode] & hold[1] & ROW_LOCKS]
        return bool(own) and all(any(key in keys for keys in own) for key in request.keys)

    def _ahead(self, request: LockRequest) -> list[LockRequest]:
        """The earlier requests that must be granted first."""
        ahead = []
        if (request.waits or request.space == RELATIONS) and not request.overtakes:
            for other in self._waiting.values():
                if other is request:
                    break
                is_passed = request.mode & ROW_LOCKS and other.mode & ROW_LOCKS and not other.reserved  # saves the call
                if not is_passed and request.queues_behind(other):
                    ahead.append(other)
        return ahead

    def _blocker(self, request: LockRequest) -> Owner | None:
        """An owner that the request waits for. Choosing the last in the queue makes a release examine one request."""
        ahead, holders = self._ahead(request) if self._waiting else [], self._holders(request)
        loans = [hold[0] for hold in holders if hold[0][1] < 0]
        for loan in loans:
            self.recall(loan)
        if request.mode == AWAIT_WRITERS and not loans:
            request.writers = {hold[0] for hold in holders}
        if request.on_blocked is not None and (ahead or len(holders) > len(loans)):
            on_blocked, request.on_blocked = request.on_blocked, None
            on_blocked(True)
        if ALL in request.keys and request.mode & ROW_LOCKS:
            request.reserved = request.keys
        elif (ahead or holders) and request.mode & ROW_LOCKS and len(request.keys) > 1 and request.waits:
            busy = [self._held[request.space][hold] for hold in holders] + [other.reserved for other in ahead]
            taken = set().union(*map(request.keys.intersection, busy))
            request.reserved = set(takewhile(lambda key: key not in taken, request.order)) if taken else ()
        return ahead[-1].owner if ahead else holders[0][0] if holders else None

    def _awaits_explicit(self, request: LockRequest) -> bool:
        holds = (hold for one in (request, *self._ahead(request)) for hold in self._holders(one))
        return any(hold[1] & EXPLICIT and not is_loan(hold) for hold in holds)

    def _wake(self, owner: Owner) -> None:
        """Examine the requests that wait for an owner. Those for a row that has just got a new holder wait for that."""
        heir = None
        for request in [request for request in self._waiting.values() if request.blocker == owner]:
            if (
                heir is not None
                and request.waits
                and request.on_blocked is None
                and heir.keys == request.keys
                and heir.space == request.space
                and request.mode & ROW_LOCKS & CONFLICTS[heir.mode]
                and self._holds(heir)
            ):
                request.blocker = heir.owner
                continue
            self.try_again(request)
            if request.blocker is None and len(request.keys) == 1:
                heir = request

    def try_again(self, request: LockRequest) -> None:
        """Grant a waiting request if nothing blocks it."""
        if self._waiting.get(request.owner) is not request:
            return
        if request.most:
            self._narrow(request)
        request.blocker = self._blocker(request)
        if request.blocker is None:
            self.grant(request)
            request.notify(GRANTED)
            if self._waiting.get(request.owner) is request:
                del self._waiting[request.owner]
            if request.mode == PROBE:
                self._wake(request.owner)
        elif self._is_busy(request):
            self._refuse(request, self._refusal(request))

    def _refuse(self, request: LockRequest, outcome: int) -> None:
        del self._waiting[request.owner]
        request.notify(outcome)
        self._wake(request.owner)

    # Deadlocks

    def _resolve_cycles(self, request: LockRequest) -> None:
        """Break each cycle through a new request, by reordering a queue if possible."""
        while (
            self._waiting.get(request.owner) is request
            and self._is_awaited(request)
            and (cycle := self._cycle(request))
        ):
            waits = [*zip(cycle, [*cycle[1:], request], strict=True)]
            for waiter, awaited in reversed(waits):
                if all(hold[0] != awaited.owner for hold in self._holders(waiter)):
                    waiter.overtakes = True
                    self.try_again(waiter)
                    break
            else:
                victim = next((one for one in cycle if one.mode & IMPLICIT), None)
                if victim is not None or not (self._end_priority(cycle) or self._pass_holder(waits)):
                    self._refuse(victim or request, DEADLOCK)

    def _pass_holder(self, waits: list[tuple[LockRequest, LockRequest]]) -> bool:
        for waiter, awaited in waits:
            if waiter.keys == {ALL} and awaited.owner not in waiter.passed:
                waiter.passed += (awaited.owner,)
                self.try_again(waiter)
                return True
        return False

    def _end_priority(self, cycle: list[LockRequest]) -> bool:
        """End a PRIORITY lease for which a request of the cycle waits. No application has asked for that lock."""
        for waiter in cycle:
            for hold in self._holders(waiter):
                if hold[1] == PRIORITY:
                    self._drop(waiter.space, hold)
                    self._wake(hold[0])
                    return True
        return False

    def _is_awaited(self, request: LockRequest) -> bool:
        for space, hold in self._owned.get(request.owner, ()):
            for other in self._waiting.values():
                if other.space == space and other.conflicts(hold[1], self._held[space][hold]):
                    return True
        return next(reversed(self._waiting)) != request.owner

    def _cycle(self, start: LockRequest) -> list[LockRequest]:
        """A shortest cycle of requests from `start`, each waiting for the owner of the next; empty if there is none."""
        paths, seen = [[start]], {start.owner}
        for path in paths:
            for owner in self.blockers(path[-1].owner) if path[-1].waits else ():  # It awaits only a loan.
                if owner == start.owner:
                    return path
                if owner not in seen and owner in self._waiting:
                    seen.add(owner)
                    paths.append([*path, self._waiting[owner]])
        return []


def has_listed_keys(space: Space) -> bool:
    """Whether a brief listing has each key of a space."""
    return space == RELATIONS or space[0] == ADVISORY


def describe(
    held: Iterable[LockRequest], awaited: Iterable[LockRequest] = (), is_brief: bool = False
) -> list[LockInfo]:
    """One entry for each key. A brief listing has one for all rows or names of a request, with their number as the key."""
    return [
        LockInfo(r.owner, r.space, key, r.mode, r.for_session, granted)
        for requests, granted in ((held, True), (awaited, False))
        for r in requests
        for key in (r.keys if not is_brief or has_listed_keys(r.space) else [len(r.keys) - (ALL in r.keys)])
    ]
