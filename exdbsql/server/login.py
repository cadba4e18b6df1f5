"""The server's side of the connection phase: TLS, hello and password (:mod:`exdbsql.protocol.login_messages`).

The first bytes select the native protocol or PostgreSQL's (`_log_in_postgresql`).

A client gets no session before it has logged in. Until then, it may send a few messages of limited size within
`authentication_timeout`. A login waits for a part of that time if the node lacks the cluster's roles
(:mod:`exdbsql.database.login_roles`).
"""

import asyncio
import logging
from collections.abc import Generator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from exdbsql.auth.authenticator import Authenticator
from exdbsql.auth.peer import Peer
from exdbsql.auth.scram import MECHANISM
from exdbsql.auth.tls_transport import TlsTransport
from exdbsql.database import login_roles
from exdbsql.pgwire import backend, frontend
from exdbsql.pgwire.connection import PostgresConnection
from exdbsql.pgwire.settings import EXTENSION_PREFIX, apply_startup
from exdbsql.protocol import login_messages, messages
from exdbsql.protocol.wire_socket import notice_vanished
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, NotSupportedError, OperationalError, ProtocolError
from exdbsql.schema.model.objects.access import Role
from exdbsql.server.client_connection import ClientConnection
from exdbsql.session.session import Session

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService

log = logging.getLogger("exdbsql.service")

TLS_BYTE_LIMIT: Final = 2 * messages.HANDSHAKE_LIMIT
REFUSAL_S: Final = 1.0
"""The time that a connection beyond the reserved ones has to name its protocol, or to cancel a statement."""
ROLES_WAIT_SHARE: Final = 0.4
"""The share of `authentication_timeout` for which a login waits for the roles. By default, the refusal then arrives
within the driver's `connect_timeout`."""
ROLES_POLL_S: Final = 0.02

FORWARD_S: Final = 2.0
"""How long the connection of a CancelRequest waits for the session's node."""


