"""Serves the input of one connection in a fiber, independently of the wire protocol.

1. Input is handled in order. Reading pauses if the client sends too fast, and the fiber pauses if the client does not
   read. Other clients are unaffected.
2. Losing the connection cancels its statement and rolls back its transaction.
3. Shutdown cancels the running request and rejects further requests for `GOODBYE_S`. Closing immediately would leave
   the outcome of a commit in transit unknown to the client.

A protocol subclasses :class:`ScheduledConnection`. Its constructor sets `_handler`. It passes its input to `_submit`,
or appends it to `_queue` and then calls `_run_next`. The input is opaque to this module, and replies are bytes. The
handler passes long work to the pool through the connection's :class:`~exdbsql.scheduling.executors.Executor`.
"""

import asyncio
import logging
import os
import select
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from functools import partial
from time import monotonic
from typing import Any, Final, Protocol

from exdbsql.auth.tls_transport import TlsTransport
from exdbsql.cluster.threads.event_loop import EventLoop
from exdbsql.cluster.threads.fibers import Fibers
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.commands.configuration.setting_definitions import milliseconds
from exdbsql.commands.configuration.settings import Values
from exdbsql.common.interface import IDLE
from exdbsql.database.database import Database
from exdbsql.engine.disk.cold_reads import delegate_cold_reads
from exdbsql.scheduling.disk_waits import DiskWaits
from exdbsql.scheduling.executors import SHARE, Executor, Pools
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.session.session import Client, Session

QUEUE_LIMIT: Final = 64
QUEUE_BYTES: Final = 512 * 1024
GOODBYE_S: Final = 0.1
TERMINATE_S: Final = 2.0
CANCEL_AGAIN_S: Final = 0.05

log = logging.getLogger("exdbsql.service")

_IDLE_SETTING: Final = "idle_in_transaction_session_timeout"


class Handler[Input](Protocol):
    """Executes the requests of one protocol in a session.

    Attributes:
        has_ended: whether the connection must close after the last reply.
    """

    session: Session
    has_ended: bool

    def reply(self, received: Input, /) -> bytes:
        """Execute the input and return its reply. This runs in a fiber of the event loop."""

    def outlives_client(self, received: Input, /) -> bool:
        """Whether a dispatched request runs even if the client is lost, which may then ask for its outcome."""

    def close(self) -> None:
        """Roll back and close the session."""


class BaseService:
    """The event loop and the thread pools of a served database, and its open connections (`links`)."""

    def __init__(self, database: Database, pools: Pools) -> None:
        self.database, self.pools = database, pools
        self.links: set[ScheduledConnection[Any]] = set()
        self.loop = EventLoop()
        self.selector = self.loop.selector
        self.fibers = Fibers(self.loop)
        self.in_loop(delegate_cold_reads, DiskWaits(database, pools.calls, self.selector).run)

    def in_loop(self, callback: Callable[..., None], *arguments: Any) -> None:
        """Schedule a function on the event loop from any thread."""
        self.selector.post(partial(callback, *arguments))


