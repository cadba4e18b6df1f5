"""`Session.run_nested` within a running statement."""

import pytest

import exdbsql

NOTE = "INSERT INTO notes VALUES (?, 0)"
WAITING = [("wait", level) for level in ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE")]
OPTIMISTIC = [("optimistic", level) for level in ("REPEATABLE READ", "SERIALIZABLE")]


@pytest.fixture
def other(database):
    with database.connect() as con:
        con.autocommit = True
        con.execute("CREATE TABLE notes (id integer PRIMARY KEY, n integer)")
        con.execute("INSERT INTO notes VALUES (1, 0), (2, 0)")
        con.execute("SET row_locks = wait")
        yield con


@pytest.fixture(params=WAITING + OPTIMISTIC, ids="-".join)
def con(request, database, other):
    locks, level = request.param
    with database.connect() as con:
        con.autocommit = True
        con.execute(f"SET row_locks = {locks}")
        con.execute(f"SET default_transaction_isolation = '{level}'")
        yield con


def define(con, sql):
    """Define the function `nested(integer)`. It runs `sql`, and returns the first value or the row count."""
    session = con.session

    def nested(argument):
        outcome = session.run_nested(session.block.transaction, planned, values[argument])
        return outcome[0][0] if planned.gives_rows else outcome

    con.create_function("nested", ["integer"], "bigint", nested)
    planned = session.plans.prepare(sql)
    values = [planned.bind((argument,)) for argument in range(10)]


def ids(con, table):
    return [key for (key,) in con.execute(f"SELECT id FROM {table} ORDER BY id")]


def is_locked(con, sql):
    con.execute("BEGIN")
    try:
        con.execute(f"{sql} NOWAIT")
    except exdbsql.OperationalError as error:
        assert error.sqlstate == "55P03"
        return True
    finally:
        con.rollback()
    return False


def test_it_sees_the_rows_of_the_transaction(con, other):
    define(con, "SELECT count(*) FROM notes WHERE id > ?")
    con.execute("BEGIN")
    con.execute("INSERT INTO notes VALUES (3, 0), (4, 0)")
    con.execute("DELETE FROM notes WHERE id = 1")
    assert con.execute("SELECT nested(0), nested(3)").fetchall() == [(3, 1)]
    assert ids(other, "notes") == [1, 2]


def test_its_rows_are_committed_with_the_transaction(con, other):
    define(con, NOTE)
    con.execute("BEGIN")
    con.execute("INSERT INTO t (id, name) VALUES (1, nested(3)::text), (2, nested(4)::text)")
    assert (ids(con, "notes"), ids(other, "notes")) == ([1, 2, 3, 4], [1, 2])
    con.commit()
    assert (ids(other, "t"), ids(other, "notes")) == ([1, 2], [1, 2, 3, 4])


@pytest.mark.parametrize(
    "undone",
    [
        "INSERT INTO t (id, price) VALUES (2, nested(4))",
        "INSERT INTO t (id, price) VALUES (2, nested(4)), (3, -nested(5))",
    ],
    ids=["succeeds", "fails"],
)
def test_it_is_undone_with_the_outer_statement(con, other, undone):
    define(con, NOTE)
    con.execute("BEGIN")
    con.execute("INSERT INTO t (id, price) VALUES (1, nested(3))")
    con.execute("SAVEPOINT s")
    if "-nested" in undone:
        with pytest.raises(exdbsql.IntegrityError, match="check constraint"):
            con.execute(undone)
    else:
        con.execute(undone)
    con.execute("ROLLBACK TO s")
    con.commit()
    assert (ids(other, "t"), ids(other, "notes")) == ([1], [1, 2, 3])


@pytest.mark.parametrize("con", WAITING, indirect=True, ids="-".join)
@pytest.mark.parametrize(
    "outer",
    [
        "INSERT INTO t (id, price) VALUES (1, nested(1))",
        "SELECT nested(1)",
    ],
)
@pytest.mark.parametrize("sql", ["UPDATE notes SET n = 1 WHERE id = ?", "SELECT n FROM notes WHERE id = ? FOR UPDATE"])
def test_it_takes_locks_with_the_outer_statement(con, other, outer, sql):
    def locked():
        rows = [is_locked(other, f"SELECT * FROM notes WHERE id = {key} FOR UPDATE") for key in (1, 2)]
        return [*rows, is_locked(other, "LOCK TABLE notes IN EXCLUSIVE MODE")]

    define(con, sql)
    con.execute("BEGIN")
    con.execute("SAVEPOINT s")
    con.execute(outer)
    assert locked() == [True, False, True]
    con.execute("ROLLBACK TO s")
    assert locked() == [False, False, False]
