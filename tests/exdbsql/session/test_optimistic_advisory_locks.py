"""An optimistic transaction that gets an advisory or table lock sees the commits of its former holder, or fails."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes
from .test_consistency import held_up

FUNCTIONS = [
    f"pg_{attempt}advisory_{scope}lock{mode}"
    for attempt in ("", "try_")
    for scope in ("", "xact_")
    for mode in ("", "_shared")
]
NUMBER = """CREATE FUNCTION number() RETURNS integer LANGUAGE plpgsql AS $$ BEGIN
    PERFORM pg_advisory_xact_lock(1);
    RETURN coalesce(max(no), 0) + 1 FROM invoice;
END $$"""
LOCKS = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'"


@pytest.fixture
def other(connect):
    other = connect()
    other.autocommit = True
    return other


@pytest.mark.sampled
@pytest.mark.parametrize("function", FUNCTIONS)
@pytest.mark.parametrize("isolation", ["REPEATABLE READ", "SERIALIZABLE"])
def test_the_lock_renews_a_snapshot_whose_reads_are_unchanged(con, other, function, isolation):
    con.execute(f"SET TRANSACTION ISOLATION LEVEL {isolation}")
    con.execute("TABLE scratch")
    con.execute("INSERT INTO d VALUES (1)")
    (other if isolation == "SERIALIZABLE" else con).execute("INSERT INTO t VALUES (1)")  # There it counts as a read.
    other.execute("INSERT INTO t VALUES (2)")
    con.execute(f"SELECT {function}(1)")
    other.execute("INSERT INTO scratch VALUES (1)")
    assert con.execute("SELECT id FROM t ORDER BY id").fetchall() == [(1,), (2,)]
    assert con.execute("TABLE scratch").fetchall() == []
    if isolation == "SERIALIZABLE":
        with pytest.raises(exdbsql.ConflictError):
            con.commit()


@pytest.mark.sampled
@pytest.mark.parametrize("function", FUNCTIONS)
@pytest.mark.parametrize("read", ["TABLE t", "SELECT name FROM t WHERE id = 1", "DO $$ BEGIN PERFORM FROM t; END $$"])
def test_the_lock_fails_and_is_not_held_if_a_read_is_outdated(con, other, function, read):
    con.execute(read)
    other.execute("INSERT INTO t VALUES (1)")
    with pytest.raises(exdbsql.ConflictError, match="last holder"):
        con.execute(f"SELECT {function}(1)")
    con.rollback()
    assert other.execute(LOCKS).fetchall() == [(0,)]


@pytest.mark.parametrize("table", ["t", "d"])
@pytest.mark.parametrize(("mode", "count"), [("ROW EXCLUSIVE", 0), ("SHARE", 1), ("ACCESS EXCLUSIVE", 1)])
def test_a_table_lock_that_excludes_writers_renews_the_snapshot(con, other, table, mode, count):
    con.execute("TABLE scratch")
    other.execute(f"INSERT INTO {table} VALUES (1)")
    con.execute(f"LOCK TABLE {table} IN {mode} MODE")
    other.execute("INSERT INTO scratch VALUES (1)")
    con.execute(f"LOCK TABLE {table} IN {mode} MODE")
    assert con.execute(f"SELECT count(*) FROM {table}").fetchone() == (count,)


def test_a_table_lock_fails_and_is_not_held_if_a_read_is_outdated(con, other):
    con.execute("TABLE t")
    other.execute("INSERT INTO t VALUES (1)")
    with pytest.raises(exdbsql.ConflictError, match="last holder"):
        con.execute("LOCK TABLE t")
    other.execute("BEGIN")
    other.execute("LOCK TABLE t NOWAIT")


@pytest.mark.parametrize("first", ["SELECT pg_advisory_xact_lock(1)", "SELECT pg_advisory_lock(1)", "SELECT number()"])
def test_a_first_statement_that_waits_renews_the_snapshot(con, other, first):
    for sql in "CREATE TABLE invoice (no integer)", NUMBER, "BEGIN", "INSERT INTO invoice VALUES (number())":
        other.execute(sql)
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(con.execute, first)
        eventually(lambda: other.execute(f"{LOCKS} AND NOT granted").fetchall() == [(1,)])
        other.commit()
        waiting.result(DEADLINE_S)
    assert con.execute("TABLE invoice").fetchall() == [(1,)]


def test_a_lock_that_is_held_or_refused_leaves_the_snapshot(con, other):
    other.execute("SELECT pg_advisory_lock(2)")
    con.execute("SELECT pg_advisory_xact_lock(1)")
    con.execute("TABLE t")
    other.execute("INSERT INTO t VALUES (1)")
    assert con.execute("SELECT pg_try_advisory_lock(1), pg_try_advisory_lock(2)").fetchall() == [(True, False)]
    assert con.execute("TABLE t").fetchall() == []


def test_an_exported_snapshot_stays(con, other):
    con.execute("SELECT pg_export_snapshot()")
    other.execute("INSERT INTO t VALUES (1)")
    with pytest.raises(exdbsql.ConflictError, match="last holder"):
        con.execute("SELECT pg_advisory_xact_lock(1)")


def test_with_waiting_locks_the_snapshot_stays_as_in_postgresql(con, other):
    con.execute("SET row_locks = wait")
    con.execute("SELECT 1")
    other.execute("INSERT INTO t VALUES (1)")
    con.execute("SELECT pg_advisory_xact_lock(1)")
    assert con.execute("TABLE t").fetchall() == []


def test_a_renewed_serializable_snapshot_hides_no_commit_from_an_older_one(connect, other):
    renewed, older, third = connect(), connect(), connect()
    for con in renewed, older, third:
        con.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        con.execute("TABLE scratch")
    older.execute("SELECT id FROM t WHERE id BETWEEN 1 AND 5")
    older.execute("INSERT INTO d VALUES (1)")
    other.execute("INSERT INTO t VALUES (1)")
    renewed.execute("SELECT pg_advisory_xact_lock(1)")
    third.rollback()
    with pytest.raises(exdbsql.ConflictError):
        older.commit()


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 0)) as made:
        for sql in "CREATE TABLE invoice (no integer)", NUMBER:
            made.connect(0).execute(sql)
        yield made


def test_the_lock_catches_up_even_for_local_reads(made, monkeypatch):
    with closing(made.connect(1)) as con, closing(made.connect(0)) as writer:
        for sql in "DELETE FROM t", "SET read_consistency = local", "BEGIN":
            con.execute(sql)
        locks = con.session.coordination
        follow, queue = locks.after_explicit_lock, made.node(1)._listener._request_queue

        def lagging(*arguments):
            """The grant has overtaken the holder's commit."""
            with held_up(made, 1) as let_go, ThreadPoolExecutor(1) as pool:
                writer.execute("INSERT INTO t VALUES (1)")
                earlier = len(queue.requests)
                pool.submit(lambda: (eventually(lambda: len(queue.requests) > earlier), let_go()))
                follow(*arguments)
                assert con.session.engine.tables["t"].count() == 1

        monkeypatch.setattr(locks, "after_explicit_lock", lagging)
        con.execute("SELECT pg_advisory_xact_lock(1)")
        assert con.execute("SELECT id FROM t").fetchall() == [(1,)]


