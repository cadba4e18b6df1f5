"""Parses the shell's TARGET argument and creates its link.

============================  ===================================================
nothing                       an in-memory database in this process
``host:port``, ``host``       a node over the network (the port defaults to 5500)
``exdb://user@host:port/``    the same, spelled out
``postgresql://...``          the same, as libpq reads it
``exdb:///NAME``              a database that a process of this machine shares under that name
``path/to/folder``            a durable database, if the text looks like a path
============================  ===================================================
"""

import getpass
import os
import sys
import warnings
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from urllib.parse import quote, urlencode

import exdbsql
from exdbsql.backup.information import WithoutArchive
from exdbsql.common.address import (
    DEFAULT_SQL_PORT,
    Address,
    SharedName,
    is_remote_target,
    paired_addresses,
    parse_address,
    parse_target,
    split_url,
)
from exdbsql.common.folder_paths import folder_path, opening_errors
from exdbsql.common.shared_socket import SharingError, connect_if_listening
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.schema.errors import InterfaceError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.local_paths import database_folder
from exdbsql.schema.files.volumes import VOLUME_ENTRIES
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.shell.connection.database import Connection
from exdbsql.shell.connection.link import Link

MEMORY = "memory"
_PROBE_TIMEOUT_S = 5.0
_READ_ONLY = "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY"


def link_to(
    target: str | None,
    *,
    read_only: bool = False,
    database: str | None = None,
    without_archive: WithoutArchive | None = None,
) -> Link:
    """A link to the target, not yet open. `database` chooses among those of a folder.

    Raises:
        InterfaceError: the target is no address; says what one looks like.
    """
    if target is None or target == MEMORY:
        return Link(MEMORY, lambda: _connect(None, read_only), embedded=True)
    if is_path(target):
        database_folder("TARGET", target)
        return Link(target, lambda: _prepared(connect_to(target, database, without_archive), read_only), embedded=True)
    if is_remote_target(target):
        parsed = parse_target(target)
        return _remote_link(str(parsed), parsed.url, read_only)
    address = parse_address(target, default_port=DEFAULT_SQL_PORT)
    return _remote_link(str(address), f"exdb://{address}/", read_only)


def server_url(target: str | None, host: str | None, port: str | None, user: str | None, database: str | None) -> str:
    """The URL for psql's options, which override the parts of `target`. Raises InterfaceError."""
    if target is None and database and is_remote_target(database):
        target, database = database, None
    elif host and target and not is_remote_target(target):
        target, database = None, database or target
    if target is not None and (target == MEMORY or is_path(target) or target.startswith("exdb:///")):
        if is_path(target):
            database_folder("TARGET", target)  # The message below must not show a password.
        raise InterfaceError(f"--host, --port, --username and --dbname apply only to a server, not to {target}")
    if target is None:
        query = {"host": host, "port": port or os.environ.get("PGPORT") or DEFAULT_SQL_PORT}
        target = f"postgresql://?{urlencode({name: value for name, value in query.items() if value})}"
    elif not is_remote_target(target):
        target = f"postgresql://{parse_address(target, default_port=DEFAULT_SQL_PORT)}"
    given = parse_target(target)
    known = [address for address in given.addresses if isinstance(address, Address)]
    addresses = paired_addresses(
        host or ",".join(one.host for one in known), port or ",".join(str(one.port) for one in known)
    )
    return replace(given, addresses=addresses, user=user or given.user, database=database or given.database).url


def link_to_database(current: Link, name: str, *, read_only: bool) -> Link:
    """An unopened link to another database at the same place, with the same login."""
    parts, session = split_url(current.url()), current.session
    if parts.netloc:
        url = parts._replace(path="/" + quote(name, safe="")).geturl()
        return _remote_link(str(parse_target(url)), url, read_only)
    return Link(current.target, lambda: _prepared(_sibling(session, name), read_only), embedded=True)


def second_link(current: Link) -> Link:
    """An unopened link to the same database, which never prompts for a password."""
    if current.embedded:
        return link_to_database(current, current.description[0], read_only=False)
    return Link(current.target, lambda: _connect(current.url(), False), embedded=False)


