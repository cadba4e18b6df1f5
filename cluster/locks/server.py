"""The lock server, which runs on the leader and keeps its state in memory.

A new server starts with a grace period, in which the connected nodes reclaim the locks of their sessions. The locks of
a node that disconnects are released.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.modes import OBJECT_LOCKS
from exdbsql.cluster.locks.table import GRANTED, WAITING, LockTable, Space

GRACE_S: Final = 2.0
"""The longest wait for the nodes to reclaim their locks."""


class LockServer:
    """Serves one term.

    Args:
        nodes: the nodes that may have locks to reclaim.
        send: sends a message to a node.
        position: gives the log position that a node must apply before it uses a lock.
    """

    def __init__(
        self, now: float, nodes: Iterable[int], send: Callable[[int, Message], None], position: Callable[[int], int]
    ) -> None:
        self.table = LockTable()
        self.table.now = now
        self._send = send
        self._position = position
        self._grace_ends = now + GRACE_S
        self._released_at = 0
        self._awaited = set(nodes)
        self._deferred: list[tuple[int, Message]] = []
        self._announced: tuple[Space, ...] = ()

    def connect(self, node_id: int) -> None:
        """Send the first message to a node."""
        self._send(node_id, (messages.GUARDED, self._announced))

    def disconnect(self, node_id: int) -> None:
        """Release the locks of a node."""
        self._deferred = [entry for entry in self._deferred if entry[0] != node_id]
        self.table.release_node(node_id)
        self._stop_awaiting({node_id})

    def tick(self) -> None:
        """Handle timeouts."""
        if self.table.now >= self._grace_ends:
            self._stop_awaiting(set(self._awaited))
        self.table.expire()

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
                self._deferred.append((node_id, message))
            case (messages.ACQUIRE, number, fields):
                request = messages.from_wire(node_id, fields)
                outcome = self.table.acquire(request)
                request.notify = partial(self._answer, *request.owner, number)
                if outcome != WAITING:
                    request.notify(outcome)
            case (messages.UNLOCK, fields, applied):
                self._note_applied(applied)
                self.table.unlock(messages.from_wire(node_id, fields))
            case (messages.RELEASE, session, session_ends, applied):
                self._note_applied(applied)
                self.table.release((node_id, session), session_ends)
            case _:
                raise ValueError("unknown kind of message")

    def _note_applied(self, position: int) -> None:
        """A follower can know of a commit before the leader does."""
        self._released_at = max(self._released_at, position)

    def _answer(self, node_id: int, session: int, number: int, outcome: object) -> None:
        position = max(self._position(node_id), self._released_at) if outcome == GRANTED else 0
        self._send(node_id, (messages.OUTCOME, session, number, outcome, position))

    def _stop_awaiting(self, nodes: set[int]) -> None:
        self._awaited -= nodes
        while self._deferred and not self._awaited:
            self.receive(*self._deferred.pop(0))
