"""Parses ``host:port``, ``[v6]:port``, and ``exdb://`` and ``postgresql://`` URLs.

A URL may list several hosts. ``exdb:///NAME`` names a database that a process on this machine shares. Configuration
files, ``connect()`` and ``discover()`` all use this parser, so they report the same errors. Host names are not resolved
here.
"""

import os
import re
from dataclasses import dataclass
from urllib.parse import SplitResult, parse_qsl, quote, unquote, urlencode, urlsplit

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import InterfaceError

SCHEME = "exdb"
LIBPQ_SCHEMES = ("postgresql", "postgres")
LIBPQ_PORT = 5432
DEFAULT_SQL_PORT = 5500
DEFAULT_HTTP_ADDRESS = "127.0.0.1:5700"
LIBPQ_VARIABLES = {
    "host": "PGHOST",
    "port": "PGPORT",
    "user": "PGUSER",
    "dbname": "PGDATABASE",
    "application_name": "PGAPPNAME",
    "options": "PGOPTIONS",
    "connect_timeout": "PGCONNECT_TIMEOUT",
    "sslmode": "PGSSLMODE",
    "sslrootcert": "PGSSLROOTCERT",
    "sslcrl": "PGSSLCRL",
    "sslcrldir": "PGSSLCRLDIR",
    "ssl_min_protocol_version": "PGSSLMINPROTOCOLVERSION",
    "channel_binding": "PGCHANNELBINDING",
    "gssencmode": "PGGSSENCMODE",
    "require_auth": "PGREQUIREAUTH",
}


@dataclass(frozen=True, slots=True)
class Address:
    """A host (name or number, without brackets) and a TCP port. As in libpq, a host can be a socket's directory."""

    host: str
    port: int

    def __str__(self) -> str:
        if self.is_socket:
            return f"{quote(self.host, safe='')}:{self.port}"
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"

    @property
    def is_socket(self) -> bool:
        """Whether the host is the directory of a Unix socket."""
        return self.host.startswith("/")

    @property
    def is_loopback(self) -> bool:
        """Whether only this machine can reach it, as far as the text tells."""
        return self.host in ("localhost", "::1") or re.fullmatch(r"127(\.[0-9]+)+", self.host) is not None


@dataclass(frozen=True, slots=True)
class SharedName:
    """A database that a process of this machine shares. `dbname` is its name, or the path of its folder."""

    dbname: str
    is_folder: bool = False

    def __str__(self) -> str:
        return self.dbname if self.is_folder else f"{SCHEME}:///{quote(self.dbname, safe='')}"


def parse_address(text: str, *, default_port: int | None = None, lowest_port: int = 1) -> Address:
    """Read ``host:port``.

    Args:
        text: what the user wrote.
        default_port: taken where the text has no port; None makes the port necessary.
        lowest_port: 0 where "any free port" makes sense (an address to listen at), else 1.

    Raises:
        InterfaceError: not an address; says what is wrong with it.
    """
    if "@" in text:
        raise _bad(f"...@{text.rpartition('@')[2]}", f"a user name needs a URL, such as {SCHEME}://user@host/")
    if re.match(r"[^/\\]*=", text):  # The message omits the text, which may have a password.
        raise InterfaceError(
            "the target looks like a connection string, but is not a URL",
            hint="Write a URL, such as postgresql://user:password@host:port/database. Write a folder as ./name.",
        )
    host, port_text = _split(text)
    if not host or any(c.isspace() or c in "/,?#" for c in host):
        raise _bad(text, "the host is missing" if not host else f"{host!r} is not a valid host name")
    if port_text is None:
        if default_port is None:
            raise _bad(text, "the port is missing")
        return Address(host, default_port)
    if not (port_text.isascii() and port_text.isdigit()):
        raise _bad(text, f"{port_text!r} is not a port number")
    port = int(port_text[:9])
    if not lowest_port <= port <= 65535:
        raise _bad(text, f"port {port} is not between {lowest_port} and 65535")
    return Address(host, port)


def check_host_name(text: str) -> str:
    """Return `text` if it is a plain host name. Raises ValueError."""
    if not re.fullmatch(r"[\w-]+(\.[\w-]+)*\.?", text, re.ASCII):
        raise ValueError(f"expected a host name without a scheme, port or wildcard, not {text!r}")
    return text


def _split(text: str) -> tuple[str, str | None]:
    if text.startswith("["):
        host, bracket, rest = text[1:].partition("]")
        if not bracket or (rest and not rest.startswith(":")):
            raise _bad(text, "the host must end with a closing bracket")
        return host, rest[1:] if rest else None
    if text.count(":") > 1:
        raise _bad(text, "an IPv6 host needs brackets, as in [::1]:5500")
    host, colon, port = text.partition(":")
    return host, port if colon else None


def _bad(text: str, why: str) -> InterfaceError:
    return InterfaceError(
        f"not an address: {text!r}: {why}",
        sqlstate=states.INVALID_PARAMETER_VALUE,
        hint="an address looks like 127.0.0.1:5500",
    )


@dataclass(frozen=True, slots=True)
class Target:
    """A parsed ``exdb://user:password@host1:port1,host2:port2/database?option=value``.

    The text form omits `password`. A URL without a host has one SharedName as its address.
    """

    addresses: tuple[Address | SharedName, ...]
    user: str | None = None
    password: str | None = None
    database: str | None = None
    options: tuple[tuple[str, str], ...] = ()
    scheme: str = SCHEME

    @property
    def url(self) -> str:
        """The complete URL, including the password. Its query has only `options`."""
        user, password, database = (quote(part or "", safe="") for part in (self.user, self.password, self.database))
        hosts = ",".join(str(address) for address in self.addresses if isinstance(address, Address))
        login = f"{user}:{password}@" if user or password else ""
        query = f"?{urlencode(self.options, quote_via=quote)}" if self.options else ""
        return f"{self.scheme}://{login}{hosts}/{database}{query}"

    def __str__(self) -> str:
        if isinstance(self.addresses[0], SharedName):
            return str(self.addresses[0])
        user = f"{self.user}@" if self.user else ""
        return f"{self.scheme}://{user}{','.join(map(str, self.addresses))}/{self.database or ''}"

    def __repr__(self) -> str:
        return f"Target({str(self)!r})"


