"""The lock server, which runs on the leader and keeps its state in memory.

A new server starts with a grace period, in which the connected nodes reclaim the locks of their sessions. The locks of
a node that disconnects are released.

The first strong request for a table asks all nodes for their weak locks on it (:mod:`.weak`). Until a node answers, a
placeholder lock in its name blocks the request.

A transaction that commits loses its locks when this node applies the commit, so the next holder's grant travels with
the commit index. A transaction of one statement may take no locks at all. The server then appends its commit only if
they are free, and later grants name the position of that entry.
"""

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable
from functools import partial
from typing import Final, Protocol

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.sequences import UNORDERED, Answer, Drawn, SequenceServer
from exdbsql.cluster.locks.table import GRANTED, LockRequest, LockTable, Owner, Space
from exdbsql.cluster.state_machine import Origin
from exdbsql.schema.base.lock_modes import ADVISORY, OBJECT_LOCKS, RELATIONS, UNREPORTED

GRACE_S: Final = 2.0
"""The longest wait for the nodes to reclaim their locks."""

LINGER_S: Final = GRACE_S + 0.5
"""How long the advisory locks of a disconnected node stay unavailable. By then, their holders no longer rely on them."""


class LeaderLog(Protocol):
    """The replicated log as a lock server uses it."""

    def applied(self) -> int:
        """The log position that this node has applied."""

    def position_for(self, node_id: int, at_least: int) -> int:
        """Return the position that a node must apply before it uses a lock, and make sure that it can do so soon."""

    def status_of(self, origin: Origin) -> str:
        """Whether a proposal is "committed", "void" or still "unknown" on this node."""

    def append(self, node_id: int, proposal: Message, is_admitted: bool) -> int:
        """Append a conditional proposal or its refusal, if this node still leads. Return the position, or 0."""


