"""Opens the durable database of ``connect("path/to/folder")``.

Only one process can open a directory at a time. Its connections share one database, which closes with its last session.
A missing directory is created. A directory with unrelated contents is rejected, because the path is probably mistyped.
"""

from pathlib import Path
from typing import Any, Final

from exdbsql.backup.information import ArchiveParams, WithoutArchive
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.log.wal import is_free
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import InterfaceError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.local_paths import database_folder
from exdbsql.schema.threads.locks import new_reentrant_lock

TARGETS: Final = "connect() opens a database in memory, connect('path/to/folder') a durable one, connect('exdb://host:port/') a node over the network"


class _FolderDatabase(Database):
    """A database that is closed with its last session."""

    def __init__(self, path: Path) -> None:
        storage = Storage.open(path)
        super().__init__(path.name or str(path), storage.engine, storage=storage)
        self.backups.schema = storage.schema
        self._path = path

    def forget(self, session: Any) -> None:
        with _guard:  # first, as `connect_folder` does: a connection may be collected at any moment
            super().forget(session)
            if self.n_sessions:
                return
            _open.pop(self._path, None)
            self.close()

    def after_fork(self) -> None:
        super().after_fork()
        _open.clear()


_open: dict[Path, _FolderDatabase] = {}
_guard = new_reentrant_lock()


def connect_folder(
    target: str | Path, archive: ArchiveParams | None = None, without_archive: WithoutArchive | None = None
) -> Connection:
    """A connection to the durable database in a folder, which is made where there is none.

    Raises:
        InterfaceError: the target is no folder, or one with other things in it; says what was probably meant.
        OperationalError: 55006, another process has it open; XX001, its files are damaged; 53100, 58030.
    """
    path = checked_folder(target)
    with _guard:
        database = _open.get(path)
        if database is None:
            database = _FolderDatabase(path)
            database.start_archive(archive, without_archive)
            _open[path] = database
        else:
            database.start_archive(archive, without_archive or "pause")  # The first connection has decided.
        return database.connect()


def checked_folder(target: str | Path) -> Path:
    """Return the resolved path of a directory that holds a database or can receive one. Raises like `connect_folder`."""
    text = str(target)
    if ":memory:" in text or "\0" in text:
        raise InterfaceError(f"{text!r} is not a directory", hint="connect() opens a database in memory")
    if not text.strip():
        raise InterfaceError("the target is empty", hint=TARGETS)
    try:
        path = database_folder("target", target).expanduser().resolve()
        if not strict_paths.exists(path):
            if target == "memory":  # the shell's word for a database without storage
                hint = "connect() opens a database in memory. Write a folder as ./memory."
                raise InterfaceError("directory 'memory' does not exist", hint=hint)
            return path
        if not strict_paths.is_dir(path):
            raise InterfaceError(f"{text!r} is a file, not a database directory", hint=TARGETS)
        if not is_free(path):
            raise InterfaceError(
                f"directory {text!r} is not empty and contains no database",
                detail=f"It contains {min(entry.name for entry in path.iterdir() if entry.name != 'lost+found')!r}.",
                hint="Specify an empty directory, or a new one to be created.",
            )
        return path
    except (OSError, RuntimeError) as problem:  # RuntimeError: "~somebody" without a home
        raise OperationalError(f"cannot open {text!r}: {problem}", sqlstate=states.IO_ERROR) from problem
