"""A connection to the HTTP port: its limits and optional TLS. aiohttp handles the decrypted bytes."""

import asyncio
from typing import Final

from exdbsql.auth.limits import PendingConnections
from exdbsql.auth.peer import Peer
from exdbsql.auth.tls import ServerCertificate
from exdbsql.auth.tls_transport import TlsTransport
from exdbsql.schema.errors import Error

LIFETIME_S: Final = 30.0
BYTE_LIMIT: Final = 128 * 1024
_TLS_HANDSHAKE: Final = b"\x16"


class HttpConnection(asyncio.Protocol):
    """Carries one request. The first byte tells whether the client uses TLS."""

    _transport: asyncio.Transport
    _timer: asyncio.TimerHandle

    def __init__(
        self, handler: asyncio.Protocol, certificate: ServerCertificate | None, connections: PendingConnections
    ) -> None:
        self._handler = handler
        self._certificate = certificate
        self._connections = connections
        self._received = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._timer = asyncio.get_running_loop().call_later(LIFETIME_S, transport.abort)
        self._connections.add(self, Peer.of(transport.get_extra_info("peername")).source)

    def data_received(self, data: bytes) -> None:
        if not self._received:
            certificate, self._certificate = self._certificate, None
            if certificate is not None and data.startswith(_TLS_HANDSHAKE):
                self._transport = TlsTransport(self._transport, self, certificate.context(), BYTE_LIMIT)
                self._transport.data_received(data)
                return
            self._handler.connection_made(self._transport)
        self._received += len(data)
        if self._received > BYTE_LIMIT:
            self._transport.abort()
        else:
            self._handler.data_received(data)

    def connection_lost(self, error: Exception | None) -> None:
        self._timer.cancel()
        self._connections.discard(self)
        if self._received:
            self._handler.connection_lost(error)

    def refuse(self, error: Error) -> None:
        """Close the connection without a response."""
        self._transport.abort()
