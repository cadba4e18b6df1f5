"""Connections of an attached process behave like all others: they pass the tests of those."""

import tempfile
from collections.abc import Iterator

import pytest

from exdbsql.common.address import SharedName
from exdbsql.common.shared_socket import FOLDER_VARIABLE, shared_file
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.server.name_lock import NameLock
from exdbsql.server.shared_database import SharedDatabase, SharedService, Wanted

from ..conftest import Connect
from ..dbapi import test_connection
from ..session import test_transactions

for module in (test_connection, test_transactions):
    globals().update({name: value for name, value in vars(module).items() if name.startswith("test_")})


@pytest.fixture
def connect(database: Database, monkeypatch: pytest.MonkeyPatch) -> Iterator[Connect]:
    """Makes connections as an attached process has them."""
    name = SharedName(database.name)
    with tempfile.TemporaryDirectory(prefix="exdb", dir="/tmp") as folder:
        monkeypatch.setenv(FOLDER_VARIABLE, folder)
        lock = NameLock.take(shared_file(name, "lock"))
        assert lock is not None
        service = SharedService(name, lock, database, Wanted(database.dictionary, None, is_disk=False))
        service.start()
        made: list[Connection] = []  # it is for the tests to forget one
        with SharedDatabase(name.dbname, service.identity, None) as attached:
            yield lambda: made.append(attached.connect()) or made[-1]
        service.end()


def test_they_are_such(con: Connection) -> None:
    """Else the rest of this module shows nothing."""
    assert "shared" in con.session.welcome  # type: ignore[attr-defined]