class Login(asyncio.Protocol):
    """A new connection, until it passes its transport to that of a protocol. Runs in the event loop's thread."""

    transport: asyncio.Transport
    peer: Peer
    _timer: asyncio.TimerHandle

    def __init__(self, service: SqlService, authenticator: Authenticator) -> None:
        self.service = service
        self.buffer = bytearray()
        self.authenticator = authenticator
        self._is_postgresql = False
        self._provisional_roles: Mapping[str, Role] = {}
        self._refusal: Error | None = None
        self._poll: asyncio.TimerHandle | None = None
        self._steps = self._log_in()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Apply the limits on connections, and start the timer."""
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        self.peer = Peer.at(transport)
        connected, loop = transport.get_extra_info("socket"), asyncio.get_running_loop()
        notice_vanished(connected)
        self._refusal = self.service.refusal(connected, may_use_reserve=True)
        is_full = self.service.free_connections <= 0
        if self._refusal is None:
            self._timer = loop.call_later(self.authenticator.policy.timeout_s, transport.abort)
        else:
            self._timer = loop.call_later(REFUSAL_S, self.refuse, self._refusal)
            if self._refusal.sqlstate != "53300":
                self.refuse(self._refusal)
                return
        self.service.logins.add(self)
        if is_full or not self.authenticator.trusts(self.peer):
            self.service.authenticator.pending.add(self, self.peer.source)

    def data_received(self, data: bytes) -> None:
        """Continue the login as far as the data allows."""
        self.buffer += data
        self._resume()

    def _resume(self) -> None:
        if self._poll is not None:
            self._poll.cancel()
            self._poll = None
        try:
            next(self._steps, None)
        except Error as error:
            log.info("refused a connection from %s: %.200r", self.peer.host, error.message)
            self.refuse(error)

    def connection_lost(self, error: Exception | None) -> None:
        """Release the connection's place."""
        self._timer.cancel()
        if self._poll is not None:
            self._poll.cancel()
        self._steps.close()
        self._unregister()

    def refuse(self, error: Error) -> None:
        """Report the error and close the connection."""
        self._unregister()
        if self._is_postgresql:
            self.transport.write(backend.error_response(error, "FATAL"))
        else:
            self._send(messages.refused(error))
        self.transport.close()

    def _unregister(self) -> None:
        self.service.logins.discard(self)
        self.service.authenticator.pending.discard(self)

    def _log_in(self) -> Generator[None]:
        """Each ``yield`` waits for more data or a poll. A length that neither protocol allows is refused at once."""
        while len(self.buffer) < frontend.DETECTION_BYTES and not any(self.buffer[:2]):
            yield
        self._is_postgresql = frontend.is_startup(self.buffer)
        yield from _log_in_postgresql(self) if self._is_postgresql else self._log_in_natively()

    # --- steps of both protocols -------------------------------------------------------------------------------------

    def start_tls(self, acceptance: bytes) -> bool:
        """Send `acceptance` and switch to TLS. Return False, with no effect, if the node has no certificate."""
        certificate = self.authenticator.policy.certificate
        if certificate is None:
            return False
        if self.buffer:
            raise ProtocolError("received unencrypted data after the request for TLS")
        self.transport.write(acceptance)
        self.transport = TlsTransport(self.transport, self, certificate.context(), TLS_BYTE_LIMIT)
        return True

    def trusted_role(self, user: str | None, *, has_password: bool = False) -> Generator[None, None, str | None]:
        """Check that the client may log in. Return its role, or None if it must prove its password."""
        if self._refusal is not None:
            raise self._refusal
        self.authenticator.check_encryption(self.peer, user, is_encrypted=isinstance(self.transport, TlsTransport))
        self.authenticator.check_initialized(self.peer)
        has_caught_up = yield from self._wait_for_roles(user)
        if not has_caught_up and self.authenticator.policy.method != "trust":
            self._provisional_roles = login_roles.provisional_roles(self.service.database)
        return self.authenticator.trusted_role(self.peer, user, has_password=has_password)

    def _wait_for_roles(self, user: str | None) -> Generator[None, None, bool]:
        """Wait until the node's roles are recent enough for `user`, or raise 57P03. Return whether it has caught up."""
        database, now = self.service.database, asyncio.get_running_loop().time
        wait_s = ROLES_WAIT_SHARE * self.authenticator.policy.timeout_s
        deadline = now() + wait_s
        while not login_roles.has_roles(database, user, allows_stored=self.authenticator.policy.use_stored_roles):
            if now() >= deadline:
                raise login_roles.roles_unavailable()
            yield from self._pause()
        if not login_roles.needs_refresh(database, user):
            return False
        return (yield from self._refresh_roles(min(wait_s, login_roles.REFRESH_TIMEOUT_S)))

    def _refresh_roles(self, timeout_s: float) -> Generator[None, None, bool]:
        """Catch up in a thread of the pool. Return whether that succeeded within `timeout_s`."""
        now = asyncio.get_running_loop().time
        deadline = now() + timeout_s
        is_waiting, has_caught_up = True, False

        def finish() -> None:
            nonlocal is_waiting
            was_waiting, is_waiting = is_waiting, False
            if was_waiting and self._poll is not None:
                self._resume()

        def refresh() -> None:
            nonlocal has_caught_up
            has_caught_up = login_roles.refresh_roles(self.service.database, timeout_s)
            self.service.in_loop(finish)

        self.service.pools.run_later(refresh, may_wait=True)
        while is_waiting and now() < deadline:
            yield from self._pause()
        is_waiting = False
        return has_caught_up

    def _pause(self) -> Generator[None]:
        if len(self.buffer) > messages.HANDSHAKE_LIMIT:
            raise ProtocolError("received too much data before the end of the login")
        self._poll = asyncio.get_running_loop().call_later(ROLES_POLL_S, self._resume)
        yield
        while self.transport.is_closing():  # a refused or expired login must not continue
            yield

    def open_session(self, database: str | None, role: str) -> Session:
        """Open the session of an authenticated client, if the node still has room."""
        self._unregister()
        is_superuser = self.service.database.engine.dictionary.access.is_superuser(role)
        refusal = self.service.refusal(self.transport.get_extra_info("socket"), may_use_reserve=is_superuser)
        if refusal is not None:
            raise refusal
        session = self.service.open_session(
            database, role, is_local=self.authenticator is not self.service.authenticator
        )
        if role in self._provisional_roles:
            session.mark_provisional(self._provisional_roles[role])
            if (revoked := session.login_refusal()) is not None:  # the roles have changed during the login
                session.close()
                raise revoked
        return session

    def admit(self, connection: asyncio.Protocol) -> None:
        """Pass on the transport and the unread data."""
        transport = self.transport
        self._timer.cancel()
        if isinstance(transport, TlsTransport):
            transport.byte_limit = None
        transport.set_protocol(connection)
        connection.connection_made(transport)
        if self.buffer:
            connection.data_received(bytes(self.buffer))

    # --- the native protocol -----------------------------------------------------------------------------------------

    def _send(self, message: list[Any]) -> None:
        self.transport.write(messages.encode(message))

    def _receive(self) -> Generator[None, None, list[Any]]:
        while (message := login_messages.take_message(self.buffer)) is None:
            yield
        return message

    def _log_in_natively(self) -> Generator[None]:
        hello = login_messages.check_hello((yield from self._receive()))
        if hello.get("tls") and self.start_tls(messages.encode(login_messages.START_TLS)):
            hello = login_messages.check_hello((yield from self._receive()))
        user = hello.get("user")
        role = yield from self.trusted_role(user, has_password=bool(hello.get("has_password")))
        if role is None:
            attempt = self.authenticator.begin(self.peer, user)
            self._send(login_messages.AUTHENTICATE)
            for step in (attempt.challenge, attempt.verify):
                self._send(login_messages.sasl(step(login_messages.check_sasl((yield from self._receive())))))
            role = attempt.role
        session = self.open_session(hello.get("database"), role)
        try:
            session.settings.start_with(hello.get("settings", {}))
        except BaseException:
            session.close()
            raise
        self.admit(ClientConnection(self.service, session, self.service.frame_limit, self.service.greeting()))


