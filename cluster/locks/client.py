"""A node's lock client: forwards the requests of its sessions and remembers their locks for the next server.

A grant carries the server's commit index. The session learns of the grant once its node has applied that position, so
it sees what the previous holder committed.

The server releases the locks of a commit as soon as its own node has applied that commit. The session's RELEASE then
only confirms it, and waits for other messages to the server.
"""

from collections.abc import Callable, Collection, Hashable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.sequences import UNORDERED, Drawn, Ticket
from exdbsql.cluster.locks.table import GRANTED, LockInfo, LockRequest, LockTable, Owner, Space, describe
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.state_machine import Origin


class SequenceCall(NamedTuple):
    """A session's request to the sequence server.

    Attributes:
        number: the values to draw, or to give back if there is a `ticket`. 0 asks for the position.
        locks: row locks to take with the values, if they are all free.
        spaces: the row spaces in which the values are locked too.
    """

    owner: Owner
    sequence_id: int
    number: int
    ticket: Ticket | None = None
    locks: Sequence[LockRequest] = ()
    spaces: Sequence[Space] = ()


@dataclass(slots=True)
class CommitLocks:
    """What a commit has to do with the locks of its transaction.

    Attributes:
        postponed: locks that the transaction has not taken, and that must be free when the commit enters the log.
            If there are none, the commit releases the locks that the transaction holds.
        has_ended: whether the session has stopped waiting for the commit. Its locks may then be of a later transaction.
    """

    owner: Owner
    postponed: Sequence[LockRequest] = ()
    has_ended: bool = False