def is_remote_target(text: str) -> bool:
    """Whether `text` names a server rather than a folder: it has a scheme."""
    return "://" in text


def split_url(text: str) -> SplitResult:
    """Split a URL that may list several hosts. Newer versions of `urlsplit` refuse IPv6 addresses in such a list."""
    found = re.match(r"\w+://(?:[^/?#]*@)?((?:\[[\w:.%-]+\]|[^\[\]/?#@\s])*)(?=[/?#]|$)", text)
    if found is None:
        return urlsplit(text)
    parts = urlsplit(text[: found.start(1)] + text[found.end(1) :])
    return parts._replace(netloc=parts.netloc + found[1])


def parse_target(text: str) -> Target:
    """Read an ``exdb://``, ``postgresql://`` or ``postgres://`` target.

    Raises:
        InterfaceError: another scheme, or a bad address in it.
    """
    try:
        parts = split_url(text)
    except ValueError:  # its message may quote the password
        parts = None
    if parts is not None and parts.scheme not in (SCHEME, *LIBPQ_SCHEMES):
        raise InterfaceError(
            f"unknown scheme {parts.scheme!r} in {_without_password(text)!r}",
            sqlstate=states.INVALID_PARAMETER_VALUE,
            hint="a target over the network looks like exdb://127.0.0.1:5500/ or postgresql://exdb@127.0.0.1:5500/exdb; "
            f'a folder cannot be a URL. For data in a local folder "{parts.scheme}:", write ./{parts.scheme}:/...',
        )
    # An @ in the name of an option means that a ? in the password has started the query.
    if parts is not None and not re.search(r"(^|&)[^=&]*@", parts.query):
        try:
            return _target_of(parts) if parts.scheme == SCHEME else _libpq_target(parts)
        except InterfaceError:
            if text.count("@") == parts.netloc.count("@"):  # otherwise, part of the password was taken for a host
                raise
    raise InterfaceError(
        f"invalid URL {_without_password(text)!r}",
        sqlstate=states.INVALID_PARAMETER_VALUE,
        hint="percent-encode the characters / ? # [ ] @ % in a user name or password",
    )


def _target_of(parts: SplitResult) -> Target:
    login, _, hosts = parts.netloc.rpartition("@")
    user, _, password = login.partition(":")
    database = unquote(parts.path.lstrip("/")) or None
    addresses: tuple[Address | SharedName, ...]
    if database is not None and not hosts:
        addresses = (SharedName(database),)
    else:
        addresses = tuple(parse_address(host, default_port=DEFAULT_SQL_PORT) for host in hosts.split(","))
    return Target(
        addresses,
        unquote(user) or None,
        unquote(password) or None,
        database,
        tuple(parse_qsl(parts.query, keep_blank_values=True)),
    )


def _libpq_target(parts: SplitResult) -> Target:
    """As in libpq, the query overrides the rest of the URL, and the environment supplies what is missing."""
    if parts.fragment or "@" in parts.path:
        raise InterfaceError("the characters # and @ in a URL must be percent-encoded")
    login, _, hosts = parts.netloc.rpartition("@")
    user, _, password = login.partition(":")
    names, ports = zip(*map(_split, hosts.split(",")), strict=True)
    written = {"user": user, "password": password, "dbname": parts.path[1:], "host": ",".join(names)}
    written["port"] = ",".join(port or "" for port in ports)
    values = {name: os.environ[variable] for name, variable in LIBPQ_VARIABLES.items() if os.environ.get(variable)}
    values |= {name: unquote(text) for name, text in written.items() if text}
    values |= parse_qsl(parts.query.replace("+", "%2B"), keep_blank_values=True)
    return Target(
        paired_addresses(values.pop("host", ""), values.pop("port", "")),
        values.pop("user", None) or None,
        values.pop("password", None) or None,
        values.pop("dbname", None) or None,
        tuple(values.items()),
        parts.scheme,
    )


def paired_addresses(hosts: str, ports: str) -> tuple[Address, ...]:
    """Combine libpq's comma-separated lists. A single port applies to all hosts. Raises InterfaceError."""
    names, numbers = hosts.split(","), ports.split(",")
    if len(numbers) == 1:
        numbers *= len(names)
    if len(numbers) != len(names):
        raise InterfaceError(f"could not match {len(numbers)} port numbers to {len(names)} hosts")
    return tuple(map(_libpq_address, names, numbers))


def _libpq_address(host: str, port: str) -> Address:
    if host.startswith("/"):
        return Address(host, _libpq_address("localhost", port).port)
    name = f"[{host}]" if ":" in host else host or "127.0.0.1"
    return parse_address(f"{name}:{port or LIBPQ_PORT}")


def _without_password(text: str) -> str:
    start, *secrets = re.split(r"[?&]\w*password=", text)
    scheme, _, rest = start.partition("://")
    if "@" in "".join(secrets):  # The option may itself be part of a password.
        rest = rest.partition(":")[0]
    login, at, hosts = rest.rpartition("@")
    return f"{scheme}://{login.partition(':')[0]}{at}{hosts.partition('?')[0]}"
