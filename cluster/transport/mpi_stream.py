"""A byte stream between two processes of an MPI job.

MPI has no connections, so each message carries a kind and a stream number chosen by the dialling node:

- OPEN: requests a stream. It stays queued until the receiver listens.
- ACCEPTED: the receiver is listening.
- DATA: at most :data:`PIECE_BYTES` bytes.
- END: the sender stops sending and receiving. The reply is END.
- GONE: the sender's process is exiting. It counts, and is answered, as END on all its streams; no new ones follow.

MPI preserves message order between two processes. A stream is released after both ends have sent END, so nothing is in
flight when a process exits. Data for a closed stream is dropped.
"""

import asyncio
import logging
import struct
from collections import deque
from typing import Any, Final, Protocol

from exdbsql.cluster.parameters import rank_address
from exdbsql.cluster.transport.mpi_job import Arrival, MpiJob

log = logging.getLogger("exdbsql.cluster")

OPEN, ACCEPTED, DATA, END, GONE = range(5)
HEADER: Final = struct.Struct(">BQ")

PIECE_BYTES: Final = 128 * 1024
"""Larger writes are cut: what is sent on another stream meanwhile gets in between."""


def read_header(arrival: Arrival) -> tuple[int, int]:
    """A message's kind and stream. What somebody else has sent under our tag is of no kind."""
    if len(arrival.data) < HEADER.size:
        log.warning("rank %d sent %d bytes that are not an exdbsql message", arrival.rank, len(arrival.data))
        return -1, 0
    kind, number = HEADER.unpack_from(arrival.data)
    return kind, number


class StreamOwner(Protocol):
    """The network that a stream belongs to.

    Attributes:
        under_way: by rank, how many DATA messages it has not taken in yet.
    """

    job: MpiJob
    loop: asyncio.AbstractEventLoop
    under_way: list[int]

    def has_room(self, rank: int) -> bool:
        """Whether one more DATA message may be sent there."""

    def has_sent(self, rank: int) -> None:
        """Note that a message to a peer is in flight."""

    def had_turn(self, stream: MpiStream) -> None:
        """Note that a stream has sent all that it currently can."""

    def has_ended(self, stream: MpiStream, error: ConnectionError | None) -> None:
        """Note that a stream has ended."""


class MpiStream(asyncio.Transport):
    """This process's end of a stream; to a protocol of asyncio, the transport.

    Attributes:
        rank: of the process at the other end.
        is_met: somebody has been heard at the other end.
    """

    def __init__(self, owner: StreamOwner, rank: int, number: int) -> None:
        super().__init__()
        self.rank, self.number = rank, number
        self.is_met = False
        self._owner = owner
        self._protocol: asyncio.Protocol | None = None
        self._unsent: deque[bytes] = deque()
        self._under_way: deque[tuple[Any, int]] = deque()
        """Requests of MPI, with how many bytes of data."""
        self._unsent_bytes = self._under_way_bytes = 0
        self._is_closing = self._has_said_end = self._has_heard_end = False

    # ---- what a protocol asks ----

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return rank_address(self.rank) if name == "peername" else default

    def is_closing(self) -> bool:
        return self._is_closing

    def get_write_buffer_size(self) -> int:
        return self._unsent_bytes + self._under_way_bytes

    def write(self, data: Any) -> None:
        if self._is_closing:
            return
        if len(data) <= PIECE_BYTES:
            self._unsent.append(data)
        else:
            self._unsent.extend(data[start : start + PIECE_BYTES] for start in range(0, len(data), PIECE_BYTES))
        self._unsent_bytes += len(data)
        self.push()

    def close(self) -> None:
        """Send what is waiting, then end."""
        if not self._is_closing:
            self._is_closing = True
            self.push()

    def abort(self) -> None:
        """End now."""
        self._is_closing = True
        self._unsent.clear()
        self._unsent_bytes = 0
        self.push()

    # ---- sending ----

    @property
    def is_busy(self) -> bool:
        """Whether it has to be pushed again."""
        return bool(self._under_way or self._unsent)

    @property
    def is_over(self) -> bool:
        """Whether the stream is finished: both ends have sent END, or it never had a peer."""
        return self._has_said_end and not self._under_way and (self._has_heard_end or not self.is_met)

    def push(self) -> None:
        """Send as much queued data as flow control allows, and any pending END after it."""
        self.look_at_sent()
        while self._unsent and self._owner.has_room(self.rank):
            data = self._next_piece()
            self._unsent_bytes -= len(data)
            self.say(DATA, data)
        if self._is_closing and not self._unsent and not self._has_said_end:
            self._has_said_end = True
            self.say(END)
            self._tell_end(None)
        self._owner.had_turn(self)

    def say(self, kind: int, data: bytes = b"") -> None:
        """Send one message."""
        try:
            message = HEADER.pack(kind, self.number) + data
            request = self._owner.job.send(self.rank, message, until_taken=kind == DATA)
        except ConnectionError as error:
            self.break_off(error)
            return
        size = len(data) if kind == DATA else 0
        self._under_way.append((request, size))
        self._under_way_bytes += size
        self._owner.under_way[self.rank] += bool(size)
        self._owner.has_sent(self.rank)

    def _next_piece(self) -> bytes:
        """What is unsent, as far as it fits into one message."""
        data = self._unsent.popleft()
        if not self._unsent or len(data) + len(self._unsent[0]) > PIECE_BYTES:
            return data
        parts, size = [data], len(data)
        while self._unsent and size + len(self._unsent[0]) <= PIECE_BYTES:
            parts.append(self._unsent.popleft())
            size += len(parts[-1])
        return b"".join(parts)

    def look_at_sent(self) -> None:
        """Forget what MPI is done with."""
        try:
            while self._under_way and self._owner.job.is_over(self._under_way[0][0]):
                self._forget_sent()
        except ConnectionError as error:
            self.break_off(error)

    def _forget_sent(self) -> None:
        _, size = self._under_way.popleft()
        self._under_way_bytes -= size
        self._owner.under_way[self.rank] -= bool(size)

    # ---- hearing ----

    def meet(self, protocol: asyncio.Protocol) -> None:
        """Record that the peer has answered."""
        self.is_met = True
        self._protocol = protocol
        protocol.connection_made(self)

    def hear(self, data: bytes) -> None:
        """Handle received data."""
        if self._protocol is None or self._is_closing:
            return
        try:
            self._protocol.data_received(data)
        except Exception:
            log.exception("could not process data from rank %d: closing the connection", self.rank)
            self.abort()

    def hear_end(self) -> None:
        """Handle the peer's END."""
        self._has_heard_end = True
        self.abort()

    def break_off(self, error: ConnectionError) -> None:
        """MPI does not reach the other end any more."""
        self._is_closing = self._has_said_end = self._has_heard_end = True
        self._unsent.clear()
        self._unsent_bytes = 0
        while self._under_way:
            self._forget_sent()
        self._tell_end(error)

    def _tell_end(self, error: ConnectionError | None) -> None:
        protocol, self._protocol = self._protocol, None
        if protocol is not None:
            self._owner.loop.call_soon(protocol.connection_lost, error)
        self._owner.has_ended(self, error)
