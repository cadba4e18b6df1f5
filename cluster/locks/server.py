"""The lock server, which runs on the leader and keeps its state in memory.

A node is *absent* from the start of a server, or from a disconnection, until it reclaims the locks of its sessions. A
new server serves no request while it does not know the locks of an absent node. If a node stays absent too long, the
server revokes its locks: it ends their epoch in the log, and later grants name the position of that entry (R16).

The nodes grant some locks themselves, under the server's loans (:mod:`.loans`).

A transaction that commits loses its locks when this node applies the commit, so the next holder's grant travels with
the commit index.
"""

from collections import Counter, deque
from collections.abc import Callable, Collection, Hashable, Iterable
from functools import partial
from itertools import takewhile
from typing import Final, Protocol

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.loans import Lender
from exdbsql.cluster.locks.sequences import UNORDERED, Answer, Drawn, SequenceServer
from exdbsql.cluster.locks.table import ALL_BUSY, BUSY, DEADLOCK, GRANTED, WAITING, LockRequest, LockTable, Owner, Space
from exdbsql.cluster.state_machine import Origin
from exdbsql.schema.isolation.lock_modes import ADVISORY, CONFLICTS, RELATIONS

GRACE_S: Final = 2.0
"""How long a connected node has to reclaim its locks."""

RECONNECT_S: Final = 0.8
"""How long a node has to connect again. An optimistic commit waits slightly longer for its locks."""

FIRST_CONNECT_S: Final = 0.3
"""How long a new server waits for a member to connect. It is short, because a failed leader delays all locks so long."""

LINGER_S: Final = GRACE_S + 0.5 - RECONNECT_S
"""How long revoked advisory locks stay unavailable. By then, their holders no longer rely on them."""

WATCH_S: Final = 2.0
"""How long a space is watched after its last request with `most`."""

_MOST_LOCKS: Final = 4096
_MOST_KEYS: Final = 512


class LeaderLog(Protocol):
    """The replicated log as a lock server uses it."""

    def applied(self) -> int:
        """The log position that this node has applied."""

    def appended(self) -> int:
        """The position of the last entry, which may not be committed yet."""

    def knows_all_busy(self, node_id: int) -> bool:
        """Whether a node's release has the outcome ALL_BUSY."""

    def far_nodes(self) -> Collection[int]:
        """The nodes that may borrow row locks."""

    def position_for(self, node_id: int, at_least: int) -> int:
        """Return the position that a node must apply before it uses a lock, and make sure that it can do so soon."""

    def status_of(self, origin: Origin) -> str:
        """Whether a proposal is "committed", "void" or still "unknown" on this node."""


