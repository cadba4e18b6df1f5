"""LOCK TABLE and advisory locks on one node. Expected values are those of PostgreSQL 15."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from waiting import eventually

CONFLICTS = {
    "access share": ".......X",
    "row share": "......XX",
    "row exclusive": "....XXXX",
    "share update exclusive": "...XXXXX",
    "share": "..XX.XXX",
    "share row exclusive": "..XXXXXX",
    "exclusive": ".XXXXXXX",
    "access exclusive": "XXXXXXXX",
}


def value(con, call):
    return con.execute(f"SELECT {call}").fetchone()[0]


def state(con, sql):
    """The SQLSTATE of a statement in a transaction that is then rolled back."""
    try:
        con.execute(sql)
    except exdbsql.Error as error:
        return error.sqlstate
    finally:
        con.rollback()
    return None


def test_table_lock_conflicts(con, connect):
    other = connect()
    for held, marks in CONFLICTS.items():
        con.execute(f"LOCK public.t IN {held} MODE")
        found = [state(other, f"LOCK TABLE ONLY t IN {mode} MODE NOWAIT") for mode in CONFLICTS]
        assert found == ["55P03" if mark == "X" else None for mark in marks]
        con.commit()
    assert state(other, "LOCK t NOWAIT") is None


@pytest.mark.parametrize("table", ["t", "keyless"])
def test_a_share_lock_stops_writers_until_its_savepoint_is_undone(con, connect, table):
    writer = connect()
    for sql in ("CREATE TABLE keyless (id int)", "SET row_locks = wait", "SET lock_timeout = 10", "COMMIT"):
        writer.execute(sql)
    con.execute("SAVEPOINT s")
    con.execute(f"LOCK {table} IN SHARE MODE")
    assert state(writer, f"INSERT INTO {table} VALUES (1)") == "55P03"
    con.execute("ROLLBACK TO s")
    writer.execute(f"INSERT INTO {table} VALUES (1)")
    writer.commit()
    assert value(con, f"count(*) FROM {table}") == 1  # LOCK took no snapshot


def test_lock_table_errors(con):
    for sql in ("CREATE ROLE reader", "GRANT SELECT ON t TO reader", "SET ROLE reader", "COMMIT"):
        con.execute(sql)
    texts = ("t IN ACCESS SHARE MODE", "t", "nope", "t IN ANY MODE")
    assert [state(con, f"LOCK {text}") for text in texts] == [None, "42501", "42P01", "42601"]


def test_session_locks_are_counted_and_outlast_transactions(con, connect):
    other = connect()
    assert state(con, "SELECT pg_advisory_lock(1), pg_advisory_lock(1), pg_advisory_xact_lock(2)") is None
    assert value(other, "pg_try_advisory_lock(0, 1) AND pg_try_advisory_lock_shared(2)")
    assert value(con, "pg_try_advisory_xact_lock_shared(2) AND NOT pg_try_advisory_lock(2)")
    for _ in range(2):
        assert not value(other, "pg_try_advisory_lock(1)")
        assert value(con, "pg_advisory_unlock(1)")
    assert not value(con, "pg_advisory_unlock(1)")
    assert con.take_notices() == ["WARNING: you don't own a lock of type ExclusiveLock"]
    assert value(other, "pg_try_advisory_lock(1)")
    other.close()
    assert value(con, "pg_advisory_lock(1)") == ""


def test_deadlock_cancellation_and_timeout(con, connect, database):
    other = connect()
    value(con, "pg_advisory_lock(1)")
    value(other, "pg_advisory_lock(2)")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(state, other, "SELECT pg_advisory_lock(1)")
        eventually(lambda: not all(lock.granted for lock in database.locks.listing()), "a session waits")
        assert state(con, "SELECT pg_advisory_lock(2)") == "40P01"
        other.cancel()
        assert waiting.result() == "57014"
    con.execute("SET statement_timeout = 20")
    assert state(con, "SELECT pg_advisory_lock(2)") == "57014"


def test_hashtext(con):
    assert con.execute(
        "SELECT hashtext(''), hashtext('schema migration é'), hashtextextended('job', -5)"
    ).fetchone() == (-1477818771, 857243628, -6793712204570376827)


def test_pg_locks_and_the_search_path(con):
    for sql in ("CREATE SCHEMA s", "CREATE TABLE s.t (a int)", "SET search_path = s", "COMMIT", "LOCK t"):
        con.execute(sql)
    value(con, "pg_advisory_lock_shared(-2)")
    assert con.execute(
        "SELECT locktype, relation = 's.t'::regclass, classid, objid, objsubid, mode FROM pg_locks "
        "JOIN pg_database d ON d.oid = database WHERE granted AND pid = pg_backend_pid() ORDER BY 1, 6"
    ).fetchall() == [
        ("advisory", None, 2**32 - 1, 2**32 - 2, 1, "ShareLock"),
        ("relation", True, None, None, None, "AccessExclusiveLock"),
        ("relation", False, None, None, None, "AccessShareLock"),
    ]


def test_keys_and_channels_belong_to_a_database(con, database):
    con.autocommit = True
    for sql in ("CREATE DATABASE other", "LISTEN a", "SELECT pg_advisory_lock(1)", "NOTIFY a"):
        con.execute(sql)
    with database.connect("other") as other:
        assert value(other, "pg_try_advisory_lock(1), pg_notify('a', 'x')")
    assert list(con.notifies(timeout=0)) == [("a", "", value(con, "pg_backend_pid()"))]
