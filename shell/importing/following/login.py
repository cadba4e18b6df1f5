"""Translates libpq's connection parameters for asyncpg, so that a move and its pg_dump reach the source alike.

Each parameter is translated, or has no effect on a move, or is refused. An unknown one is refused too.
"""

import os
import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlencode

from exdbsql.auth.tls import SYSTEM_ROOTS
from exdbsql.schema.errors import InterfaceError, NotSupportedError
from exdbsql.schema.files import strict_paths
from exdbsql.shell.importing.postgresql.parameters import (
    TCP_PARAMETERS,
    VARIABLES,
    read_parameters,
    system_roots,
    user_file,
)

_TIMEOUT_S: Final = 10
_DEFAULT_FILES: Final = {
    "sslrootcert": "root.crt",
    "sslcrl": "root.crl",
    "sslcert": "postgresql.crt",
    "sslkey": "postgresql.key",
}
_TLS_VERSIONS: Final = ("ssl_min_protocol_version", "ssl_max_protocol_version")
_PASSED: Final = (
    *("user", "password", "passfile", "dbname", "target_session_attrs", "krbsrvname", "gsslib"),
    *("sslmode", "sslnegotiation", "sslpassword", *_DEFAULT_FILES, *_TLS_VERSIONS),
    *("application_name", "options"),  # asyncpg sends these two to the server.
)
_TRANSLATED: Final = ("host", "hostaddr", "port", "connect_timeout", "fallback_application_name")
# A move detects a lost source by itself, always reads UTF-8, and can use only the primary. The others merely permit.
_WITHOUT_EFFECT: Final = (
    *(*TCP_PARAMETERS, "client_encoding", "load_balance_hosts"),
    *("sslcompression", "gssdelegation", "max_protocol_version"),
)
_SATISFIED: Final = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "sslcertmode": ("allow",),
    "sslsni": ("1",),
    "min_protocol_version": ("3.0",),
}
_VERIFY: Final = "sslmode=verify-full authenticates the server instead, with sslrootcert=system or the file of its CA."
_ALTERNATIVES: Final = {
    "channel_binding": _VERIFY,
    "gssencmode": _VERIFY,
    "require_auth": _VERIFY,
    "sslcrldir": "sslcrl takes the revocation lists as one file.",
}


def connect_arguments(url: str) -> dict[str, Any]:
    """Returns the arguments of `asyncpg.connect`. Raises 0A000 if asyncpg cannot do what a parameter asks for."""
    values = read_parameters(url)
    _refuse_unsupported(values)
    for name, file in _DEFAULT_FILES.items():
        if strict_paths.is_file(path := user_file(file, on_unix=".postgresql/")):
            values.setdefault(name, str(path))
    if values.get("sslrootcert") == SYSTEM_ROOTS:
        values["sslrootcert"] = system_roots()
    values |= {name: re.sub("(?i)^tlsv", "TLSv", values[name]) for name in _TLS_VERSIONS if name in values}
    values.setdefault("application_name", values.get("fallback_application_name", "exdbsql import"))
    query = urlencode({name: values[name] for name in _PASSED if name in values}, errors="surrogateescape")
    timeout_s = _number("connect_timeout", values.get("connect_timeout", "0"))
    return {
        "dsn": f"postgresql://?{query}",
        "host": _hosts(values),
        "port": [_number("port", port or "5432") for port in values.get("port", "").split(",")],
        "timeout": timeout_s if timeout_s > 0 else _TIMEOUT_S,
    }


def _refuse_unsupported(values: Mapping[str, str]) -> None:
    if "service" in values:
        raise InterfaceError(
            f'a move cannot read the definition of service "{values["service"]}"',
            hint="Set PGSERVICEFILE to a file that defines it with lines of the form name=value.",
        )
    for name, value in values.items():
        if name not in (*_PASSED, *_TRANSLATED, *_WITHOUT_EFFECT) and value not in _SATISFIED.get(name, ()):
            shown = f"{name}={value}" if name in _SATISFIED else name
            place = VARIABLES[name] if os.environ.get(VARIABLES.get(name, "")) == value else "the URL or the service"
            raise NotSupportedError(
                f"a move cannot connect with {shown}, because its driver, asyncpg, lacks that option",
                hint=f"Remove it from {place}. {_ALTERNATIVES.get(name, '')}".rstrip(),
            )


def _hosts(values: Mapping[str, str]) -> list[str] | None:
    """asyncpg has one name for a server, which it both dials and expects in the certificate."""
    names, addresses = (values[key].split(",") if key in values else [] for key in ("host", "hostaddr"))
    if names and addresses and len(names) != len(addresses):
        raise InterfaceError(f"could not match {len(names)} host names to {len(addresses)} values of hostaddr")
    hosts = [address or name for name, address in zip(names or addresses, addresses or names, strict=True)]
    if hosts != names and values.get("sslmode") == "verify-full":
        raise NotSupportedError(
            "a move cannot connect with both hostaddr and sslmode=verify-full",
            hint="Remove hostaddr, and let the name in the certificate resolve to that address.",
        )
    if "" in hosts:
        raise InterfaceError("the source's list of hosts has an empty entry")
    return hosts or None


def _number(name: str, text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise InterfaceError(f"{name} of the source is not an integer") from None
