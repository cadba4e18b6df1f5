"""One connection between two nodes, with framing, keep-alive and byte counters.

A link is an ``asyncio.Protocol``. Its owner receives the frames in order and one notification of the close. Frames sent
in one turn of the event loop share a system call. Invalid data closes only this link. The link records when it last
received data, and the owner decides on timeouts.

A pong echoes its ping's number, which distinguishes it from older pongs.
"""

import asyncio
import logging
import os
import socket
import struct
import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from time import monotonic
from typing import Any, Final, Protocol, cast

from exdbsql.cluster.core.budget import Budget
from exdbsql.cluster.threads.event_loop import READ_BYTES, EventLoop, Selector
from exdbsql.cluster.threads.strand import Strand
from exdbsql.cluster.transport.frames import PART, PING, PONG
from exdbsql.cluster.transport.resumption import Index, PartedFrame
from exdbsql.cluster.transport.secret import Proof
from exdbsql.cluster.transport.wire import Frame, FrameReader, SiteReader, encode_frame
from exdbsql.schema.errors import ProtocolError

log = logging.getLogger("exdbsql.cluster")

UNSENT_LIMIT: Final = 1024 * 1024 * 1024
"""Bytes that may wait for a peer that does not read; above, the link is given up."""

SITE_UNSENT_LIMIT: Final = 64 * 1024 * 1024
"""The same for a confined site, apart from the latest write."""

FRAME_COST: Final = 16 * 1024
"""The bytes that each frame adds to the traffic of a confined site. Its data is also read in slices of this size."""

QUEUED_LIMIT: Final = 4 * 1024 * 1024
"""A link stops reading when so many of its bytes have had to wait for the strand, until the strand has taken them."""

HISTORY_TIMEOUT_S: Final = 10.0
"""If the kept parts of a frame take longer to read, the link closes, and the next one sends everything again."""

LINGER_S: Final = 0.3
"""For how long a polled connection that is closed waits for the other end to close too, in s: TCP repeats what was lost after 0.2."""

NEAR_S: Final = 0.001
"""One ping that is answered so soon makes a connection near for good, because a saturated peer answers all late."""

SAMPLES: Final = 5
"""The measured round trip is the least of so many answered pings, because a busy peer answers late."""

OPEN_PINGS: Final = 32
"""The most unanswered pings whose times a link remembers."""

_MIN_RTT: Final = struct.Struct("=148xI")
"""tcpi_min_rtt, in µs, within Linux's struct tcp_info (include/uapi/linux/tcp.h)."""
_NO_RTT: Final = 0xFFFF_FFFF


def _round_trip_s(connected: Any) -> float:
    if sys.platform != "linux" or connected is None:  # over MPI there are no sockets
        return 0.0
    try:
        info = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _MIN_RTT.size)
    except OSError:  # no TCP, or closed
        return 0.0
    (microseconds,) = _MIN_RTT.unpack(info) if len(info) == _MIN_RTT.size else (_NO_RTT,)
    return 0.0 if microseconds == _NO_RTT else microseconds / 1e6


class Traffic:
    """Bytes of all connections of one node."""

    __slots__ = ("received", "sent")

    def __init__(self) -> None:
        self.sent = 0
        self.received = 0


class Turn:
    """Connects the links of a node to its event loop. They send what they hold at the end of the loop's turn.

    Attributes:
        strand: runs what the links tell their owner.
        selector: that of the loop, or None for a plain asyncio loop.
    """

    __slots__ = ("_at_end", "_waiting", "selector", "strand")

    def __init__(self, strand: Strand | None = None) -> None:
        loop = asyncio.get_running_loop()
        self.strand = strand or Strand()
        self.selector = loop.selector if isinstance(loop, EventLoop) else None
        self._at_end: Callable[[Callable[[], None]], object] = (
            loop.call_soon if self.selector is None else self.selector.at_end.append
        )
        self._waiting: list[Link] = []

    def flush(self) -> None:
        """Send the buffered output now."""
        waiting = self._waiting
        while waiting:
            waiting.pop(0).flush()

    def add(self, link: Link) -> None:
        """A link has something to send."""
        if not self._waiting:
            self._at_end(self.flush)
        self._waiting.append(link)


