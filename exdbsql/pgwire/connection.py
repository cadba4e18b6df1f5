"""Serves one connection after its login: groups its messages into requests for :mod:`exdbsql.server.scheduler`."""

import asyncio
import logging
import secrets
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final

from exdbsql.pgwire import backend
from exdbsql.pgwire.frontend import EXECUTE, FLUSH, FUNCTION_CALL, QUERY, SYNC, TERMINATE, MessageReader
from exdbsql.pgwire.handler import MessageHandler, Request
from exdbsql.schema.errors import Error
from exdbsql.server.scheduler import ScheduledConnection
from exdbsql.session.session import Session

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

log = logging.getLogger("exdbsql.service")

_ENDS_REQUEST: Final = frozenset({QUERY, SYNC, FLUSH, FUNCTION_CALL, TERMINATE})


class PostgresConnection(ScheduledConnection[Request]):
    """One client connection. Runs in the event loop's thread."""

    _handler: MessageHandler

    def __init__(self, service: "SqlService", session: Session) -> None:
        super().__init__(service)
        self._reader = MessageReader(service.frame_limit)
        self._handler = MessageHandler(session)
        self._cancel_key = session.notifications.pid.to_bytes(4) + secrets.token_bytes(4)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Complete the startup."""
        super().connection_made(transport)
        self._transport.write(self._handler.greeting(self._cancel_key))
        self._handler.session.notifications.on_arrival = partial(self._service.in_loop, self._send_notifications)

    def connection_lost(self, error: Exception | None) -> None:
        """Stop the notifications, and end the session."""
        self._handler.session.notifications.on_arrival = None
        super().connection_lost(error)

    def resume_writing(self) -> None:
        """Continue with requests and notifications."""
        super().resume_writing()
        self._send_notifications()

    def _send_notifications(self) -> None:
        """Send one batch if the connection is idle, and schedule the next."""
        if self._is_running or self._queue or self._is_closing or not self._may_write:
            return
        if data := self._handler.notifications():
            self._write(data)
            self._service.in_loop(self._send_notifications)
        if self._handler.has_ended:
            self._is_closing = True
            self._transport.close()

    def data_received(self, data: bytes) -> None:
        """Submit the complete messages. A malformed one ends the connection."""
        if self._is_closing:
            return
        request: Request = deque()
        previous = SYNC
        try:
            for message in self._reader.feed(data):
                kind = message[0]
                if previous == EXECUTE and kind != SYNC:
                    self._queue.append(request)
                    request = deque()
                request.append(message)
                if kind in _ENDS_REQUEST:
                    self._queue.append(request)
                    request = deque()
                previous = kind
        except Error as error:
            log.info("closing a client connection: %s", error.message)
            self._run_next()
            self._terminate(error)
            return
        if request:
            self._queue.append(request)
        self._run_next()

    def cancel_with(self, key: bytes) -> None:
        """Apply a CancelRequest if it has this connection's key. An idle connection is not affected."""
        if not secrets.compare_digest(key, self._cancel_key):
            return
        if self._running is not None:
            self.cancel(lambda request: request is self._running)
        elif self._handler.session.copying is not None:
            self._handler.session.cancel()
        elif self._queue:
            self._handler.cancel_rest(self._queue[0])

    def _finished(self, reply: bytes) -> None:
        """Queue what remains of the request, so that its output follows the client's pace."""
        rest = self._running
        if self._handler.has_ended:
            self._is_closing = True
        elif rest and not self._is_closing:
            if self._is_cancelled:
                self._handler.cancel_rest(rest)
            self._queue.appendleft(rest)
        super()._finished(reply)
        if self._handler.has_ended and not self._is_running:
            self._transport.close()
        elif self._handler.session.notifications.has_news:
            self._send_notifications()

    def _refuse(self, error: Error) -> None:
        if not self._is_closing:
            self._write(backend.error_response(error, "FATAL", self._handler.encoding))
        self._is_closing = True
        self._transport.close()

    def _refuse_queue(self, error: Error) -> None:
        """At shutdown, one fatal error answers all remaining requests."""
        self._queue.clear()
        self._refuse(error)
