"""Locates the Unix sockets of databases shared between one user's processes (:mod:`exdbsql.sharing`).

The directory is ``/tmp/exdbsql-UID``. ``EXDBSQL_SHARED_DIR`` overrides it, for example for services with PrivateTmp.
``XDG_RUNTIME_DIR`` is unsuitable, because it is removed at logout and unset under cron. Processes with different
directories would silently open different databases of the same name.

The directory must belong to the user and be inaccessible to others. Both ends check the peer's user ID.
"""

import hashlib
import os
import re
import socket
import stat
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote

from exdbsql.common.address import Address, SharedName
from exdbsql.common.platforms import WINDOWS_HINT
from exdbsql.schema import sqlstate as states
from exdbsql.schema.credentials.accounts import is_own, peer_account
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.local_paths import local_path

IS_SUPPORTED: Final = sys.platform != "win32"
FOLDER_VARIABLE: Final = "EXDBSQL_SHARED_DIR"
BACKLOG: Final = 1024
OPEN_AGAIN: Final = "open it with open_database(dbname=..., is_shm=True); in-memory data is lost when its process exits"
"""What to do when the process that has the database is gone."""

_SHOWN: Final = 20
"""Letters of a name that its files show, for people: the rest is a digest, since the path of a socket has about a hundred bytes."""


_POSTGRESQL_PORT: Final = 5432


class SharingError(OperationalError):
    """The directory of the sockets cannot be used."""


def shared_file(name: SharedName, kind: str) -> Path:
    """The path of a file that belongs to a name; `kind` is its suffix. The folder is there.

    Raises:
        SharingError: the folder cannot be made, or is open to others (42501, 58030).
    """
    text, shown = (f"\0{name.dbname}", os.path.basename(name.dbname)) if name.is_folder else (name.dbname, name.dbname)
    digest = hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:16]
    shown = re.sub(r"[^A-Za-z0-9._-]", "_", shown)[:_SHOWN]
    return _folder() / f"{shown}-{digest}.{kind}"


def _require_support() -> None:
    if not IS_SUPPORTED:
        message = "sharing a database between processes needs Linux or macOS"
        raise SharingError(message, sqlstate=states.FEATURE_NOT_SUPPORTED, hint=WINDOWS_HINT)


def _folder() -> Path:
    _require_support()
    folder = local_path(FOLDER_VARIABLE, os.environ.get(FOLDER_VARIABLE) or f"/tmp/exdbsql-{os.geteuid()}")
    try:
        folder.mkdir(mode=0o700, exist_ok=True)
        found = folder.lstat()
    except OSError as error:
        raise unusable(folder, error.strerror or str(error)) from error
    if not stat.S_ISDIR(found.st_mode):
        raise unusable(folder, "it is not a directory", states.INSUFFICIENT_PRIVILEGE)
    if found.st_uid != os.geteuid():
        raise unusable(folder, f"it belongs to user {found.st_uid}", states.INSUFFICIENT_PRIVILEGE)
    if found.st_mode & 0o077:
        raise unusable(
            folder, f"other users have access (mode {found.st_mode & 0o777:o})", states.INSUFFICIENT_PRIVILEGE
        )
    return folder


def unusable(folder: Path, why: str, sqlstate: str = states.IO_ERROR) -> SharingError:
    """The error of a folder by way of which nothing can be shared."""
    return SharingError(
        f"databases cannot be shared through {folder}: {why}",
        sqlstate=sqlstate,
        hint=f"use a directory that this user owns, with mode 700; set {FOLDER_VARIABLE} to choose another one",
    )


def listen_as(name: SharedName, kind: str) -> socket.socket:
    """A listening socket. The caller has the name's lock, so an existing file is obsolete. Raises SharingError."""
    path = shared_file(name, kind)
    with _creating(path), ExitStack() as on_error:
        listening = on_error.enter_context(socket.socket(socket.AF_UNIX))
        path.unlink(missing_ok=True)
        listening.bind(str(path))
        listening.listen(BACKLOG)
        on_error.pop_all()
    return listening


