"""Serves one connection of the native protocol. :mod:`.scheduler` runs its requests.

1. ``cancel`` and ``ping`` are handled on arrival.
2. A protocol violation is reported and closes the connection. A handshake timeout also closes it.
3. TCP keepalive detects an unreachable client within a minute.
"""

import asyncio
import logging
from typing import TYPE_CHECKING, Any, Final

from exdbsql.protocol import messages
from exdbsql.protocol.messages import FrameReader
from exdbsql.protocol.wire_socket import notice_vanished
from exdbsql.replication import commit_ids
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.server.request_handler import Request, RequestHandler
from exdbsql.server.scheduler import SHARE, ScheduledConnection

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

log = logging.getLogger("exdbsql.service")

HANDSHAKE_TIMEOUT_S: Final = 10.0
_ALIVE: Final = messages.encode(messages.ALIVE)


class ClientConnection(ScheduledConnection[Request]):
    """One client connection. Runs in the event loop's thread."""

    def __init__(self, service: "SqlService") -> None:
        super().__init__(service)
        self._reader = FrameReader()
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

    def connection_lost(self, error: Exception | None) -> None:
        """Stop the handshake timer and end the session."""
        if self._timer is not None:
            self._timer.cancel()
        super().connection_lost(error)

    def _refuse(self, error: Error) -> None:
        """Say why, and close."""
        assert self._transport is not None
        self._is_closing = True
        self._transport.write(messages.encode(messages.refused(error)))
        self._transport.close()

    # --- requests ----------------------------------------------------------------------------------------------------

    def _take(self, message: list[Any]) -> None:
        if self._handler is None:
            self._shake_hands(message)
            return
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
        self._handler = RequestHandler(session, service.frame_limit, names, database.replication)
        self._reader.limit = service.frame_limit
        if self._timer is not None:
            self._timer.cancel()
        assert self._transport is not None
        self._transport.write(messages.encode(messages.welcome({**service.greeting(), "names": names})))
