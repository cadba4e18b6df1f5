"""The client's TCP or Unix socket, with message framing and heartbeats.

Calls block, as PEP 249 requires. One thread may send a cancel while another waits for a reply.

The socket of a paused or unreachable node stays open. A waiting client therefore sends pings and closes the connection
after a period of silence. Any received byte resets the timer, so long statements and replies are not interrupted. Only
time spent waiting counts: a client that was itself paused restarts the timer.

TLS does not use ``ssl.SSLSocket``, because OpenSSL does not allow one thread to write while another waits in a read.
"""

import contextlib
import select
import socket
from itertools import repeat
from time import monotonic
from typing import Any, Final

from exdbsql.auth.tls import TlsStream
from exdbsql.common.address import Address, SharedName
from exdbsql.common.shared_socket import connect_as, connect_in_directory
from exdbsql.protocol import messages
from exdbsql.protocol.messages import COMPACT, LENGTH
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.types import codec

CHUNK: Final = 120 * 1024
_IDLE_S: Final = 20
_PROBE_S: Final = 10
_PROBES: Final = 3
_PING: Final = messages.encode(messages.PING)


def open_socket(address: Address | SharedName, timeout_s: float) -> socket.socket:
    """A connection to an address.

    Raises:
        OperationalError: it takes none (08001); says why.
    """
    if isinstance(address, SharedName):
        return connect_as(address, timeout_s)
    try:
        if address.is_socket:
            return connect_in_directory(address, timeout_s)
        connected = socket.create_connection((address.host, address.port), timeout=timeout_s)
    except (OSError, ValueError) as error:  # the latter for a name that cannot be one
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
    """Enable TCP keepalive, which detects a lost machine within `_IDLE_S` + `_PROBES` * `_PROBE_S`.

    A paused process keeps its connection, because its kernel answers. Unix sockets are unaffected.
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
        self._buffer = bytearray()
        self._reads = map(self._buffer.extend, map(connected.recv, repeat(CHUNK)))
        """Each item receives and stores in one step of the interpreter, so Ctrl-C cannot lose data."""
        self._kept_bytes = 0
        self._poll: select.poll | None = None
        self._tls: TlsStream | None = None
        self._tls_lock = new_lock()
        self._sending = new_lock()
        self._leaving: tuple[int, bytes, list[int]] | None = None
        """The request that was sent last: its id, its bytes, and how many of them went each time."""
        self._interval_s = self._limit_s = 0.0
        self._urgent: tuple[int, list[Any]] | None = None
        """The request ID and the message of the last `urge`. It is pending until it is also `_last_urgent`."""
        self._last_urgent: tuple[int, list[Any]] | None = None
        self._urged_at: float | None = None
        self._given_up = ""
        self.limit = messages.HANDSHAKE_LIMIT

    def start_tls(self, tls: TlsStream) -> None:
        """Run the TLS handshake. Unread plaintext is dropped, because anybody could have sent it.

        Raises:
            OSError: the handshake fails.
        """
        self._buffer.clear()
        while True:
            try:
                tls.decrypt()
            finally:
                if tls.outgoing.pending:
                    self._socket.sendall(tls.outgoing.read())
            if tls.is_established:
                self._tls = tls
                return
            if not tls.incoming.write(self._socket.recv(CHUNK)):
                raise ConnectionError("the node closed the connection")

    def _encrypt(self, frames: bytes) -> bytes:
        """Return the bytes to send. The caller holds `_sending`, because records must be sent in order."""
        if self._tls is None:
            return frames
        with self._tls_lock:
            try:
                return self._tls.encrypt(frames)
            except OSError as error:
                raise self._lost(error) from error
            except BaseException:
                self._abandon_tls()
                raise

    def _decrypt(self, tls: TlsStream) -> int:
        """Receive once, buffer the plaintext, and return the number of bytes received."""
        # Receiving and storing are one step of the interpreter, so Ctrl-C cannot lose data.
        count = tls.incoming.pending or sum(map(tls.incoming.write, map(self._socket.recv, (CHUNK,))))
        with self._tls_lock:
            try:
                plaintext = tls.decrypt()
                self._buffer += plaintext
            except OSError:
                raise
            except BaseException:
                self._abandon_tls()
                raise
        return 0 if tls.is_closed and not plaintext else count

    def _abandon_tls(self) -> None:
        """Close the connection: an interrupted cipher operation may have lost a record."""
        self._given_up = "a TLS operation was interrupted"
        assert self._tls is not None
        self._tls.is_closed = True
        self.close()

    @property
    def has_postgresql_error(self) -> bool:
        """Whether the unread data is an ErrorResponse, with which PostgreSQL answers a hello."""
        return self._buffer.startswith(b"E\0\0")

    def watch(self, interval_s: float, limit_s: float) -> None:
        """Ping after each `interval_s` of silence, and fail after `limit_s`. Without an interval, wait indefinitely."""
        self._limit_s = limit_s
        self._interval_s = interval_s
        self._socket.settimeout(interval_s or None)
        if hasattr(select, "poll"):
            self._poll = select.poll()
            self._poll.register(self._socket, select.POLLIN)

    def check_open(self) -> None:
        """Check before sending whether the node has closed the connection.

        Raises:
            OperationalError: it has (08006).
        """
        try:
            if self._given_up or (
                (_is_ready(self._socket) if self._poll is None else self._poll.poll(0))
                and not (self._socket.recv(1, socket.MSG_PEEK) if self._tls is None else self._decrypt(self._tls))
            ):
                raise self._lost(None)
        except OSError as error:
            raise self._lost(error) from error

    def send(self, message: list[Any]) -> None:
        """Send one message; threads may call it at the same time.

        Raises:
            OperationalError: the connection is lost (08006), or the message is longer than the server takes (54000).
        """
        data = messages.encode(message, self.limit)
        with self._sending:
            sent: list[int] = []
            if self._tls is not None:  # an encrypted request counts as begun: no record may be skipped
                data, sent = self._encrypt(data), [0]
            if type(message[0]) is int:  # a request: others go while it is under way
                self._leaving = message[0], data, sent
            self._send(data, sent)
        # This test follows the release of the lock, because `urge` does not wait for it.
        if self._urgent is not self._last_urgent:
            with self._sending:
                self._send_urgent(may_wait=True)

    def finish(self, request_id: int) -> bool:
        """After Ctrl-C, finish a partly sent request. Return whether the request was sent.

        Raises:
            OperationalError: the connection is lost.
        """
        if self._leaving is None or self._leaving[0] != request_id:
            return False
        _, data, sent = self._leaving
        if sent and sum(sent) < len(data):
            with self._sending:
                self._send(data, sent)
        return bool(sent)

    def _send(self, data: bytes, sent: list[int]) -> None:
        """Send what is left of it; `sent` has how many bytes went each time."""
        waited_s = 0.0
        while True:
            rest = memoryview(data)[sum(sent) :] if sent else data
            try:
                sent += map(self._socket.send, (rest,))  # one step of the interpreter: Ctrl-C cannot lose the count
                if sent[-1] == len(rest):
                    return
                waited_s = 0.0
            except TimeoutError as error:
                waited_s += self._interval_s
                if waited_s >= self._limit_s:
                    raise self._silent(waited_s) from error
            except OSError as error:
                raise self._lost(error) from error

    def urge(self, request_id: int, message: list[Any], silence_limit_s: float) -> None:
        """Send a message and a ping after a request. This never waits, so it is safe in an event loop.

        If the socket is busy or full, or the request has not left yet, the current or next `send` delivers them.

        Repeated calls abandon the connection after `silence_limit_s` of silence. The thread that waits for the reply
        gets the error.
        """
        now, since = monotonic(), self._urged_at
        if since is None:
            self._urged_at = now
        elif now > since + silence_limit_s:
            self._given_up = f"no response for {silence_limit_s:g} s"
            self.close()
            return
        self._urgent = request_id, message
        if self._sending.acquire(blocking=False):
            try:
                self._send_urgent(may_wait=False)
            finally:
                self._sending.release()

    def _send_urgent(self, *, may_wait: bool) -> None:
        """Send the pending message of `urge`, or drop it if its request has ended. The caller holds `_sending`."""
        urgent, leaving = self._urgent, self._leaving
        if urgent is None or urgent is self._last_urgent or leaving is None:
            return
        (request_id, message), (current_id, data, sent) = urgent, leaving
        if request_id < current_id:
            self._last_urgent = urgent
        elif request_id == current_id and sum(sent) == len(data):
            with contextlib.suppress(OSError, ValueError, OperationalError):  # `receive` reports a lost connection.
                if may_wait or _is_ready(self._socket, to_write=True):
                    self._last_urgent = urgent
                    self._send(self._encrypt(messages.encode(message, self.limit) + _PING), [])

    def receive(self, request_id: int = 0) -> Any:
        """Wait for a reply or the first message. It is kept until `forget` or a later request, so the call can be
        repeated after Ctrl-C. A compact reply is a tuple, and any other message is a list.

        Raises:
            OperationalError: the connection is lost (08006).
            ProtocolError: what came is no message.
        """
        buffer = self._buffer
        while True:
            while len(buffer) < 4:
                self._recv()
            (length,) = LENGTH.unpack_from(buffer)
            if length > self.limit:
                raise messages.too_long(length, self.limit)
            end = self._kept_bytes = 4 + length
            while len(buffer) < end:
                self._recv()
            if request_id and length and buffer[4] == COMPACT:
                message = codec.unpack(buffer[4:end], None, False)
            else:
                message = messages.decode(buffer[4:end])
            if message[0] >= request_id if type(message[0]) is int else message != messages.ALIVE:
                return message
            del buffer[:end]

    def take(self) -> list[Any]:
        """Wait for the next message of the connection phase, and remove it. Errors are those of `receive`."""
        message: list[Any] = self.receive()
        self.forget()
        return message

    def forget(self) -> None:
        """Release the message that `receive` has just returned."""
        del self._buffer[: self._kept_bytes]
        self._leaving = None

    def _recv(self) -> None:
        waited_s, before = 0.0, len(self._buffer)
        while True:
            try:
                if self._tls is None:
                    next(self._reads)
                    count = len(self._buffer) - before
                else:
                    count = self._decrypt(self._tls)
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
                self._urged_at = None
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
        """Close this process's descriptor without shutting down the shared socket."""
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