class LockServer:
    """Serves one term.

    Args:
        nodes: the nodes that may have locks to reclaim.
        send: sends a message to a node.
        log: the replicated log.
        sequences: the term's sequence server, or None if this node does not lead.

    Attributes:
        committing: the proposal that ends the transaction of each owner, while its outcome is unknown.
        loans: the locks that the nodes may grant themselves.
        announced: the guards that the nodes know.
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
        self._released_keys = ReleasedKeys(self.table)
        self._examined_at = 0
        self._released_at = 0
        """The last known position of a commit that a new holder must see."""
        self._awaited = set(nodes)
        """The absent nodes whose locks are unknown."""
        self._absent = dict.fromkeys(sorted(self._awaited), now + FIRST_CONNECT_S)
        """The times at which the absent nodes lose their locks."""
        self._absent_since = dict.fromkeys(self._awaited, now)
        self._reclaiming: dict[int, list[Message]] = {}
        """The connected nodes whose RECLAIM has yet to arrive, and their messages that precede it."""
        self._fenced: set[int] = set()
        """The nodes that learn of their revocation from the log. They must keep their locks if that entry is lost."""
        self._deferred: list[tuple[int, Message]] = []
        self.announced: set[Space] = set()
        self.loans = Lender(self.table, send, lambda node_id: log.position_for(node_id, self._released_at))

    def connect(self, node_id: int) -> None:
        """Send the first messages to a node."""
        self._send(node_id, (messages.GUARDED, tuple(self.announced)))
        self._reclaiming[node_id] = []
        if node_id in self._absent:
            self._await_for(node_id, GRACE_S)

    def disconnect(self, node_id: int) -> None:
        """Withdraw the requests of a node. It keeps its locks for `RECONNECT_S`."""
        if self._reclaiming.pop(node_id, None) is None or node_id in self._absent:
            self._await_for(node_id, RECONNECT_S)
        self.table.withdraw_node(node_id)
        if self.sequences is not None:
            self.sequences.withdraw_node(node_id)
            self.sequences.return_all()  # the nodes may be stopping one by one, and a return needs a quorum

    def _await_for(self, node_id: int, wait_s: float) -> None:
        """Set the deadline of an absent node. Repeated reconnections do not extend it without limit."""
        since = self._absent_since.setdefault(node_id, self.table.now)
        self._absent[node_id] = min(self.table.now + wait_s, since + RECONNECT_S + GRACE_S)

    def is_absent(self, node_id: int) -> bool:
        """Whether a node can still reclaim its locks."""
        return node_id in self._absent

    def overdue(self) -> list[int]:
        """The absent nodes whose time has passed."""
        return [node_id for node_id, deadline in self._absent.items() if deadline <= self.table.now]

    def revoke(self, node_id: int) -> None:
        """Release the locks of an absent node. The caller has ended their epoch in the log."""
        advisory = [held for held in self.table.held() if held.owner[0] == node_id and held.space[0] == ADVISORY]
        self._end_absence(node_id)
        self._fenced.add(node_id)
        with self.table.replacing_node(node_id):
            for held in advisory:
                self.table.grant(LockRequest((-1, node_id), held.space, held.keys, held.mode, lease_s=LINGER_S))
        self._stop_awaiting(node_id)

    def _reclaim(self, node_id: int, held: list[LockRequest]) -> None:
        """Replace the locks of a node by those that it reports, unless they have been revoked.

        Reclaimed locks conflict only if an earlier server has revoked one of them. Both are granted,
        because the log knows which holder may commit.
        """
        is_in_time, preceding = node_id in self._absent, self._reclaiming.get(node_id, ())
        self._end_absence(node_id)
        with self.table.replacing_node(node_id):
            for request in held:
                if is_in_time:
                    self.table.guard(request)
                    self.table.grant(request)
                elif node_id not in self._fenced:
                    self._send(node_id, (messages.LOST, messages.to_wire(request)))
            for message in preceding:
                self.receive(node_id, message)
            self.loans.add_node(node_id, is_serving=not self._awaited)
        self._stop_awaiting(node_id)

    def _end_absence(self, node_id: int) -> None:
        """Forget a node's last connection. Its commits may be anywhere in the log, and the next holders must see them."""
        self._released_at = max(self._released_at, self._log.appended())
        self._absent.pop(node_id, None)
        self._absent_since.pop(node_id, None)
        self._reclaiming.pop(node_id, None)
        self.loans.remove_node(node_id)
        self._deferred = [entry for entry in self._deferred if entry[0] != node_id]
        self.committing = {owner: origin for owner, origin in self.committing.items() if owner[0] != node_id}

    def tick(self) -> None:
        """Handle timeouts."""
        self.table.expire()
        self._released_keys.expire()
        self.loans.tick(self._log.far_nodes())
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
                if self._released_keys.watched:
                    self._released_keys.record(owner, applied)
                self.table.release(owner)
        return True

    def announcement(self) -> Message:
        """The message that tells all nodes of changed guards."""
        self.announced = set(self.table.guarded)
        return (messages.GUARDED, tuple(self.table.guarded))

    def receive(self, node_id: int, message: Message) -> None:
        """Handle a client's message. A malformed one raises TypeError or ValueError."""
        match message:
            case (messages.RECLAIM, held, applied):
                self._note_applied(applied)
                self._reclaim(node_id, [messages.from_wire(node_id, fields) for fields in held])
            case (messages.RECLAIM_COMMITTING, _) if node_id in self._reclaiming:
                self._reclaiming[node_id].append(message)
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
            case (messages.RECLAIM_COMMITTING, held):  # their next holders may have reclaimed them too
                for request in map(partial(messages.from_wire, node_id), held):
                    self.table.guard(request)
                    self.table.grant(request)
            case (messages.REPORT, int(serial), held, applied):
                self._note_applied(applied)
                self.loans.take_report(node_id, serial, [messages.from_wire(node_id, fields) for fields in held])
            case (messages.UNLOCK, fields, applied):
                self._note_applied(applied)
                request = messages.from_wire(node_id, fields)
                self._withdraw(request.owner)
                self.table.unlock(request)
            case (messages.DRAW, int(session), int(number), int(sequence_id), int(count), (), spaces) if count >= 0:
                self.requests[node_id] += 1
                answer = partial(self._answer_draw, (node_id, session), number, tuple(map(tuple, spaces)))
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
        first, owner = requests[0], requests[0].owner
        self.requests[owner[0]] += 1
        for request in requests:
            if request.space == RELATIONS:
                self.loans.contest(requests)
            request.passes_own_loans = not request.lease_s
            if first.on_blocked is not None:
                request.on_blocked = lambda _: self._answer(first, number, WAITING)
        self.loans.note(requests)
        if first.most and not self._released_keys.omit_from(first):
            self._answer(first, number, BUSY)
        elif (outcome := self.table.acquire(requests)) == WAITING:
            self.table.notify_later(owner, partial(self._answer, first, number))
        else:
            if outcome == GRANTED and owner[0] in self.loans.far_nodes and not first.refuses_loans:
                self.loans.lend(requests)  # First, so that the session's next request finds the loan.
            self._answer(first, number, outcome)

    def _withdraw(self, owner: Owner) -> None:
        if self.sequences is not None:
            self.sequences.withdraw(owner)

    def _answer_draw(self, owner: Owner, number: int, spaces: tuple[Space, ...], answer: Answer) -> None:
        position = None
        if isinstance(answer, Drawn):
            new_rows = messages.value_locks(owner, spaces, answer.values)
            for request in new_rows:
                request.is_new = answer.number == 1  # The session checks a single key, but not many.
            self.loans.note(new_rows)
            if new_rows and self.table.are_free(new_rows):
                self.table.acquire(new_rows)
                position = self._log.position_for(owner[0], self._released_at)
        result = answer if isinstance(answer, int) else tuple(answer)
        self._send(owner[0], (messages.DRAWN, owner[1], number, result, position))

    def _note_applied(self, position: int) -> None:
        """A follower can know of a commit before the leader does."""
        self._released_at = max(self._released_at, position)

    def _answer(self, request: LockRequest, number: int, outcome: object) -> None:
        node_id, session = request.owner
        if outcome == ALL_BUSY and not self._log.knows_all_busy(node_id):
            # BUSY would make SKIP LOCKED skip free rows, and DEADLOCK fails it. Other requests may go on to wait.
            outcome = DEADLOCK if request.most else BUSY
        keys = request.keys if request.most and outcome == GRANTED else ()
        position = self._log.position_for(node_id, self._released_at) if outcome == GRANTED else 0
        self._send(node_id, (messages.OUTCOME, session, number, outcome, position, *keys))

    def _stop_awaiting(self, node_id: int) -> None:
        was_waiting = bool(self._awaited)
        self._awaited.discard(node_id)
        if was_waiting and not self._awaited:
            while self._deferred and self._deferred[0][1][0] == messages.RECLAIM_COMMITTING:
                self.receive(*self._deferred.pop(0))
            self.loans.begin()
        while self._deferred and not self._awaited:
            self.receive(*self._deferred.pop(0))


