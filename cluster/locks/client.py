"""A node's lock client: forwards the requests of its sessions and remembers their locks for the next server.

A grant carries the server's commit index. The session learns of the grant once its node has applied that position, so
it sees what the previous holder committed.

The client grants a request itself if it has a loan for it (:mod:`.loans`), and reports that with its next message.

The server releases the locks of a commit as soon as its own node has applied that commit. The session's RELEASE then
only confirms it, and waits for other messages to the server.

A session can stop waiting for a commit that may still take effect. The client then holds copies of its locks under
another owner, until the log has settled that commit.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple, Protocol

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.loans import BorrowedLoans
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.sequences import Drawn, Ticket
from exdbsql.cluster.locks.table import GRANTED, WAITING, LockInfo, LockRequest, Owner, Space, describe
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.replica.lock_epochs import NO_EPOCH, Epoch
from exdbsql.cluster.state_machine import Origin
from exdbsql.schema.isolation.lock_modes import AWAIT_WRITERS, CONFLICTS, PROBE, RELATIONS

_IN_DOUBT: Final = 2**62
"""Added to the number of an in-doubt proposal, it gives the session number under which its locks are held."""


class NodeLog(Protocol):
    """The replicated log as a lock client uses it."""

    def now(self) -> float:
        """A monotonic time in seconds."""

    def is_in_doubt(self) -> bool:
        """Whether this node may have lost its locks without knowing it."""

    def applied(self) -> int:
        """The log position that this node has applied."""

    def term(self) -> int:
        """The latest term that this node knows."""

    def first_epoch(self) -> Epoch:
        """This node's first lock epoch that the applied log has not ended."""

    def status_of(self, origin: Origin) -> str:
        """Whether a proposal is "committed", "void" or still "unknown" on this node."""

    def settle(self, origin: Origin) -> bool:
        """Return whether a proposal of this node is settled. If it is not, make sure that the log will settle it."""


class SequenceCall(NamedTuple):
    """A session's request to the sequence server.

    Attributes:
        number: the values to draw, or to give back if there is a `ticket`. 0 asks for the position.
        spaces: the row spaces in which to lock the values, if they are all free.
    """

    owner: Owner
    sequence_id: int
    number: int
    ticket: Ticket | None = None
    spaces: Sequence[Space] = ()


@dataclass(slots=True)
class CommitLocks:
    """What a commit has to do with the locks of its transaction.

    Attributes:
        releases: whether the server releases the transaction's locks when it applies the commit.
        epoch: the epoch in which the transaction began to lock, or None if the commit does not depend on its locks.
        has_ended: whether the session has stopped waiting for the commit. Its locks may then be of a later transaction.
        origin: the proposal, once the node has made it.
    """

    owner: Owner
    releases: bool = True
    epoch: Epoch | None = None
    has_ended: bool = False
    origin: Origin | None = None


