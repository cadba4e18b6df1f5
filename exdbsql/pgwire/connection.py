"""Serves one connection after its login: passes its bytes to the handler, and delivers notifications."""

import asyncio
import secrets
from functools import partial
from typing import Final

from exdbsql.pgwire import backend
from exdbsql.pgwire.handler import MessageHandler
from exdbsql.pgwire.output import Output
from exdbsql.scheduling.scheduler import BaseService, ScheduledConnection
from exdbsql.schema.errors import Error
from exdbsql.session.session import Session

_JOINED_BYTES: Final = 64 * 1024


class PostgresConnection(ScheduledConnection[bytes]):
    """One client connection. Runs in the event loop's thread."""

    _handler: MessageHandler

    def __init__(self, service: BaseService, session: Session, frame_limit: int) -> None:
        super().__init__(service, session)
        self._output = Output(session, self._send_part)
        self._handler = MessageHandler(self._executor, self._output, frame_limit)
        self._cancel_key = session.pid.to_bytes(4) + secrets.token_bytes(4)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Complete the startup."""
        super().connection_made(transport)
        self._write(self._output.greeting(self._cancel_key))
        self._session.notifications.on_arrival = partial(self._service.in_loop, self._send_notifications)
        self._session.on_cancel_request = partial(self._service.in_loop, self._cancel_with)

    def connection_lost(self, error: Exception | None) -> None:
        """Stop the notifications, and end the session."""
        self._session.notifications.on_arrival = self._session.on_cancel_request = self._when_idle = None
        super().connection_lost(error)

    data_received = ScheduledConnection._submit

    def _enqueue(self, data: bytes) -> None:
        """Join small packets, so that the handler sees the statements of a pipeline together."""
        if self._queue and len(self._queue[-1]) + len(data) <= _JOINED_BYTES:
            self._queue[-1] += data
        else:
            self._queue.append(data)

    def resume_writing(self) -> None:
        """Continue with messages and notifications."""
        super().resume_writing()
        self._send_notifications()

    def _send_notifications(self) -> None:
        """Send one batch if the connection is idle, and schedule the next."""
        self._when_idle = self._send_notifications if self._session.notifications.has_news else None
        if self._is_running or self._queue or not self._may_serve:
            return
        if data := self._handler.notifications():
            self._write(data)
            self._service.in_loop(self._send_notifications)
        if self._handler.has_ended:
            self._close()

    def _cancel_with(self, key: bytes) -> None:
        """Apply a CancelRequest if it has this connection's key. An idle connection is not affected."""
        if not secrets.compare_digest(key, self._cancel_key):
            return
        if self._running is not None:
            self._cancel(self._executor.request)
        elif self._session.copying is not None:
            self._session.cancel()

    _length_of = staticmethod(len)

    def _is_within_message(self) -> bool:
        return self._handler.is_within_message

    def _refuse(self, error: Error) -> None:
        if not self._is_closing:
            self._write(backend.error_response(error, "FATAL", self._output.encoding))
        self._close()

    def _refuse_queue(self, error: Error) -> None:
        """One fatal error answers all remaining messages."""
        self._queue.clear()
        self._refuse(error)
