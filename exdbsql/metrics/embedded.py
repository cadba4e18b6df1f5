"""The HTTP port for a database that an application has opened."""

from collections.abc import Sequence
from pathlib import Path
from typing import Literal

from exdbsql.auth.authenticator import Authenticator, AuthPolicy
from exdbsql.auth.tls import ServerCertificate
from exdbsql.common.address import DEFAULT_HTTP_ADDRESS, check_host_name, parse_address
from exdbsql.database.database import Database
from exdbsql.metrics.service import HttpService
from exdbsql.schema.errors import InvalidParameterError
from exdbsql.schema.files.local_paths import refuse_url
from exdbsql.sharing.shared_database import SharedDatabase


def serve_http(
    database: Database | SharedDatabase,
    listen: str = DEFAULT_HTTP_ADDRESS,
    *,
    allowed_hosts: Sequence[str] = (),
    allow_cleartext_passwords: bool = False,
    auth: Literal["auto", "password", "trust"] = "auto",
    ssl_cert_file: str | Path | None = None,
    ssl_key_file: str | Path | None = None,
) -> HttpService:
    """Serve metrics, health checks and the status page in the background until the result is closed.

    The options have the meaning of the configuration keys with the same names (docs/reference/monitoring.md).

    Raises:
        InterfaceError, InvalidParameterError: an argument is invalid, or the certificate cannot be loaded.
        OperationalError: the address cannot be bound (58030).
    """
    owned = database.owned_database if isinstance(database, SharedDatabase) else database
    if not isinstance(owned, Database):
        raise InvalidParameterError("database: expected the result of open_database() in the process that has the data")
    if not isinstance(listen, str):
        raise InvalidParameterError(f'listen: expected "host:port", got {listen!r}')
    if isinstance(allowed_hosts, str):
        raise InvalidParameterError(f"allowed_hosts: expected a list of names, got {allowed_hosts!r}")
    if auth not in ("auto", "password", "trust"):
        raise InvalidParameterError(f'auth: expected "auto", "password" or "trust", got {auth!r}')
    refuse_url("ssl_cert_file", ssl_cert_file or "")
    refuse_url("ssl_key_file", ssl_key_file or "")
    if bool(ssl_cert_file) != bool(ssl_key_file):
        raise InvalidParameterError("ssl_cert_file and ssl_key_file must be set together")
    try:
        hosts = [check_host_name(name) for name in allowed_hosts]
    except ValueError as error:
        raise InvalidParameterError(f"allowed_hosts: {error}") from None
    certificate = ServerCertificate(Path(ssl_cert_file), Path(ssl_key_file)) if ssl_cert_file and ssl_key_file else None
    if certificate is not None:
        owned.certificates.add("sql", certificate.in_use)
    return HttpService(
        owned,
        parse_address(listen, lowest_port=0),
        Authenticator(
            AuthPolicy(auth, certificate=certificate), lambda: owned.dictionary.access, keyring=owned.engine.keyring
        ),
        allowed_hosts=hosts,
        allow_cleartext_passwords=allow_cleartext_passwords,
    )
