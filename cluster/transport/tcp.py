"""The transport: one listening socket, and connections to every node with a known address.

It runs in the listener's event loop and starts no threads. It guarantees:

1. A peer is *up* while control connections in both directions have completed the handshake with the same incarnation.
   With a site, one connection serves both directions (frames.py). `peer_up` and `peer_down` alternate.
2. Frames of one channel arrive in order, or the channel's failure is reported.
3. A closed connection is detected immediately. A silent one is closed (failure_detector.py).
4. Lost connections to wanted peers are retried every ``connectInterval``, by at least one side.
5. A node id is refused while another process with that id answers a ping. A killed process has closed its connections,
   so its successor is admitted immediately.
6. Data from an unknown client only closes that client's connection.
7. If a secret is required, no hello is sent or read before the other side has proved it (secret.py).
   A confined site proves its key by TLS instead. A local peer without either must have this node's account, or be root.
8. Data that has crossed a broken bulk connection need not cross the next one again (resumption.py).

Up to `pool` bulk connections are opened on demand, and frames are queued until then. A frame's `lane` selects its bulk
connection, so frames with the same lane stay in order.
"""

import asyncio
import errno
import logging
import random
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import cycle
from pathlib import Path
from typing import Any, Final, Protocol

from exdbsql.cluster.core.budget import Budget
from exdbsql.cluster.core.node_ids import IdRequest
from exdbsql.cluster.parameters import TcpParameters
from exdbsql.cluster.threads import event_loop
from exdbsql.cluster.threads.strand import Strand
from exdbsql.cluster.transport.failure_detector import FailureDetector
from exdbsql.cluster.transport.frames import AUTH, CONTROL, DISCOVER, HELLO, REFUSED, SITE_CHANNELS, WELCOME
from exdbsql.cluster.transport.handshake import (
    Hello,
    Refusal,
    read_hello,
    read_refusal,
    refuse_another,
    refuse_duplicate,
    refuse_version,
    version_of,
)
from exdbsql.cluster.transport.link import BufferedLink, Link, Traffic, Turn
from exdbsql.cluster.transport.network import Acceptor, Network
from exdbsql.cluster.transport.peer import Peer
from exdbsql.cluster.transport.resumption import Resumption
from exdbsql.cluster.transport.secret import ANY_NODE, UNAUTHENTICATED_LIMIT, AcceptorProof, DiallerProof, Proof
from exdbsql.cluster.transport.sockets import (
    OTHER_ACCOUNTS,
    Sockets,
    is_identified_by_account,
    is_local,
    remove_socket,
    secret_at,
)
from exdbsql.cluster.transport.tls import site_of_peer
from exdbsql.cluster.transport.wire import (
    FRAME_LIMIT,
    HANDSHAKE_LIMIT,
    SITE_FRAME_LIMIT,
    SITE_MESSAGE_LIMIT,
    Frame,
    SiteReader,
    encode_frame,
)
from exdbsql.schema import sqlstate
from exdbsql.schema.credentials.accounts import is_own, peer_account
from exdbsql.schema.errors import ClusterError, ProtocolError
from exdbsql.schema.threads.workers import Workers

log = logging.getLogger("exdbsql.cluster")

BULK_FROM: Final = 256 * 1024
"""Frames of so many bytes would hold up the heartbeats behind them."""

SEND_BUFFER: Final = 8 * 1024 * 1024
"""Default of `send_buffer`."""

MANY_WAITING: Final = 100
"""Frames that wait for a bulk connection to open."""

MAX_STRANGERS: Final = 128
"""Connections of others whose handshake is not over; each may hold up to a handshake's bytes for `connectTimeout`."""

MANY_REFUSALS: Final = 1000
"""So many different ones are remembered: what a stranger says is in them."""

CONNECTION_COST: Final = 2 * 1024 * 1024
"""The bytes that each connection adds to the traffic of a confined site."""

MAX_DOUBLINGS: Final = 5
"""A site with TLS doubles its pause after a failed handshake, so that many sites do not overwhelm a restarted hub."""

RARE_DIAL_S: Final = 10.0
"""The pause between attempts to reach a node that may be a site. Any node dials the voters itself."""

_NEEDS_SECRET: Final = "a request for a node ID needs the cluster secret"

POLL_S: Final = 0.02
"""How often an open question about a taken node id is looked at, in s."""


class AdmissionPolicy(Protocol):
    """Describes this node and decides which peers to admit. Called in the event loop's thread."""

    def own_hello(self, channel: str) -> Hello:
        """Return this node's current hello."""

    def check_hello(self, hello: Hello) -> Refusal | None:
        """Return the refusal for a peer, or None to admit it."""

    def check_key(self, node_id: int, site_key: str | None) -> Refusal | None:
        """Return the refusal for a peer that has this key as a confined site, or that claims to be trusted."""

    def budget_of(self, site: int) -> Budget:
        """The traffic that a confined site has left."""

    def admitted(self, hello: Hello) -> None:
        """A peer has passed the handshake, in one direction."""

    def refused(self, refusal: Refusal) -> None:
        """A peer did not let this node in."""


