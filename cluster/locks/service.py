"""Connects a node's lock client to the current lock server, and runs the server while the node leads.

The leader opens a channel to each connected node. Each channel has a new epoch, and a revocation closes it.
"""

from collections import deque
from collections.abc import Collection, Sequence
from functools import partial
from typing import Any, Final, Protocol

from exdbsql.cluster.locks.channel import Channel, Message
from exdbsql.cluster.locks.client import LockClient, NodeLog
from exdbsql.cluster.locks.sequences import SequenceServer
from exdbsql.cluster.locks.server import LeaderLog, LockServer
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.replica.lock_epochs import Epoch
from exdbsql.schema.errors import ProtocolError

_PACKET: Final = [int, int, int, int, bytes]


class LockHost(LeaderLog, NodeLog, Protocol):
    """The node services that :class:`LockService` uses."""

    def now(self) -> float:
        """A monotonic time in seconds."""

    def members(self) -> Collection[int]:
        """The ids of the cluster's members."""

    def allowance_s(self, node_id: int) -> float:
        """The time to add to a timeout for the network between this node and another."""

    def end_epochs(self, node_id: int, first: Epoch) -> bool:
        """Append the entry that ends a node's epochs before `first`. Return False if its locks must stay for now."""

    def sequence_server(self, term: int) -> SequenceServer | None:
        """A new sequence server, if this node leads."""

    def transmit(self, node_id: int, packet: list[Any]) -> None:
        """Send a packet, which may be lost."""


