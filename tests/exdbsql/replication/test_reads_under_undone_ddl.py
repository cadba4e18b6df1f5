"""The reads of a SERIALIZABLE transaction count correctly after a savepoint has undone the DDL before them."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine

from .. import real_nodes

SCHEMA = "CREATE TABLE result (id int);"
ALTERATIONS = ["ALTER TABLE duty ADD n int", "ALTER TABLE duty DROP spare", "CREATE INDEX ON duty (present)"]


@pytest.fixture(scope="module", params=["embedded", "three nodes"])
def database(request, tmp_path_factory):
    if request.param == "three nodes":
        with real_nodes.nodes(tmp_path_factory.mktemp("undone"), (1, 1, 1), SCHEMA) as cluster:
            yield next(iter(cluster.databases.values()))
    else:
        with Database("test", Engine(exdbsql.load_dictionary(SCHEMA), debug=True)) as database:
            yield database


@pytest.fixture(params=["", "LOCAL"])
def sessions(request, database):
    with closing(database.connect()) as reader, closing(database.connect()) as other:
        reader.autocommit = other.autocommit = True
        other.execute("DROP TABLE IF EXISTS duty")
        other.execute(f"CREATE {request.param} TABLE duty (id int PRIMARY KEY, present boolean, spare int)")
        other.execute("INSERT INTO duty VALUES (1, true), (2, true)")
        other.execute("DELETE FROM result")
        yield reader, other


def read_and_undo(reader, ddl, table, locking=""):
    reader.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
    reader.execute("SAVEPOINT s")
    reader.execute(ddl)
    assert reader.execute(f"SELECT id FROM {table} WHERE present ORDER BY id {locking}").fetchall() == [(1,), (2,)]
    reader.execute("ROLLBACK TO s")
    reader.execute("INSERT INTO result VALUES (2)")


@pytest.mark.parametrize(
    ("ddl", "table"), [("CREATE TABLE made AS TABLE duty", "made"), *((each, "duty") for each in ALTERATIONS)]
)
@pytest.mark.parametrize(
    ("row_locks", "locking"), [("optimistic", ""), ("optimistic", "FOR SHARE"), ("wait", "FOR SHARE")]
)
def test_the_transaction_commits_alone(sessions, ddl, table, row_locks, locking):
    reader, other = sessions
    reader.execute(f"SET row_locks = {row_locks}")
    read_and_undo(reader, ddl, table, locking)
    reader.execute("COMMIT")
    assert other.execute("TABLE result").fetchall() == [(2,)]


@pytest.mark.parametrize("ddl", ALTERATIONS)
def test_write_skew_is_refused(sessions, ddl):
    reader, other = sessions
    read_and_undo(reader, ddl, "duty")
    other.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
    other.execute("UPDATE duty SET present = false WHERE id = 1 AND NOT EXISTS (TABLE result)")
    other.execute("COMMIT")
    with pytest.raises(exdbsql.ConflictError):
        reader.execute("COMMIT")
