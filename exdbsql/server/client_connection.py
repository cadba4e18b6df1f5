"""Serves one connection of the native protocol after its login.

1. ``cancel`` and ``ping`` are handled on arrival.
2. A protocol violation is reported and closes the connection.
3. TCP keepalive detects an unreachable client within a minute.
"""

import asyncio
import logging
from typing import Any, Final

from exdbsql.protocol import messages
from exdbsql.protocol.messages import FrameReader
from exdbsql.replication import commit_ids
from exdbsql.scheduling.scheduler import BaseService, ScheduledConnection
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.sqlstate import CANNOT_CONNECT_NOW
from exdbsql.schema.threads.cancellation import StatementCancelled
from exdbsql.server.request_handler import ADMIT, Request, RequestHandler
from exdbsql.session.session import Session

log = logging.getLogger("exdbsql.service")

_ALIVE: Final = messages.encode(messages.ALIVE)


class ClientConnection(ScheduledConnection[Request]):
    """One client connection. Runs in the event loop's thread."""

    _handler: RequestHandler

    def __init__(self, service: BaseService, session: Session, frame_limit: int, greeting: dict[str, Any]) -> None:
        super().__init__(service, session)
        self._reader = FrameReader(frame_limit, has_requests=True)
        replication = service.database.replication
        names = None if replication is None else commit_ids.new_session()
        self._welcome = {**greeting, "names": names, "database": session.database_name}
        self._handler = RequestHandler(self._executor, frame_limit, names, replication)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the welcome."""
        super().connection_made(transport)
        self._write(messages.encode(messages.welcome(self._welcome)))

    def data_received(self, data: bytes) -> None:
        """Queue the requests that the data completes."""
        if self._is_closing:
            return
        try:
            for message in self._reader.feed(data):
                if message == messages.PING:
                    if self._may_write:  # otherwise the pending output shows that the node is alive
                        self._write(_ALIVE)
                    continue
                operation = messages.check_request(message)
                if operation == "cancel":
                    self._cancel_request(message[2])
                elif operation == "bye":
                    self._run_next()
                    self._close()
                else:
                    self._queue.append((message[0], operation, message[2:], self._reader.length))
            large = self._reader.large
            if large is not None and large.error is None and not self._reservation.covers(large.needed_bytes):
                self._queue.append((-1, ADMIT, [large], len(data)))  # Reading pauses if the handler waits for memory.
            self._run_next()
        except Error as error:
            self._run_next()
            log.info("closing a client connection: %s", error.message)
            self._refuse(error)

    def _cancel_request(self, request_id: int) -> None:
        """Fail a request with 57014, whether it is running or queued."""
        self._run_next()
        if self._running is not None and self._running[0] == request_id:
            self._cancel(self._executor.request)
            return
        for position, request in enumerate(self._queue):
            if request[0] == request_id:
                del self._queue[position]
                self._write(self._handler.refuse(request, StatementCancelled.error()))
                return

    def end_if_idle(self, error: Error, idle_s: float) -> None:
        """A client that goes on with the next owner is ended at its first pause. No later request is read."""
        if not self._handler.is_attached:
            super().end_if_idle(error, idle_s)
        elif self._is_closing or self._farewell is not None or self._has_work():
            super().end_if_idle(error, 0.0)
        else:
            self._refuse(OperationalError(error.message, sqlstate=CANNOT_CONNECT_NOW, retryable=True))

    def _has_work(self) -> bool:
        if self._session.settings.before is not None:  # A SET has preceded the first statement, and awaits its commit.
            return True
        return super()._has_work() or self._handler.has_unread_results

    def _length_of(self, request: Request) -> int:
        return request[3]

    def _is_within_message(self) -> bool:
        return bool(self._reader.buffer) or self._reader.large is not None

    def _awaits_events(self) -> bool:
        match self._running:
            case (_, "call", ["notifications", *_], _):
                return not self._session.block.is_open
        return False

    def _refuse(self, error: Error) -> None:
        """Report a fatal error and close the connection."""
        self._write(messages.encode(messages.refused(error)))
        self._close()

    def _refuse_queue(self, error: Error) -> None:
        while self._queue:
            if (request := self._queue.popleft())[1] != ADMIT:
                self._write(self._handler.refuse(request, error))