class LockService:
    """One node's part in the lock protocol. Call `flush` at the end of each turn."""

    def __init__(self, node_id: int, host: LockHost, weak: WeakLocks) -> None:
        self.client = LockClient(node_id, self._to_server, host, weak)
        self.server: LockServer | None = None
        self._node_id = node_id
        self._host = host
        self._term = 0
        self._serial = int(host.now() * 1000)
        self._clients: dict[int, Channel] = {}
        self._upstream: Channel | None = None
        self._server_id = node_id
        self._overdue_since: dict[int, float] = {}
        self._own_messages: deque[Message] = deque()
        self._is_due = False
        """Whether the server has work for `flush`."""

    @property
    def epoch(self) -> Epoch | None:
        """Identifies the client's connection to its server, if it has one. Any thread may read it."""
        upstream = self._upstream
        return (self._term, 0) if self.server is not None else None if upstream is None else upstream.epoch

    def follow(self, term: int, *, serves: bool, peers: Sequence[int]) -> None:
        """Start or stop the server as the leadership requires. `peers` are the other nodes that it should serve."""
        if term < self._term:
            return
        if term > self._term or not serves:
            self._stop_server(term)
        if not serves:
            return
        if self.server is None:
            self._upstream = None
            host, nodes = self._host, [self._node_id, *peers, *self._host.members()]
            self.server = LockServer(host.now(), nodes, self._to_client, host, host.sequence_server(term))
            self.server.connect(self._node_id)
            self.client.connect((term, 0))
        self.server.table.now = self._host.now()
        for gone in self._clients.keys() - peers:
            self.peer_lost(gone)
        for peer in peers:
            if peer not in self._clients:
                self._serial += 1
                self._clients[peer] = self._channel(peer, (term, self._serial))
                self.server.connect(peer)
        self.flush()

    def may_hold_locks(self, node_id: int) -> bool:
        """Whether a peer may have locks that this node's server has not revoked."""
        return self.server is None or node_id in self._clients or self.server.is_absent(node_id)

    def _channel(self, peer: int, epoch: Epoch) -> Channel:
        return Channel(epoch, partial(self._host.transmit, peer))

    def _stop_server(self, term: int) -> None:
        if self.server is not None and self.server.sequences is not None:
            self.server.sequences.close()
        self._term, self.server = term, None
        self._clients.clear()
        self._overdue_since.clear()
        if self._upstream is not None and self._upstream.epoch[0] < term:
            self._upstream = None

    def peer_lost(self, node_id: int) -> None:
        """Close the channel to a disconnected node."""
        if self._clients.pop(node_id, None) is not None and self.server is not None:
            self.server.table.now = self._host.now()
            self.server.disconnect(node_id)
            self._is_due = True
            self.flush()

    def tick(self) -> None:
        """Handle timeouts. Call it about ten times a second."""
        self.client.tick()
        for peer, channel in ((self._server_id, self._upstream), *self._clients.items()):
            if channel is not None:
                channel.tick(self._host.allowance_s(peer))
        if self.server is not None:
            self.server.table.now = self._host.now()
            for node_id in self._overdue(self.server):
                if self._host.end_epochs(node_id, (self._term, self._serial + 1)):
                    self._clients.pop(node_id, None)  # `follow` opens a channel of a new epoch
                    self.server.revoke(node_id)
            self.server.tick()
            self._is_due = True
            self.flush()

    def _overdue(self, server: LockServer) -> list[int]:
        """The absent nodes whose time has passed. A far node needs more to connect again."""
        now = server.table.now
        self._overdue_since = {node_id: self._overdue_since.get(node_id, now) for node_id in server.overdue()}
        return [
            node_id for node_id, since in self._overdue_since.items() if now >= since + self._host.allowance_s(node_id)
        ]

    def receive(self, sender: int, packet: list[Any]) -> None:
        """Handle a peer's packet. Raises ProtocolError if it is malformed."""
        if [*map(type, packet)] != _PACKET:
            raise ProtocolError("malformed lock frame")
        try:
            self._receive(sender, (packet[0], packet[1]), packet[2:])
        except (TypeError, ValueError, LookupError) as problem:
            raise ProtocolError(f"malformed lock message: {problem}") from problem

    def _receive(self, sender: int, epoch: tuple[int, int], content: list[Any]) -> None:
        if epoch[0] > self._term:
            self._stop_server(epoch[0])
        if self.server is not None:
            channel = self._clients.get(sender)
            if channel is not None and channel.epoch == epoch:
                self.server.table.now, self._is_due = self._host.now(), True
                for message in channel.receive(*content):
                    self.server.receive(sender, message)
            return
        opens = epoch[0] == self._term and content[:2] == [0, 1]  # the first packet of a server
        if opens and (self._upstream is None or epoch > self._upstream.epoch):
            self._upstream, self._server_id = self._channel(sender, epoch), sender
            self.client.connect(epoch)
        if self._upstream is not None and epoch == self._upstream.epoch:
            for message in self._upstream.receive(*content):
                self.client.receive(message)

    def flush(self) -> None:
        """Draw the consequences of applied entries, serve this node's own messages, and send one packet to each peer."""
        server = self.server
        while server is not None and ((server.committing and server.release_committed()) or self._is_due):
            self._serve(server)
        if self.client.awaits_position:
            self.client.advance()
        if self._upstream is not None and self._upstream.is_due:
            self._upstream.flush()

    def send_requests(self) -> None:
        """The part of `flush` that sends the client's messages to another node. It does not use the log.

        They may overtake the replica's messages, because they name the proposals and positions that they depend on.
        """
        if self._upstream is not None and self._upstream.is_due:
            self._upstream.flush()

    def _serve(self, server: LockServer) -> None:
        server.table.now = self._host.now()
        while True:
            if server.loans.contested:
                server.loans.end_contests()
            if not self._own_messages:
                break
            server.receive(self._node_id, self._own_messages.popleft())
        if server.table.guarded.keys() != server.announced:
            announcement = server.announcement()
            for node_id in (self._node_id, *self._clients):
                self._to_client(node_id, announcement)
        self._is_due = False
        for channel in self._clients.values():
            if channel.is_due:
                channel.flush()

    def _to_server(self, message: Message, is_urgent: bool) -> None:
        if self.server is not None:
            self._own_messages.append(message)
            self._is_due = True
        elif self._upstream is not None:
            self._upstream.send(message, is_urgent)

    def _to_client(self, node_id: int, message: Message) -> None:
        if node_id == self._node_id:
            self.client.receive(message)
        elif node_id in self._clients:
            self._clients[node_id].send(message)
            self._is_due = True
