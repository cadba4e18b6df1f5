"""The client's socket: connecting to a host, or to a process of this machine by its database's name; one message out, one message in.

Blocking, because PEP 249 is. Two threads meet here: the one that waits for a reply, and one that sends a cancel.

A node that is paused, hung or cut off says nothing, and its socket stays open. So whoever waits asks from time to time whether it is
there, and gives it up when nothing at all has come for long enough; any byte counts, so neither a long statement nor a long answer
is cut off. What counts is time spent waiting: a client that was itself paused begins anew.
"""

import contextlib
import select
import socket
from collections import deque
from time import monotonic
from typing import Any, Final

from exdbsql.common.address import Address, SharedName
from exdbsql.common.shared_socket import connect_as
from exdbsql.protocol import messages
from exdbsql.protocol.messages import FrameReader
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.locks import new_lock
from exdbsql.schema.errors import Error, OperationalError

CHUNK: Final = 256 * 1024
_IDLE_S: Final = 20
_PROBE_S: Final = 10
_PROBES: Final = 3
_BRIEFLY_S: Final = 0.01
_PING: Final = messages.encode(messages.PING)


def open_socket(address: Address | SharedName, timeout_s: float) -> socket.socket:
    """A connection to an address.

    Raises:
        OperationalError: it takes none (08001); says why.
    """
    if isinstance(address, SharedName):
        return connect_as(address, timeout_s)
    try:
        connected = socket.create_connection((address.host, address.port), timeout=timeout_s)
    except (OSError, UnicodeError) as error:  # the latter for a name that cannot be one
        raise no_answer(f"{address}: {getattr(error, 'strerror', None) or error}") from error
    connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    notice_vanished(connected)
    return connected


def no_answer(where: str) -> OperationalError:
    """The error of a connection that could not be made; `where` and why."""
    return OperationalError(
        f"no node answers at {where}",
        sqlstate=states.CANNOT_CONNECT,
        retryable=True,
        hint="is the node running, and is this its SQL address (not its cluster address)?",
    )


