"""A connection to the SQLite database that is imported."""

import re
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from exdbsql.schema.errors import DataError
from exdbsql.schema.files import strict_paths
from exdbsql.shell.importing.sqlite.syntax import fold

_COLLATION: Final = re.compile(r"""\bCOLLATE\s+["'`\[]?([\w-]+)""", re.IGNORECASE)
# The tables that store a full-text index or an R-tree: the suffix of their name, and their columns.
_SHADOW_COLUMNS: Final = {
    "config": "k v",
    "content": "(doc)?id c0.*",
    "data": "id block",
    "docsize": "id sz( origin)?|docid size",
    "idx": "segid term pgno",
    "node": "nodeno data",
    "parent": "nodeno parentnode",
    "rowid": "rowid nodeno.*",
    "segdir": "level idx start_block .*",
    "segments": "blockid block",
    "stat": "id value",
}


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
        if name.startswith("sqlite_") or name in self.virtual_tables:
            return True
        owner, _, suffix = name.rpartition("_")
        if owner not in self.virtual_tables or suffix not in _SHADOW_COLUMNS:
            return False
        # An ordinary table can have such a name too. A dump may fill a table that only the module would create.
        columns = self.value("SELECT group_concat(name, ' ') FROM pragma_table_info(?)", table)
        return columns is None or re.fullmatch(_SHADOW_COLUMNS[suffix], columns) is not None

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
        if not unwritable or any(
            strict_paths.exists(Path(f"{path.resolve()}-{suffix}")) for suffix in ("wal", "journal")
        ):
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
