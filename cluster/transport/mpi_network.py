"""Implements the transport's network interface over MPI, using mpi_stream.py and mpi_job.py.

MPI offers no pollable descriptor, and its blocking calls spin. Messages are detected as follows:

1. A sender on the same machine wakes the receiver after each message (`_ProcessWakeup`).
2. While connections to other machines exist, the loop polls. After an idle time t it waits t/:data:`EAGERNESS`, bounded
   by :data:`SHORTEST_S` and :data:`LONGEST_S`. This limits the added latency to that fraction.
3. The loop always polls every :data:`REST_S`, and every :data:`LONGEST_S` while a message is in flight.
"""

import asyncio
import logging
import secrets
import socket
import sys
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from exdbsql.cluster.parameters import rank_of
from exdbsql.cluster.threads.event_loop import EventLoop
from exdbsql.cluster.transport.mpi_job import PARTING_S, Arrival, MpiJob
from exdbsql.cluster.transport.mpi_stream import ACCEPTED, DATA, END, GONE, HEADER, OPEN, MpiStream, read_header

log = logging.getLogger("exdbsql.cluster")

EAGERNESS: Final = 4
SHORTEST_S: Final = 0.00003
LONGEST_S: Final = 0.004
REST_S: Final = 0.02

FETCHES: Final = 20
"""MPICH may need several calls to bring forth a message that is there (three were seen): so many are made before a wakeup counts as spurious."""

UNDER_WAY: Final = 32
"""DATA messages that MPI has at a time, at most, shared among the other processes. An MPI has room for so many before it is stuck (MPICH
for 64 in shared memory), and one process that takes in none must not keep this one from talking with the others."""

TURN_BYTES: Final = 4 * 1024 * 1024
"""So much is taken in before others in the event loop have their turn."""

Make = Callable[[], Any]

_SIZE: Final = 8


