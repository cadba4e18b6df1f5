"""Server-side TLS on an established asyncio connection.

``loop.start_tls`` is not used for three reasons. It allocates 256 KiB for each connection. It cannot bound the bytes of
a handshake. Its ``close`` waits for the client, which would keep the transaction of an idle client open.
"""

import asyncio
import logging
import ssl
from typing import Any

from exdbsql.auth.peer import Peer
from exdbsql.auth.tls import TlsStream, reason_of

log = logging.getLogger("exdbsql.auth")


class TlsTransport(asyncio.Transport, asyncio.Protocol):
    """Inserts itself between a transport and its protocol, which must use this transport from then on.

    The client must send first: data written before the end of the handshake is dropped.

    Attributes:
        byte_limit: the bytes that the client may still send, or None for no limit. Clear it after the login.
    """

    def __init__(
        self, transport: asyncio.Transport, protocol: asyncio.Protocol, context: ssl.SSLContext, byte_limit: int
    ) -> None:
        super().__init__()
        self.byte_limit: int | None = byte_limit
        self._transport = transport
        self._protocol = protocol
        self._stream = TlsStream(context)
        transport.set_protocol(self)

    # --- the protocol of the socket ----------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        if self.byte_limit is not None:
            self.byte_limit -= len(data)
            if self.byte_limit < 0:
                self.abort()
                return
        stream = self._stream
        stream.incoming.write(data)
        try:
            plaintext = stream.decrypt()
        except ssl.SSLError as error:
            self._fail(error)
            return
        if stream.outgoing.pending:
            self._transport.write(stream.outgoing.read())
        if plaintext:
            self._protocol.data_received(plaintext)
        if stream.is_closed:
            self.close()

    def _fail(self, error: ssl.SSLError) -> None:
        log.info("TLS with %s failed: %s", Peer.of(self.get_extra_info("peername")).host, reason_of(error))
        self._transport.write(self._stream.outgoing.read())
        self.abort()

    def connection_lost(self, error: Exception | None) -> None:
        protocol, self._protocol = self._protocol, asyncio.Protocol()  # breaks the reference cycle
        protocol.connection_lost(error)

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    # --- the transport of the application ----------------------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._stream.is_established and not self._transport.is_closing():
            try:
                self._transport.write(self._stream.encrypt(data))
            except ssl.SSLError as error:
                self._fail(error)

    def close(self) -> None:
        if self._stream.is_established and not self._transport.is_closing():
            self._transport.write(self._stream.close())
        self._transport.close()

    def abort(self) -> None:
        self._transport.abort()

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def pause_reading(self) -> None:
        self._transport.pause_reading()

    def resume_reading(self) -> None:
        self._transport.resume_reading()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        assert isinstance(protocol, asyncio.Protocol)
        self._protocol = protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._transport.get_extra_info(name, default)
