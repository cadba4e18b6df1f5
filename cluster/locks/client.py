"""A node's lock client: forwards the requests of its sessions and remembers their locks for the next server.

A grant carries the server's commit index. The session learns of the grant once its node has applied that position, so
it sees what the previous holder committed.
"""

from collections.abc import Callable

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.table import GRANTED, LockInfo, LockRequest, LockTable, Owner, Space, describe


class LockClient:
    """The cluster-wide locks of one node's sessions.

    Attributes:
        guarded: the spaces in which optimistic commits must take locks. Any thread may read it.
        unapplied: the grants that wait for a log position.
    """

    def __init__(self, node_id: int, send: Callable[[Message], None], applied: Callable[[], int]) -> None:
        self.guarded: frozenset[Space] = frozenset()
        self.unapplied: dict[Owner, tuple[int, LockRequest]] = {}
        self._node_id = node_id
        self._send = send
        self._applied = applied
        self._count = 0
        self._pending: dict[Owner, tuple[int, LockRequest]] = {}
        self._held = LockTable()

    def acquire(self, request: LockRequest) -> None:
        """Request a lock. `request.notify` receives the outcome."""
        self._count += 1
        self._pending[request.owner] = (self._count, request)
        self._send((messages.ACQUIRE, self._count, messages.to_wire(request)))

    def unlock(self, request: LockRequest) -> None:
        """See :meth:`LockTable.unlock`."""
        self._withdraw(request.owner)
        self._held.unlock(request)
        self._send((messages.UNLOCK, messages.to_wire(request), self._applied()))

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """See :meth:`LockTable.release`."""
        self._withdraw(owner)
        self._held.release(owner, session_ends)
        self._send((messages.RELEASE, owner[1], session_ends, self._applied()))

    def _withdraw(self, owner: Owner) -> None:
        self._pending.pop(owner, None)
        self.unapplied.pop(owner, None)

    def holds(self, request: LockRequest) -> bool:
        """Whether a granted lock is neither released nor known to be lost. Any thread may call it."""
        return self._held.holds(request)

    def listing(self) -> list[LockInfo]:
        """The locks that this node's sessions hold or await, except granted leases."""
        return self._held.listing() + describe((request for _, request in self._pending.values()), granted=False)

    def connect(self) -> None:
        """Send the held locks and the pending requests to a new server."""
        while self.unapplied:  # the new leader's log may never reach their positions
            owner, (_, request) = self.unapplied.popitem()
            self._held.unlock(request)
            self._count += 1
            self._pending[owner] = (self._count, request)
        self._send((messages.RECLAIM, tuple(map(messages.to_wire, self._held.held())), self._applied()))
        for number, request in list(self._pending.values()):
            self._send((messages.ACQUIRE, number, messages.to_wire(request)))

    def close(self, error: Exception) -> None:
        """End all waits with an error, because the node leaves its cluster."""
        self.guarded = frozenset()
        for _, request in (*self._pending.values(), *self.unapplied.values()):
            request.notify(error)

    def receive(self, message: Message) -> None:
        """Handle the server's message. A malformed one raises TypeError or ValueError."""
        match message:
            case (messages.OUTCOME, session, number, int(outcome), int(position)):
                owner = (self._node_id, session)
                if owner in self._pending and self._pending[owner][0] == number:
                    self._settle(self._pending.pop(owner)[1], outcome, position)
            case (messages.GUARDED, spaces):
                self.guarded = frozenset(spaces)
            case (messages.LOST, fields):
                self._held.unlock(messages.from_wire(self._node_id, fields))
            case _:
                raise ValueError("unknown kind of message")

    def _settle(self, request: LockRequest, outcome: int, position: int) -> None:
        if outcome == GRANTED and not request.lease_s:
            self._held.grant(request)
        if position > self._applied():
            self.unapplied[request.owner] = (position, request)
        else:
            request.notify(outcome)

    def advance(self) -> None:
        """Report the grants whose position has been applied."""
        applied = self._applied()
        for position, request in list(self.unapplied.values()):
            if position <= applied:
                del self.unapplied[request.owner]
                request.notify(GRANTED)
