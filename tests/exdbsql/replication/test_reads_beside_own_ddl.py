"""The reads of a transaction with DDL are validated at its commit, also after a savepoint has undone the DDL."""

from contextlib import closing, suppress

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.commits import read_set_of

from .. import real_nodes

SCHEMA = "CREATE TABLE result (id int);"
COMMENT = "COMMENT ON TABLE result IS 'DDL that leaves duty alone'"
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
        other.execute("COMMENT ON TABLE result IS NULL")  # Otherwise `COMMENT` would change no definition.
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


@pytest.mark.parametrize("sessions", [""], indirect=True)  # A cluster cannot validate a LOCAL table.
@pytest.mark.parametrize("check", ["present", "NOT present"])
@pytest.mark.parametrize("kept", ["SELECT 1", "ALTER TABLE duty ADD n int"])
def test_an_undone_validation_counts_as_a_read(sessions, check, kept):
    reader, other = sessions
    reader.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
    reader.execute(kept)
    reader.execute("SAVEPOINT s")
    with suppress(exdbsql.IntegrityError):
        reader.execute(f"ALTER TABLE duty ADD CHECK ({check})")
    reader.execute("ROLLBACK TO s")
    reader.execute("INSERT INTO result VALUES (2)")
    other.execute("UPDATE duty SET present = false WHERE id = 1")
    with pytest.raises(exdbsql.ConflictError):
        reader.execute("COMMIT")


def share_first_row(reader, ddl, level="REPEATABLE READ"):
    reader.execute(f"BEGIN ISOLATION LEVEL {level}")
    reader.execute(ddl)
    reader.execute("SELECT FROM duty WHERE id = 1 FOR SHARE")
    reader.execute("INSERT INTO result VALUES (1)")


@pytest.mark.parametrize("ddl", [*ALTERATIONS, "ALTER TABLE duty DROP CONSTRAINT duty_pkey", COMMENT])
def test_a_shared_row_must_not_change(sessions, ddl):
    reader, other = sessions
    share_first_row(reader, ddl)
    other.execute("UPDATE duty SET present = false WHERE id = 1")
    with pytest.raises(exdbsql.ConflictError):
        reader.execute("COMMIT")


@pytest.mark.parametrize("ddl", ["CREATE INDEX ON duty (present)", COMMENT])
def test_other_rows_may_change(sessions, ddl):
    reader, other = sessions
    share_first_row(reader, ddl)
    other.execute("UPDATE duty SET present = false WHERE id = 2")
    reader.execute("COMMIT")
    assert other.execute("TABLE result").fetchall() == [(1,)]


def test_a_shared_row_keeps_the_ddl_from_being_repeated(sessions):
    reader, other = sessions
    for statement in ("BEGIN", "CREATE INDEX ON duty (present)", "SELECT FROM duty WHERE id = 1 FOR SHARE"):
        reader.execute(statement)
    other.execute("UPDATE duty SET present = false WHERE id = 1")
    with pytest.raises(exdbsql.ConflictError):
        reader.execute("COMMIT")


@pytest.mark.parametrize("sessions", [""], indirect=True)  # A cluster cannot validate a LOCAL table.
def test_a_waiting_lock_tolerates_a_new_foreign_key(sessions):
    reader, other = sessions
    for session in sessions:
        session.execute("SET row_locks = wait")
    share_first_row(reader, COMMENT, "READ COMMITTED")
    other.execute("ALTER TABLE duty ADD FOREIGN KEY (id) REFERENCES duty")
    reader.execute("COMMIT")
    assert other.execute("TABLE result").fetchall() == [(1,)]


@pytest.mark.parametrize("ddl", [COMMENT, *ALTERATIONS])
def test_a_row_is_validated_if_waiting_locks_began_after_its_selection(sessions, ddl):
    reader, other = sessions
    share_first_row(reader, ddl)
    other.execute("UPDATE duty SET present = false WHERE id = 1")
    reader.execute("SET row_locks = wait")
    with pytest.raises(exdbsql.ConflictError):
        reader.execute("COMMIT")


def test_an_exchange_that_changes_a_locked_row_fails_the_holder(tmp_path):
    schema = f"{SCHEMA} CREATE DISTRIBUTED TABLE duty (id int PRIMARY KEY, present boolean);"
    with real_nodes.nodes(tmp_path, (1, 1, 1), schema) as cluster:
        near, far, _ = cluster.databases.values()
        with closing(near.connect()) as reader, closing(far.connect()) as other:
            reader.autocommit = other.autocommit = True
            other.execute("INSERT INTO duty VALUES (1, true)")
            other.execute("SCATTER duty TO ALL")
            reader.execute("SET row_locks = wait")
            share_first_row(reader, "CREATE INDEX ON duty (present)", "READ COMMITTED")
            other.execute("UPDATE duty SET present = false")
            other.execute("SCATTER duty TO ALL")
            with pytest.raises(exdbsql.ConflictError):
                reader.execute("COMMIT")


@pytest.mark.parametrize(("database", "sessions"), [("three nodes", "")], indirect=True)
def test_a_row_under_a_waiting_lock_is_certified(sessions, monkeypatch):
    reader, _ = sessions
    sent = []
    monkeypatch.setattr(commits, "read_set_of", lambda *arguments: sent.append(read_set_of(*arguments)) or sent[-1])
    reader.execute("SET row_locks = wait")
    share_first_row(reader, COMMENT, "READ COMMITTED")
    reader.execute("COMMIT")
    assert [(reads.whole, reads.keys) for reads in sent[-1]] == [(False, (1,))]