class MpiNetwork:
    """The ``network.Network`` implementation for MPI.

    Attributes:
        under_way: by rank, how many DATA messages it has not taken in yet.
    """

    supports_direct_polling: Final = False

    def __init__(self, job: MpiJob, turn_bytes: int = 0) -> None:
        """Made in the running loop, for one node's incarnation in its cluster.

        `turn_bytes`: in place of :data:`TURN_BYTES`.

        Raises:
            ClusterError: another node of this process does the same; MPI does not let this thread.
        """
        job.take(self._say_farewell)
        self.job = job
        self.loop = asyncio.get_running_loop()
        self.under_way = [0] * job.size
        self._room = max(2, UNDER_WAY // max(1, job.size - 1))
        self._turn_bytes = turn_bytes or TURN_BYTES
        self._make: Make | None = None
        self._streams: dict[tuple[int, int], MpiStream] = {}
        self._dialled: dict[MpiStream, tuple[Make, asyncio.Future[Any]]] = {}
        """For those that nobody has answered yet, what makes their protocol, and who waits for that."""
        self._busy: dict[MpiStream, None] = {}
        self._arriving: dict[int, deque[Arrival]] = {}
        """By rank, a message that is not there as a whole, and what came behind it."""
        self._timer: asyncio.TimerHandle | None = None
        self._is_finished = False
        if isinstance(self.loop, EventLoop):
            self.loop.selector.is_precise = True
        self._wakeup = _ProcessWakeup(lambda: self._look(FETCHES))
        self._far: set[int] = set()
        """Ranks of other machines that there are connections with."""
        self._active_at = self._look_at = 0.0
        self._complaint = ""

    # ---- what the transport asks ----

    async def listen(self, make: Callable[[], asyncio.Protocol], addr: str) -> MpiNetwork:
        self._make = make
        self._look_within(SHORTEST_S)
        return self

    def close(self) -> None:
        """Take no more connections."""
        self._make = None

    async def dial(self, make: Make, addr: str) -> Any:
        """Returns when the other one listens, however long that takes."""
        rank = rank_of(addr)
        assert rank is not None
        if rank in self.job.gone:
            raise ConnectionRefusedError(f"the process of rank {rank} has exited")
        stream = self._stream(rank, secrets.randbits(63))
        answer: asyncio.Future[Any] = self.loop.create_future()
        self._dialled[stream] = make, answer
        try:
            stream.say(OPEN, self._wakeup.name)
            stream.push()
            return await answer
        except BaseException:
            stream.abort()
            raise

    def leads_to(self, addr: str) -> bool:
        """Every process of the job can be reached."""
        rank = rank_of(addr)
        return rank is not None and rank < self.job.size

    def refusal(self, transport: asyncio.BaseTransport) -> str:
        """Whoever is in the job is let in."""
        return ""

    async def finish(self) -> None:
        """Wait briefly for peers to close their streams, so that no messages remain in flight."""
        deadline = self.loop.time() + PARTING_S
        while self._streams and self.loop.time() < deadline:
            await asyncio.sleep(SHORTEST_S)
        self._is_finished = True
        if self._timer is not None:
            self._timer.cancel()
        self._wakeup.close()
        self.job.give_back()

    def _say_farewell(self) -> None:
        """The process exits; in another thread than the listener's, which is held up if it still runs.

        The others are told, as the operating system does for connections of TCP, and answer: so nothing of theirs comes
        that nobody takes in. Raises ConnectionError.
        """
        deadline = time.monotonic() + PARTING_S
        open_ends = {place for place, stream in self._streams.items() if stream.is_met}
        told = {rank for rank, _ in self._streams}
        for rank in told:
            self.job.send(rank, HEADER.pack(GONE, 0))
        while time.monotonic() < deadline:
            message = self.job.next_message(deadline)
            if message is None:
                if not open_ends:
                    break
                time.sleep(0.001)
                continue
            kind, number = read_header(message)
            if kind == END:
                open_ends.discard((message.rank, number))
            elif kind == OPEN and message.rank not in told:
                told.add(message.rank)
                self.job.send(message.rank, HEADER.pack(GONE, 0))
        for stream in list(self._streams.values()):
            stream.look_at_sent()

    # ---- what streams tell ----

    def has_room(self, rank: int) -> bool:
        """Whether one more DATA message may be sent there."""
        return self.under_way[rank] < self._room

    def has_sent(self, rank: int) -> None:
        """Note that a message to a peer is in flight."""
        now, soon = self.loop.time(), LONGEST_S
        if not self._wakeup.notify(rank) and rank in self._far:
            self._active_at, soon = now, SHORTEST_S
        if self._look_at > now + 2 * soon:
            self._look_within(soon)

    def had_turn(self, stream: MpiStream) -> None:
        """Note that a stream has sent all that it currently can."""
        self._busy.pop(stream, None)
        if stream.is_busy:
            self._busy[stream] = None  # behind those that may have waited for room
        if stream.is_over:
            self._streams.pop((stream.rank, stream.number), None)
            if stream.rank in self._far and not self._streams_with(stream.rank):
                self._far.discard(stream.rank)

    def has_ended(self, stream: MpiStream, error: ConnectionError | None) -> None:
        """Note that a stream has ended, and notify any caller that waits for its peer."""
        _, answer = self._dialled.pop(stream, (None, None))
        if answer is not None and not answer.done():
            answer.set_exception(error or ConnectionResetError(f"rank {stream.rank} is no longer listening"))

    # ---- looking ----

    def _look_within(self, seconds: float) -> None:
        self._look_at = self.loop.time() + seconds
        if self._timer is not None:
            self._timer.cancel()
        if not self._is_finished:
            self._timer = self.loop.call_at(self._look_at, self._look)

    def _look(self, fetches: int = 1) -> None:
        """Take in what has come, go on with what is to leave, and say when to look again."""
        self._look_at = 0.0  # what is sent meanwhile need not say so
        try:
            if self._take_in(fetches):
                self._active_at = self.loop.time()
            for stream in list(self._busy):
                stream.push()
        except ConnectionError as error:
            if str(error) != self._complaint:
                self._complaint = str(error)
                log.warning("%s", error)
        finally:
            self._look_within(self._poll_interval())

    def _poll_interval(self) -> float:
        """How long until the next look, in s."""
        if self._far:
            return min(max((self.loop.time() - self._active_at) / EAGERNESS, SHORTEST_S), LONGEST_S)
        return LONGEST_S if self._busy or self._arriving else REST_S

    def _take_in(self, fetches: int) -> int:
        """How many bytes there were. Raises ConnectionError."""
        for rank in list(self._arriving):
            self._take_late(rank)
        taken = 0
        while taken < self._turn_bytes and (arrival := self.job.next_arrival(fetches)) is not None:
            taken += len(arrival.data)
            if arrival.request is None and arrival.rank not in self._arriving:
                self._take(arrival)
            else:
                self._arriving.setdefault(arrival.rank, deque()).append(arrival)
                self._take_late(arrival.rank)
        return taken

    def _take_late(self, rank: int) -> None:
        """What a rank has sent that was not there as a whole, as far as it is now."""
        waiting = self._arriving[rank]
        try:
            while waiting and (waiting[0].request is None or self.job.is_over(waiting[0].request)):
                self._take(waiting.popleft())
        except ConnectionError as error:
            waiting.clear()
            for stream in self._streams_with(rank):
                stream.break_off(error)
                self.had_turn(stream)
        if not waiting:
            del self._arriving[rank]

    def _take(self, arrival: Arrival) -> None:
        rank = arrival.rank
        kind, number = read_header(arrival)
        stream = self._streams.get((rank, number))
        if kind == GONE:
            self.job.gone.add(rank)
            for stream in self._streams_with(rank):
                stream.hear_end()
        elif kind == OPEN and self._make is not None:
            stream = self._stream(rank, number)
            self._learn_wakeup(arrival)
            stream.say(ACCEPTED, self._wakeup.name)
            stream.meet(self._make())
            stream.push()
        elif stream is None:
            if kind in (OPEN, ACCEPTED, DATA):  # for an earlier incarnation of this node, or too late for this one
                self._stream(rank, number).abort()
        elif kind == DATA:
            stream.hear(bytes(memoryview(arrival.data)[HEADER.size :]))
        elif kind == END:
            stream.hear_end()
        elif kind == ACCEPTED and stream in self._dialled:
            self._learn_wakeup(arrival)
            make, answer = self._dialled.pop(stream)
            stream.meet(protocol := make())
            if not answer.done():
                answer.set_result(protocol)

    def _learn_wakeup(self, arrival: Arrival) -> None:
        """Who dials, and who answers, says how it is woken."""
        if self._wakeup.learn(arrival.rank, bytes(arrival.data[HEADER.size :])):
            self._far.discard(arrival.rank)
        else:
            self._far.add(arrival.rank)

    def _stream(self, rank: int, number: int) -> MpiStream:
        stream = self._streams[rank, number] = MpiStream(self, rank, number)
        return stream

    def _streams_with(self, rank: int) -> list[MpiStream]:
        return [stream for stream in self._streams.values() if stream.rank == rank]


class _ProcessWakeup:
    """Wakes another process on the same machine, because an MPI message does not wake its receiver.

    Each process binds a uniquely named datagram socket in Linux's abstract namespace, which leaves no file behind. The
    name is unreachable from other machines and network namespaces, so those peers must poll.

    Attributes:
        name: what others need to wake it; empty where there is none.
    """

    def __init__(self, heard: Callable[[], None]) -> None:
        """Made in the running loop, where `heard` is called."""
        self.name = b""
        self._loop = asyncio.get_running_loop()
        self._heard = heard
        self._buttons: dict[int, socket.socket] = {}
        self._wakeup: socket.socket | None = None
        if sys.platform == "linux":
            self.name = f"exdbsql-{secrets.token_hex(16)}".encode()
            self._wakeup = _socket()
            self._wakeup.bind(b"\0" + self.name)
            self._loop.add_reader(self._wakeup, self._notify)

    def _notify(self) -> None:
        assert self._wakeup is not None
        with suppress(OSError):
            while self._wakeup.recv(_SIZE):
                pass
        self._heard()

    def learn(self, rank: int, name: bytes) -> bool:
        """Record a process's socket name, and return whether it is reachable on this machine."""
        if rank in self._buttons:
            self._buttons.pop(rank).close()
        if not name or self._wakeup is None:
            return False
        button = _socket()
        try:
            button.connect(b"\0" + name)
        except OSError:
            button.close()
            return False
        self._buttons[rank] = button
        return True

    def notify(self, rank: int) -> bool:
        """Wake a process, or return False if that is impossible. A process with pending wakeups needs no more."""
        button = self._buttons.get(rank)
        try:
            return button is not None and button.send(b"!") > 0
        except OSError as error:
            return isinstance(error, BlockingIOError)

    def close(self) -> None:
        """Close the wakeup socket."""
        if self._wakeup is not None:
            self._loop.remove_reader(self._wakeup)
            self._wakeup.close()
        for button in self._buttons.values():
            button.close()
        self._buttons.clear()


def _socket() -> socket.socket:
    made = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    made.setblocking(False)
    return made
