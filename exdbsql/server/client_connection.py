"""Serves one connection of the native protocol after its login. :mod:`.scheduler` runs its requests.

1. ``cancel`` and ``ping`` are handled on arrival.
2. A protocol violation is reported and closes the connection.
3. TCP keepalive detects an unreachable client within a minute.
"""

import asyncio
import logging
from typing import TYPE_CHECKING, Any, Final

from exdbsql.protocol import messages
from exdbsql.protocol.messages import FrameReader
from exdbsql.replication import commit_ids
from exdbsql.schema.errors import Error
from exdbsql.server.request_handler import Request, RequestHandler
from exdbsql.server.scheduler import SHARE, ScheduledConnection
from exdbsql.session.session import Session

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

log = logging.getLogger("exdbsql.service")

_ALIVE: Final = messages.encode(messages.ALIVE)


class ClientConnection(ScheduledConnection[Request]):
    """One client connection. Runs in the event loop's thread."""

    def __init__(self, service: "SqlService", session: Session) -> None:
        super().__init__(service)
        self._reader = FrameReader(service.frame_limit)
        replication = service.database.replication
        self._names = None if replication is None else commit_ids.new_session()
        self._database_name = session.database_name
        self._handler = RequestHandler(session, service.frame_limit, self._names, replication)

    # --- the socket --------------------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the welcome."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._service.links.add(self)
        transport.write(
            messages.encode(
                messages.welcome({**self._service.greeting(), "names": self._names, "database": self._database_name})
            )
        )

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

    def _refuse(self, error: Error) -> None:
        """Say why, and close."""
        assert self._transport is not None
        self._is_closing = True
        self._transport.write(messages.encode(messages.refused(error)))
        self._transport.close()

    # --- requests ----------------------------------------------------------------------------------------------------

    def _take(self, message: list[Any]) -> None:
        if message == messages.PING:
            if self._may_write:  # else there is enough on its way to show that somebody is there
                self._write(_ALIVE)
            return
        request = messages.check_request(message)
        operation = request[1]
        if operation == "cancel":
            self.cancel(lambda other: other[0] == request[2][0])
        elif operation == "bye":
            assert self._transport is not None
            self._transport.close()
        else:
            self.submit(request)