@pytest.mark.parametrize("seed", range(3))
def test_random_transactions_on_two_nodes_number_without_repetition(made, seed):
    def client(number):
        choices = random.Random(f"{seed} {number}")

        def work(con):
            if first := choices.choice([None, "SELECT 1", "TABLE l", "TABLE t", "SELECT count(*) FROM invoice"]):
                con.execute(first)
            if choices.random() < 0.5:
                con.execute("INSERT INTO invoice VALUES (number())")
            else:
                con.execute("SELECT pg_advisory_xact_lock(1)")
                con.execute("INSERT INTO invoice SELECT coalesce(max(no), 0) + 1 FROM invoice")

        with closing(made.databases[number % 2].connect()) as con:
            for _ in range(5):
                con.run_transaction(work)

    with closing(made.connect(0)) as con, ThreadPoolExecutor(4) as pool:
        con.execute("DELETE FROM invoice")
        [*pool.map(client, range(4))]
        assert [no for (no,) in con.execute("SELECT no FROM invoice ORDER BY no")] == [*range(1, 21)]


@pytest.mark.parametrize("ddl", ["CREATE INDEX ON log (x)", "ALTER TABLE log ADD y int", "TRUNCATE log"])
def test_the_lock_fails_if_ddl_must_keep_the_snapshot(con, other, ddl):
    other.execute("CREATE TABLE log (x int)")
    con.execute(ddl)
    other.execute("INSERT INTO log VALUES (1)")
    with pytest.raises(exdbsql.ConflictError, match="last holder"):
        con.execute("SELECT pg_advisory_xact_lock(1)")
