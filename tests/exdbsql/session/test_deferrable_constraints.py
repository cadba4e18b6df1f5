"""Deferrable constraints beside commits that the snapshot does not show. PostgreSQL 15 gives the results of `wait`."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql
from waiting import DEADLINE_S, eventually

SET = "SET CONSTRAINTS ALL IMMEDIATE"
DUPLICATE, CHILD, REMOVAL = "INSERT INTO p VALUES (2, 1)", "INSERT INTO c VALUES (2, 1)", "DELETE FROM p WHERE id = 7"
DELETE = "DELETE FROM p WHERE id = 1"

HARMLESS = [
    (DUPLICATE, DELETE),
    (DUPLICATE, "UPDATE p SET u = 9 WHERE id = 1"),
    (REMOVAL, "DELETE FROM c"),
    (REMOVAL, "UPDATE c SET p = 1"),
]


@pytest.fixture(params=["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def other(request, database):
    with closing(database.connect()) as con:
        con.autocommit = True
        for table in (
            (
                "p (id int PRIMARY KEY, u int UNIQUE INITIALLY DEFERRED, r int4range,"
                " EXCLUDE USING gist (r WITH &&) INITIALLY DEFERRED)"
            ),
            "c (id int PRIMARY KEY, p int REFERENCES p INITIALLY DEFERRED, n int)",
        ):
            con.execute(f"CREATE TABLE {table} WITH (storage = {request.param})")
        con.execute("INSERT INTO p VALUES (1, 1, '[1,3)'), (7, 7, NULL)")
        con.execute("INSERT INTO c VALUES (1, 7)")
        yield con


@pytest.fixture
def begin(database, other):
    with closing(database.connect()) as con:

        def start(locks, level="REPEATABLE READ"):
            con.autocommit = True
            con.execute(f"SET row_locks = {locks}")
            con.execute(f"BEGIN ISOLATION LEVEL {level}")
            con.execute("SELECT 1 FROM p WHERE id = 77")
            return con

        yield start


def failure(con, *statements):
    """The first statement that fails, with its SQLSTATE."""
    for sql in statements:
        try:
            con.execute(sql)
        except exdbsql.Error as error:
            return sql, error.sqlstate
    return None


@pytest.mark.sampled
@pytest.mark.parametrize("locks", ["wait", "optimistic"])
@pytest.mark.parametrize("is_early", [False, True])
@pytest.mark.parametrize(("write", "change"), HARMLESS)
def test_a_violation_that_has_ended_is_ignored(begin, other, locks, is_early, write, change):
    con = begin(locks)
    other.execute(change)
    assert failure(con, *((SET, write) if is_early else (write, SET)), "COMMIT") is None


@pytest.mark.sampled
@pytest.mark.parametrize("is_early", [False, True])
@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
@pytest.mark.parametrize(
    ("write", "change", "state"), [(DUPLICATE, DELETE, "23505"), (REMOVAL, "DELETE FROM c", "23503")]
)
def test_a_check_waits_for_an_open_deletion(database, begin, other, is_early, end, write, change, state):
    con, statements = begin("wait"), (SET, write) if is_early else (write, SET)
    assert failure(other, "SET row_locks = wait", "BEGIN", change) is None
    with ThreadPoolExecutor() as pool:
        result = pool.submit(failure, con, *statements, "COMMIT")
        eventually(lambda: result.done() or not all(lock.granted for lock in database.locks.listing()), "it waits")
        other.execute(end)
        assert result.result(DEADLINE_S) == (None if end == "COMMIT" else (statements[1], state))


@pytest.mark.sampled
@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
@pytest.mark.parametrize("locks", ["wait", "optimistic"])
@pytest.mark.parametrize(
    ("write", "change", "state"),
    [
        ("INSERT INTO p VALUES (2, 5)", "INSERT INTO p VALUES (3, 5)", "23505"),
        ("INSERT INTO p VALUES (2, 2, '[5,7)')", "INSERT INTO p VALUES (3, 3, '[6,8)')", "23P01"),
        (REMOVAL, "UPDATE c SET n = 1", "23503"),
    ],
)
def test_set_constraints_finds_a_newer_row(begin, other, level, locks, write, change, state):
    con = begin(locks, level)
    other.execute(change)
    assert failure(con, write, SET) == (SET, state)


@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
@pytest.mark.parametrize("last", [SET, "COMMIT"])
def test_a_deleted_parent_is_a_conflict(begin, other, level, last):
    con = begin("wait", level)
    con.execute(CHILD)
    other.execute(DELETE)
    assert failure(con, "SET CONSTRAINTS p_u_key IMMEDIATE", last) == (last, "40001")


def test_an_optimistic_commit_finds_a_deleted_parent(begin, other):
    con = begin("optimistic")
    con.execute(CHILD)
    other.execute(DELETE)
    assert failure(con, SET, "COMMIT") == ("COMMIT", "23503")


@pytest.mark.parametrize(
    ("level", "write"),
    [
        ("REPEATABLE READ", "UPDATE p SET u = 5 WHERE id = 1"),
        ("SERIALIZABLE", "INSERT INTO p SELECT 2, 5 WHERE NOT EXISTS (SELECT FROM p WHERE u = 5)"),
    ],
)
def test_a_conflict_precedes_a_violation_by_a_newer_row(begin, other, level, write):
    con = begin("optimistic", level)
    con.execute(write)
    other.execute("UPDATE p SET u = 12 - id")
    assert failure(con, SET) == (SET, "40001")


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("rest", "state"),
    [
        ("nope IMMEDIATE", "42704"),
        ("p_pkey DEFERRED", "42809"),
        ("p_pkey IMMEDIATE", None),
        ("ck DEFERRED", "42809"),
        ("ck IMMEDIATE", None),
    ],
)
@pytest.mark.parametrize("first", ["SELECT 1", "BEGIN"])
def test_names_are_checked_in_and_outside_a_block(other, first, rest, state):
    other.execute("ALTER TABLE p ADD CONSTRAINT ck CHECK (id > 0)")
    sql = f"SET CONSTRAINTS {rest}"
    assert failure(other, first, sql) == (state and (sql, state))
