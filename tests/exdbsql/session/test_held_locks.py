"""The row locks that changes hold in a standalone database, and when they release them."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from waiting import DEADLINE_S, eventually

INCREMENT = "UPDATE c SET n = n + 1 WHERE id = ?"
INSERT = "INSERT INTO c VALUES (?, 0, ?)"


@pytest.fixture(params=["READ COMMITTED", "REPEATABLE READ"])
def level(request):
    return request.param


@pytest.fixture
def sessions(database, level):
    """Two connections with waiting locks that have repeated both statements."""
    with database.connect() as one, database.connect() as two:
        one.execute("CREATE TABLE c (id integer PRIMARY KEY, n integer, tag text UNIQUE)")
        one.execute("INSERT INTO c VALUES (1, 0), (2, 0), (3, 0)")
        one.commit()
        for con in (one, two):
            con.execute("SET row_locks = wait")
            con.execute(f"SET default_transaction_isolation = '{level}'")
            con.commit()
            for key in range(10, 15):
                con.execute(INCREMENT, (1,))
                con.execute(INSERT, (key, str(key)))
                con.rollback()
        yield one, two
    assert database.locks.listing() == []


def locked_rows(database):
    return sorted({lock.key for lock in database.locks.listing() if lock.space[0] == "row"})


def counts(con):
    return [n for (n,) in con.execute("SELECT n FROM c ORDER BY id")]


def start_waiting(pool, con, sql, parameters):
    future = pool.submit(con.execute, sql, parameters)
    eventually(lambda: future.done() or con.session.coordination.awaited, "the statement waits")
    assert not future.done()
    return future


def test_a_commit_releases_only_its_own_locks(database, sessions):
    one, two = sessions
    for con, key in ((one, 1), (two, 2), (one, 1), (one, 3)):
        con.execute(INCREMENT, (key,))
    assert locked_rows(database) == [1, 2, 3]
    one.commit()
    assert locked_rows(database) == [2]
    two.commit()
    assert (locked_rows(database), counts(one)) == ([], [2, 1, 1])


def test_a_rollback_to_a_savepoint_releases_only_the_later_locks(database, sessions):
    one, two = sessions
    one.execute(INCREMENT, (1,))
    one.execute("SAVEPOINT a")
    one.execute(INCREMENT, (2,))
    one.execute("SAVEPOINT b")
    for key in (1, 2, 3):
        one.execute(INCREMENT, (key,))
    assert locked_rows(database) == [1, 2, 3]
    one.execute("ROLLBACK TO b")
    assert locked_rows(database) == [1, 2]
    one.execute("ROLLBACK TO a")
    assert locked_rows(database) == [1]
    two.executemany(INCREMENT, [(2,), (3,)])
    two.commit()
    one.commit()
    assert counts(one) == [1, 1, 1]


def test_a_rollback_to_a_savepoint_wakes_a_waiter(database, sessions):
    one, two = sessions
    one.execute(INCREMENT, (1,))
    one.execute("SAVEPOINT a")
    one.execute(INCREMENT, (2,))
    assert locked_rows(database) == [1, 2]
    with ThreadPoolExecutor() as pool:
        future = start_waiting(pool, two, INCREMENT, (2,))
        one.execute("ROLLBACK TO a")
        assert future.result(DEADLINE_S).rowcount == 1
    two.commit()
    assert locked_rows(database) == [1]
    one.commit()
    assert counts(one) == [1, 1, 0]


def test_a_collision_waits_for_the_holder(database, sessions, level):
    one, two = sessions
    one.execute(INCREMENT, (1,))
    two.execute(INCREMENT, (2,))
    assert locked_rows(database) == [1, 2]
    with ThreadPoolExecutor() as pool:
        future = start_waiting(pool, two, INCREMENT, (1,))
        one.commit()
        error = future.exception(DEADLINE_S)
    if level == "READ COMMITTED":
        assert error is None
        two.commit()
        assert counts(one) == [2, 1, 0]
    else:
        assert isinstance(error, exdbsql.ConflictError)
        two.rollback()
        assert counts(one) == [1, 0, 0]


@pytest.mark.parametrize(("end", "state", "key"), [("commit", "23505", 4), ("rollback", None, 5)])
def test_a_collision_on_a_unique_value_waits_for_the_holder(database, sessions, end, state, key):
    one, two = sessions
    one.execute(INSERT, (4, "same"))
    assert locked_rows(database) == [4]
    with ThreadPoolExecutor() as pool:
        future = start_waiting(pool, two, INSERT, (5, "same"))
        getattr(one, end)()
        assert getattr(future.exception(DEADLINE_S), "sqlstate", None) == state
    two.execute("COMMIT" if state is None else "ROLLBACK")
    assert one.execute("SELECT id FROM c WHERE tag = 'same'").fetchall() == [(key,)]


def test_a_deadlock_is_detected(database, sessions):
    one, two = sessions
    one.execute(INCREMENT, (1,))
    two.execute(INCREMENT, (2,))
    assert locked_rows(database) == [1, 2]
    with ThreadPoolExecutor() as pool:
        future = start_waiting(pool, two, INCREMENT, (1,))
        with pytest.raises(exdbsql.OperationalError, match="deadlock detected"):
            one.execute(INCREMENT, (2,))
        one.rollback()
        future.result(DEADLINE_S)
    two.commit()
    assert counts(one) == [1, 1, 0]


def test_a_lock_timeout_leaves_no_request_behind(database, sessions):
    one, two = sessions
    one.execute(INCREMENT, (1,))
    two.execute("SET LOCAL lock_timeout = 1")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        two.execute(INCREMENT, (1,))
    two.rollback()
    one.execute(INCREMENT, (2,))
    assert locked_rows(database) == [1, 2]
    one.commit()
    two.execute(INCREMENT, (1,))
    assert locked_rows(database) == [1]
    two.commit()
    assert counts(one) == [2, 1, 0]


def test_a_reference_keeps_its_row_locked_with_or_without_a_stronger_lock(sessions):
    one, two = sessions
    one.execute("CREATE TABLE child (parent integer REFERENCES c)")
    one.commit()
    one.execute(INCREMENT, (1,))
    one.execute("SAVEPOINT s")
    one.execute(INCREMENT, (2,))
    one.execute("INSERT INTO child VALUES (1), (2), (3)")
    one.execute("ROLLBACK TO s")
    one.execute("INSERT INTO child VALUES (1), (2)")
    assert two.execute("SELECT id FROM c FOR UPDATE SKIP LOCKED").fetchall() == [(3,)]
