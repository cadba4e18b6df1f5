"""Reads the connection parameters of a source as libpq does (PostgreSQL's manual, "Database Connection Control").

The URL overrides the service file, and that overrides the environment. No error quotes a value that can be a secret.
"""

import os
import re
import ssl
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from exdbsql.auth.tls import SYSTEM_ROOTS
from exdbsql.common.address import LIBPQ_VARIABLES
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.encodings import read_text

VARIABLES: Final = LIBPQ_VARIABLES | {
    "hostaddr": "PGHOSTADDR",
    "password": "PGPASSWORD",
    "passfile": "PGPASSFILE",
    "service": "PGSERVICE",
    "client_encoding": "PGCLIENTENCODING",
    "sslnegotiation": "PGSSLNEGOTIATION",
    "sslcompression": "PGSSLCOMPRESSION",
    "sslcert": "PGSSLCERT",
    "sslkey": "PGSSLKEY",
    "sslcertmode": "PGSSLCERTMODE",
    "sslsni": "PGSSLSNI",
    "ssl_max_protocol_version": "PGSSLMAXPROTOCOLVERSION",
    "requirepeer": "PGREQUIREPEER",
    "min_protocol_version": "PGMINPROTOCOLVERSION",
    "max_protocol_version": "PGMAXPROTOCOLVERSION",
    "krbsrvname": "PGKRBSRVNAME",
    "gsslib": "PGGSSLIB",
    "gssdelegation": "PGGSSDELEGATION",
    "target_session_attrs": "PGTARGETSESSIONATTRS",
    "load_balance_hosts": "PGLOADBALANCEHOSTS",
}
"""The parameters of libpq 18 that have an environment variable."""
TCP_PARAMETERS: Final = ("keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout")
_SECRETS: Final = ("sslpassword", "oauth_client_secret", "scram_client_key", "scram_server_key")
_KNOWN: Final = frozenset((*VARIABLES, *TCP_PARAMETERS, "fallback_application_name", "ssl", "requiressl"))
_URL: Final = re.compile(r"\w+://(?:([^/@?]*)@)?([^/?]*)(?:/([^?]*))?(?:\?(.*))?", re.DOTALL)
_HOST: Final = re.compile(r"(?:\[([^\]]*)\]|([^:\[\]]*))(?::(\d*))?")


def split_password(url: str) -> tuple[str, str]:
    """Separates the password from a URL, because other users can read a command line."""
    password = ""
    if login := re.match(r"(\w+://[^:/@?]*):(?!\d+\?\w+=)([^/]*)(@.*)", url, re.DOTALL):
        url, password = login[1] + login[3], login[2]
    address, _, query = url.partition("?")
    if re.match(r"\w+://[^/@]*:[^/@]*/.*@", address):
        raise _ambiguous()
    kept, follows_password = [], False
    for parameter in filter(None, query.split("&")):
        key, equals, value = parameter.partition("=")
        if (key := unquote(key)) in _SECRETS:
            raise InterfaceError(f"{key} is not accepted in the source URL", hint="Put it in a service file.")
        if not equals or "@" in key or (follows_password and key not in _KNOWN):
            raise _ambiguous()
        if follows_password := key == "password":
            password = value
        else:
            kept.append(parameter)
    return address + ("?" + "&".join(kept) if kept else ""), unquote(password, errors="surrogateescape")


def _ambiguous() -> InterfaceError:
    hint = "In a password or a name, write / as %2F, @ as %40 and & as %26. Write a parameter as name=value."
    return InterfaceError("the source URL is ambiguous", hint=hint)


def read_parameters(url: str) -> dict[str, str]:
    """Returns the parameters that have a value. "service" remains only if its definition cannot be read here."""
    values = {"sslmode": "require"} if os.environ.get("PGREQUIRESSL", "").startswith("1") else {}
    values |= {name: os.environ[variable] for name, variable in VARIABLES.items() if os.environ.get(variable)}
    written = _written(url)
    if (name := (values | written).get("service")) and (service := _service(name)) is not None:
        values |= service
        written["service"] = ""
    values |= written
    if values.get("sslrootcert") == SYSTEM_ROOTS and values.setdefault("sslmode", "verify-full") != "verify-full":
        raise InterfaceError(
            f"sslmode={values['sslmode']} cannot be used with sslrootcert=system", hint="Use sslmode=verify-full."
        )
    return {name: value for name, value in values.items() if value}


def _written(url: str) -> dict[str, str]:
    address, password = split_password(url)
    parts = _URL.fullmatch(address)
    assert parts is not None
    user, listed, database, query = parts.groups("")
    hosts = [found for host in listed.split(",") if (found := _HOST.fullmatch(host))]
    if len(hosts) <= listed.count(","):
        raise InterfaceError("the source URL has an invalid host or port", hint="Write host:5432 or [::1]:5432.")
    names, ports = ",".join(host[1] or host[2] or "" for host in hosts), ",".join(host[3] or "" for host in hosts)
    values = {"user": unquote(user), "host": unquote(names), "port": ports, "dbname": unquote(database)}
    values = {name: value for name, value in (values | {"password": password}).items() if value}
    for parameter in filter(None, query.split("&")):
        name, value = map(unquote, parameter.split("=", 1))
        if (name, value) == ("ssl", "true") or name == "requiressl":  # the spellings of JDBC and of old versions
            name, value = "sslmode", "require" if name == "ssl" or value.startswith("1") else "prefer"
        values[name] = value
    return values


def user_file(name: str, *, on_unix: str) -> Path:
    """Returns the place of one of libpq's files. `on_unix` precedes its name in the home directory."""
    if os.name == "nt":
        return Path(os.environ.get("APPDATA", ""), "postgresql", name)
    return Path(os.path.expanduser(f"~/{on_unix}{name}"))


def _service(name: str) -> dict[str, str] | None:
    """Returns None if no file defines the service, or if its definition refers to LDAP."""
    files = [Path(os.environ.get("PGSERVICEFILE") or user_file(".pg_service.conf", on_unix=""))]
    if folder := os.environ.get("PGSYSCONFDIR"):
        files.append(Path(folder, "pg_service.conf"))
    for file in filter(strict_paths.is_file, files):
        if section := re.search(rf"(?ms)^\s*\[{re.escape(name)}\].*?$(.*?)(?=^\s*\[|\Z)", read_text(file)):
            lines = [line for line in map(str.strip, section[1].splitlines()) if line and not line.startswith("#")]
            pairs = [re.fullmatch(r"(\w+)=(.*)", line) for line in reversed(lines)]  # The first value of a name wins.
            return {pair[1]: pair[2] for pair in pairs if pair} if all(pairs) else None
    return None


def system_roots() -> str:
    """Returns the file that stands for sslrootcert=system, which asyncpg and libpq before 16 take for a file's name."""
    if (file := ssl.get_default_verify_paths().cafile) is None:
        raise InterfaceError(
            "sslrootcert=system needs a file of the system's root certificates, and none was found",
            hint="Set sslrootcert or SSL_CERT_FILE to the certificate of the source's CA.",
        )
    return file