class ScheduledConnection[Input](asyncio.Protocol, ABC):
    """A client connection of any protocol. Methods run in the event loop's thread unless they state otherwise."""

    _transport: asyncio.Transport
    _handler: Handler[Input]

    def __init__(self, service: BaseService, session: Session) -> None:
        self._service, self._fibers = service, service.fibers
        self._session, self._executor = session, Executor(session, service.database, service.pools)
        self._descriptor, self._reservation = -1, session.reservation
        self._queue: deque[Input] = deque()
        self._running: Input | None = None
        self._is_running = self._is_closing = self._is_lost = self._is_plain = self._writes_directly = False
        self._may_write = self._may_read = self._may_serve = True
        self._when_idle: Callable[[], None] | None = None
        self._drained: Call | None = None
        self._farewell: Error | None = None
        self._cancel_again: asyncio.TimerHandle | None = None
        self._idle_timeout = _IdleTimeout(session, self._terminate)
        self._served_at = monotonic()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the connection with the service."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._service.links.add(self)
        disconnect = partial(self._service.in_loop, self._end_by_command)
        self._session.timer.time_all()
        tls = transport.get_extra_info("ssl_object")
        cipher = tls and (tls.cipher()[0], tls.version(), tls.cipher()[2])
        peer, own = map(transport.get_extra_info, ("peername", "sockname"))
        self._session.client = Client(peer, disconnect, self._cancel_by_command, cipher, own)
        self._descriptor = transport.get_extra_info("socket").fileno()
        receiver = transport if isinstance(transport, TlsTransport) else self
        self._is_plain = receiver is self and os.name == "posix"
        self._service.selector.readers[self._descriptor] = receiver.data_received, transport

    @abstractmethod
    def _refuse(self, error: Error) -> None:
        """Report a fatal error and close the connection."""

    @abstractmethod
    def _refuse_queue(self, error: Error) -> None:
        """Answer the queued input with the error of a shutdown."""

    @abstractmethod
    def _length_of(self, data: Input, /) -> int:
        """The bytes of one input."""

    @abstractmethod
    def _is_within_message(self) -> bool:
        """Whether only a part of the last message has arrived."""

    # --- output ------------------------------------------------------------------------------------------------------

    def _write(self, data: bytes) -> None:
        """Write to the socket. The transport gets what the socket does not take, and all output until it has sent that."""
        if self._writes_directly:
            try:
                sent = os.write(self._descriptor, data)
            except OSError:  # the transport tries again, and handles the error
                sent = 0
            if sent == len(data):
                return
            data = data[sent:]
        transport = self._transport
        if transport.is_closing():
            self._writes_directly = False
        else:
            transport.write(data)
            self._writes_directly = self._is_plain and not (transport.get_write_buffer_size() or transport.is_closing())

    def _send_part(self, data: bytes) -> None:
        """Send a part of a reply, and suspend the fiber while the client does not read.

        Raises:
            Error: the connection ends.
        """
        self._write(data)
        executor = self._executor
        if not self._may_write and executor.ending is None:
            self._drained = Call()
            self._drained.wait()
        if executor.ending is not None:
            raise executor.ending

    def pause_writing(self) -> None:
        """Produce no output while the client does not read."""
        self._may_write = self._may_serve = False

    def resume_writing(self) -> None:
        """Continue after `pause_writing`."""
        self._may_write, self._may_serve = True, not self._is_closing and self._farewell is None
        self._served_at = monotonic()
        self._wake_sender()
        self._run_next()

    def _wake_sender(self) -> None:
        drained, self._drained = self._drained, None
        if drained is not None:
            drained.settle(None)

    # --- scheduling --------------------------------------------------------------------------------------------------

    def _submit(self, data: Input) -> None:
        """Have input answered after all earlier input."""
        if self._may_serve and not self._is_running:
            self._fibers.begin(self._serve, data)
        elif not self._is_closing:
            self._enqueue(data)
            self._run_next()

    def _enqueue(self, data: Input) -> None:
        self._queue.append(data)

    def _run_next(self) -> None:
        """Start a fiber for the queued input, unless the connection has one."""
        if not self._is_running:
            if self._farewell is not None:
                self._refuse_queue(self._farewell)
            elif self._queue and self._may_serve:
                received = self._queue.popleft()
                self._read_if_room()
                self._fibers.begin(self._serve, received)
            else:
                self._read_if_room()
        if self._queue and self._is_queue_above(1):
            self._may_read = False
            self._transport.pause_reading()

    def _read_if_room(self) -> None:
        if not self._may_read and not self._is_queue_above(0.5):
            self._may_read = True
            self._transport.resume_reading()

    def _is_queue_above(self, share: float) -> bool:
        return len(self._queue) >= QUEUE_LIMIT * share or sum(map(self._length_of, self._queue)) >= QUEUE_BYTES * share

    def _serve(self, received: Input) -> None:
        """Answer the input in this fiber, and then what has been queued."""
        executor, idle_timeout = self._executor, self._idle_timeout
        self._is_running, executor.share = True, SHARE
        try:
            while True:
                if idle_timeout.timer is not None:
                    idle_timeout.stop()
                self._running = received
                if reply := self._handler.reply(received):
                    self._write(reply)
                executor.request += 1
                if self._handler.has_ended:
                    self._close()
                if idle_timeout.unlimited_for is not self._session.settings.values and not self._is_lost:
                    idle_timeout.start()
                if not (self._queue and self._may_serve):
                    break
                received = self._queue.popleft()
                self._read_if_room()  # A cancel or a ping must get through while this input runs.
        except Exception:  # an internal error, which the fiber logs
            self.cut_off()
            self._running, self._is_running = None, False
            self._after_serving()
            raise
        self._running, self._is_running, self._served_at = None, False, monotonic()
        if self._reservation.size:
            self._after_large_input()
        if not (self._may_serve and self._may_read) or self._when_idle is not None:
            self._after_serving()

    def _after_large_input(self) -> None:
        if self._is_within_message():
            self._reservation.suspend()
        else:
            self._reservation.release()

    def _after_serving(self) -> None:
        """Do what had to wait until the connection's fiber has no more work."""
        if self._is_lost:
            self._end_session()
        elif self._farewell is not None:
            self._say_goodbye(self._farewell)
        else:
            self._read_if_room()
            if self._when_idle is not None:
                self._when_idle()

    # --- cancellation ------------------------------------------------------------------------------------------------

    def _cancel(self, request: int) -> None:
        """Fail a request with 57014 if it still runs. `request` is a value of `Executor.request`."""
        if self._running is not None and self._executor.request == request:
            self._executor.cancelled = request
            self._interrupt()

    def _cancel_by_command(self) -> None:
        """``pg_cancel_backend``, in the thread of its caller. The event loop repeats it for the same request."""
        if self._running is not None:
            self._service.in_loop(self._cancel, self._executor.request)
        self._session.cancel()

    def _interrupt(self) -> None:
        """Cancel repeatedly until the request ends, because the session ignores it between two statements."""
        if self._cancel_again is not None:
            self._cancel_again.cancel()
            self._cancel_again = None
        executor = self._executor
        if executor.cancelled == executor.request or executor.ending is not None:
            if self._running is not None and self in self._service.links:
                self._cancel_again = asyncio.get_running_loop().call_later(CANCEL_AGAIN_S, self._interrupt)
            self._session.cancel()

    # --- closing -----------------------------------------------------------------------------------------------------

    def connection_lost(self, error: Exception | None) -> None:
        """Cancel the running request, and close the session after it."""
        self._is_closing = self._is_lost = True
        self._may_serve = self._writes_directly = False
        self._queue.clear()
        self._idle_timeout.stop()
        self._service.selector.readers.pop(self._descriptor, None)
        executor = self._executor
        executor.ending = executor.ending or OperationalError(
            "connection to client lost", sqlstate=states.CONNECTION_FAILURE
        )
        if self._running is not None and not self._handler.outlives_client(self._running):
            executor.cancelled = executor.request
        self._interrupt()
        self._wake_sender()
        if not self._is_running:
            self._end_session()

    def _close(self) -> None:
        """Take no more input, and close when the output has been sent."""
        self._is_closing = True
        self._may_serve = self._writes_directly = False
        self._transport.close()

    def _terminate(self, error: Error) -> None:
        """Report a fatal error, and close without waiting for the client to read."""
        self._refuse(error)
        self.cut_off()

    def _end_session(self) -> None:
        self._is_running = True
        self._service.pools.run_later(self._close_session, may_wait=False)

    def _close_session(self) -> None:
        """Runs in a pool thread."""
        try:
            self.let_go()
        finally:
            self._service.in_loop(self._service.links.discard, self)

    def end(self, error: Error) -> None:
        """Begin the shutdown (rule 3)."""
        self._farewell = self._executor.ending = error
        self._may_serve = False
        self._interrupt()
        self._wake_sender()
        if not self._is_running:
            self._say_goodbye(error)

    def end_if_idle(self, error: Error, idle_s: float) -> None:
        """Call `end` if the client has had no work for `idle_s`. With 0, also try after the running request."""
        if self._farewell is not None or self._is_closing:
            return
        if self._awaits_events():
            self.end(error)
        elif self._has_work():
            if not idle_s and self._when_idle is None:
                self._when_idle = partial(self.end_if_idle, error, idle_s)
        elif monotonic() >= self._served_at + idle_s:
            self.end(error)

    def _has_work(self) -> bool:
        """Whether a request, a transaction, a COPY or a result is unfinished, or an advisory lock guards other work."""
        if (
            self._is_running
            or self._queue
            or not self._may_write
            or self._is_within_message()
            or self._has_unread_input()
        ):
            return True
        session = self._session
        return session.state != "idle" or bool(session.block.cursors or session.coordination.advisory)

    def _has_unread_input(self) -> bool:
        """After a stall, the loop runs its posted calls before it reads the sockets."""
        poll = select.poll()
        poll.register(self._descriptor, select.POLLIN)
        return bool(poll.poll(0))

    def _awaits_events(self) -> bool:
        """Whether the running request only waits for what other sessions commit, and so need never end."""
        return False

    def _end_by_command(self, error: Error) -> None:
        """``pg_terminate_backend``, or the loss of a lock or a snapshot. A client that does not read is cut off."""
        if self not in self._service.links:
            return
        if not self._is_running and error.sqlstate == states.SNAPSHOT_TOO_OLD:  # An idle client learns the cause.
            self._terminate(error)
        else:
            self.end(error)
            asyncio.get_running_loop().call_later(TERMINATE_S, self.cut_off)

    def _say_goodbye(self, error: Error) -> None:
        self._refuse_queue(error)
        asyncio.get_running_loop().call_later(GOODBYE_S, self._close)

    def cut_off(self) -> None:
        """Drop the connection after the shutdown timeout, for example while a commit has no outcome."""
        self._is_closing = True
        self._may_serve = self._writes_directly = False
        if not self._is_lost:  # asyncio cannot abort a transport that has closed after it drained its buffer
            self._transport.abort()

    @property
    def running_request(self) -> int | None:
        """The number of the request that is being served."""
        return None if self._running is None else self._executor.request

    def let_go(self) -> None:
        """Close the session. This needs neither the event loop nor the pool."""
        self._handler.close()