def notice_vanished(connected: socket.socket) -> None:
    """Have TCP find out that the other machine is gone, while nothing is sent: within `_IDLE_S` and `_PROBES` times `_PROBE_S`.

    A program that is paused answers these, because its system does: it loses nothing. A Unix socket has no other machine.
    """
    if connected.family == getattr(socket, "AF_UNIX", None):
        return
    connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (("TCP_KEEPIDLE", _IDLE_S), ("TCP_KEEPINTVL", _PROBE_S), ("TCP_KEEPCNT", _PROBES)):
        if hasattr(socket, name):  # not on every system; the system's own times hold there
            connected.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class WireSocket:
    """Messages over a connected socket.

    Args:
        connected: the socket.
        advice: what to do when the connection is lost.
    """

    def __init__(self, connected: socket.socket, advice: str = "connect again, and run the transaction again") -> None:
        self._socket = connected
        self._advice = advice
        self._reader = FrameReader(messages.DEFAULT_FRAME_LIMIT)
        self._received: deque[list[Any]] = deque()
        self._sending = new_lock()
        self._leaving: tuple[int, memoryview, list[int]] | None = None
        """The request that was sent last: its id, its bytes, and how many of them went each time."""
        self._interval_s = self._limit_s = 0.0
        self._heard_at = self._urged_at = 0.0
        self._given_up = ""
        self.limit = messages.HANDSHAKE_LIMIT

    def set_limit(self, limit: int) -> None:
        """The handshake is over: messages may have so many bytes."""
        self.limit = limit
        self._reader.limit = limit

    def watch(self, interval_s: float, limit_s: float) -> None:
        """The handshake is over: from now on, ask after each `interval_s` without a word whether the node is there, and take the
        connection for lost after `limit_s`. No interval: wait without limit."""
        self._limit_s = limit_s
        self._interval_s = interval_s
        self._socket.settimeout(interval_s or None)

    def check_open(self) -> None:
        """Refuse where the node has closed the connection already: what is sent now would be lost without a word.

        Raises:
            OperationalError: it has (08006).
        """
        try:
            if _is_ready(self._socket) and not self._socket.recv(1, socket.MSG_PEEK):
                raise self._lost(None)
        except OSError as error:
            raise self._lost(error) from error

    def send(self, message: list[Any]) -> None:
        """Send one message; threads may call it at the same time.

        Raises:
            OperationalError: the connection is lost (08006), or the message is longer than the server takes (54000).
        """
        data = memoryview(messages.encode(message, self.limit))
        with self._sending:
            sent: list[int] = []
            if isinstance(message[0], int):  # a request: others go while it is under way
                self._leaving = message[0], data, sent
            self._send(data, sent)

    def finish(self, request_id: int) -> bool:
        """After Ctrl-C: whether a request has left. One that has in part is sent whole.

        Raises:
            OperationalError: the connection is lost.
        """
        if self._leaving is None or self._leaving[0] != request_id:
            return False
        _, data, sent = self._leaving
        if sent:
            with self._sending:
                self._send(data, sent)
        return bool(sent)

    def _send(self, data: memoryview, sent: list[int]) -> None:
        """Send what is left of it; `sent` has how many bytes went each time."""
        waited_s = 0.0
        while rest := data[sum(sent) :]:
            try:
                sent.extend(
                    map(self._socket.send, (rest,))
                )  # one step of the interpreter: Ctrl-C cannot lose the count
                waited_s = 0.0
            except TimeoutError as error:
                waited_s += self._interval_s
                if waited_s >= self._limit_s:
                    raise self._silent(waited_s) from error
            except OSError as error:
                raise self._lost(error) from error

    def urge(self, message: list[Any], silence_limit_s: float) -> None:
        """Send this beside the request that is under way, if it can go at once, and have the node say that it is there. Whoever calls this again and
        again has the connection given up once nothing has come for `silence_limit_s`; the loss is found by who waits for the reply.

        Never blocks for long: an event loop may call this.
        """
        now = monotonic()
        if self._heard_at >= self._urged_at:
            self._urged_at = now
        elif now > self._urged_at + silence_limit_s:
            self._given_up = f"no response for {silence_limit_s:g} s"
            self.close()
            return
        if self._sending.acquire(timeout=_BRIEFLY_S):
            try:
                if _is_ready(self._socket, to_write=True):
                    self._send(memoryview(messages.encode(message, self.limit) + _PING), [])
            except (OSError, ValueError, OperationalError):  # it is lost, or closed
                pass
            finally:
                self._sending.release()

    def receive(self, request_id: int = 0) -> list[Any]:
        """Wait for the reply to a request, or for the first message. It stays here until `forget` or a later request: whoever is hit by Ctrl-C before he
        has it may ask again.

        Raises:
            OperationalError: the connection is lost (08006).
            ProtocolError: what came is no message.
        """
        received = self._received
        while True:
            received.extend(self._reader.feed(b""))
            while received:
                message = received[0]
                if message != messages.ALIVE and not (isinstance(message[0], int) and message[0] < request_id):
                    return message
                received.popleft()
            self._recv()

    def forget(self) -> None:
        """Whoever waited has what was received."""
        self._received.clear()
        self._leaving = None

    def _recv(self) -> None:
        waited_s = 0.0
        while True:
            try:
                count = self._reader.fill(self._socket.recv, CHUNK)
            except TimeoutError as error:
                waited_s += self._interval_s
                if waited_s >= self._limit_s:
                    raise self._silent(waited_s) from error
                self.send(messages.PING)
            except OSError as error:
                raise self._lost(error) from error
            else:
                if not count:
                    raise self._lost(None)
                self._heard_at = monotonic()
                return

    def _silent(self, waited_s: float) -> Error:
        return self._lost(TimeoutError(f"no response for {waited_s:g} s"))

    def _lost(self, error: OSError | None) -> Error:
        why = self._given_up or ("the node closed it" if error is None else error.strerror or str(error))
        return OperationalError(
            f"the connection to the node is lost: {why}",
            sqlstate=states.CONNECTION_FAILURE,
            retryable=True,
            hint=self._advice,
        )

    def leave(self) -> None:
        """Close this process's end alone, where another one has the same socket."""
        self._socket.close()

    def close(self) -> None:
        """Close, waking whoever waits."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


def _is_ready(connected: socket.socket, *, to_write: bool = False) -> bool:
    """Whether there is something to read, or the end, at once; or room for a short message."""
    if hasattr(select, "poll"):
        poll = select.poll()
        poll.register(connected, select.POLLOUT if to_write else select.POLLIN)
        return bool(poll.poll(0))
    ways = ([], [connected]) if to_write else ([connected], [])
    return any(select.select(*ways, [], 0))  # not for high numbers of files, which systems without poll do not have