class TransportOwner(Protocol):
    """Receives a transport's frames and peer events, in the event loop's thread."""

    def peer_up(self, node_id: int, incarnation: int) -> None:
        """Handle a newly connected peer."""

    def peer_down(self, node_id: int) -> None:
        """Handle a disconnected peer."""

    def bulk_down(self, node_id: int) -> None:
        """A bulk connection broke: frames on it may be lost."""

    def received(self, node_id: int, frame: Frame) -> None:
        """A frame of a peer. May raise ProtocolError, which closes the connection."""

    def members_frame(self) -> Frame:
        """The MEMBERS frame that answers a discovery request."""

    def definitions(self) -> bytes | None:
        """The cluster's encoded definitions, or None if this node is not ready."""

    def node_id_for(self, request: IdRequest) -> int | str:
        """The ID of a node that starts without one, or the reason why there is none yet."""


class TcpTransport:
    """One node's connections to its peers. Created and used in a running event loop.

    Attributes:
        traffic: bytes sent and received on all connections.
        send_buffer: bytes that may wait for one peer before what may be dropped is.
        pool: bulk connections of this direction to each peer, at most.
        turn: lets the owner send much at once, without waiting for the end of the loop's turn.
    """

    def __init__(
        self,
        node_id: int,
        addr: str,
        parameters: TcpParameters,
        owner: TransportOwner,
        acceptor: AdmissionPolicy,
        send_buffer: int = 0,
        receive_buffer: int = 0,
        pool: int = 1,
        strand: Strand | None = None,
        network: Network | None = None,
        *,
        listen: str | None = None,
        configured: Sequence[str] = (),
        secret: str | None = None,
        fallback_secret: str | None = None,
        secret_required: bool = True,
        hub_only: bool = False,
        confined: bool = False,
        folder: Path | None = None,
    ) -> None:
        """`strand`: runs all calls of `owner` and `acceptor` that change their state.

        `network`: sockets by default. `configured`: the addresses of ``ClusterParams.nodes``. `folder`: the place
        of temporary files. The other keyword arguments are those of ``ClusterParams``.
        """
        self.node_id = node_id
        self.addr = addr
        self._listen = listen or addr
        self._configured = configured
        if network is None and not confined:
            secret = secret_at(self._listen, secret)
        self._secret = secret
        tls = parameters.ssl_params
        self._checks_accounts = (
            network is None and secret_required and is_identified_by_account(self._listen, secret, tls)
        )
        self._hub_only, self._confined = hub_only, confined
        self._detector = FailureDetector(parameters)
        self._history_thread = Workers(1, "interrupted transfers")
        self._resumption = Resumption(folder, self._history_thread.submit)
        self._requires_secret = secret is not None and secret_required
        self._offers = [*(() if self._requires_secret else [None]), *filter(None, (secret, fallback_secret))]
        self.parameters = parameters
        self.send_buffer = send_buffer or SEND_BUFFER
        self.pool = pool
        self._receive_buffer = receive_buffer
        self._network: Network = network or Sockets(parameters)
        self.traffic = Traffic()
        self.turn = Turn(strand)
        is_direct = self._network.supports_direct_polling and event_loop.HAS_EPOLL
        self._direct_polling = self.turn.selector if is_direct else None
        self._owner = owner
        self._acceptor = acceptor
        self._loop = asyncio.get_running_loop()
        self._server: Acceptor | None = None
        self._peers: dict[int, Peer] = {}
        self._strangers: dict[Link, None] = {}
        """Whose handshake is not over, the oldest first."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._said: dict[str, int] = {}
        """What is wrong with a node -> its id, -1 for strangers; said once, for it keeps trying."""
        self._watch_due = 0.0
        self._closing = False

    # ---- life ----

    async def start(self) -> None:
        """Bind the node's own address and accept connections.

        Raises:
            ClusterError: the address cannot be used; says which and why.
        """
        try:
            self._server = await self._network.listen(lambda: self._link(dialled=False), self._listen)
        except OSError as error:
            raise _unusable_address(self.node_id, self._listen, error) from error
        self._watch_due = self._loop.time() + self._watch_interval
        self._loop.call_at(self._watch_due, self.turn.strand.run, self._watch)

    async def close(self) -> None:
        """Send what is waiting, then close everything."""
        self._closing = True
        if self._server is not None:
            self._server.close()
            remove_socket(self._listen)
        for task in self._tasks:
            task.cancel()
        links = [*self._strangers, *(link for peer in self._peers.values() for link in peer.links())]
        for link in links:
            link.close()
        if links:
            await asyncio.wait([link.closed for link in links], timeout=1.0)
        for link in links:
            link.abort()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._resumption.close()
        self._history_thread.end(wait=True, timeout_s=0)
        await self._network.finish()

    # ---- peers ----

    def connect_to(self, node_id: int, addr: str, *, may_be_site: bool = False) -> None:
        """Be connected to this node from now on. `addr` is its address in the member list."""
        if node_id == self.node_id or self._closing:
            return
        peer = self._peer(node_id)
        peer.wanted, peer.may_be_site = True, may_be_site
        peer.addr = self._dialable(addr) or peer.addr
        self._part_from(peer)
        self._keep_dialling(peer, CONTROL)

    def _part_from(self, peer: Peer) -> None:
        """Close the connections with a node of another cluster, which was let in while this node was in none: in this
        one somebody else has its id.
        """
        cluster_id = self._acceptor.own_hello(CONTROL).cluster_id
        if not cluster_id or peer.cluster_id in (0, cluster_id):
            return
        for link in peer.links():
            link.abort()

    def forget(self, node_id: int) -> None:
        """Stop connecting to this node. Existing connections stay open, and the node is dialled back until they end."""
        peer = self._peers.get(node_id)
        if peer is not None:
            peer.wanted = False
            if not peer.links():
                peer.stop_dialling()

    def review_keys(self) -> None:
        """Close the connections that the admissions no longer allow."""
        for peer in list(self._peers.values()):
            if peer.links() and self._acceptor.check_key(peer.node_id, peer.site_key()) is not None:
                self.disconnect(peer.node_id)

    def disconnect(self, node_id: int) -> None:
        """Close the connections with a peer. New ones need a handshake."""
        peer = self._peer(node_id)
        peer.drop_links()
        self._mark_down(peer)

    def certificates(self) -> tuple[bytes, tuple[bytes, ...]]:
        """See `TlsContexts.in_use`. Any thread may call this."""
        tls = self._network.tls if isinstance(self._network, Sockets) else None
        return (b"", ()) if tls is None else tls.in_use()

    def is_up(self, node_id: int) -> bool:
        """Whether frames go through to this node."""
        peer = self._peers.get(node_id)
        return peer is not None and peer.up

    def is_site(self, node_id: int) -> bool:
        """Whether a peer has announced ``hub_only``."""
        return self._peer(node_id).is_site

    def up_peers(self) -> list[int]:
        """Ids of the nodes that are up, in order. From any thread."""
        return sorted(peer.node_id for peer in list(self._peers.values()) if peer.up)

    def silences(self, has_leader: bool) -> dict[int, float]:
        """The seconds of silence of each connected node whose pong is overdue."""
        now = min(self._loop.time(), self._watch_due)  # This process has lost any later time, which `_watch` credits.
        links = {peer: self._control_link(peer) for peer in self._peers.values() if peer.up}
        silences = {peer: now - link.last_heard for peer, link in links.items() if link is not None}
        overdue_s = self._detector.overdue_s
        return {peer.node_id: silent for peer, silent in silences.items() if silent > overdue_s(peer, has_leader)}

    def half_connected(self) -> dict[int, str | None]:
        """The nodes with a control connection in one direction only, for longer than a start or a failure explains.

        The value is the address at which this node cannot reach the peer, or None if the peer's connection is missing.
        """
        now = self._loop.time()
        return {
            peer.node_id: None if CONTROL in peer.outgoing else " or ".join(peer.addresses()) or "any known address"
            for peer in self._peers.values()
            if not peer.is_one_way and (CONTROL in peer.outgoing) != (CONTROL in peer.incoming)
            if now - peer.changed_at > self._detector.overdue_s(peer)
        }

    def round_trip_s(self) -> float:
        """The round-trip time to the nearest peer that is no site, in seconds, or 0 if unknown."""
        return min(map(Link.round_trip_s, self._hub_links()), default=0.0)

    def are_peers_near(self) -> bool:
        """See `Link.is_near`. Sites do not count."""
        return all(link.is_near for link in self._hub_links())

    def measure_round_trips(self) -> dict[int, float]:
        """Ping the peers, and return the measured round trips in ms. A site's link has only its keep-alive pings."""
        measured = {}
        for node_id, peer in self._peers.items():
            if peer.up and (link := self._control_link(peer)) is not None:
                if not peer.is_one_way:
                    link.ping()
                    link.flush()
                if (round_trip_s := link.measured_round_trip_s()) is not None:
                    measured[node_id] = 1000 * round_trip_s
        return measured

    def _hub_links(self) -> list[Link]:
        return [*filter(None, (self._control_link(one) for one in self._peers.values() if one.up and not one.is_site))]

    def send(self, node_id: int, frame: list[Any], lane: int | None = None, may_drop: bool = False) -> bool:
        """Send a frame; False if the node is not up, and the frame is dropped.

        Without a lane it goes over the control connection; a large one goes over a bulk connection all the same. One
        that may be dropped (its sender says it again) is, while more than `send_buffer` bytes wait for the peer:
        repeating must not make a slow peer slower. A site's frames are never dropped, as they are rarely repeated.
        """
        peer = self._peers.get(node_id)
        if peer is None or not peer.up:
            return False
        return self.send_packed(node_id, encode_frame(frame, self.parameters.compressionLevel), lane, may_drop)

    def unsent_bytes(self, node_id: int, lane: int) -> int:
        """The bytes that wait to be sent on a bulk connection."""
        peer = self._peers.get(node_id)
        if peer is None:
            return 0
        channel = peer.bulk_channel(lane, self.pool)
        link = peer.sender(channel)
        return sum(map(len, peer.waiting.get(channel, ()))) if link is None else link.unsent_bytes

    def pack(self, frame: list[Any]) -> bytes:
        """A frame's bytes, for several calls of `send_packed`."""
        return encode_frame(frame, self.parameters.compressionLevel)

    def send_packed(self, node_id: int, data: bytes, lane: int | None = None, may_drop: bool = False) -> bool:
        """`send` for what `pack` gave."""
        peer = self._peers.get(node_id)
        if peer is None or not peer.up:
            return False
        channel = CONTROL if lane is None and len(data) < BULK_FROM else peer.bulk_channel(lane or 0, self.pool)
        link = self._control_link(peer) if channel == CONTROL else peer.sender(channel)
        may_drop = may_drop and not peer.is_one_way
        if link is not None:
            if may_drop and link.unsent_bytes > self.send_buffer:
                return False
            link.send_encoded(data)
            return True
        waiting = peer.waiting.setdefault(channel, [])
        if may_drop and (len(waiting) > MANY_WAITING or sum(map(len, waiting)) > self.send_buffer):
            return False
        waiting.append(data)
        self._keep_dialling(peer, channel)
        return True

    def _control_link(self, peer: Peer) -> Link | None:
        """The control connection that this node sends on (``frames.py``)."""
        if peer.is_one_way:
            return peer.sender(CONTROL)
        uses_own = self._direct_polling is None or self.node_id < peer.node_id
        return (peer.outgoing if uses_own else peer.incoming).get(CONTROL)

    def _peer(self, node_id: int) -> Peer:
        peer = self._peers.get(node_id)
        if peer is None:
            configured = self._configured[node_id] if node_id < len(self._configured) else ""
            peer = self._peers[node_id] = Peer(node_id, self._dialable(configured))
        return peer

    def _dialable(self, addr: str) -> str:
        return addr if self._network.leads_to(addr) else ""

    # ---- dialling ----

    def _keep_dialling(self, peer: Peer, channel: str) -> None:
        task = peer.dialling.get(channel)
        if self._closing or peer.is_site or (task is not None and not task.done()) or not peer.addresses():
            return
        peer.dialling[channel] = self._spawn(self._dial_for_ever(peer, channel))

    def _spawn(self, work: Any) -> asyncio.Task[None]:
        task: asyncio.Task[None] = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _dial_for_ever(self, peer: Peer, channel: str) -> None:
        offers = cycle(self._offers)
        secret = next(offers)
        while not (self._closing or peer.is_site):
            peer.has_dialled.clear()
            if not await self._hold_connection(peer, channel, secret):
                secret = next(offers)  # While a secret is introduced or changed, the peer may expect any of them.
            if (channel != CONTROL and not peer.up) or not (peer.wanted or peer.links()):
                return
            backs_off = self._hub_only and self.parameters.ssl_params is not None
            intervals = random.uniform(1, 2 ** min(peer.rebuffs, MAX_DOUBLINGS)) if backs_off else 1
            await asyncio.sleep(intervals * self.parameters.connectInterval / 1000)
            if peer.may_be_site and not peer.links():
                with suppress(TimeoutError):
                    async with asyncio.timeout(RARE_DIAL_S):
                        await peer.has_dialled.wait()

    async def _hold_connection(self, peer: Peer, channel: str, secret: str | None) -> bool:
        """Try the peer's addresses. Return True when an admitted connection has ended, or False if there was none."""
        for addr in peer.addresses():
            link = await self._dial(peer, addr)
            if link is None:
                continue
            if self._checks_accounts and not is_own(account := _account_of(link)):
                link.abort()
                if account is not None:
                    self._tell_why(peer, f"the process at {addr} runs under account {account}: {OTHER_ACCOUNTS}")
                continue
            link.node_id, link.channel, link.addr = peer.node_id, channel, addr
            if secret is not None:
                proof = DiallerProof(secret, peer.node_id)
                link.proof = proof
                link.send(proof.first_frame())
            else:
                self._send_hello(link)
            self._limit_handshake(link)
            await asyncio.shield(link.closed)  # whoever cancels this task has not closed the connection
            peer.rebuffs = 0 if link.was_admitted else peer.rebuffs + 1
            if link.was_admitted:
                return True
        return False

    def _send_hello(self, link: Link) -> None:
        if self._hub_only and link.channel != CONTROL:  # a large frame may arrive together with the WELCOME
            link.reader.limit = FRAME_LIMIT
        link.send(replace(self._own_hello(link, link.node_id, link.channel), dials=link.node_id).to_frame())

    def _own_hello(self, link: Link, node_id: int, channel: str) -> Hello:
        """The hello for a connection. A bulk connection accepts parts from now on."""
        hello = self._acceptor.own_hello(channel)
        if channel == CONTROL:
            return hello
        assembler = self._resumption.assembler((node_id, channel, link.dialled), self._loop.time())
        link.reader.assemble = assembler.add
        return replace(hello, offer=assembler.offer)

    async def _dial(self, peer: Peer, addr: str) -> Link | None:
        peer.unreachable.discard(addr)
        try:
            link: Link = await self._network.dial(lambda: self._link(dialled=True), addr)
        except (OSError, ValueError) as error:  # ValueError: a malformed host name
            self._note_failure(peer, addr, error)
            peer.rebuffs += isinstance(error, (ConnectionResetError, ConnectionAbortedError, TimeoutError))
            return None
        return link

    def _note_failure(self, peer: Peer, addr: str, error: Exception) -> None:
        """Report failures that point to a wrong configuration. An absent peer is normal while a cluster starts."""
        if isinstance(error, ssl.SSLError):
            self._tell_why(peer, f"no TLS with node {peer.node_id} at {addr}: {error}")
        elif isinstance(error, (socket.gaierror, ValueError)) and (not peer.may_be_site or peer.links()):
            self._tell_why(peer, f"cannot resolve the address {addr} of node {peer.node_id}: {error}")
        elif not isinstance(error, ConnectionError):
            peer.unreachable.add(addr)

    def _tell_why(self, peer: Peer, message: str) -> None:
        """Once in the log, and wherever this node says what it waits for."""
        self._say(message, peer.node_id)
        self._acceptor.refused(Refusal("connection", message, refused_by=peer.node_id))

    def _link(self, dialled: bool) -> Link:
        level = self.parameters.compressionLevel
        if self._receive_buffer:
            return BufferedLink(self, self.traffic, self.turn, dialled, level, self._receive_buffer)
        return Link(self, self.traffic, self.turn, dialled, level)

    # ---- what links tell ----

    def link_opened(self, link: Link) -> None:
        """A connection is there; its handshake must be over within ``connectTimeout``."""
        link.set_buffers(self.parameters.socketSendBuf, self.parameters.socketRecvBuf)
        self._strangers[link] = None
        if self.parameters.ssl_params is not None:
            link.site = site_of_peer(link.transport.get_extra_info("ssl_object"))
        if self._requires_secret:
            link.reader.limit = UNAUTHENTICATED_LIMIT
        refused = self._network.refusal(link.transport)
        if refused:
            self._say(f"closing connections with {link.peer_host}: {refused}")
        if self._closing or refused:
            link.abort()
        elif not link.dialled:
            self._limit_handshake(link)
            self._limit_strangers()
            if link.site is not None:
                self._open_to_site(link, *link.site)

    def _open_to_site(self, link: Link, site: int, key: str) -> None:
        """Check a confined site before any of its data is decoded."""
        if (refusal := self._acceptor.check_key(site, key)) is None:
            budget = self._acceptor.budget_of(site)
            if not budget.wait_ms(1000 * self._loop.time()):
                budget.left -= CONNECTION_COST
                link.budget, link.reader = budget, SiteReader()
                return
            refusal = Refusal("admission", f"site {site} exceeds its limit on traffic", refused_by=self.node_id)
        self._say(f"refused {link.peer_host}: {refusal.message}", site)
        link.refusal = refusal.to_frame()

    def _limit_strangers(self) -> None:
        """Only so many at once, for each may make this node keep as much as a handshake needs: the oldest has had its
        time.
        """
        waiting = [link for link in self._strangers if link.is_open and not link.dialled and not link.deciding]
        if len(waiting) > MAX_STRANGERS:
            waiting[0].abort()

    def _limit_handshake(self, link: Link) -> None:
        def look() -> None:
            if link in self._strangers and not link.deciding:
                link.abort()

        self._loop.call_later(self.parameters.connectTimeout / 1000, look)

    def frame_received(self, link: Link, frame: Frame) -> None:
        """A frame: of a peer, or of the handshake."""
        if link not in self._strangers:
            self._owner.received(link.node_id, frame)
        elif link.deciding:
            raise ProtocolError("a node sent a frame before its handshake was accepted")
        elif link.dialled:
            self._answered(link, frame)
        elif link.site is not None and (refusal := self._acceptor.check_key(*link.site)) is not None:
            self._refuse(link, refusal, link.site[0])
        elif frame[0] == AUTH and link.site is None:
            self._verify_secret(link, frame)
        elif self._checks_accounts and not is_own(account := _account_of(link)):
            if account is None:  # The peer has already closed the connection.
                link.abort()
            else:
                self._refuse_secret(link, f"refuses account {account}: {OTHER_ACCOUNTS}")
        elif not self._is_authorized(link, frame[0]):
            self._refuse_secret(link, "requires the cluster secret")
        elif frame[0] == DISCOVER:
            self._answer_discovery(link, frame[1:])
        else:
            self._greeted(link, frame)

    def _answer_discovery(self, link: Link, question: Frame) -> None:
        is_trusted = not self._requires_secret or (link.proof is not None and link.proof.is_complete)
        answer: bytes | int | str | None = None
        if question and (request := IdRequest.read(question[0])):
            answer = self._owner.node_id_for(request) if is_trusted and link.site is None else _NEEDS_SECRET
        elif question and (is_trusted or link.site):
            answer = self._owner.definitions()
        members = self._owner.members_frame()
        link.send_last(members if answer is None else [*members, answer])

    def link_closed(self, link: Link) -> None:
        """A connection is gone."""
        peer = self._peers.get(link.node_id)
        if link in self._strangers:
            del self._strangers[link]
            if link.problem is not None:
                self._note_stranger(link, peer, link.problem)
        if peer is None or not peer.remove(link):
            return
        if peer.is_one_way:
            peer.drop_links()
        elif link.channel != CONTROL:
            self._owner.bulk_down(peer.node_id)
        self._update(peer)

    def _note_stranger(self, link: Link, peer: Peer | None, problem: Exception) -> None:
        """A handshake has failed."""
        if isinstance(problem, ProtocolError):
            self._say(f"closing connections with {link.peer_host}: {problem.message}")
        elif peer is not None and self.parameters.ssl_params is not None:
            # Since TLS 1.3 the side that dialled has done its part by the time the other one looks at its certificate.
            why = "it closed the connection immediately; it may have rejected this node's certificate"
            self._tell_why(peer, f"no TLS with node {peer.node_id} at {link.addr}: {why}")
        elif peer is not None and self._requires_secret and link.proof is not None and not link.proof.is_complete:
            why = "closed the connection before it proved the cluster secret; it may be too busy to answer"
            self._tell_why(peer, f"node {peer.node_id} at {link.addr} {why}")

    # ---- the cluster secret ----

    def _prove_secret(self, link: Link, proof: Proof, frame: Frame) -> None:
        reply = proof.answer(frame)
        if reply is not None:
            link.send(reply)
        else:
            link.reader.limit = HANDSHAKE_LIMIT
            self._send_hello(link)

    def _verify_secret(self, link: Link, frame: Frame) -> None:
        if self._secret is None:
            self._refuse_secret(link, "has no cluster secret")
            return
        proof = link.proof or AcceptorProof(self._secret)
        link.proof = proof
        try:
            reply = proof.answer(frame)
        except ProtocolError:
            reply = None
        if reply is None:
            self._refuse_secret(link, "has a different cluster secret")
        elif proof.target not in (ANY_NODE, self.node_id):
            self._refuse_secret(link, "is not the node that was dialled")
        else:
            link.send(reply)
            if proof.is_complete:
                link.reader.limit = HANDSHAKE_LIMIT

    def _is_authorized(self, link: Link, kind: int) -> bool:
        if not self._requires_secret or link.site is not None:
            return True
        if link.proof is not None and link.proof.is_complete:
            return kind == DISCOVER or link.proof.target == self.node_id
        return kind == DISCOVER and is_local(self.addr) and is_local(self._listen) and is_own(_account_of(link))

    def _refuse_secret(self, link: Link, why: str) -> None:
        self._refuse(link, Refusal("secret", f"node {self.node_id} {why}", refused_by=self.node_id))

    # ---- handshake, the side that dialled ----

    def _answered(self, link: Link, frame: Frame) -> None:
        if link.node_id < 0:
            raise ProtocolError("the peer sent a frame before the handshake began")
        if frame[0] == REFUSED:
            self._take_refusal(link, read_refusal(frame))
            return
        if link.proof is not None and not link.proof.is_complete:
            self._prove_secret(link, link.proof, frame)
            return
        if frame[0] != WELCOME:
            raise ProtocolError("expected WELCOME or REFUSED in reply to HELLO")
        own = self._acceptor.own_hello(link.channel)
        refusal_by_us = refuse_version(version_of(frame), own)
        hello = read_hello(frame) if refusal_by_us is None else None
        if hello is None or hello.node_id != link.node_id:
            self._say(f"the node at {link.addr} is not node {link.node_id}", link.node_id)
            link.abort()
            return
        peer = self._peer(hello.node_id)
        if self._acceptor.check_hello(hello) is not None or not self._same_incarnation(peer, hello):
            link.abort()
            return
        self._admit(link, hello)

    def _take_refusal(self, link: Link, refusal: Refusal) -> None:
        link.abort()
        self._strangers.pop(link, None)  # The end of the connection must not be reported in place of the refusal.
        peer = self._peer(link.node_id)
        if refusal.reason == "secret" or (link.proof is not None and not link.proof.is_complete):
            # An unauthenticated refusal must not stop this node.
            self._tell_why(peer, f"authentication with {link.addr} failed: {refusal.message[:200]!r}")
        elif refusal.reason == "admission":
            self._tell_why(peer, f"node {peer.node_id} refuses this node: {refusal.message}")
        elif refusal.reason == "site":
            peer.may_be_site = True
        elif refusal.reason == "cluster":
            self._say(f"node {peer.node_id} refuses this node: {refusal.message}", peer.node_id)
            # Another cluster may have taken over an outdated address.
            self._acceptor.refused(replace(refusal, fatal=False) if len(peer.addresses()) > 1 else refusal)
        else:
            self._acceptor.refused(refusal)

    def _same_incarnation(self, peer: Peer, hello: Hello) -> bool:
        """Whether the hello is of the incarnation that other connections of the peer are of; else ask these for life."""
        if not peer.links() or peer.incarnation == hello.incarnation:
            return True
        for link in peer.links():
            link.ping()
        return False

    # ---- handshake, the side that was dialled ----

    def _greeted(self, link: Link, frame: Frame) -> None:
        if frame[0] != HELLO:
            raise ProtocolError("a connection did not begin with a hello of exdbsql")
        refusal = refuse_version(version_of(frame), self._acceptor.own_hello(CONTROL))
        if refusal is not None:
            self._refuse(link, refusal)
            return
        hello = read_hello(frame)
        if link.site is not None:
            if hello.node_id != link.site[0] or not hello.hub_only or hello.channel not in (CONTROL, *SITE_CHANNELS):
                why = f"the certificate is valid only for node {link.site[0]} with hub_only"
                self._refuse(link, Refusal("admission", why, refused_by=self.node_id), link.site[0])
                return
            hello = replace(hello, addr="", digests=(), lineage=(), known_levels=(), site_key=link.site[1])
        refusal = self._acceptor.check_hello(hello)
        if refusal is not None:
            self._refuse(link, refusal, hello.node_id)
            return
        peer = self._peer(hello.node_id)
        if self._hub_only:
            link.send_last(Refusal("site", f"node {self.node_id} is hub_only", refused_by=self.node_id).to_frame())
            return
        if peer.incoming:  # which would be replaced, and the other side closes this one as soon as it hears who answers
            refusal = refuse_another(hello, self._acceptor.own_hello(CONTROL))
        if refusal is not None:
            self._refuse(link, refusal, hello.node_id)
        elif peer.links() and peer.incarnation != hello.incarnation:
            link.deciding = True
            self._spawn(self._settle_taken_id(link, hello, peer))
        else:
            self._welcome(link, hello)

    def _refuse(self, link: Link, refusal: Refusal, node_id: int = -1) -> None:
        self._say("\n".join((f"refused {link.peer_host}: {refusal.message}", *refusal.lines[:10])), node_id)
        link.send_last(refusal.to_frame())

    def _say(self, message: str, node_id: int = -1) -> None:
        """A warning, once until the node that it is about has been let in."""
        if message in self._said:
            log.debug("%s", message)
            return
        if len(self._said) >= MANY_REFUSALS:
            self._said.clear()
        self._said[message] = node_id
        log.warning("%s", message)

    async def _settle_taken_id(self, link: Link, hello: Hello, peer: Peer) -> None:
        """Wait until the process that has the id answers (the new one is refused) or is gone (it is let in)."""
        self._part_from(peer)
        asked = [(old, old.ping()) for old in peer.links() if old.is_open]
        while link.is_open and peer.links() and peer.incarnation != hello.incarnation:
            if any(old.last_pong >= number for old, number in asked):
                addr = peer.advertised_addr or peer.addr or asked[0][0].peer_name
                refusal = refuse_duplicate(hello, addr, self._acceptor.own_hello(CONTROL), peer.addr)
                self._refuse(link, refusal, hello.node_id)
                return
            await asyncio.sleep(POLL_S)
        self.turn.strand.run(self._check_again, link, hello)

    def _check_again(self, link: Link, hello: Hello) -> None:
        link.deciding = False
        if link.is_open:
            refusal = self._acceptor.check_hello(hello)
            if refusal is not None:
                self._refuse(link, refusal, hello.node_id)
            else:
                self._welcome(link, hello)

    def _welcome(self, link: Link, hello: Hello) -> None:
        link.send(self._own_hello(link, hello.node_id, hello.channel).to_frame(WELCOME))
        self._admit(link, hello)

    def _admit(self, link: Link, hello: Hello) -> None:
        self._strangers.pop(link, None)
        link.node_id, link.incarnation, link.channel = hello.node_id, hello.incarnation, hello.channel
        link.was_admitted = True
        link.reader.limit = FRAME_LIMIT
        if link.site is not None:
            link.reader.limit = SITE_FRAME_LIMIT if hello.channel == SITE_CHANNELS[1] else SITE_MESSAGE_LIMIT
        if hello.channel != CONTROL:
            way = hello.node_id, hello.channel, link.dialled
            link.index = self._resumption.index(way, hello.incarnation, hello.offer, self._loop.time())
        elif self._direct_polling is not None:
            link.poll_directly(self._direct_polling)
        peer = self._peer(hello.node_id)
        peer.incarnation = hello.incarnation
        peer.cluster_id = hello.cluster_id if hello.running and not self._acceptor.own_hello(CONTROL).cluster_id else 0
        peer.is_site, peer.is_one_way = hello.hub_only, hello.hub_only or self._hub_only
        peer.is_quiet = self._confined or link.site is not None
        if peer.is_site and link.channel in peer.incoming:  # the site has given up its earlier connections
            peer.drop_links()
            self._mark_down(peer)
        replaced = peer.add(link)
        if replaced is not None:
            replaced.abort()
            self._mark_down(peer)
        if not link.dialled:
            peer.advertised_addr = self._dialable(hello.addr)
            peer.has_dialled.set()
            self._keep_dialling(peer, CONTROL)
        elif self._hub_only:
            for channel in SITE_CHANNELS:
                self._keep_dialling(peer, channel)
        self._acceptor.admitted(hello)
        self._update(peer)

    def _update(self, peer: Peer) -> None:
        """Tell the owner if the peer has come up or gone down."""
        up, peer.changed_at = peer.is_complete(), self._loop.time()
        if up and not peer.up:
            peer.up = True
            self._said = {message: node_id for message, node_id in self._said.items() if node_id != peer.node_id}
            self._owner.peer_up(peer.node_id, peer.incarnation)
        elif peer.up and not up:
            self._mark_down(peer)
        for channel in list(peer.waiting):
            if (link := peer.sender(channel)) is not None:
                for frame in peer.waiting.pop(channel):
                    link.send_encoded(frame)

    def _mark_down(self, peer: Peer) -> None:
        if peer.up:
            peer.up = False
            peer.waiting.clear()
            self._owner.peer_down(peer.node_id)

    # ---- keep-alive ----

    def ping_all(self) -> None:
        """Show on every connection that this node is alive."""
        for peer in self._peers.values():
            for link in peer.links():
                link.ping()

    @property
    def _watch_interval(self) -> float:
        return self.parameters.keepAliveTime / 2000

    def _watch(self) -> None:
        """Ping the silent, close the dead; what this process slept through itself does not count."""
        if self._closing:
            return
        now = self._loop.time()
        held_up = max(0.0, now - self._watch_due)
        for peer in self._peers.values():
            silent_ms = int(1000 * self._detector.check(peer, now, held_up))
            if silent_ms and peer.up:
                log.warning("node %d has been silent for %d ms: closing its connections", peer.node_id, silent_ms)
        self._resumption.review(now)
        self._watch_due = now + self._watch_interval
        self._loop.call_at(self._watch_due, self.turn.strand.run, self._watch)


def _account_of(link: Link) -> int | None:
    return peer_account(link.transport.get_extra_info("socket"))


def _unusable_address(node_id: int, addr: str, error: OSError) -> ClusterError:
    if error.errno == errno.EADDRINUSE:
        return ClusterError(
            f"node {node_id} cannot listen on {addr}: the port is in use",
            sqlstate=sqlstate.OBJECT_IN_USE,
            hint="Another process is listening on this port. Check whether this node is already running.",
        )
    return ClusterError(
        f"node {node_id} cannot listen on {addr}: {error.strerror or error}",
        hint="The address must belong to this machine. Behind a port forwarder, set listen to a local address.",
    )
