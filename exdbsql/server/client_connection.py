"""Serves one client connection: reads its socket and schedules its requests.

1. Requests run in order, one at a time. Reading pauses if the client sends too fast, and replies pause if it does not
   read. Other clients are unaffected.
2. ``cancel`` and ``ping`` are handled on arrival.
3. A protocol violation is reported and closes the connection. A handshake timeout also closes it.
4. Losing the connection cancels its statement and rolls back its transaction. TCP keepalive detects an unreachable
   client within a minute.
5. Shutdown cancels the running request and rejects further requests for `GOODBYE_S`. Closing immediately would leave
   the outcome of a commit in transit unknown to the client.
"""

import asyncio
import logging
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from exdbsql.protocol import messages
from exdbsql.protocol.messages import FrameReader
from exdbsql.protocol.wire_socket import notice_vanished
from exdbsql.replication import commit_ids
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.server.request_handler import RequestHandler

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

log = logging.getLogger("exdbsql.service")

HANDSHAKE_TIMEOUT_S: Final = 10.0
QUEUE_LIMIT: Final = 64
GOODBYE_S: Final = 0.1
"""So long a client may be silent before its connection is closed, when the service ends."""
CANCEL_AGAIN_S: Final = 0.05
"""How often a request that is cancelled is told so, in s."""

SHARE: Final = 16
"""Requests of one client that the loop begins before it is the others' turn."""
_ALIVE: Final = messages.encode(messages.ALIVE)