@contextmanager
def _creating(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise unusable(path.parent, error.strerror or str(error)) from error


def _postgresql_path(name: SharedName) -> Path:
    return _libpq_path(shared_file(name, "pg"), _POSTGRESQL_PORT)


def _libpq_path(directory: str | Path, port: int) -> Path:
    return Path(directory, f".s.PGSQL.{port}")


def add_postgresql_path(name: SharedName) -> None:
    """Give the SQL socket the second path that libpq derives from a host and a port. Raises SharingError."""
    path = _postgresql_path(name)
    with _creating(path.parent), suppress(FileExistsError):
        path.parent.mkdir(0o700, exist_ok=True)
        path.symlink_to(Path("..", shared_file(name, "sock").name))


def postgresql_url(name: SharedName, database: str) -> str:
    """The URL with which PostgreSQL's clients connect as the superuser."""
    host = quote(str(_postgresql_path(name).parent.absolute()))
    return f"postgresql:///{quote(database, safe='')}?host={host}&port={_POSTGRESQL_PORT}&user=exdb"


def remove_sockets(name: SharedName) -> None:
    """Remove what the owner has created, as far as possible. The next owner replaces the rest."""
    with suppress(OSError, SharingError):
        for path in shared_file(name, "link"), shared_file(name, "sock"), _postgresql_path(name):
            path.unlink(missing_ok=True)
        path.parent.rmdir()


def connect_if_listening(name: SharedName, kind: str, timeout_s: float) -> socket.socket | None:
    """A connection to a socket of the name, or None if no process has it.

    Raises:
        OperationalError: it takes no connection in time (08001); it is another user's (42501).
        SharingError: its path is unusable.
    """
    path = shared_file(name, kind)
    with _creating(path):
        return _connect(path, str(name), timeout_s)


def connect_in_directory(address: Address, timeout_s: float) -> socket.socket:
    """A connection to the socket of a `postgresql_url`. Raises OperationalError (08001, 42501) or OSError."""
    _require_support()
    if (connected := _connect(_libpq_path(address.host, address.port), address.host, timeout_s)) is None:
        raise OperationalError(
            f"no process has a database open at {address.host}",
            sqlstate=states.CANNOT_CONNECT,
            retryable=True,
            hint="This URL works only while a process has the folder open. Give the folder's path instead.",
        )
    return connected


def _connect(path: Path, name: str, timeout_s: float) -> socket.socket | None:
    with ExitStack() as on_error:
        connected = on_error.enter_context(socket.socket(socket.AF_UNIX))
        connected.settimeout(timeout_s)
        try:
            connected.connect(str(path))
        except FileNotFoundError, ConnectionRefusedError:
            return None
        except (BlockingIOError, TimeoutError) as error:
            raise OperationalError(
                f"{name}: could not connect to the process that owns this database: {error.strerror or error}",
                sqlstate=states.CANNOT_CONNECT,
                retryable=True,
            ) from error
        if is_strangers(connected):
            raise OperationalError(f"{name} belongs to another user", sqlstate=states.INSUFFICIENT_PRIVILEGE)
        on_error.pop_all()
    return connected


def connect_as(name: SharedName, timeout_s: float) -> socket.socket:
    """A connection to the SQL socket. Raises like `connect_if_listening`, or 08001 if no process has it."""
    if (connected := connect_if_listening(name, "sock", timeout_s)) is None:
        raise nobody_has(name)
    return connected


def nobody_has(name: SharedName) -> OperationalError:
    """The error of a name that no process has."""
    return OperationalError(
        f"no process of this user shares a database named {name.dbname!r}",
        sqlstate=states.CANNOT_CONNECT,
        hint=OPEN_AGAIN,
    )


def owner_has_left(dbname: str, sqlstate: str) -> OperationalError:
    """The error of a database that has ended with its owner."""
    message = f"the process that owned the database {dbname} has closed it"
    return OperationalError(message, sqlstate=sqlstate, hint="Open it again. Rows in memory have ended with it.")


def is_strangers(connected: socket.socket) -> bool:
    """Whether the process at the other end of a Unix socket is neither this user's nor root's. Systems that do not tell leave it to the folder."""
    account = peer_account(connected) if connected.family == socket.AF_UNIX else None
    return account is not None and not is_own(account)
