"""The server's side of the connection phase: TLS, hello and password (:mod:`exdbsql.protocol.login_messages`).

A client gets no session before it has logged in. Until then, it may send four messages of limited size within
`authentication_timeout`.
"""

import asyncio
import logging
from collections.abc import Generator
from typing import TYPE_CHECKING, Any, Final

from exdbsql.auth.peer import Peer
from exdbsql.auth.scram import MECHANISM
from exdbsql.auth.tls_transport import TlsTransport
from exdbsql.protocol import login_messages, messages
from exdbsql.protocol.wire_socket import notice_vanished
from exdbsql.schema.errors import Error, ProtocolError
from exdbsql.server.client_connection import ClientConnection

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

log = logging.getLogger("exdbsql.service")

TLS_BYTE_LIMIT: Final = 2 * messages.HANDSHAKE_LIMIT


class Login(asyncio.Protocol):
    """A new connection, until it passes its transport to a ClientConnection. Runs in the event loop's thread."""

    _transport: asyncio.Transport
    _peer: Peer
    _timer: asyncio.TimerHandle

    def __init__(self, service: "SqlService") -> None:
        self._service = service
        self._authenticator = service.authenticator
        self._buffer = bytearray()
        self._steps = self._log_in()
        next(self._steps)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Apply the limits on connections, and start the timer."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._peer = Peer.of(transport.get_extra_info("peername"))
        self._timer = asyncio.get_running_loop().call_later(self._authenticator.policy.timeout_s, transport.abort)
        connected = transport.get_extra_info("socket")
        notice_vanished(connected)
        if (refusal := self._service.refusal(connected)) is not None:
            self.refuse(refusal)
            return
        self._service.logins.add(self)
        if not self._authenticator.trusts(self._peer):
            self._authenticator.pending.add(self, self._peer.source)

    def data_received(self, data: bytes) -> None:
        """Pass each complete message to the next step."""
        self._buffer += data
        try:
            while (message := login_messages.take_message(self._buffer)) is not None:
                self._steps.send(message)
        except StopIteration:
            pass
        except Error as error:
            log.info("refused a connection from %s: %.200r", self._peer.host, error.message)
            self.refuse(error)

    def connection_lost(self, error: Exception | None) -> None:
        """Release the connection's place."""
        self._timer.cancel()
        self._steps.close()
        self._unregister()

    def refuse(self, error: Error) -> None:
        """Report the error and close the connection."""
        self._unregister()
        self._send(messages.refused(error))
        self._transport.close()

    def _unregister(self) -> None:
        self._service.logins.discard(self)
        self._authenticator.pending.discard(self)

    def _send(self, message: list[Any]) -> None:
        self._transport.write(messages.encode(message))

    def _log_in(self) -> Generator[None, list[Any], None]:
        """Each ``yield`` receives a message."""
        authenticator = self._authenticator
        hello = login_messages.check_hello((yield))
        certificate = authenticator.policy.certificate
        if hello.get("tls") and certificate is not None:
            if self._buffer:
                raise ProtocolError("received unencrypted data after the request for TLS")
            self._send(login_messages.START_TLS)
            self._transport = TlsTransport(self._transport, self, certificate.context(), TLS_BYTE_LIMIT)
            hello = login_messages.check_hello((yield))
        peer, user = self._peer, hello.get("user")
        authenticator.check_encryption(peer, user, is_encrypted=isinstance(self._transport, TlsTransport))
        role = authenticator.trusted_role(peer, user, has_password=bool(hello.get("has_password")))
        if role is None:
            if MECHANISM not in (hello.get("mechanisms") or ()):
                message = f"the node requires a password, but the client does not support {MECHANISM}"
                raise authenticator.refusal(peer, user, message, "Upgrade exdbsql on the client.")
            attempt = authenticator.begin(peer, user)
            self._send(login_messages.AUTHENTICATE)
            self._send(login_messages.sasl(attempt.challenge(login_messages.check_sasl((yield)))))
            self._send(login_messages.sasl(attempt.verify(login_messages.check_sasl((yield)))))
            role = attempt.role
        self._admit(hello.get("database"), role)

    def _admit(self, database: str | None, role: str) -> None:
        service, transport = self._service, self._transport
        self._unregister()
        if (refusal := service.refusal(transport.get_extra_info("socket"))) is not None:
            raise refusal
        connection = ClientConnection(service, service.open_session(database, role))
        self._timer.cancel()
        if isinstance(transport, TlsTransport):
            transport.byte_limit = None
        transport.set_protocol(connection)
        connection.connection_made(transport)
        if self._buffer:
            connection.data_received(bytes(self._buffer))