# --- PostgreSQL's protocol --------------------------------------------------------------------------------------------


def _log_in_postgresql(login: Login) -> Generator[None]:
    """Run the connection phase of PostgreSQL's protocol: TLS, the startup packet and SCRAM, or a CancelRequest.

    Each ``yield`` waits for more data, or for the cluster's roles.
    """
    code, data = yield from _negotiate_encryption(login)
    if code == frontend.CANCEL_REQUEST:
        _cancel(login, data)
        return
    major, minor = divmod(code, 1 << 16)
    if major != 3:
        raise NotSupportedError(f"unsupported frontend protocol {major}.{minor}: server supports 3.0")
    parameters = frontend.startup_parameters(data)
    extensions = [name for name in parameters if name.startswith(EXTENSION_PREFIX)]
    if minor or extensions:
        login.transport.write(backend.negotiate_version(extensions))
    user = parameters.get("user")
    if not user:
        raise OperationalError("no user name specified in startup packet", sqlstate=states.INVALID_AUTHORIZATION)
    role = (yield from login.trusted_role(user)) or (yield from _authenticate(login, user))
    session = login.open_session(parameters.get("database") or None, role)
    try:
        apply_startup(session, parameters)
        kind = PostgresConnection
        if parameters.get("replication", "").lower() == "database":
            from exdbsql.pgwire.replication import ReplicationConnection  # loads the change stream

            kind = ReplicationConnection
        connection = kind(login.service, session, login.service.frame_limit)
    except BaseException:
        session.close()
        raise
    login.admit(connection)


def _cancel(login: Login, key: bytes) -> None:
    """Close only when the session has the request, because the client may then send its next statement."""
    close = partial(login.service.in_loop, login.transport.close)
    if (forwarded := login.service.database.activity.cancel_request(key)) is not None:
        login.transport.pause_reading()
        forwarded.watcher = close
        asyncio.get_running_loop().call_later(FORWARD_S, close)
    if forwarded is None or forwarded.done:
        close()


def _receive(login: Login, *, is_password: bool = False) -> Generator[None, None, bytes]:
    while (body := frontend.take_login_message(login.buffer, is_password=is_password)) is None:
        yield
    return body


def _negotiate_encryption(login: Login) -> Generator[None, None, tuple[int, bytes]]:
    """Answer each kind of request for encryption once. Return the code and the data of the next packet."""
    unanswered = {frontend.SSL_REQUEST, frontend.GSS_REQUEST}
    while True:
        body = yield from _receive(login)
        code = int.from_bytes(body[:4])
        if code not in unanswered:
            return code, body[4:]
        unanswered.remove(code)
        if not (code == frontend.SSL_REQUEST and login.start_tls(b"S")):
            login.transport.write(b"N")


def _authenticate(login: Login, user: str) -> Generator[None, None, str]:
    attempt, send = login.authenticator.begin(login.peer, user), login.transport.write
    send(backend.authentication(backend.SASL, f"{MECHANISM}\0\0"))
    mechanism, first = frontend.sasl_initial_response((yield from _receive(login, is_password=True)))
    if mechanism != MECHANISM:
        raise ProtocolError("client selected an invalid SASL authentication mechanism")
    send(backend.authentication(backend.SASL_CONTINUE, attempt.challenge(first)))
    final = yield from _receive(login, is_password=True)
    send(backend.authentication(backend.SASL_FINAL, attempt.verify(final.decode(errors="replace"))))
    return attempt.role
