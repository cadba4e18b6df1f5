"""The holder of waiting row locks commits beside the DDL and the writes that PostgreSQL allows."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.certifying.serialized_read_set import MAX_GUARDED
from exdbsql.engine.txn.commits import read_set_of
from exdbsql.replication.replicator import Replication
from exdbsql.session.locking import locked_rows
from exdbsql.session.locking.locks import SessionLocks
from waiting import eventually

from .. import real_nodes

SCHEMA = """
CREATE TABLE result (id int);
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
"""
FOREIGN_KEY = "ALTER TABLE duty ADD FOREIGN KEY (id) REFERENCES duty"
TRIGGER = "CREATE TRIGGER pass BEFORE UPDATE ON duty FOR EACH ROW EXECUTE FUNCTION pass()"
OWN_WORK = ["SELECT 1", "CREATE SEQUENCE own"]


@pytest.fixture(scope="module", params=["embedded", "three nodes"])
def databases(request, tmp_path_factory):
    if request.param == "three nodes":
        with real_nodes.nodes(tmp_path_factory.mktemp("locked"), (1, 1, 1), SCHEMA) as cluster:
            yield [*cluster.databases.values()][:2]
    else:
        with Database("test", Engine(exdbsql.load_dictionary(SCHEMA), debug=True)) as database:
            yield database, database


@pytest.fixture
def sessions(databases):
    with closing(databases[0].connect()) as holder, closing(databases[1].connect()) as other:
        for session in holder, other:
            session.autocommit = True
            session.execute("SET row_locks = wait")
        holder.execute("DROP TABLE IF EXISTS duty")
        holder.execute("DROP SEQUENCE IF EXISTS own")
        holder.execute("DELETE FROM result")
        holder.execute("CREATE TABLE duty (id int PRIMARY KEY, turn int)")
        holder.execute("INSERT INTO duty VALUES (0, 0), (1, 0)")
        databases[1].catch_up()
        yield holder, other


@pytest.fixture
def commit_beside(databases, sessions, monkeypatch):
    """Commit the holder, and run statements of the other session at a given moment."""
    holder, other = sessions

    def run(statements):
        with ThreadPoolExecutor() as pool:
            for statement in statements:
                pool.submit(other.execute, statement).result()
        databases[0].catch_up()

    def commit(moment, *statements):
        if moment == "before COMMIT":
            run(statements)
        else:
            owner, name = (
                (SessionLocks, "before_commit") if moment == "before its checks" else (Replication, "_prepare_entry")
            )
            if owner is Replication and databases[0].replication is None:
                pytest.skip("Only a cluster certifies a commit after its checks.")
            original = getattr(owner, name)

            def delayed(*arguments):
                monkeypatch.setattr(owner, name, original)
                result = original(*arguments)
                run(statements)
                return result

            monkeypatch.setattr(owner, name, delayed)
        holder.execute("COMMIT")
        assert moment == "before COMMIT" or getattr(owner, name) is original

    return commit


def place(databases, session, storage):
    session.execute(f"ALTER TABLE duty SET (storage = {storage})")
    eventually(lambda: all(one.engine.table("duty").is_on_disk == (storage == "disk") for one in databases))


def open_cursor(holder, option=""):
    holder.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    holder.execute(f"DECLARE c CURSOR FOR SELECT * FROM duty ORDER BY id FOR UPDATE {option}")
    assert holder.execute("FETCH 1 FROM c").fetchall() == [(0, 0)]


def lock_rows(holder, work, level="READ COMMITTED"):
    holder.execute(f"BEGIN ISOLATION LEVEL {level}")
    holder.execute(work)
    holder.execute("SELECT FROM duty WHERE id > 0 FOR UPDATE").fetchall()
    holder.execute("INSERT INTO result VALUES (1)")


@pytest.mark.parametrize("moment", ["before COMMIT", "before its checks", "before its entry"])
@pytest.mark.parametrize("ddl", [FOREIGN_KEY, TRIGGER])
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ"])
@pytest.mark.parametrize("work", OWN_WORK)
def test_the_table_may_be_redefined(sessions, commit_beside, work, level, ddl, moment):
    holder, _ = sessions
    lock_rows(holder, work, level)
    commit_beside(moment, ddl)
    assert holder.execute("TABLE result").fetchall() == [(1,)]


@pytest.mark.parametrize("moment", ["before COMMIT", "before its checks", "before its entry"])
@pytest.mark.parametrize("work", OWN_WORK)
def test_a_change_is_found_behind_a_redefinition(sessions, commit_beside, work, moment):
    holder, _ = sessions
    for statement in ("SET row_locks = optimistic", "BEGIN", work, "SELECT FROM duty WHERE id = 1 FOR SHARE"):
        holder.execute(statement)
    holder.execute("SET row_locks = wait")  # The row has no lock, as in a race with an optimistic commit.
    holder.execute("INSERT INTO result VALUES (1)")
    with pytest.raises(exdbsql.ConflictError):
        commit_beside(moment, "UPDATE duty SET turn = 1 WHERE id = 1", FOREIGN_KEY)


@pytest.mark.parametrize("work", OWN_WORK)
def test_other_rows_may_change_beside_many_locked_ones(sessions, commit_beside, work):
    holder, _ = sessions
    holder.execute(f"INSERT INTO duty SELECT generate_series(2, {MAX_GUARDED + 1}), 0")
    lock_rows(holder, work)
    commit_beside("before COMMIT", "UPDATE duty SET turn = 1 WHERE id = 0")
    assert holder.execute("TABLE result").fetchall() == [(1,)]


@pytest.mark.parametrize(
    ("change", "level", "strength", "expected"),
    [
        ("SELECT 1", "READ COMMITTED", "UPDATE", [(1, 0)]),
        ("SELECT 1", "REPEATABLE READ", "UPDATE", [(1, 0)]),
        ("UPDATE duty SET turn = 0", "READ COMMITTED", "UPDATE", [(1, 0)]),
        ("UPDATE duty SET turn = 1", "READ COMMITTED", "UPDATE", [(1, 1)]),
        ("UPDATE duty SET turn = 9", "READ COMMITTED", "UPDATE", []),
        ("DELETE FROM duty", "READ COMMITTED", "UPDATE", []),
        ("UPDATE duty SET id = 5 WHERE id = 1", "READ COMMITTED", "UPDATE", []),
        ("UPDATE duty SET turn = 1", "REPEATABLE READ", "UPDATE", None),
        ("UPDATE duty SET turn = 1", "REPEATABLE READ", "KEY SHARE", [(1, 0)]),
        ("DELETE FROM duty", "REPEATABLE READ", "KEY SHARE", None),
    ],
)
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_a_waiter_gets_the_row_that_the_holder_has_left(
    databases, sessions, storage, change, level, strength, expected
):
    holder, waiter = sessions
    place(databases, holder, storage)
    lock_rows(holder, "SELECT 1")
    waiter.execute(f"BEGIN ISOLATION LEVEL {level}")
    waiter.execute("INSERT INTO result VALUES (2)")
    with ThreadPoolExecutor() as pool, closing(waiter.session.database.connect()) as migration:
        migration.autocommit = True
        migration.execute("SET row_locks = wait")
        found = pool.submit(
            lambda: waiter.execute(f"SELECT * FROM duty WHERE id = 1 AND turn < 9 FOR {strength}").fetchall()
        )
        eventually(lambda: migration.execute("SELECT FROM pg_locks WHERE NOT granted").fetchall())
        migration.execute(FOREIGN_KEY)
        holder.execute(change)
        holder.execute("COMMIT")
        if expected is None:
            assert isinstance(found.exception(), exdbsql.ConflictError)
            return
        assert found.result() == expected
    waiter.execute("COMMIT")
    assert sorted(waiter.execute("TABLE result").fetchall()) == [(1,), (2,)]


@pytest.mark.parametrize(("parameter", "admits_writers"), [("storage = disk", False), ("fillfactor = 70", True)])
def test_a_transaction_that_sets_a_parameter_misses_no_commit(sessions, parameter, admits_writers):
    holder, other = sessions
    holder.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    holder.execute(f"ALTER TABLE duty SET ({parameter})")
    other.execute("SET lock_timeout = 0" if admits_writers else "SET lock_timeout = 20")
    with nullcontext() if admits_writers else pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        other.execute("UPDATE duty SET turn = 1")
    assert holder.execute("SELECT turn FROM duty WHERE id = 1 FOR UPDATE").fetchall() == [(int(admits_writers),)]
    holder.execute("COMMIT")


@pytest.mark.parametrize("moves", [(5, 5), (1, 6), (5, 6)], ids=["before", "after", "both"])
def test_a_cursor_follows_a_new_key_into_the_replacement(sessions, moves):
    (holder, other), (first, second) = sessions, moves
    open_cursor(holder)
    other.execute(f"UPDATE duty SET id = {first} WHERE id = 1")
    other.execute(FOREIGN_KEY)
    other.execute(f"UPDATE duty SET id = {second}, turn = 1 WHERE id = {first}")
    assert holder.execute("FETCH ALL FROM c").fetchall() == [(second, 1)]
    holder.execute("INSERT INTO result VALUES (1)")
    holder.execute("COMMIT")


@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_a_locked_row_may_contain_nan(databases, sessions, commit_beside, storage):
    holder, _ = sessions
    holder.execute("ALTER TABLE duty ADD f float8, ADD n numeric, ADD a float8[]")
    holder.execute("UPDATE duty SET f = 'NaN', n = 'NaN', a = '{NaN}'")
    place(databases, holder, storage)
    lock_rows(holder, "SELECT 1")
    commit_beside("before COMMIT", FOREIGN_KEY)
    assert holder.execute("TABLE result").fetchall() == [(1,)]


def test_a_cursor_omits_a_row_that_it_has_written_in_the_replacement(sessions):
    holder, other = sessions
    open_cursor(holder)
    other.execute(FOREIGN_KEY)
    holder.execute("UPDATE duty SET turn = 1 WHERE id = 1")
    assert holder.execute("FETCH ALL FROM c").fetchall() == []
    holder.execute("COMMIT")


@pytest.mark.parametrize("databases", ["three nodes"], indirect=True)
def test_an_incomplete_list_of_rows_is_sent_as_a_scan(sessions, monkeypatch):
    holder, _ = sessions
    sent = []
    for limit in "room_for", "most_keys":
        monkeypatch.setattr(locked_rows, limit, lambda *_: MAX_GUARDED + 1)
    monkeypatch.setattr(commits, "read_set_of", lambda *arguments: sent.extend(read_set_of(*arguments)) or (*sent,))
    holder.execute(f"INSERT INTO duty SELECT generate_series(2, {3 * MAX_GUARDED}), 0")
    lock_rows(holder, "SELECT 1")
    holder.execute("COMMIT")
    assert [reads.whole for reads in sent] == [True]


@pytest.mark.parametrize(("change", "expected"), [("turn = 1", [(1, 1)]), ("id = 5", [(5, 0)])])
def test_a_change_between_two_replacements_is_not_lost(databases, sessions, change, expected):
    holder, other = sessions
    open_cursor(holder)
    for statement in FOREIGN_KEY, f"UPDATE duty SET {change} WHERE id = 1", FOREIGN_KEY:
        other.execute(statement)
    databases[0].catch_up()
    assert holder.execute("FETCH ALL FROM c").fetchall() == expected


@pytest.mark.parametrize("option", ["NOWAIT", "SKIP LOCKED"])
def test_a_claim_does_not_wait_for_a_new_key_in_the_replacement(databases, sessions, option):
    holder, other = sessions
    holder.execute("SET lock_timeout = '5s'")
    open_cursor(holder, option)
    for statement in FOREIGN_KEY, "UPDATE duty SET id = 5 WHERE id = 1", "BEGIN", "DELETE FROM duty WHERE id = 5":
        other.execute(statement)
    databases[0].catch_up()
    with pytest.raises(exdbsql.OperationalError, match="could not obtain") if option == "NOWAIT" else nullcontext():
        assert holder.execute("FETCH ALL FROM c").fetchall() == []


@pytest.mark.parametrize("ddl", ["CREATE INDEX ON duty (turn)", "ALTER TABLE duty SET (storage = disk)"])
@pytest.mark.parametrize("ending", ["RELEASE s", "ROLLBACK TO s"])
def test_a_new_key_is_followed_although_its_transaction_went_on_with_ddl(sessions, ddl, ending):
    holder, other = sessions
    open_cursor(holder)
    for statement in "BEGIN", "UPDATE duty SET id = 5 WHERE id = 1", "SAVEPOINT s", ddl:
        other.execute(statement)
    for statement in "UPDATE duty SET id = 6 WHERE id = 5", ending, "COMMIT":
        other.execute(statement)
    assert holder.execute("FETCH ALL FROM c").fetchall() == [(6 if ending == "RELEASE s" else 5, 0)]


def test_a_cursor_ignores_the_new_keys_of_undone_ddl(sessions):
    holder, _ = sessions
    for statement in "BEGIN", "UPDATE duty SET id = 5 WHERE id = 1", "SAVEPOINT s", "CREATE INDEX ON duty (turn)":
        holder.execute(statement)
    for statement in (
        "ROLLBACK TO s",
        "UPDATE duty SET id = 6 WHERE id = 5",
        "DECLARE c CURSOR FOR SELECT * FROM duty WHERE id = 6",
    ):
        holder.execute(statement)
    assert holder.execute("FETCH c").fetchall() == [(6, 0)]
    assert holder.execute("UPDATE duty SET turn = 1 WHERE CURRENT OF c").rowcount == 1


def test_a_cursor_ignores_the_new_keys_before_a_rewrite(sessions):
    holder, _ = sessions
    for statement in "BEGIN", "UPDATE duty SET id = 5 WHERE id = 1", "ALTER TABLE duty ADD r float DEFAULT random()":
        holder.execute(statement)
    holder.execute("DECLARE c CURSOR FOR SELECT id FROM duty WHERE id = 5")
    assert holder.execute("FETCH c").fetchall() == [(5,)]
    holder.execute("UPDATE duty SET id = 8 WHERE id = 0")
    assert holder.execute("UPDATE duty SET turn = 1 WHERE CURRENT OF c").rowcount == 1


@pytest.mark.parametrize("databases", ["three nodes"], indirect=True)
def test_a_table_lock_waits_for_an_optimistic_commit_that_is_under_way(sessions, commit_beside):
    writer, _ = sessions
    for statement in "SET row_locks = optimistic", "BEGIN", "UPDATE duty SET turn = 1 WHERE id = 1":
        writer.execute(statement)
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        commit_beside("before its entry", "SET lock_timeout = 50", "BEGIN", "LOCK TABLE duty")
