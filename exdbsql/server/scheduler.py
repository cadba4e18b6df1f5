"""Schedules and cancels the requests of one connection, independently of the wire protocol.

1. Requests run in order, one at a time. Reading pauses if the client sends too fast, and requests pause if it does not
   read. Other clients are unaffected.
2. Losing the connection cancels its statement and rolls back its transaction.
3. Shutdown cancels the running request and rejects further requests for `GOODBYE_S`. Closing immediately would leave
   the outcome of a commit in transit unknown to the client.

A protocol subclasses :class:`ScheduledConnection`. Its constructor sets `_handler`. It appends decoded requests
to `_queue` and then calls `_run_next`. Requests are opaque to the scheduler, and replies are bytes.
"""

import asyncio
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, Generic, Protocol, TypeVar, cast

from exdbsql.auth.tls_transport import TlsTransport
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.common.cancellation import StatementCancelled
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.server.executors import Executor
from exdbsql.server.idle_timeout import IdleTimeout
from exdbsql.server.time_slices import Task
from exdbsql.session.session import Session

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

Request = TypeVar("Request")
Request_contra = TypeVar("Request_contra", contravariant=True)

QUEUE_LIMIT: Final = 64
GOODBYE_S: Final = 0.1
TERMINATE_S: Final = 2.0
CANCEL_AGAIN_S: Final = 0.05
SHARE: Final = 16
"""The number of pipelined requests that one client may start before the loop serves the others."""


class Handler(Protocol[Request_contra]):
    """Executes the requests of one protocol in a session, without I/O.

    Attributes:
        ending: the error that replaces 57014 during shutdown. The scheduler sets it.
    """

    session: Session
    ending: Error | None

    def executor_for(self, request: Request_contra) -> Executor:
        """Choose where the request runs. This is called in the event loop and must not block."""

    def reply(self, request: Request_contra) -> bytes:
        """Execute the request and return its reply."""

    def refuse(self, request: Request_contra, error: Error) -> bytes:
        """Return the reply to a request that is not executed."""

    def is_statement(self, request: Request_contra) -> bool:
        """Whether cancelling the request fails the open transaction."""

    def outlives_client(self, request: Request_contra) -> bool:
        """Whether a dispatched request runs even if the client is lost, which may then ask for its outcome."""

    def close(self) -> None:
        """Roll back and close the session."""