class ReleasedKeys:
    """The row locks that recent commits have released, in the tables that SKIP LOCKED reads.

    Workers near the leader finish jobs while the request of a distant worker travels. The first free candidate of each
    request would be such a job, so the distant worker would never get one. Its next request therefore names a position
    that includes an earlier grant to the same statement. A lock that was released after that position was held while
    the statement ran, so the statement may skip its row. Forgetting a release costs only another request.

    Attributes:
        watched: the spaces whose releases are recorded, with the time at which that ends.
    """

    def __init__(self, table: LockTable) -> None:
        self.watched: dict[Space, float] = {}
        self._table = table
        self._locks: deque[tuple[int, Space, int, tuple[Hashable, ...]]] = deque(maxlen=_MOST_LOCKS)

    def record(self, owner: Owner, position: int) -> None:
        """Remember the locks that an owner is about to release, when the server has applied `position`."""
        for space, mode, keys in self._table.held_by(owner):
            if space in self.watched and len(keys) <= _MOST_KEYS:
                self._locks.append((position, space, mode, tuple(keys)))

    def omit_from(self, request: LockRequest) -> bool:
        """Remove the candidates that were released after `request.after`. Return whether any remain."""
        self.watched[request.space] = self._table.now + WATCH_S
        if request.after:
            released: set[Hashable] = set()
            for _, space, mode, keys in takewhile(lambda lock: lock[0] > request.after, reversed(self._locks)):
                if space == request.space and mode & CONFLICTS[request.mode]:
                    released.update(keys)
            request.order = [key for key in request.order if key not in released]
        return bool(request.order)

    def expire(self) -> None:
        """Stop watching the spaces whose time has passed."""
        self.watched = {space: end for space, end in self.watched.items() if end > self._table.now}
        if not self.watched:
            self._locks.clear()
