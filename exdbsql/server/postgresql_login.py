"""The connection phase of PostgreSQL's protocol: TLS, the startup packet and SCRAM, or a CancelRequest."""

import asyncio
from collections.abc import Generator
from functools import partial
from typing import TYPE_CHECKING, Final

from exdbsql.auth.scram import MECHANISM
from exdbsql.pgwire import backend, frontend
from exdbsql.pgwire.connection import PostgresConnection
from exdbsql.pgwire.settings import EXTENSION_PREFIX, apply_startup
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import NotSupportedError, OperationalError, ProtocolError

if TYPE_CHECKING:
    from exdbsql.server.login import Login

FORWARD_S: Final = 2.0
"""How long the connection of a CancelRequest waits for the session's node."""


def log_in(login: "Login") -> Generator[None, None, None]:
    """Run the connection phase. Each ``yield`` waits for more data, or for the cluster's roles."""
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


def _cancel(login: "Login", key: bytes) -> None:
    """Close only when the session has the request, because the client may then send its next statement."""
    close = partial(login.service.in_loop, login.transport.close)
    if (forwarded := login.service.database.activity.cancel_request(key)) is not None:
        login.transport.pause_reading()
        forwarded.watcher = close
        asyncio.get_running_loop().call_later(FORWARD_S, close)
    if forwarded is None or forwarded.done:
        close()


def _receive(login: "Login", *, is_password: bool = False) -> Generator[None, None, bytes]:
    while (body := frontend.take_login_message(login.buffer, is_password=is_password)) is None:
        yield
    return body


def _negotiate_encryption(login: "Login") -> Generator[None, None, tuple[int, bytes]]:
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


def _authenticate(login: "Login", user: str) -> Generator[None, None, str]:
    attempt, send = login.service.authenticator.begin(login.peer, user), login.transport.write
    send(backend.authentication(backend.SASL, f"{MECHANISM}\0\0"))
    mechanism, first = frontend.sasl_initial_response((yield from _receive(login, is_password=True)))
    if mechanism != MECHANISM:
        raise ProtocolError("client selected an invalid SASL authentication mechanism")
    send(backend.authentication(backend.SASL_CONTINUE, attempt.challenge(first)))
    final = yield from _receive(login, is_password=True)
    send(backend.authentication(backend.SASL_FINAL, attempt.verify(final.decode(errors="replace"))))
    return attempt.role