def links_to_node(current: Link, node: int, *, read_only: bool) -> Iterator[Link]:
    """Unopened links that may reach a member of the cluster.

    Members know only each other's cluster addresses. The candidates are the addresses in the URL, and the member's host
    with the distance between SQL port and cluster port that the connected node has.
    """
    rows = current.execute("SHOW NODES").rows or ()
    members = {row[0]: row[1] for row in rows}
    if node not in members:
        raise InterfaceError(f"the cluster has no node {node}", hint="SHOW NODES lists the members.")
    parts, own = split_url(current.url()), members.get(current.description[1])
    login, at, hosts = parts.netloc.rpartition("@")
    candidates = hosts.split(",") if hosts else []
    is_socket = hosts.startswith("%2F")  # Its port has no relation to the cluster's.
    if len(candidates) == 1 and not is_socket and own not in (None, members[node]):
        host, _, port = members[node].rpartition(":")
        distance = parse_address(hosts, default_port=DEFAULT_SQL_PORT).port - int(str(own).rpartition(":")[2])
        candidates = [f"{host}:{int(port) + distance}"]
    for address in candidates:
        yield _remote_link(address, parts._replace(netloc=login + at + address).geturl(), read_only)


def _remote_link(shown: str, url: str, read_only: bool) -> Link:
    """A link that prompts for a missing password, and keeps it for reconnecting."""

    def ask_password() -> bool:
        nonlocal url
        user = parse_target(url).user or SUPERUSER
        password = read_password(f"Password for user {user}: ")
        if password:
            parts = split_url(url)
            login = f"{quote(user, safe='')}:{quote(password, safe='')}"
            url = parts._replace(netloc=f"{login}@{parts.netloc.rpartition('@')[2]}").geturl()
        return bool(password)

    return Link(shown, lambda: _connect(url, read_only), embedded=False, ask_password=ask_password, url=lambda: url)


def read_password(text: str) -> str:
    """Read a password from the terminal, never from a script on standard input. Returns "" without a terminal."""
    if not (sys.stdin.isatty() or sys.stderr.isatty()):
        return ""
    with warnings.catch_warnings(action="error", category=getpass.GetPassWarning):
        try:
            return getpass.getpass(text)
        except EOFError, UnicodeError, getpass.GetPassWarning:
            return ""


def connect_to(place: str, database: str | None, without_archive: WithoutArchive | None = None) -> exdbsql.Connection:
    """Like `exdbsql.connect`. `database` chooses among those of a folder."""
    if database is None:
        return exdbsql.connect(place, without_archive=without_archive)
    folder = folder_path(place)
    with opening_errors(place):
        is_new = all(path.name in VOLUME_ENTRIES for path in strict_paths.glob(folder, "*"))
    if is_new and database not in (folder.name, "postgres", "template1"):  # Connecting would create the files.
        from exdbsql.session.databases import unknown_database  # This loads the engine, which only an owner needs.

        raise unknown_database(folder.name, database)
    with closing(exdbsql.connect(place, without_archive=without_archive)) as first:
        return _sibling(first.session, database)


def for_reading(place: str) -> WithoutArchive | None:
    """The `without_archive` of a command that changes no rows. An application may attach, so a known archive runs."""
    return "pause" if is_path(place) and FolderSettings().completed(folder_path(place)).archive is None else None


def is_running_node(place: str) -> bool:
    """Whether a folder is a cluster node's. Raises OperationalError if a connection would have to start that node."""
    folder = folder_path(place)
    if FolderSettings().completed(folder).join is None:
        return False
    with suppress(SharingError):
        if link := connect_if_listening(SharedName(str(folder), is_folder=True), "link", _PROBE_TIMEOUT_S):
            link.close()
            return True
    raise OperationalError(
        f"the cluster node in {place} is not running", hint="Start it, or give the address of another node."
    )


def _sibling(session: object, name: str) -> exdbsql.Connection:
    if not hasattr(session, "open_sibling"):
        raise InterfaceError("this connection cannot change its database", sqlstate="08003")
    return exdbsql.Connection(session.open_sibling(name))


def is_path(target: str) -> bool:
    """Whether the target names a folder."""
    if target == MEMORY or is_remote_target(target):
        return False
    return os.sep in target or target.startswith((".", "~")) or os.path.isdir(target)


def _connect(target: str | None, read_only: bool) -> Connection:
    return _prepared(exdbsql.connect() if target is None else exdbsql.connect(target), read_only)


def _prepared(connection: Connection, read_only: bool) -> Connection:
    if read_only:
        connection.session.execute(_READ_ONLY)
    return connection
