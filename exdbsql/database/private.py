"""Opens the in-memory database of ``connect()``, which closes with its last connection."""

from typing import Any

from exdbsql.backup.information import ArchiveParams
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary


class _PrivateDatabase(Database):
    """The database of `connect()`: it goes with its last session."""

    def forget(self, session: Any) -> None:
        super().forget(session)
        if not self.n_sessions:
            self.close()


def connect_private(archive: ArchiveParams | None = None) -> Connection:
    """A connection to a new in-memory database."""
    database = _PrivateDatabase("memory", Engine(Dictionary()))
    database.finish_opening(archive)
    return database.connect()