class LinkOwner(Protocol):
    """Receives a link's frames and state changes, in the event loop's thread."""

    def link_opened(self, link: Link) -> None:
        """The connection is there; nothing was heard yet."""

    def frame_received(self, link: Link, frame: Frame) -> None:
        """One frame that is neither ping nor pong. May raise ProtocolError, which closes the link."""

    def link_closed(self, link: Link) -> None:
        """The connection is gone; called once."""


class Link(asyncio.Protocol):
    """One connection.

    Attributes:
        dialled: this node opened it (else the other one did).
        addr: the address that was dialled.
        proof: the exchange that proves the cluster secret, if one has begun.
        site: the node ID and the key in the other end's certificate, if that is a confined site's.
        budget: the traffic that such a site has left.
        refusal: the reply to the first data of a site that has no budget.
        index: the chunks that the other end keeps, if this connection resumes transfers.
        was_admitted: the handshake has succeeded.
        node_id: the node at the other end, or -1 until the handshake has told.
        incarnation: the incarnation at the other end.
        channel: "control" or "bulk", "" until the handshake has told.
        last_heard: `time.monotonic()`, which is the event loop's time, in s, at which something last arrived.
        last_pinged: the time of the last ping in either direction.
        last_pong: number of the newest ping that was answered.
        is_near: whether a ping has been answered within `NEAR_S`.
        deciding: the handshake waits for the answer of a third process.
        problem: what ended it; where the handshake was not over, the owner says so.
        closed: done when the connection is gone.
    """

    def __init__(self, owner: LinkOwner, traffic: Traffic, turn: Turn, dialled: bool, level: int = 0) -> None:
        self.dialled = dialled
        self.addr = ""
        self.proof: Proof | None = None
        self.site: tuple[int, str] | None = None
        self.budget: Budget | None = None
        self.refusal: Frame = []
        self._slices: deque[bytes] = deque()
        self.index: Index | None = None
        self._postponed: deque[Frame] = deque()  # The first waits for the disk.
        self._postponed_bytes = 0
        self.was_admitted = False
        self.node_id = -1
        self.incarnation = 0
        self.channel = ""
        self.last_heard = self.last_pinged = 0.0
        self.is_near = False
        self._open_pings: deque[tuple[int, float]] = deque(maxlen=OPEN_PINGS)
        self._samples_s: deque[float] = deque(maxlen=SAMPLES)
        self.last_pong = 0
        self.deciding = False
        self.problem: Exception | None = None
        self.reader = FrameReader()
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._owner = owner
        self._traffic = traffic
        self._level = level
        self._turn = turn
        self._transport: asyncio.Transport | None = None
        self._unsent: list[bytes] = []
        self._pings = 0
        self._unsent_before = self._queued = 0
        self._strand = turn.strand
        self._polled_by: Selector | None = None
        self._descriptor = -1
        self._read_size = READ_BYTES
        self._lingers = self._is_deaf = False
        self._is_clear = False
        """It is a polled connection that is open, and asyncio holds nothing of it to send: so that need not be asked for each frame."""

    @property
    def transport(self) -> asyncio.Transport:
        """asyncio's side of the connection, once it is there."""
        assert self._transport is not None
        return self._transport

    @property
    def is_open(self) -> bool:
        """Whether frames can be sent."""
        return self._is_clear or (self._transport is not None and not (self._lingers or self._transport.is_closing()))

    @property
    def unsent_bytes(self) -> int:
        """What the operating system has not taken yet."""
        if self._transport is None or self._is_clear:
            return 0
        return self._transport.get_write_buffer_size()

    def has_drained(self) -> bool:
        """Whether the peer has read queued data since the last call.

        This shows that it is alive while pings are stuck in the queue.
        """
        before, self._unsent_before = self._unsent_before, self.unsent_bytes
        return self._unsent_before < before

    @property
    def peer_name(self) -> str:
        """The other end's address, for messages."""
        return str(self._transport.get_extra_info("peername")) if self._transport is not None else "nobody"

    @property
    def peer_host(self) -> str:
        """The same without the port, which is another one each time a node dials."""
        peer = self._transport.get_extra_info("peername") if self._transport is not None else None
        return str(peer[0]) if isinstance(peer, tuple) else self.peer_name

    def round_trip_s(self) -> float:
        """The minimum observed round-trip time in seconds, or 0 if the system does not report it."""
        return 0.0 if self._transport is None else _round_trip_s(self._transport.get_extra_info("socket"))

    def measured_round_trip_s(self) -> float | None:
        """The round trip of recent pings, or None before the first answer. Unlike TCP, they see beyond a proxy."""
        return min(self._samples_s, default=None)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.last_heard = monotonic()
        self._owner.link_opened(self)

    def set_buffers(self, send_bytes: int, receive_bytes: int) -> None:
        """Set the socket's buffers; 0 leaves the system's choice."""
        assert self._transport is not None
        sock = self._transport.get_extra_info("socket")
        for option, size in ((socket.SO_SNDBUF, send_bytes), (socket.SO_RCVBUF, receive_bytes)):
            if size:
                sock.setsockopt(socket.SOL_SOCKET, option, size)

    def poll_directly(self, selector: Selector) -> None:
        """After the handshake, read and write this unencrypted connection without asyncio."""
        if self.is_open:
            self._polled_by, self._descriptor = selector, self.transport.get_extra_info("socket").fileno()
            selector.peers[self._descriptor] = self.hear

    def hear(self) -> None:
        """Read the available data or the end of the stream."""
        try:
            data = os.read(self._descriptor, self._read_size)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if data:
            self.data_received(data)
        else:
            self._stop_polling()
            self.transport.abort()

    def _stop_polling(self) -> None:
        if self._polled_by is not None:
            del self._polled_by.peers[self._descriptor]
        self._polled_by, self._descriptor, self._is_clear = None, -1, False

    def data_received(self, data: bytes) -> None:
        self._traffic.received += len(data)
        self.last_heard = monotonic()
        if self.site is not None:
            self._meter(data)
            return
        self._strand.run_in_turn(self._take, data)
        if self._strand.is_busy:
            self._queued += len(data)
            if self._queued > QUEUED_LIMIT:
                self._queued = 0
                with suppress(NotImplementedError):  # MPI has one queue for all connections
                    self.transport.pause_reading()
                    self._strand.run_in_turn(self._resume_reading)

    def _meter(self, data: bytes) -> None:
        is_waiting = bool(self._slices)
        self._slices.extend(data[at : at + FRAME_COST] for at in range(0, len(data), FRAME_COST))
        if not is_waiting:
            self._strand.run_in_turn(self._take_slices)
        if len(self._slices) > QUEUED_LIMIT // FRAME_COST and not self.transport.is_closing():
            self.transport.pause_reading()

    def _take_slices(self) -> None:
        """Handle a confined site's data as far as its budget allows, and the rest later."""
        if self.budget is None:
            self.send_last(self.refusal)
            return
        assert isinstance(self.reader, SiteReader)
        while self._slices and not (self._is_deaf or self.closed.done()):
            if wait_ms := self.budget.wait_ms(1000 * monotonic()):
                self._strand.call_later(wait_ms / 1000, self._take_slices)
                return
            count = self._take(data := self._slices.popleft())
            self.budget.left -= max(len(data), self.reader.cost) + count * FRAME_COST
        self._resume_reading()

    def _resume_reading(self) -> None:
        if not self.transport.is_closing() and self._postponed_bytes <= QUEUED_LIMIT:
            self.transport.resume_reading()

    def _take(self, data: bytes, is_kept: bool = False) -> int:
        """Handle and count the frames. If the strand was busy, the other end may have closed the connection since.

        With `is_kept`, the data is the body of the first postponed frame.
        """
        frames: list[Frame] = []
        try:
            for frame in (frames := self._release(data) if is_kept else self.reader.feed(data)):
                kind: int = frame[0]
                if self._is_deaf or ((self._postponed or kind == PART) and not is_kept and self._postpone(frame)):
                    continue
                if kind == PING and self.was_admitted:
                    self.last_pinged = self.last_heard
                    self.send([PONG, *frame[1:2]])
                elif kind == PONG and self.was_admitted:
                    if len(frame) > 1 and type(frame[1]) is int:
                        self._take_pong(frame[1])
                else:
                    self._owner.frame_received(self, frame)
        except ProtocolError as error:
            self.problem = error
            if self.incarnation:
                log.warning("closing the connection with %s: %s", self.peer_name, error.message)
            self.abort()
        except Exception:
            log.exception("internal error while reading from %s", self.peer_name)
            self.abort()
        if self._postponed and not is_kept:
            self._postponed_bytes += len(data)
            if self._postponed_bytes > QUEUED_LIMIT and not self.transport.is_closing():
                with suppress(NotImplementedError):  # MPI cannot pause one connection.
                    self.transport.pause_reading()
        return len(frames)

    def _postpone(self, frame: Frame) -> bool:
        """Queue a frame if it or an earlier one needs the disk (rule 6 of resumption.py)."""
        if not (self._postponed or isinstance(frame[-1], PartedFrame)):
            return False
        self._postponed.append(frame)
        if len(self._postponed) == 1:
            self._read_kept(frame[-1])
        return True

    def _read_kept(self, parted: PartedFrame) -> None:
        loop, has_ended = self.closed.get_loop(), False

        def take(body: bytes) -> None:
            timer.cancel()
            if self.closed.done() or self._is_deaf:
                self._postponed.clear()
            elif self._postponed and self._postponed[0][-1] is parted:
                self._take(body, is_kept=True)

        def read() -> None:
            nonlocal has_ended
            body, has_ended = parted.read(), True
            with suppress(RuntimeError):  # The loop has ended.
                loop.call_soon_threadsafe(self._strand.run, take, body)

        def give_up() -> None:
            if not has_ended:  # The strand may only have been busy.
                parted.history.clear()
                take(b"")

        timer = self._strand.call_later(HISTORY_TIMEOUT_S, give_up)
        parted.history.disk.submit(read)

    def _release(self, body: bytes) -> list[Frame]:
        """Return the first postponed frame, and those that have waited only for it."""
        postponed = self._postponed
        frames = [self.reader.decode(postponed.popleft()[-1].checked(body))]
        if self.budget is not None and isinstance(self.reader, SiteReader):
            self.budget.left -= self.reader.cost
        while postponed and not isinstance(postponed[0][-1], PartedFrame):
            frames.append(postponed.popleft())
        if postponed:
            self._read_kept(postponed[0][-1])
        else:
            was_paused, self._postponed_bytes = self._postponed_bytes > QUEUED_LIMIT, 0
            if was_paused:
                with suppress(NotImplementedError):  # MPI has not paused.
                    self._resume_reading()
        return frames

    def _take_pong(self, number: int) -> None:
        self.last_pong = number
        while self._open_pings and self._open_pings[0][0] <= number:
            ping, sent = self._open_pings.popleft()
            if ping == number:
                self._samples_s.append(self.last_heard - sent)
                self.is_near |= self.last_heard < sent + NEAR_S

    def send(self, frame: list[Any]) -> None:
        """Send one frame, together with the others of this turn of the loop. Nothing happens on a closed link."""
        self.send_encoded(encode_frame(frame, self._level))

    def send_encoded(self, data: bytes) -> None:
        """Send a frame's bytes."""
        if not (self._is_clear or self.is_open):
            return
        if not self._unsent:
            self._turn.add(self)
        self._unsent.append(data if self.index is None else self.index.split(data, self._level))

    def send_last(self, frame: list[Any]) -> None:
        """Send one frame and close the connection once it has left."""
        self.send(frame)
        self.close()

    def close(self) -> None:
        """Close after all output is sent. Frames that arrive from now on are ignored.

        The other end may be sending on a polled connection. A socket that is closed answers that by a reset, and drops
        what it has not delivered (RFC 9112, 9.6): so only this direction ends at first, and asyncio reads on.
        """
        self.flush()
        self._is_deaf = True
        if self._polled_by is not None:
            self._stop_polling()
            self._lingers = True
            with suppress(OSError):  # broken already
                self.transport.write_eof()
            self.closed.get_loop().call_later(LINGER_S, self.transport.close)
        elif self._transport is not None and not self._lingers:
            self._transport.close()

    def ping(self) -> int:
        """Ask for a sign of life; `last_pong` reaches the number returned once it has come."""
        self._pings += 1
        self.last_pinged = monotonic()
        self._open_pings.append((self._pings, self.last_pinged))
        self.send([PING, self._pings])
        return self._pings

    def flush(self) -> None:
        """Hand everything that was sent to the operating system."""
        if self._transport is None or not self._unsent:
            return
        data = self._unsent[0] if len(self._unsent) == 1 else b"".join(self._unsent)
        self._unsent.clear()
        self._traffic.sent += len(data)
        if not self._is_clear and self._descriptor >= 0:
            self._is_clear = not (self._transport.get_write_buffer_size() or self._transport.is_closing())
        if self._is_clear:
            try:
                sent = os.write(self._descriptor, data)
            except BlockingIOError:
                sent = 0
            except OSError:  # broken: `hear` finds that out, behind the last words of the other end
                with suppress(OSError):
                    self._transport.get_extra_info("socket").shutdown(socket.SHUT_RDWR)
                return
            if sent == len(data):
                return
            data = data[sent:]
        self._is_clear = False
        self._transport.write(data)
        limit = UNSENT_LIMIT
        if self.budget is not None:
            self.budget.left -= len(data)
            limit = SITE_UNSENT_LIMIT + len(data)
        if self._transport.get_write_buffer_size() > limit:
            log.warning("closing the connection with %s: the peer is not reading", self.peer_name)
            self.abort()

    def abort(self) -> None:
        """Close at once; what was not sent is lost."""
        self._stop_polling()
        self._is_deaf = True
        self._unsent.clear()
        if self._transport is not None:
            self._transport.abort()

    def eof_received(self) -> None:
        """The other end has closed the connection."""
        self.problem = ConnectionResetError("it closed the connection")

    def connection_lost(self, error: Exception | None) -> None:
        self._stop_polling()
        self.problem = self.problem or error
        self._strand.run(self._report_closed)

    def _report_closed(self) -> None:
        if not self.closed.done():
            self.closed.set_result(None)
            self._owner.link_closed(self)


class BufferedLink(Link, asyncio.BufferedProtocol):
    """A link that reads at most so many bytes at a time, into a buffer of its own: ``clusterRecvBuf``."""

    def __init__(self, owner: LinkOwner, traffic: Traffic, turn: Turn, dialled: bool, level: int, size: int) -> None:
        super().__init__(owner, traffic, turn, dialled, level)
        self.buffer = memoryview(bytearray(size))
        self._read_size = min(size, READ_BYTES)

    def get_buffer(self, sizehint: int) -> memoryview:
        """Where asyncio puts what it reads. Its TLS reads further records into slices, which must not be copies."""
        return self.buffer

    def buffer_updated(self, nbytes: int) -> None:
        """Process the bytes that asyncio has read."""
        self.data_received(bytes(self.buffer[:nbytes]))