class ScheduledConnection(asyncio.Protocol, ABC, Generic[Request]):
    """A client connection of any protocol. Methods run in the event loop's thread unless they state otherwise."""

    _transport: asyncio.Transport
    _handler: Handler[Request]
    _task: Task

    def __init__(self, service: "SqlService") -> None:
        assert service.fibers is not None
        self._service = service
        self._fibers = service.fibers
        self._descriptor = -1
        self._queue: deque[Request] = deque()
        self._running: Request | None = None
        self._is_running = self._is_serving = self._is_cancelled = self._is_closing = self._is_lost = False
        self._may_write = self._may_read = True
        self._farewell: Error | None = None
        self._cancel_again: asyncio.TimerHandle | None = None
        self._idle_timeout = IdleTimeout(self._terminate)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the connection with the service."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        session = self._handler.session
        self._task = Task(session.cancellation, is_sending=session.streams.may_pause)
        self._service.links.add(self)
        disconnect = partial(self._service.in_loop, self._end_by_command)
        session.activity.serve(transport.get_extra_info("peername"), disconnect, self._cancel_by_command)
        self._descriptor = transport.get_extra_info("socket").fileno()
        receiver = transport if isinstance(transport, TlsTransport) else self
        self._service.selector.readers[self._descriptor] = receiver.data_received, transport

    @abstractmethod
    def _refuse(self, error: Error) -> None:
        """Report a fatal error and close the connection."""

    def _write(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(data)

    # --- scheduling --------------------------------------------------------------------------------------------------

    def pause_writing(self) -> None:
        """Start no requests while the client does not read."""
        self._may_write = False

    def resume_writing(self) -> None:
        """Continue after `pause_writing`."""
        self._may_write = True
        self._run_next()

    def _run_next(self) -> None:
        """Start the queued requests, unless an earlier one is still running."""
        if not (self._is_serving or self._is_running):
            if self._farewell is not None:
                self._refuse_queue(self._farewell)
            elif self._queue or not self._may_read:
                self._fibers.begin(self._serve, SHARE, self._handler.session.cancellation)
        if self._queue and len(self._queue) >= QUEUE_LIMIT:
            self._may_read = False
            self._transport.pause_reading()

    def _serve(self, share: int) -> None:
        """Run at most `share` queued requests in this fiber."""
        queue = self._queue
        self._is_serving = True
        try:
            while queue and self._may_write and not (self._is_closing or self._is_running):
                if not share:
                    self._fibers.loop.call_soon(self._serve_again)
                    return
                share -= 1
                request = queue.popleft()
                executor = self._handler.executor_for(request)
                if self._idle_timeout.timer is not None:
                    self._idle_timeout.stop()
                self._running, self._is_running, self._is_cancelled = request, True, False
                self._finished(self._execute(request) if executor == "loop" else self._offload(request, executor))
        except (Exception, StatementCancelled):  # an internal error, which the fiber logs
            self.cut_off()
            self._finished(b"")
            raise
        self._is_serving = False
        if not self._may_read and len(queue) <= QUEUE_LIMIT // 2:
            self._may_read = True
            self._transport.resume_reading()

    def _serve_again(self) -> None:
        self._is_serving = False
        self._run_next()

    def _offload(self, request: Request, executor: Executor) -> bytes:
        """Suspend this fiber while a thread executes the request."""
        call, work = Call(), partial(self._execute, request)

        def execute() -> None:
            try:
                call.settle(work() if executor == "thread" else self._service.time_slices.run(self._task, work))
            except Exception as error:  # noqa: BLE001 - the fiber raises it
                call.settle(error)

        self._service.run_later(execute, may_wait=executor == "thread")
        call.wait()
        if isinstance(call.result, Exception):
            raise call.result
        return cast(bytes, call.result)

    def _execute(self, request: Request) -> bytes:
        """Return the reply. Runs in a fiber or a pool thread."""
        handler = self._handler
        try:
            if self._is_cancelled or (self._is_closing and not handler.outlives_client(request)):
                if handler.is_statement(request):
                    handler.session.block.fail()
                raise _cancelled()
            if handler.session.coordination.verifies:
                self._confirm_advisory_locks(request)
            return handler.reply(request)
        except Error as error:  # also a reply that is too long
            return handler.refuse(request, error)

    def _confirm_advisory_locks(self, request: Request) -> None:
        """A session must not act as the holder of a lock that it may have lost."""
        handler, locks = self._handler, self._handler.session.coordination
        locks.begin_statement()
        try:
            locks.confirm_advisory_locks()
        except Error:
            handler.ending = handler.ending or locks.ended_by
            if handler.is_statement(request):
                handler.session.block.fail()
            raise

    def _finished(self, reply: bytes) -> None:
        """Send the reply."""
        self._running, self._is_running = None, False
        if self._cancel_again is not None:
            self._stop_cancelling()
        if self._transport.is_closing():
            self._end_session()
            return
        self._transport.write(reply)
        self._idle_timeout.start(self._handler.session)
        if self._farewell is not None:
            self._say_goodbye(self._farewell)

    # --- cancellation ------------------------------------------------------------------------------------------------

    def cancel(self, matches: Callable[[Request], bool]) -> None:
        """Fail the first matching request with 57014, whether it is running or queued."""
        if self._running is not None and matches(self._running):
            self._is_cancelled = True
            self._cancel_running()
            return
        for position, request in enumerate(self._queue):
            if matches(request):
                del self._queue[position]
                self._write(self._handler.refuse(request, _cancelled()))
                return

    def _cancel_by_command(self) -> None:
        """``pg_cancel_backend``, in the thread of its caller. The event loop repeats it for the same request."""
        request = self._running

        def repeat() -> None:
            if request is not None and self._running is request:
                self._is_cancelled = True
                self._cancel_running()

        self._service.in_loop(repeat)
        self._handler.session.cancel()

    def _cancel_running(self) -> None:
        """Cancel repeatedly until the request ends, because a statement is not cancellable in all of its phases."""
        self._stop_cancelling()
        if self._is_running and self in self._service.links:
            self._cancel_again = asyncio.get_running_loop().call_later(CANCEL_AGAIN_S, self._cancel_running)
        self._handler.session.cancel()

    def _stop_cancelling(self) -> None:
        if self._cancel_again is not None:
            self._cancel_again.cancel()
            self._cancel_again = None

    # --- closing -----------------------------------------------------------------------------------------------------

    def connection_lost(self, error: Exception | None) -> None:
        """Cancel the running request, and close the session after it."""
        self._is_closing = self._is_lost = True
        self._queue.clear()
        self._idle_timeout.stop()
        self._service.selector.readers.pop(self._descriptor, None)
        self._cancel_running()
        if not self._is_running:
            self._end_session()

    def _terminate(self, error: Error) -> None:
        """Report a fatal error, and close without waiting for the client to read."""
        self._refuse(error)
        self.cut_off()

    def _end_session(self) -> None:
        self._is_running = True
        self._service.run_later(self._close_session, may_wait=False)

    def _close_session(self) -> None:
        """Runs in a pool thread."""
        try:
            self.let_go()
        finally:
            self._service.in_loop(self._service.links.discard, self)

    def end(self, error: Error) -> None:
        """Begin the shutdown (rule 3)."""
        self._farewell = self._handler.ending = error
        self._cancel_running()
        if not self._is_running:
            self._say_goodbye(error)

    def _end_by_command(self, error: Error) -> None:
        """``pg_terminate_backend``, or the loss of an advisory lock. A client that does not read is cut off."""
        if self in self._service.links:
            self.end(error)
            asyncio.get_running_loop().call_later(TERMINATE_S, self.cut_off)

    def _say_goodbye(self, error: Error) -> None:
        self._refuse_queue(error)
        asyncio.get_running_loop().call_later(GOODBYE_S, self._transport.close)

    def _refuse_queue(self, error: Error) -> None:
        while self._queue:
            self._write(self._handler.refuse(self._queue.popleft(), error))

    def cut_off(self) -> None:
        """Drop the connection after the shutdown timeout, for example while a commit has no outcome."""
        if not self._is_lost:  # asyncio cannot abort a transport that has closed after it drained its buffer
            self._transport.abort()

    def let_go(self) -> None:
        """Close the session. This needs neither the event loop nor the pool."""
        self._handler.close()


def _cancelled() -> Error:
    return OperationalError("the statement was cancelled before it began", sqlstate=states.QUERY_CANCELED)