class LockServer:
    """Serves one term.

    Args:
        nodes: the nodes that may have locks to reclaim.
        send: sends a message to a node.
        log: the replicated log.
        sequences: the term's sequence server, or None if this node does not lead.

    Attributes:
        committing: the proposal that ends the transaction of each owner, while its outcome is unknown.
        requests: how often each node has asked for locks or sequence values. The host may clear it.
    """

    def __init__(
        self,
        now: float,
        nodes: Iterable[int],
        send: Callable[[int, Message], None],
        log: LeaderLog,
        sequences: SequenceServer | None,
    ) -> None:
        self.sequences = sequences
        self.table = LockTable()
        self.table.now = now
        self._send = send
        self._log = log
        self.committing: dict[Owner, Origin] = {}
        self.requests: Counter[int] = Counter()
        self._examined_at = 0
        self._grace_ends = now + GRACE_S
        self._released_at = 0
        """The last known position of a commit that a new holder must see."""
        self._awaited = set(nodes)
        self._deferred: list[tuple[int, Message]] = []
        self._announced: tuple[Space, ...] = ()
        self._reporters: set[int] = set()
        self._contested: set[Hashable] = set()
        self._serial = 0

    def connect(self, node_id: int, *, has_weak_locks: bool = True) -> None:
        """Send the first messages to a node."""
        self._send(node_id, (messages.GUARDED, self._announced))
        if has_weak_locks:
            self._reporters.add(node_id)
            if not self._awaited:
                self._ask([node_id], self._contested)

    def disconnect(self, node_id: int) -> None:
        """Release the locks of a node."""
        self._reporters.discard(node_id)
        self._deferred = [entry for entry in self._deferred if entry[0] != node_id]
        self.committing = {owner: origin for owner, origin in self.committing.items() if owner[0] != node_id}
        for held in list(self.table.held()):
            if held.owner[0] == node_id and held.space[0] == ADVISORY:
                self.table.grant(LockRequest((-1, node_id), held.space, held.keys, held.mode, lease_s=LINGER_S))
        self.table.release_node(node_id)
        if self.sequences is not None:
            self.sequences.withdraw_node(node_id)
            self.sequences.return_all()  # the nodes may be stopping one by one, and a return needs a quorum
        self._stop_awaiting({node_id})

    def tick(self) -> None:
        """Handle timeouts."""
        if self.table.now >= self._grace_ends:
            self._stop_awaiting(set(self._awaited))
        self.table.expire()
        if self.sequences is not None:
            self.sequences.tick()

    def release_committed(self) -> bool:
        """Release the locks of the commits that this node has applied. Return whether it has looked at them."""
        applied = self._log.applied()
        if applied == self._examined_at:
            return False
        self._examined_at = applied
        for owner, origin in list(self.committing.items()):
            status = self._log.status_of(origin)
            if status != "unknown":
                del self.committing[owner]
            if status == "committed":  # an aborted transaction may run again under its locks
                self.table.release(owner)
        return True

    def end_contests(self) -> None:
        """Tell the nodes if a table has lost its last strong lock."""
        if self._contested and (tables := self.table.strong_tables()) != self._contested:
            self._contested = tables
            self._ask(self._reporters, ())

    def _contest(self, requests: Iterable[LockRequest]) -> None:
        new = {table for request in requests if request.is_strong for table in request.keys} - self._contested
        if new:
            self._contested |= new
            self._ask(self._reporters, new)

    def _ask(self, nodes: Collection[int], unreported: Collection[Hashable]) -> None:
        self._serial += 1
        for node_id in sorted(nodes):
            if unreported:
                self.table.grant(LockRequest((node_id, -self._serial), RELATIONS, set(unreported), UNREPORTED))
            position = self._log.position_for(node_id, self._released_at)
            self._send(node_id, (messages.CONTESTED, self._serial, tuple(self._contested), position))

    def announcement(self) -> Message | None:
        """The message for all nodes, if the guarded spaces have changed."""
        guarded = tuple(self.table.guarded)
        if guarded == self._announced:
            return None
        self._announced = guarded
        return (messages.GUARDED, guarded)

    def receive(self, node_id: int, message: Message) -> None:
        """Handle a client's message. A malformed one raises TypeError or ValueError."""
        match message:
            case (messages.RECLAIM, held, applied):
                self._note_applied(applied)
                for fields in held:
                    request = messages.from_wire(node_id, fields)
                    is_late = request.mode & OBJECT_LOCKS and node_id not in self._awaited  # others may have held it
                    if is_late or self.table.acquire(request) != GRANTED:
                        self._send(node_id, (messages.LOST, fields))
                self._stop_awaiting({node_id})
            case _ if self._awaited:
                is_first = message[0] == messages.RECLAIM_COMMITTING
                self._deferred.insert(0 if is_first else len(self._deferred), (node_id, message))
            case (messages.ACQUIRE, number, fields):
                self._acquire(number, [messages.from_wire(node_id, fields)])
            case (messages.ACQUIRE_ALL, number, (first, *rest)):
                self._acquire(number, [messages.from_wire(node_id, fields) for fields in (first, *rest)])
            case (messages.RELEASE_AFTER, int(session), int(incarnation), int(number)):
                self.committing[node_id, session] = Origin(node_id, incarnation, number)
                self._examined_at = 0  # the proposal may have overtaken this message
            case (messages.RELEASE, session, session_ends, applied):
                self._note_applied(applied)
                self._withdraw((node_id, session))
                self.committing.pop((node_id, session), None)
                self.table.release((node_id, session), session_ends)
            case (messages.COMMIT_IF_FREE, locks, proposal):
                self._commit_if_free(node_id, [messages.from_wire(node_id, fields) for fields in locks], proposal)
            case (messages.RECLAIM_COMMITTING, held):  # their next holders may have reclaimed them too
                for fields in held:
                    self.table.grant(messages.from_wire(node_id, fields))
            case (messages.REPORT, int(serial), held, applied):
                self._note_applied(applied)
                for fields in held:
                    self.table.grant(messages.from_wire(node_id, fields))
                self.table.release((node_id, -serial))
            case (messages.UNLOCK, fields, applied):
                self._note_applied(applied)
                request = messages.from_wire(node_id, fields)
                self._withdraw(request.owner)
                self.table.unlock(request)
            case (messages.DRAW, int(session), int(number), int(sequence_id), int(count), locks, spaces) if count >= 0:
                requests = [messages.from_wire(node_id, fields) for fields in locks]
                self.requests[node_id] += 1
                answer = partial(self._answer_draw, (node_id, session), number, requests, tuple(map(tuple, spaces)))
                if self.sequences is None:
                    answer(UNORDERED)
                else:
                    self.sequences.ask((node_id, session), sequence_id, count, answer)
            case (messages.GIVE_BACK, int(session), int(number), int(sequence_id), int(count), ticket):
                if self.sequences is not None:
                    self.sequences.give_back(sequence_id, ticket, count)
                self._send(node_id, (messages.DRAWN, session, number, UNORDERED, None))
            case _:
                raise ValueError("unknown kind of message")

    def _acquire(self, number: int, requests: list[LockRequest]) -> None:
        self.requests[requests[0].owner[0]] += 1
        for request in requests:
            if request.space == RELATIONS:
                self._contest(requests)
        self.table.acquire_all(requests, partial(self._answer, *requests[0].owner, number))

    def _commit_if_free(self, node_id: int, requests: list[LockRequest], proposal: Message) -> None:
        self.requests[node_id] += 1
        is_free = self.table.are_free(requests)
        position = self._log.append(node_id, proposal, is_free)
        if is_free and position:
            self._released_at = position

    def _withdraw(self, owner: Owner) -> None:
        if self.sequences is not None:
            self.sequences.withdraw(owner)

    def _answer_draw(
        self, owner: Owner, number: int, requests: list[LockRequest], spaces: tuple[Space, ...], answer: Answer
    ) -> None:
        position = None
        if isinstance(answer, Drawn):
            requests = requests + messages.value_locks(owner, spaces, answer.values)
            if requests and self.table.acquire_if_free(requests):
                position = self._log.position_for(owner[0], self._released_at)
        result = answer if isinstance(answer, int) else tuple(answer)
        self._send(owner[0], (messages.DRAWN, owner[1], number, result, position))

    def _note_applied(self, position: int) -> None:
        """A follower can know of a commit before the leader does."""
        self._released_at = max(self._released_at, position)

    def _answer(self, node_id: int, session: int, number: int, outcome: object) -> None:
        position = self._log.position_for(node_id, self._released_at) if outcome == GRANTED else 0
        self._send(node_id, (messages.OUTCOME, session, number, outcome, position))

    def _stop_awaiting(self, nodes: set[int]) -> None:
        was_waiting = bool(self._awaited)
        self._awaited -= nodes
        if was_waiting and not self._awaited:
            self._contested = self.table.strong_tables()
            self._ask(self._reporters, self._contested)
        while self._deferred and not self._awaited:
            self.receive(*self._deferred.pop(0))