class ClientConnection(asyncio.Protocol):
    """One client connection. Runs in the event loop's thread."""

    def __init__(self, service: "SqlService") -> None:
        self._service = service
        self._reader = FrameReader()
        self._queue: deque[tuple[int, str, list[Any]]] = deque()
        self._running = 0
        self._cancelled = -1
        self._is_running = self._is_beginning = False
        self._share = SHARE
        self._may_write = self._may_read = True
        self._is_closing = False
        self._farewell: Error | None = None
        self._server_session: RequestHandler | None = None
        self._transport: asyncio.Transport | None = None
        self._cancel_again: asyncio.TimerHandle | None = None
        self._timer: asyncio.TimerHandle | None = None

    # --- the socket --------------------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """A client has connected."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        connected = transport.get_extra_info("socket")
        notice_vanished(connected)
        refusal = self._service.refusal(connected)
        if refusal is not None:
            self._refuse(refusal)
            return
        self._service.links.add(self)
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT_S, transport.abort)

    def data_received(self, data: bytes) -> None:
        """Bytes from the client."""
        if self._is_closing:
            return
        self._share = self._share and SHARE
        try:
            for message in self._reader.feed(data):
                self._take(message)
        except Error as error:
            log.info("closing a client connection: %s", error.message)
            self._refuse(error)

    def pause_writing(self) -> None:
        """The client does not read: hold back its next reply."""
        self._may_write = False

    def resume_writing(self) -> None:
        """The client reads again."""
        self._may_write = True
        self._run_next()

    def connection_lost(self, error: Exception | None) -> None:
        """The client is gone."""
        self._is_closing = True
        self._queue.clear()
        if self._timer is not None:
            self._timer.cancel()
        if self._server_session is None:
            self._service.links.discard(self)
            return
        self._cancel_running()
        if not self._is_running:
            self._end_session()

    def _end_session(self) -> None:
        self._is_running = True
        self._service.run_later(self._close_session, may_wait=False)

    def _close_session(self) -> None:
        """In the pool."""
        assert self._server_session is not None
        try:
            self._server_session.close()
        finally:
            self._service.in_loop(self._service.links.discard, self)

    def _refuse(self, error: Error) -> None:
        """Say why, and close."""
        assert self._transport is not None
        self._is_closing = True
        self._transport.write(messages.encode(messages.refused(error)))
        self._transport.close()

    def end(self, error: Error) -> None:
        """The service ends: stop what runs, answer what waits, close. See rule 5."""
        if self._server_session is None:
            self._refuse(error)
            return
        self._farewell = self._server_session.ending = error
        self._cancel_running()
        if not self._is_running:
            self._say_goodbye(error)

    def _say_goodbye(self, error: Error) -> None:
        """Nothing runs any more."""
        assert self._transport is not None
        self._refuse_queue(error)
        asyncio.get_running_loop().call_later(GOODBYE_S, self._transport.close)

    def cut_off(self) -> None:
        """Drop the connection after the shutdown timeout, for example while a commit has no outcome."""
        if self._transport is not None:
            self._transport.abort()

    def let_go(self) -> None:
        """Clean up after the event loop and the pool have stopped."""
        if self._server_session is not None:
            self._server_session.close()

    # --- requests ----------------------------------------------------------------------------------------------------

    def _take(self, message: list[Any]) -> None:
        if self._server_session is None:
            self._shake_hands(message)
            return
        if message == messages.PING:
            if self._may_write:  # else there is enough on its way to show that somebody is there
                self._write(_ALIVE)
            return
        request_id, operation, arguments = messages.check_request(message)
        if operation == "cancel":
            self._cancel(arguments[0])
        elif operation == "bye":
            assert self._transport is not None
            self._transport.close()
        else:
            self._queue.append((request_id, operation, arguments))
            if len(self._queue) >= QUEUE_LIMIT and self._transport is not None:
                self._may_read = False
                self._transport.pause_reading()
            self._run_next()

    def _shake_hands(self, message: list[Any]) -> None:
        asked = messages.check_hello(message)
        service, database = self._service, self._service.database
        if asked.get("database") not in (None, database.name):
            raise OperationalError(
                f'database "{asked["database"]}" does not exist',
                sqlstate="3D000",
                hint=f"this node serves database {database.name}",
            )
        session = database.open_session()
        session.may_use_files = service.server_files
        names = None if database.replication is None else commit_ids.new_session()
        self._server_session = RequestHandler(session, service.frame_limit, names, database.replication)
        self._reader.limit = service.frame_limit
        if self._timer is not None:
            self._timer.cancel()
        assert self._transport is not None
        self._transport.write(messages.encode(messages.welcome({**service.greeting(), "names": names})))

    def _cancel(self, request_id: int) -> None:
        """Rule 2: the running request is stopped, a waiting one is not begun."""
        assert self._server_session is not None
        if self._is_running and request_id == self._running:
            self._cancelled = request_id
            self._cancel_running()
            return
        for request in self._queue:
            if request[0] == request_id:
                self._queue.remove(request)
                self._write(self._server_session.refuse(request_id, _cancelled()))
                return

    def _cancel_running(self) -> None:
        """Again and again until the request is over: a statement does not hear it while it is about to begin, or between its plan and its run."""
        assert self._server_session is not None
        self._stop_cancelling()
        if self._is_running and self in self._service.links:
            self._cancel_again = asyncio.get_running_loop().call_later(CANCEL_AGAIN_S, self._cancel_running)
        self._server_session.session.cancel()

    def _stop_cancelling(self) -> None:
        if self._cancel_again is not None:
            self._cancel_again.cancel()
            self._cancel_again = None

    def _refuse_queue(self, error: Error) -> None:
        assert self._server_session is not None
        while self._queue:
            self._write(self._server_session.refuse(self._queue.popleft()[0], error))

    def _run_next(self) -> None:
        """Begin what waits, until something does not end at once. What ends at once calls this within its end: the next begins here."""
        if self._is_beginning:
            return
        if self._farewell is not None and not self._is_running:
            self._refuse_queue(self._farewell)
        self._is_beginning = True
        try:
            while self._share and not self._is_running and self._queue and self._may_write and not self._is_closing:
                self._share -= 1
                if not self._share:
                    asyncio.get_running_loop().call_soon(self._have_next_share)
                self._begin(self._queue.popleft())
        finally:
            self._is_beginning = False
        if not self._may_read and len(self._queue) <= QUEUE_LIMIT // 2 and self._transport is not None:
            self._may_read = True
            self._transport.resume_reading()

    def _have_next_share(self) -> None:
        self._share = SHARE
        self._run_next()

    def _begin(self, request: tuple[int, str, list[Any]]) -> None:
        self._running = request[0]
        self._is_running = True
        self._carry_out(request)

    def _carry_out(self, request: tuple[int, str, list[Any]]) -> None:
        """Here, or in the pool."""
        service, session = self._service, self._server_session
        assert session is not None
        if service.fibers is not None and session.is_short(request[1], request[2]):
            service.fibers.begin(lambda: self._work(request), self._finished_here)
        else:
            service.run_later(
                lambda: service.in_loop(self._finished, self._work(request)), may_wait=request[1] == "call"
            )

    def _work(self, request: tuple[int, str, list[Any]]) -> bytes:
        """In the pool, or in a fiber: the reply to one request."""
        assert self._server_session is not None
        try:
            # While it waited for a thread it was cancelled, or the client was lost; who is lost asks another node what became of a commit.
            if self._cancelled == request[0] or (
                self._is_closing and not request[1].endswith(("commit", messages.NAMED))
            ):
                if request[1] != "next":  # that is no statement
                    self._server_session.session.block.fail()
                raise _cancelled()
            return self._server_session.reply(*request)
        except Error as error:  # that, or the reply itself is too long
            return self._server_session.refuse(request[0], error)

    def _finished_here(self, reply: bytes | None, error: BaseException | None) -> None:
        """In the loop: a fiber has ended. An error is none of the database's: the loop ends, or a bug."""
        if error is not None:
            self._is_running = False
            self._stop_cancelling()
            if self._transport is not None:
                self._transport.abort()
            raise error
        assert reply is not None
        self._finished(reply)

    def _finished(self, reply: bytes) -> None:
        self._is_running = False
        self._stop_cancelling()
        assert self._transport is not None
        if self._transport.is_closing():
            self._end_session()
            return
        self._write(reply)
        if self._farewell is not None:
            self._say_goodbye(self._farewell)
        else:
            self._run_next()

    def _write(self, data: bytes) -> None:
        assert self._transport is not None
        if not self._transport.is_closing():
            self._transport.write(data)


def _cancelled() -> Error:
    return OperationalError("the statement was cancelled before it began", sqlstate=states.QUERY_CANCELED)
