"""A connection to the SQLite database that is imported."""

import re
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.sqlite.syntax import fold

_COLLATION: Final = re.compile(r"""\bCOLLATE\s+["'`\[]?([\w-]+)""", re.IGNORECASE)
_SHADOW_SUFFIX: Final = re.compile(r"_(config|content|data|docsize|idx|node|parent|rowid|segdir|segments|stat)$")


class Database:
    """A database file, or the temporary database that holds a dump."""

    def __init__(self, path: Path, uri: str) -> None:
        self.path = path
        self.connection = sqlite3.connect(
            uri, uri=True, isolation_level=None, check_same_thread=False, cached_statements=0
        )
        self.virtual_tables: set[str] = set()  # folded
        self._collations = {"binary", "nocase", "rtrim"}

    def close(self) -> None:
        """Ends the snapshot, or deletes the temporary database."""
        self.connection.close()

    def rows(self, sql: str, *parameters: object) -> list[Any]:
        """Returns all rows of a query."""
        return self.connection.execute(sql, parameters).fetchall()

    def value(self, sql: str, *parameters: object) -> Any:
        """Returns the first value of a query, or None."""
        return next(self.connection.execute(sql, parameters), (None,))[0]

    def objects(self, kind: str) -> dict[str, str]:
        """Returns the CREATE statement of each table, index, view or trigger."""
        return dict(self.rows("SELECT name, sql FROM sqlite_master WHERE type = ? AND sql NOT NULL", kind))

    def is_internal(self, table: str) -> bool:
        """Tells whether a table is SQLite's own, is virtual, or stores a virtual table."""
        name = fold(table)
        return name.startswith("sqlite_") or bool({name, _SHADOW_SUFFIX.sub("", name)} & self.virtual_tables)

    def accept_collations(self, sql: str) -> None:
        """Defines the application's collations that `sql` names. SQLite cannot read their tables otherwise."""
        for name in set(map(fold, _COLLATION.findall(sql))) - self._collations:
            self._collations.add(name)
            self.connection.create_collation(name, lambda left, right: (left > right) - (left < right))


def open_file(path: Path) -> Database:
    """Opens one read-only snapshot of a database file and its write-ahead log."""
    uri = path.resolve().as_uri()
    try:
        return _snapshot(Database(path, f"{uri}?mode=ro"))
    except sqlite3.OperationalError as error:
        # In a read-only folder, SQLite cannot create the log of a WAL database. Without a log, the file is complete.
        unwritable = error.sqlite_errorname in ("SQLITE_CANTOPEN", "SQLITE_READONLY_DIRECTORY")
        if not unwritable or any(Path(f"{path.resolve()}-{suffix}").exists() for suffix in ("wal", "journal")):
            raise
        return _snapshot(Database(path, f"{uri}?mode=ro&immutable=1"))


def _snapshot(database: Database) -> Database:
    try:
        database.rows("BEGIN")
        for name, sql in database.rows("SELECT name, sql FROM sqlite_master WHERE sql NOT NULL"):
            database.accept_collations(sql)
            if sql.upper().startswith("CREATE VIRTUAL"):
                database.virtual_tables.add(fold(name))
    except BaseException:
        database.close()
        raise
    return database


@contextmanager
def reporting(place: object) -> Iterator[None]:
    """Raises SQLite's errors as `DataError`, with their place."""
    try:
        yield
    except (sqlite3.Error, UnicodeError) as error:
        raise DataError(f"{place}: {error}") from error