class LockClient:
    """The cluster-wide locks of one node's sessions.

    Attributes:
        guarded: the spaces in which optimistic commits must take locks. Any thread may read it.
        awaits_position: whether `advance` may have work.
        epoch: the epoch of a lock that is taken now. It follows the connection once the node knows which tables are
            contested. Any thread may read it.
        on_lost: called with a lock that has been revoked, before the client forgets it.
    """

    def __init__(self, node_id: int, send: Callable[[Message, bool], None], log: NodeLog, weak: WeakLocks) -> None:
        """`send` gets a message and whether it is urgent."""
        self.epoch = self._connection = NO_EPOCH
        self._first_epoch = NO_EPOCH
        """The locks of earlier epochs have been forgotten."""
        self._refused_in = NO_EPOCH
        """The latest connection on which the server has refused a reclaimed lock."""
        self.guarded: frozenset[Space] = frozenset()
        self.awaits_position = False
        self.on_lost: Callable[[LockRequest], None] = lambda request: None
        self._node_id = node_id
        self._send = send
        self._log = log
        self._applied = log.applied
        self._weak = weak
        self._loans = BorrowedLoans(log.now, self._has_reached)
        self._count = 0
        self._pending: dict[Owner, tuple[int, tuple[LockRequest, ...]]] = {}
        self._unapplied: dict[Owner, tuple[int, tuple[LockRequest, ...]]] = {}
        self._calls: dict[Owner, tuple[int, SequenceCall, Callable[[object], object]]] = {}
        self._contested: tuple[int, Collection[Hashable]] | None = None
        self._committing: dict[Owner, Origin | None] = {}
        """The proposals that end transactions, or None if the server will not release all their locks by itself."""
        self._held: dict[tuple[Owner, bool], dict[tuple[Space, int], set[Hashable]]] = {}
        """The granted keys, by owner and `for_session`, and then by space and mode."""
        self._in_doubt: dict[Owner, Origin] = {}

    def has_ended(self, epoch: Epoch) -> bool:
        """Whether this node knows that locks of an epoch are lost. Any thread may call it."""
        return epoch < self._refused_in or epoch < self._log.first_epoch()

    def acquire(self, *requests: LockRequest) -> None:
        """Request locks of one owner in one message. `notify` of the first request receives the outcome."""
        if self._loans.by_space and self._grant_under_loans(requests):
            return
        self._count += 1
        self._pending[requests[0].owner] = (self._count, requests)
        if len(requests) == 1:
            self._send((messages.ACQUIRE, self._count, messages.to_wire(requests[0])), True)
        else:
            self._send((messages.ACQUIRE_ALL, self._count, tuple(map(messages.to_wire, requests))), True)

    def _grant_under_loans(self, requests: tuple[LockRequest, ...]) -> bool:
        """Grant all the requests, or return False (R22 b)."""
        first = requests[0]
        if first.refuses_loans or not all(map(self._loans.use, requests)):
            return False
        if first.most:
            held = self._keys_of_rivals(first, awaited=False)
            free = (key for key in first.order if not any(key in keys for keys in held))
            chosen = LockRequest(first.owner, first.space, [*islice(free, first.most)], first.mode)
            requests = (chosen,)
        for request in requests:
            if not request.keys or any(
                ALL in keys or not keys.isdisjoint(request.keys) for keys in self._keys_of_rivals(request, awaited=True)
            ):
                return False
        first.keys, self.epoch = requests[0].keys, self._connection
        self._report(0, requests)
        first.notify(GRANTED)
        return True

    def _keys_of_rivals(self, request: LockRequest, *, awaited: bool) -> list[set[Hashable]]:
        """The keys that this node's other sessions hold in a conflicting mode, and optionally those that they await."""
        owner, space, conflicts = request.owner, request.space, CONFLICTS[request.mode]
        found = [
            keys
            for (other, _), held in self._held.items()
            if other != owner
            for (its_space, mode), keys in held.items()
            if mode & conflicts and its_space == space
        ]
        for _, others in (*self._pending.values(), *self._unapplied.values()) if awaited else ():
            found += [one.keys for one in others if one.mode & conflicts and one.space == space]
        return found

    def _report(self, serial: int, granted: Sequence[LockRequest] = ()) -> None:
        """Tell the server of locks that this node has granted itself. A serial number other than 0 returns that loan."""
        self._remember(granted)
        self._send((messages.REPORT, serial, tuple(map(messages.to_wire, granted)), self._applied()), serial != 0)

    def _return_loan(self, serial: int) -> None:
        if self._loans.remove(serial):
            self._report(serial)

    def release_after(self, owner: Owner, origin: Origin) -> None:
        """Let the server release the locks of a transaction if this proposal commits. `release` must still follow."""
        self._committing[owner] = origin
        self._send((messages.RELEASE_AFTER, owner[1], origin.incarnation, origin.number), True)

    def keep_in_doubt(self, commit: CommitLocks, weak: Collection[tuple[int, int]]) -> None:
        """Keep the locks of a commit for which its session no longer waits. `weak` has its table ids and modes."""
        if commit.origin is None or self._log.settle(commit.origin):
            return
        owner = (self._node_id, _IN_DOUBT + commit.origin.number)
        copies = [LockRequest(owner, RELATIONS, {table}, mode) for table, mode in weak]
        copies += [
            LockRequest(owner, held.space, held.keys, held.mode)
            for held in self._held_locks()
            if held.owner == commit.owner
        ]
        self._remember(copies)
        self._in_doubt[owner], self._committing[owner] = commit.origin, None
        self._send((messages.RECLAIM_COMMITTING, tuple(map(messages.to_wire, copies))), True)

    def tick(self) -> None:
        """Give up idle loans, and the locks of ended epochs and of settled commits."""
        self._forget_revoked()
        for serial in self._loans.to_return(is_in_doubt=self._log.is_in_doubt()):
            self._return_loan(serial)
        for owner, origin in list(self._in_doubt.items()):
            if self._log.settle(origin):
                del self._in_doubt[owner]
                self.release(owner)

    def _forget_revoked(self) -> None:
        """A new revocation ends all held locks, because the grants of later epochs wait until it is applied."""
        if (first := self._log.first_epoch()) > self._first_epoch:
            self._first_epoch = first
            for request in self._held_locks():
                self.on_lost(request)
            self._held = {}

    def call(self, call: SequenceCall, notify: Callable[[object], object]) -> None:
        """Ask the sequence server. `notify` receives an error, or the answer, the granted locks and their outcome."""
        self._count += 1
        self._calls[call.owner] = self._count, call, notify
        head = (call.owner[1], self._count, call.sequence_id, call.number)
        if call.ticket is None:
            self._send((messages.DRAW, *head, (), tuple(call.spaces)), True)
        else:
            self._send((messages.GIVE_BACK, *head, call.ticket), True)

    def unlock(self, request: LockRequest) -> None:
        """See :meth:`LockTable.unlock`."""
        self._withdraw(request.owner)
        self._forget(request)
        self._send((messages.UNLOCK, messages.to_wire(request), self._applied()), True)

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """See :meth:`LockTable.release`."""
        self._withdraw(owner)
        self._held.pop((owner, False), None)
        if session_ends:
            self._held.pop((owner, True), None)
        origin = self._committing.pop(owner, None)
        is_urgent = origin is None or session_ends or self._log.status_of(origin) != "committed"
        self._send((messages.RELEASE, owner[1], session_ends, self._applied()), is_urgent)

    def _withdraw(self, owner: Owner) -> None:
        self._pending.pop(owner, None)
        self._unapplied.pop(owner, None)
        self._calls.pop(owner, None)

    def holds(self, request: LockRequest) -> bool:
        """Whether a granted lock is neither released nor known to be lost. Any thread may call it."""
        held = self._held.get((request.owner, request.for_session), {})
        return request.keys <= held.get((request.space, request.mode), set())

    def _remember(self, requests: Iterable[LockRequest]) -> None:
        for request in requests:
            if not (request.lease_s or request.mode & (PROBE | AWAIT_WRITERS)):
                held = self._held.setdefault((request.owner, request.for_session), {})
                held.setdefault((request.space, request.mode), set()).update(request.keys)

    def _forget(self, request: LockRequest) -> None:
        held = self._held.get((request.owner, request.for_session), {})
        held.get((request.space, request.mode), set()).difference_update(request.keys)

    def _held_locks(self) -> list[LockRequest]:
        return [
            LockRequest(owner, space, keys, mode, False, for_session)
            for (owner, for_session), held in self._held.items()
            for (space, mode), keys in held.items()
            if keys
        ]

    def listing(self, is_brief: bool = False) -> list[LockInfo]:
        """The locks that this node's sessions hold or await, except granted leases."""
        awaited = (
            request for _, requests in (*self._pending.values(), *self._unapplied.values()) for request in requests
        )
        return describe(self._held_locks(), awaited, is_brief)

    def connect(self, epoch: Epoch) -> None:
        """Send the held locks and the pending requests to a new server."""
        self._contested, self._connection = None, epoch
        self._loans.by_space.clear()
        self._forget_revoked()
        while self._unapplied:  # the new leader's log may never reach their positions
            owner, entry = self._unapplied.popitem()
            self._pending[owner] = entry
            if (first := entry[1][0]).most:  # The new server may choose other keys.
                first.keys = {*first.order}
        self._reclaim()
        for _, requests in list(self._pending.values()):
            self.acquire(*requests)
        calls, self._calls = self._calls, {}
        for _, call, notify in calls.values():
            self.call(call, notify)

    def _reclaim(self) -> None:
        self._committing = dict.fromkeys(self._committing)
        held: list[Message] = []
        committing: list[Message] = []
        for request in self._held_locks():
            may_be_released = request.owner in self._committing and not request.for_session
            (committing if may_be_released else held).append(messages.to_wire(request))
        if committing:
            self._send((messages.RECLAIM_COMMITTING, tuple(committing)), True)
        self._send((messages.RECLAIM, tuple(held), self._applied()), True)

    def close(self, error: Exception) -> None:
        """End all waits with an error, because the node leaves its cluster."""
        self.guarded = frozenset()
        self._loans.by_space.clear()
        self._weak.keep_contested((), cluster_wide=True)
        for _, requests in (*self._pending.values(), *self._unapplied.values()):
            requests[0].notify(error)
        for _, _, notify in self._calls.values():
            notify(error)

    def receive(self, message: Message) -> None:
        """Handle the server's message. A malformed one raises TypeError or ValueError."""
        match message:
            case (messages.OUTCOME, session, number, int(outcome), int(position), *keys):
                owner = (self._node_id, session)
                if owner in self._pending and self._pending[owner][0] == number:
                    first = self._pending[owner][1][0]
                    if keys:
                        first.keys = {*keys}
                    if first.on_blocked is not None:
                        first.on_blocked(outcome == WAITING)
                    if outcome != WAITING:
                        self._settle(self._pending.pop(owner)[1], outcome, position)
            case (messages.DRAWN, session, number, answer, int() | None as position):
                owner = (self._node_id, session)
                if owner in self._calls and self._calls[owner][0] == number:
                    self._settle_call(*self._calls.pop(owner)[1:], answer, position)
            case (messages.GUARDED, spaces):
                self.guarded = frozenset(spaces)
            case (messages.CONTESTED, int(serial), tables, int(position)):
                self._report_weak(serial, frozenset(tables), position)
            case (messages.LEND, int(serial), tuple(space), int(mode), int(position)):
                self._loans.add(serial, space, mode, position)
            case (messages.RECALL, int(serial)):
                self._return_loan(serial)
            case (messages.LOST, fields):
                request = messages.from_wire(self._node_id, fields)
                self._refused_in = self._connection
                self.on_lost(request)
                self._forget(request)
            case _:
                raise ValueError("unknown kind of message")

    def _report_weak(self, serial: int, tables: Collection[Hashable], position: int) -> None:
        """The other tables stay contested until this node has applied what their last holders committed."""
        held = self._weak.contest(tables, cluster_wide=True)
        for request in held:
            if request.owner in self._committing:
                self._committing[request.owner] = None
        self._report(serial, held)
        self._contested = position, tables
        self.advance()

    def _settle(self, requests: tuple[LockRequest, ...], outcome: int, position: int) -> None:
        if outcome != GRANTED:
            requests[0].notify(outcome)
        elif self._has_reached(position):
            self.epoch = self._connection
            self._remember(requests)
            requests[0].notify(GRANTED)
        else:
            self._unapplied[requests[0].owner], self.awaits_position = (position, requests), True

    def _has_reached(self, position: int) -> bool:
        """Whether this node has applied the server's log up to a position, and the connection's epoch has not ended.

        In a later term, the node may have applied other entries at these positions.
        """
        if position > self._applied() or self._log.term() > self._connection[0]:
            return False
        self._forget_revoked()
        return self._connection >= self._first_epoch

    def _settle_call(
        self, call: SequenceCall, notify: Callable[[object], object], answer: Message | int, position: int | None
    ) -> None:
        if isinstance(answer, int) or not call.number:
            notify((answer, (), GRANTED))
            return
        drawn = Drawn(*answer)
        if position is None:
            notify((drawn, (), GRANTED))
            return
        requests = tuple(messages.value_locks(call.owner, call.spaces, drawn.values))
        requests[0].notify = lambda outcome: notify(
            outcome if isinstance(outcome, Exception) else (drawn, requests, outcome)
        )
        self._settle(requests, GRANTED, position)

    def advance(self) -> None:
        """Report the grants, and end the contests, whose position has been applied."""
        if self._contested is not None and self._has_reached(self._contested[0]):
            self._weak.keep_contested(self._contested[1], cluster_wide=True)
            self._contested, self.epoch = None, self._connection
        for owner, (position, requests) in list(self._unapplied.items()):
            if self._has_reached(position):
                del self._unapplied[owner]
                self._settle(requests, GRANTED, position)
        self.awaits_position = bool(self._unapplied) or self._contested is not None