class _IdleTimeout:
    """Enforces `idle_in_transaction_session_timeout` for one connection, in the event loop.

    It calls `terminate` if a transaction stays open for too long between `start` and `stop`.

    Attributes:
        unlimited_for: settings that have no timeout. `start` has no effect while they apply.
    """

    def __init__(self, session: Session, terminate: Callable[[Error], None]) -> None:
        self._session, self._terminate = session, terminate
        self._settings: Values | None = None
        self._limit_s = 0.0
        self.unlimited_for: Values | None = None
        self.timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Call when a request has ended. A session in the middle of a COPY is not idle."""
        session = self._session
        if session.settings.values is not self._settings:
            self._settings = session.settings.values
            self._limit_s = milliseconds(session.settings.get(_IDLE_SETTING)) / 1000
            self.unlimited_for = None if self._limit_s else self._settings
        if self._limit_s and session.transaction_state != IDLE and session.copying is None:
            self.timer = asyncio.get_running_loop().call_later(self._limit_s, self._expire)

    def stop(self) -> None:
        """Call when a request begins, or the connection ends."""
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None

    def _expire(self) -> None:
        message = "terminating connection due to idle-in-transaction timeout"
        log.warning(message)
        hint = f"The transaction was rolled back. End transactions sooner, or raise {_IDLE_SETTING}."
        self._terminate(OperationalError(message, sqlstate="25P03", hint=hint))