class LockClient:
    """The cluster-wide locks of one node's sessions.

    Attributes:
        guarded: the spaces in which optimistic commits must take locks. Any thread may read it.
        has_level_1_server: whether the server knows neither weak locks nor requests of several parts.
        awaits_position: whether `advance` may have work.
        on_lost: called with a lock that a new server has refused, before the client forgets it.
    """

    def __init__(
        self,
        node_id: int,
        send: Callable[[Message, bool], None],
        applied: Callable[[], int],
        status_of: Callable[[Origin], str],
        weak: WeakLocks,
    ) -> None:
        """`send` gets a message and whether it is urgent. `status_of` is `Replica.transaction_status`."""
        self.guarded: frozenset[Space] = frozenset()
        self.has_level_1_server = self.awaits_position = False
        self.on_lost: Callable[[LockRequest], None] = lambda request: None
        self._node_id = node_id
        self._send = send
        self._applied = applied
        self._status_of = status_of
        self._weak = weak
        self._count = 0
        self._pending: dict[Owner, tuple[int, tuple[LockRequest, ...]]] = {}
        self._unapplied: dict[Owner, tuple[int, tuple[LockRequest, ...]]] = {}
        self._calls: dict[Owner, tuple[int, SequenceCall, Callable[[object], object]]] = {}
        self._contested: tuple[int, Collection[Hashable]] | None = None
        self._committing: dict[Owner, Origin | None] = {}
        """The proposals that end transactions, or None if the server will not release all their locks by itself."""
        self._held = LockTable()

    def acquire(self, *requests: LockRequest) -> None:
        """Request locks of one owner in one message. `notify` of the first request receives the outcome."""
        self._count += 1
        self._pending[requests[0].owner] = (self._count, requests)
        if len(requests) == 1 or self.has_level_1_server:
            self._send((messages.ACQUIRE, self._count, messages.to_wire(requests[0], self.has_level_1_server)), True)
        else:
            self._send((messages.ACQUIRE_ALL, self._count, tuple(map(messages.to_wire, requests))), True)

    def release_after(self, owner: Owner, origin: Origin) -> None:
        """Let the server release the locks of a transaction if this proposal commits. `release` must still follow."""
        if not self.has_level_1_server:
            self._committing[owner] = origin
            self._send((messages.RELEASE_AFTER, owner[1], origin.incarnation, origin.number), True)

    def commit_if_free(self, requests: Sequence[LockRequest], proposal: Message) -> None:
        """Send a proposal that depends on free locks. The log has the answer."""
        self._send((messages.COMMIT_IF_FREE, tuple(map(messages.to_wire, requests)), proposal), True)

    def call(self, call: SequenceCall, notify: Callable[[object], object]) -> None:
        """Ask the sequence server. `notify` receives an error, or the answer, the granted locks and their outcome."""
        if self.has_level_1_server:
            notify((UNORDERED, (), GRANTED))
            return
        self._count += 1
        self._calls[call.owner] = self._count, call, notify
        head = (call.owner[1], self._count, call.sequence_id, call.number)
        if call.ticket is None:
            self._send((messages.DRAW, *head, tuple(map(self._encode, call.locks)), tuple(call.spaces)), True)
        else:
            self._send((messages.GIVE_BACK, *head, call.ticket), True)

    def _encode(self, request: LockRequest) -> Message:
        return messages.to_wire(request, self.has_level_1_server)

    def unlock(self, request: LockRequest) -> None:
        """See :meth:`LockTable.unlock`."""
        self._withdraw(request.owner)
        self._held.unlock(request)
        self._send((messages.UNLOCK, self._encode(request), self._applied()), True)

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """See :meth:`LockTable.release`."""
        self._withdraw(owner)
        self._held.release(owner, session_ends)
        origin = self._committing.pop(owner, None)
        is_urgent = origin is None or session_ends or self._status_of(origin) != "committed"
        self._send((messages.RELEASE, owner[1], session_ends, self._applied()), is_urgent)

    def _withdraw(self, owner: Owner) -> None:
        self._pending.pop(owner, None)
        self._unapplied.pop(owner, None)
        self._calls.pop(owner, None)

    def holds(self, request: LockRequest) -> bool:
        """Whether a granted lock is neither released nor known to be lost. Any thread may call it."""
        return self._held.holds(request)

    def listing(self) -> list[LockInfo]:
        """The locks that this node's sessions hold or await, except granted leases."""
        awaited = (request for _, requests in self._pending.values() for request in requests)
        return self._held.listing() + describe(awaited, granted=False)

    def connect(self, *, to_level_1: bool = False) -> None:
        """Send the held locks and the pending requests to a new server."""
        self.has_level_1_server, self._contested = to_level_1, None
        if to_level_1:
            self._weak.keep_contested((), cluster_wide=True)
        while self._unapplied:  # the new leader's log may never reach their positions
            owner, entry = self._unapplied.popitem()
            self._pending[owner] = entry
            for request in entry[1]:
                self._held.unlock(request)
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
        for request in self._held.held():
            may_be_released = request.owner in self._committing and not request.for_session
            (committing if may_be_released and not self.has_level_1_server else held).append(self._encode(request))
        if committing:
            self._send((messages.RECLAIM_COMMITTING, tuple(committing)), True)
        self._send((messages.RECLAIM, tuple(held), self._applied()), True)

    def close(self, error: Exception) -> None:
        """End all waits with an error, because the node leaves its cluster."""
        self.guarded = frozenset()
        self._weak.keep_contested((), cluster_wide=True)
        for _, requests in (*self._pending.values(), *self._unapplied.values()):
            requests[0].notify(error)
        for _, _, notify in self._calls.values():
            notify(error)

    def receive(self, message: Message) -> None:
        """Handle the server's message. A malformed one raises TypeError or ValueError."""
        match message:
            case (messages.OUTCOME, session, number, int(outcome), int(position)):
                owner = (self._node_id, session)
                if owner in self._pending and self._pending[owner][0] == number:
                    self._settle(self._pending.pop(owner)[1], outcome, position)
            case (messages.DRAWN, session, number, answer, int() | None as position):
                owner = (self._node_id, session)
                if owner in self._calls and self._calls[owner][0] == number:
                    self._settle_call(*self._calls.pop(owner)[1:], answer, position)
            case (messages.GUARDED, spaces):
                self.guarded = frozenset(spaces)
            case (messages.CONTESTED, int(serial), tables, int(position)):
                self._report(serial, frozenset(tables), position)
            case (messages.LOST, fields):
                request = messages.from_wire(self._node_id, fields)
                self.on_lost(request)
                self._held.unlock(request)
            case _:
                raise ValueError("unknown kind of message")

    def _report(self, serial: int, tables: Collection[Hashable], position: int) -> None:
        """The other tables stay contested until this node has applied what their last holders committed."""
        held = self._weak.contest(tables, cluster_wide=True)
        for request in held:
            self._held.grant(request)
            if request.owner in self._committing:
                self._committing[request.owner] = None
        self._send((messages.REPORT, serial, tuple(map(self._encode, held)), self._applied()), True)
        self._contested = position, tables
        self.advance()

    def _settle(self, requests: tuple[LockRequest, ...], outcome: int, position: int) -> None:
        for request in requests if outcome == GRANTED else ():
            if not request.lease_s:
                self._held.grant(request)
        if position > self._applied():
            self._unapplied[requests[0].owner], self.awaits_position = (position, requests), True
        else:
            requests[0].notify(outcome)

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
        requests = (*call.locks, *messages.value_locks(call.owner, call.spaces, drawn.values))
        requests[0].notify = lambda outcome: notify(
            outcome if isinstance(outcome, Exception) else (drawn, requests, outcome)
        )
        self._settle(requests, GRANTED, position)

    def advance(self) -> None:
        """Report the grants, and end the contests, whose position has been applied."""
        applied = self._applied()
        if self._contested is not None and self._contested[0] <= applied:
            self._weak.keep_contested(self._contested[1], cluster_wide=True)
            self._contested = None
        for owner, (position, requests) in list(self._unapplied.items()):
            if position <= applied:
                del self._unapplied[owner]
                requests[0].notify(GRANTED)
        self.awaits_position = bool(self._unapplied) or self._contested is not None
