"""The client's side of the connection phase: TLS, hello and password (:mod:`exdbsql.protocol.login_messages`).

`stored_password` reads libpq's password file (PostgreSQL's manual, "The Password File").
"""

import logging
import os
import re
import ssl
import stat
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from exdbsql.auth.scram import ClientExchange
from exdbsql.auth.tls import TlsStream, client_context, reason_of
from exdbsql.client.options import ClientOptions
from exdbsql.common.address import LIBPQ_SCHEMES, Address, SharedName, Target
from exdbsql.protocol import login_messages, messages
from exdbsql.protocol.wire_socket import WireSocket
from exdbsql.schema import sqlstate as states
from exdbsql.schema.credentials.accounts import account_password, account_password_file
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.encodings import read_text
from exdbsql.schema.versioning.version import PACKAGE_VERSION

CLIENT: Final = f"exdbsql-python {PACKAGE_VERSION}"
PASSWORD_VARIABLE: Final = "EXDB_PASSWORD"

_LINE: Final = re.compile(r"(?!#)" + r"((?:\\.|[^\\:])*):" * 4 + r"((?:\\.?|[^\\:])*)")
_ESCAPE: Final = re.compile(r"\\(.)")
_DEFAULT_NAME: Final = "exdb"  # of the role and of the database


class PasswordRequiredError(OperationalError):
    """The node asks for a password, and the client has none."""


def log_in(wire: WireSocket, address: Address | SharedName, target: Target, options: ClientOptions) -> dict[str, Any]:
    """Log in on a new connection, and return the fields of the welcome.

    Raises:
        OperationalError: the node refuses, is too old or fails at TLS (08001), or the connection is lost (08006).
        ProtocolError: the node's reply is invalid.
        InterfaceError: `sslrootcert` cannot be loaded.
    """
    password = target.password or (os.environ.get(PASSWORD_VARIABLE) if isinstance(address, Address) else None)

    def hello(*, tls: bool) -> list[Any]:
        if tls and options.requires_tls:
            return login_messages.hello(CLIENT, None, None, tls=True)
        return login_messages.hello(
            CLIENT, target.database, target.user, tls=tls, has_password=bool(password), settings=options.settings
        )

    if isinstance(address, SharedName) or address.is_socket or options.sslmode == "disable":
        reply = _ask(wire, hello(tls=False))
    elif (reply := _ask(wire, hello(tls=True))) == login_messages.START_TLS:
        _start_tls(wire, address, options)
        reply = _ask(wire, hello(tls=False))
    elif options.requires_tls:
        raise OperationalError(
            f"the node at {address} does not offer TLS, but sslmode is {options.sslmode}",
            sqlstate=states.CANNOT_CONNECT,
            hint="Set ssl_cert_file and ssl_key_file under [sql] in the node's configuration. "
            "sslrootcert, or PGSSLROOTCERT with a postgresql:// URL, makes verify-full the default.",
        )
    if reply == login_messages.AUTHENTICATE:
        if target.scheme in LIBPQ_SCHEMES:
            # PGPASSWORD may belong to another server, so it is read only when this one asks for a password.
            password = password or os.environ.get("PGPASSWORD")
        if not password and isinstance(address, Address):
            password = stored_password(options.passfile, address, target.database, target.user)
        if password:
            reply = _prove(wire, password)
        elif (reply := _prove_account(wire, address)) == login_messages.AUTHENTICATE:
            raise PasswordRequiredError(
                f"the node at {address} requires a password",
                sqlstate=states.INVALID_PASSWORD,
                hint=f"Connect to exdb://user:password@{address}/, set {PASSWORD_VARIABLE}, or use ~/.pgpass. "
                "By default, a role without a password admits only the server's own account and root.",
            )
    welcome = messages.check_welcome(reply)
    login_messages.check_release(welcome, address)
    return welcome


def _prove(wire: WireSocket, password: str) -> list[Any]:
    scram = ClientExchange(password)
    challenge = login_messages.check_sasl(_ask(wire, login_messages.sasl(scram.first())))
    scram.verify(login_messages.check_sasl(_ask(wire, login_messages.sasl(scram.prove(challenge)))))
    return wire.take()


def _prove_account(wire: WireSocket, address: Address | SharedName) -> list[Any]:
    """Try the password that a local server has generated for this account. The result is AUTHENTICATE if that fails."""
    if isinstance(address, Address) and address.is_loopback and os.path.exists(account_password_file()):
        try:
            return _prove(wire, account_password())
        except OperationalError as error:
            if error.sqlstate != states.INVALID_PASSWORD:
                raise
    return login_messages.AUTHENTICATE


def _ask(wire: WireSocket, message: list[Any]) -> list[Any]:
    wire.send(message)
    reply = wire.take()
    if reply[0] == "refused":
        messages.check_welcome(reply)
    return reply


def _start_tls(wire: WireSocket, address: Address, options: ClientOptions) -> None:
    try:
        wire.start_tls(TlsStream(client_context(options.sslmode, options.sslrootcert), address.host))
    except OSError as error:
        is_untrusted = isinstance(error, ssl.SSLCertVerificationError)
        raise OperationalError(
            f"TLS with {address} failed: {reason_of(error)}",
            sqlstate=states.CANNOT_CONNECT,
            retryable=not is_untrusted,
            hint="Set sslrootcert to the cluster's CA certificate, and use a host name from the node's certificate."
            if is_untrusted
            else None,
        ) from error


def stored_password(file: str, address: Address, database: str | None, user: str | None) -> str | None:
    """The password of the first matching line. The default host, 127.0.0.1, also matches ``localhost``."""
    default = os.path.expandvars("%APPDATA%/postgresql/pgpass.conf") if os.name == "nt" else "~/.pgpass"
    lines = _lines(Path(os.path.expanduser(file or os.environ.get("PGPASSFILE") or default)))
    hosts = [address.host, "localhost"] if address.host == "127.0.0.1" else [address.host]
    wanted = hosts, [str(address.port)], [database or _DEFAULT_NAME], [user or _DEFAULT_NAME]
    for line in filter(None, map(_LINE.match, lines)):
        if all(line[at] == "*" or _ESCAPE.sub(r"\1", line[at]) in names for at, names in enumerate(wanted, 1)):
            return _ESCAPE.sub(r"\1", line[5])
    return None


def _lines(path: Path) -> list[str]:
    with suppress(OSError, ValueError):
        mode = path.stat().st_mode
        if stat.S_ISREG(mode) and (os.name == "nt" or not mode & 0o077):
            return read_text(path, "replace").split("\n")
        logging.getLogger("exdbsql").warning('password file "%s" is ignored: it must be a file with mode 0600', path)
    return []
