"""Locates the Unix sockets of databases shared between one user's processes (``is_shm=True``).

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
from pathlib import Path
from typing import Final

from exdbsql.common.address import SharedName
from exdbsql.common.platforms import require_unix
from exdbsql.schema import sqlstate as states
from exdbsql.schema.credentials.accounts import is_own, peer_account
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.local_paths import local_path

FOLDER_VARIABLE: Final = "EXDBSQL_SHARED_DIR"
BACKLOG: Final = 1024
OPEN_AGAIN: Final = "open it with open_database(dbname=..., is_shm=True); in-memory data is lost when its process exits"
"""What to do when the process that has the database is gone."""

_SHOWN: Final = 20
"""Letters of a name that its files show, for people: the rest is a digest, since the path of a socket has about a hundred bytes."""


def shared_file(name: SharedName, kind: str) -> Path:
    """The path of a file that belongs to a name; `kind` is "sock" or "lock". The folder is there.

    Raises:
        OperationalError: the folder cannot be made, or is open to others (42501, 58030).
    """
    digest = hashlib.sha256(name.dbname.encode("utf-8", "surrogatepass")).hexdigest()[:16]
    shown = re.sub(r"[^A-Za-z0-9._-]", "_", name.dbname)[:_SHOWN]
    return _folder() / f"{shown}-{digest}.{kind}"


def _folder() -> Path:
    require_unix("a database that is shared by name")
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


def unusable(folder: Path, why: str, sqlstate: str = states.IO_ERROR) -> OperationalError:
    """The error of a folder by way of which nothing can be shared."""
    return OperationalError(
        f"databases cannot be shared through {folder}: {why}",
        sqlstate=sqlstate,
        hint=f"use a directory that this user owns, with mode 700; set {FOLDER_VARIABLE} to choose another one",
    )


def listen_as(name: SharedName) -> socket.socket:
    """A socket that listens for who asks for the name. Whoever calls this has the name's lock, so a file that is there is a dead process's.

    Raises:
        OperationalError: the system refuses (58030).
    """
    path = shared_file(name, "sock")
    listening = socket.socket(socket.AF_UNIX)
    try:
        path.unlink(missing_ok=True)
        listening.bind(str(path))
        listening.listen(BACKLOG)
    except OSError as error:
        listening.close()
        raise unusable(path.parent, error.strerror or str(error)) from error
    return listening


def connect_as(name: SharedName, timeout_s: float) -> socket.socket:
    """A connection to the process that has the database of that name.

    Raises:
        OperationalError: there is none, or it takes no connection in time (08001); it is another user's (42501).
    """
    path = shared_file(name, "sock")
    connected = socket.socket(socket.AF_UNIX)
    try:
        connected.settimeout(timeout_s)
        connected.connect(str(path))
    except (FileNotFoundError, ConnectionRefusedError) as error:
        connected.close()
        raise nobody_has(name) from error
    except OSError as error:
        connected.close()
        raise OperationalError(
            f"{name}: could not connect to the process that owns this database: {error.strerror or error}",
            sqlstate=states.CANNOT_CONNECT,
            retryable=True,
        ) from error
    if is_strangers(connected):
        connected.close()
        raise OperationalError(f"{name} belongs to another user", sqlstate=states.INSUFFICIENT_PRIVILEGE)
    return connected


def nobody_has(name: SharedName) -> OperationalError:
    """The error of a name that no process has."""
    return OperationalError(
        f"no process of this user shares a database named {name.dbname!r}",
        sqlstate=states.CANNOT_CONNECT,
        hint=OPEN_AGAIN,
    )


def is_strangers(connected: socket.socket) -> bool:
    """Whether the process at the other end of a Unix socket is neither this user's nor root's. Systems that do not tell leave it to the folder."""
    account = peer_account(connected) if connected.family == socket.AF_UNIX else None
    return account is not None and not is_own(account)
