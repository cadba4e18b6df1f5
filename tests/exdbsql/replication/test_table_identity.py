"""Locks, cursors and snapshots continue across the versions of a table, or end in an error."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql
from exdbsql.session.locking import locked_rows
from exdbsql.session.locking.locks import SessionLocks
from waiting import eventually

# pytest finds the fixtures among these by their names, so they look unused.
from .test_unwritten_locked_rows import FOREIGN_KEY, commit_beside, databases, lock_rows, place, sessions  # noqa: F401

# ruff: noqa: F811 - the imported fixtures are arguments

DELETE, UPDATE, MOVE = (
    f"{change} WHERE id = 1" for change in ("DELETE FROM duty", "UPDATE duty SET turn = 5", "UPDATE duty SET id = 7")
)


@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        ([FOREIGN_KEY, DELETE], []),
        ([DELETE, FOREIGN_KEY], []),
        ([UPDATE, FOREIGN_KEY], [(1, 5)]),
        ([MOVE, FOREIGN_KEY], [(7, 0)]),
        ([FOREIGN_KEY, MOVE], [(7, 0)]),
        ([UPDATE, "CREATE UNIQUE INDEX ON duty (turn)"], [(1, 5)]),
    ],
)
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_a_waiter_follows_the_holders_ddl(databases, sessions, storage, statements, expected):
    holder, waiter = sessions
    place(databases, holder, storage)
    for sql in "BEGIN ISOLATION LEVEL READ COMMITTED", *statements:
        holder.execute(sql)
    waiter.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    with ThreadPoolExecutor() as pool, closing(databases[1].connect()) as observer:
        observer.autocommit = True
        found = pool.submit(lambda: waiter.execute("SELECT * FROM duty WHERE id > 0 FOR UPDATE").fetchall())
        eventually(lambda: observer.execute("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'").fetchall())
        holder.execute("COMMIT")
        assert found.result() == expected
    if expected != [(1, 5)]:  # The vanished row has not stayed locked.
        holder.execute("SET lock_timeout = '5s'")
        holder.execute("INSERT INTO duty VALUES (1, 9)")
    waiter.execute("INSERT INTO result VALUES (1)")
    waiter.execute("COMMIT")


@pytest.mark.parametrize("ddl", ["ALTER TABLE duty ADD c int", "DROP TABLE duty"])
def test_optimistic_ddl_that_rewrites_rows_excludes_their_lockers(sessions, ddl):
    holder, other = sessions
    lock_rows(holder, "SELECT 1")
    other.execute("SET row_locks = optimistic")
    other.execute("ALTER TABLE duty ADD CHECK (turn >= 0)")
    other.execute("ALTER TABLE duty RENAME turn TO shift")
    with pytest.raises(exdbsql.ConflictError, match="table duty is locked"):
        other.execute(ddl)
    holder.execute("COMMIT")
    assert holder.execute("TABLE result").fetchall() == [(1,)]


def test_a_type_that_converts_rows_waits_for_their_lockers(sessions):
    holder, other = sessions
    for sql in "DROP TYPE IF EXISTS mood", "CREATE TYPE mood AS ENUM ('a')", "ALTER TABLE duty ADD m mood DEFAULT 'a'":
        holder.execute(sql)
    lock_rows(holder, "SELECT 1")
    other.execute("SET lock_timeout = 50")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        other.execute("ALTER TYPE mood RENAME VALUE 'a' TO 'b'")
    holder.execute("COMMIT")


@pytest.mark.parametrize("removal", ["DROP TABLE duty", "ALTER TABLE duty RENAME TO former"])
@pytest.mark.parametrize("query", ["TABLE duty", "SELECT id FROM duty WHERE id = 1"])
def test_a_snapshot_does_not_read_two_tables_under_one_name(sessions, removal, query):
    reader, other = sessions
    for session in sessions:
        session.execute("SET row_locks = optimistic")
    for sql in "DROP TABLE IF EXISTS former, spare", "CREATE TABLE spare (id int PRIMARY KEY)":
        other.execute(sql)
    reader.execute("BEGIN")
    assert reader.execute(query).fetchall()
    for sql in removal, "ALTER TABLE spare RENAME TO duty":
        other.execute(sql)
    with pytest.raises(exdbsql.ConflictError, match="duty"):
        reader.execute(query)


def test_a_transaction_may_replace_its_own_table_beside_other_ddl(sessions):
    own, other = sessions
    for sql in "SET row_locks = optimistic", "DROP TABLE IF EXISTS spare", "BEGIN", "TABLE duty":
        own.execute(sql)
    other.execute("CREATE TABLE spare (id int)")
    for sql in "DROP TABLE duty", "CREATE TABLE duty (id int)", "INSERT INTO duty VALUES (3)":
        own.execute(sql)
    assert own.execute("TABLE duty").fetchall() == [(3,)]


@pytest.mark.parametrize("query", ["TABLE duty", "TABLE result", "DO 'BEGIN PERFORM FROM result; END'"])
def test_read_committed_does_not_read_from_a_snapshot_that_its_ddl_holds_back(sessions, query):
    own, other = sessions
    own.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    own.execute("CREATE INDEX CONCURRENTLY ON duty (turn)")
    other.execute(UPDATE)
    assert own.execute("TABLE result").fetchall() == []
    other.execute("INSERT INTO result VALUES (1)")
    with pytest.raises(exdbsql.ConflictError, match="has altered"):
        own.execute(query)


@pytest.fixture
def many_locked(sessions, monkeypatch):
    """The holder locks more rows than it keeps in memory, and than its commit can list."""
    monkeypatch.setattr(locked_rows, "room_for", lambda *_: 20)
    monkeypatch.setattr(locked_rows, "most_keys", lambda _: 100)
    holder, other = sessions
    holder.execute("INSERT INTO duty SELECT generate_series(2, 2000), 0")
    lock_rows(holder, "SELECT 1")
    other.execute("SET row_locks = optimistic")
    return holder, other


@pytest.mark.parametrize("moment", ["before COMMIT", "before its checks", "before its entry"])
@pytest.mark.parametrize("key", [5, 1900])
def test_no_commit_succeeds_after_a_locked_row_has_changed(many_locked, commit_beside, monkeypatch, moment, key):
    monkeypatch.setattr(SessionLocks, "_lock_for_commit", lambda *_: None)  # The commit began before the first lock.
    with pytest.raises(exdbsql.ConflictError):
        commit_beside(moment, f"UPDATE duty SET turn = 1 WHERE id = {key}")
    assert many_locked[0].execute("TABLE result").fetchall() == []


def test_a_later_snapshot_does_not_hide_the_change(many_locked, monkeypatch):
    holder, other = many_locked
    monkeypatch.setattr(SessionLocks, "_lock_for_commit", lambda *_: None)
    other.execute("UPDATE duty SET turn = 1 WHERE id = 1900")
    holder.execute("TABLE result")
    with pytest.raises(exdbsql.ConflictError):
        holder.execute("COMMIT")


def test_other_rows_may_change(many_locked):
    holder, other = many_locked
    other.execute("UPDATE duty SET turn = 1 WHERE id = 0")
    holder.execute("UPDATE duty SET turn = 2 WHERE id = 1900")
    holder.execute("COMMIT")
    assert holder.execute("SELECT sum(turn) FROM duty").fetchall() == [(3,)]


def test_a_savepoint_releases_the_rows(sessions, monkeypatch):
    monkeypatch.setattr(locked_rows, "room_for", lambda *_: 20)
    holder, other = sessions
    holder.execute("INSERT INTO duty SELECT generate_series(2, 2000), 0")
    lock_rows(holder, "SAVEPOINT s")
    holder.execute("ROLLBACK TO s")
    other.execute("UPDATE duty SET turn = 1")
    holder.execute("INSERT INTO result VALUES (2)")
    holder.execute("COMMIT")
    assert holder.execute("TABLE result").fetchall() == [(2,)]


@pytest.mark.parametrize("moment", ["before its checks", "before its entry"])
def test_an_optimistic_commit_finds_a_change_of_an_unlisted_row(sessions, commit_beside, monkeypatch, moment):
    monkeypatch.setattr(locked_rows, "room_for", lambda *_: 0)
    monkeypatch.setattr(locked_rows, "most_keys", lambda _: 10)
    holder = sessions[0]
    holder.execute("INSERT INTO duty SELECT generate_series(2, 200), 0")
    holder.execute("SET row_locks = optimistic")
    holder.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    for first in 1, 51, 101, 151:
        holder.execute("SELECT * FROM duty WHERE id >= ? AND id < ? FOR SHARE", (first, first + 50)).fetchall()
    holder.execute("INSERT INTO result VALUES (1)")
    with pytest.raises(exdbsql.ConflictError):
        commit_beside(moment, "UPDATE duty SET turn = 1 WHERE id = 200")


def test_a_cursor_over_a_subquery_skips_a_reinserted_row_after_many_deletions(sessions):
    holder, other = sessions
    holder.execute("INSERT INTO duty SELECT generate_series(2, 70), 0")
    holder.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    holder.execute("DECLARE c CURSOR FOR SELECT * FROM (TABLE duty) s WHERE id = 1 FOR UPDATE")
    for sql in DELETE, "INSERT INTO duty VALUES (1, 9)":
        other.execute(sql)
    holder.execute("TABLE result")
    for key in range(2, 70):
        other.execute("DELETE FROM duty WHERE id = ?", (key,))
    assert holder.execute("FETCH ALL FROM c").fetchall() == []


def test_key_share_under_repeatable_read_refuses_a_reinserted_row(sessions):
    holder, other = sessions
    for sql in "SET row_locks = wait", "BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE duty":
        holder.execute(sql)
    for sql in DELETE, "INSERT INTO duty VALUES (1, 9)":
        other.execute(sql)
    with pytest.raises(exdbsql.ConflictError):
        holder.execute("SELECT * FROM duty FOR KEY SHARE").fetchall()
