"""EXCLUDE constraints between concurrent transactions of one node, and on each path of a write."""

import io
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.dictionary_wire import dictionary_for_client, dictionary_from_wire
from waiting import DEADLINE_S, eventually

BOOK = "INSERT INTO b VALUES (?, ?, int4range(?, ?))"
ONCE = "CONSTRAINT once EXCLUDE USING gist (room WITH =, during WITH &&)"
LEVELS = ("read committed", "repeatable read", "serializable")


@pytest.fixture(autouse=True)
def table(database):
    with database.connect() as con:
        con.autocommit = True
        con.execute("CREATE EXTENSION btree_gist")
        con.execute(f"CREATE TABLE b (id integer PRIMARY KEY, room integer, during int4range, {ONCE})")
        con.execute(BOOK, (100, 1, 100, 110))


def session(database, locks="wait", level=None):
    """A connection that has planned `BOOK`."""
    level = level or ("read committed" if locks == "wait" else "repeatable read")
    con = database.connect()
    con.execute(f"SET row_locks = {locks}")
    con.execute(f"SET default_transaction_isolation = '{level}'")
    con.commit()
    for number in range(3):
        con.execute(BOOK, (-1, None, number, 9))
        con.rollback()
    return con


def outcome(call, *arguments):
    try:
        result = call(*arguments)
    except exdbsql.Error as error:
        return error.sqlstate
    return result and result.rowcount


@pytest.fixture
def blocked(database):
    """Start a call that must wait. Returns a function that gives its outcome."""
    pool = ThreadPoolExecutor()

    def start(*call):
        future = pool.submit(outcome, *call)
        eventually(lambda: future.done() or not all(lock.granted for lock in database.locks.listing()), "it waits")
        assert not future.done(), future.result()
        return lambda: future.result(DEADLINE_S)

    yield start
    pool.shutdown(wait=False)


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize(("end", "expected"), [("commit", "23P01"), ("rollback", 1)])
def test_the_second_booking_waits_for_the_first(database, blocked, level, end, expected):
    one, two = session(database, level=level), session(database, level=level)
    one.execute(BOOK, (1, 1, 1, 5))
    result = blocked(two.execute, BOOK, (2, 1, 4, 8))
    getattr(one, end)()
    assert result() == expected
    two.rollback()
    assert database.locks.listing() == []


@pytest.mark.parametrize(
    "second",
    [
        "INSERT INTO b VALUES (2, 1, '[4,8)'), (3, 1, '[20,30)')",
        "INSERT INTO b SELECT i + 1, 1, int4range(i, i + 1) FROM generate_series(1, 50) i",
        "UPDATE b SET during = '(,)' WHERE id = 100",
        "MERGE INTO b USING (SELECT 2 AS id) s ON b.id = s.id WHEN NOT MATCHED THEN INSERT VALUES (2, 1, '[0,2)')",
        "DO 'BEGIN INSERT INTO b VALUES (2, 1, ''[4,8)''); END'",
    ],
)
@pytest.mark.parametrize("autocommit", [False, True])
def test_every_kind_of_change_waits(database, blocked, second, autocommit):
    one, two = session(database), session(database)
    two.autocommit = autocommit
    one.execute(BOOK, (1, 1, 1, 5))
    result = blocked(two.execute, second)
    one.commit()
    assert result() == "23P01"


def test_a_repeated_autocommit_insert_waits(database, blocked):
    one, two = session(database), session(database)
    two.autocommit = True
    for number in range(3):
        two.execute(BOOK, (10 + number, 2, number, number + 1))
    one.execute(BOOK, (1, 1, 1, 5))
    result = blocked(two.execute, BOOK, (2, 1, 4, 8))
    one.commit()
    assert result() == "23P01"


def test_other_hours_of_the_room_do_not_wait(database):
    sessions = [session(database) for _ in range(3)]
    for number, con in enumerate(sessions * 2):
        con.execute("SET lock_timeout = 1")
        con.execute(BOOK, (number, 1, number, number + 1))
        con.execute(BOOK, (10 + number, 1, 0, 0))
    for con in sessions:
        con.commit()
    assert sessions[0].execute("SELECT count(*) FROM b").fetchone() == (13,)


@pytest.mark.parametrize("first", ["DELETE FROM b", "UPDATE b SET during = '[0,1)'", "UPDATE b SET room = 2"])
@pytest.mark.parametrize(("end", "expected"), [("commit", 1), ("rollback", "23P01")])
def test_a_booking_waits_for_the_change_of_its_obstacle(database, blocked, first, end, expected):
    one, two = session(database), session(database)
    one.execute(first)
    result = blocked(two.execute, BOOK, (2, 1, 105, 120))
    getattr(one, end)()
    assert result() == expected


@pytest.mark.parametrize(("level", "expected"), [("read committed", 0), ("repeatable read", "40001")])
@pytest.mark.parametrize("target", ["", "ON CONSTRAINT once"])
def test_do_nothing_waits(database, blocked, level, expected, target):
    one, two = session(database), session(database, level=level)
    one.execute(BOOK, (1, 1, 1, 5))
    result = blocked(two.execute, f"{BOOK} ON CONFLICT {target} DO NOTHING", (2, 1, 4, 8))
    one.commit()
    assert result() == expected


def test_a_serializable_transaction_that_saw_the_room_free_gets_a_conflict(database, blocked):
    one, two = session(database), session(database, level="serializable")
    assert two.execute("SELECT id FROM b WHERE room = 1 AND during && '[4,8)'").fetchall() == []
    one.execute(BOOK, (1, 1, 1, 5))
    result = blocked(two.execute, BOOK, (2, 1, 4, 8))
    one.commit()
    assert result() == "40001"


def test_a_deadlock_is_detected(database, blocked):
    one, two = session(database), session(database)
    one.execute(BOOK, (1, 1, 1, 5))
    two.execute(BOOK, (2, 1, 11, 15))
    result = blocked(one.execute, BOOK, (3, 1, 14, 18))
    assert outcome(two.execute, BOOK, (4, 1, 4, 8)) == "40P01"
    assert result() == 1


def test_a_savepoint_releases_its_hours(database, blocked):
    one, two = session(database), session(database)
    one.execute("SAVEPOINT s")
    one.execute(BOOK, (1, 1, 1, 5))
    result = blocked(two.execute, BOOK, (2, 1, 4, 8))
    one.execute("ROLLBACK TO s")
    assert result() == 1


@pytest.mark.parametrize(("end", "expected"), [("commit", "23P01"), ("rollback", None)])
def test_a_deferred_constraint_waits_at_the_commit(database, blocked, end, expected):
    one, two = session(database), session(database)
    one.execute(f"ALTER TABLE b DROP CONSTRAINT once, ADD {ONCE} INITIALLY DEFERRED")
    one.commit()
    one.execute(BOOK, (1, 1, 1, 5))
    two.execute(BOOK, (2, 1, 4, 8))
    result = blocked(two.commit)
    getattr(one, end)()
    assert result() == expected


@pytest.mark.parametrize("level", LEVELS[1:])
@pytest.mark.parametrize("rows", [1, 100])
def test_the_first_optimistic_commit_wins(database, level, rows):
    one, two = session(database, "optimistic", level), session(database, "optimistic", level)
    one.execute(BOOK, (1, 1, 1, 5))
    two.executemany(BOOK, [(2, 1, 4, 8), *((200 + i, 2, i, i + 1) for i in range(rows - 1))])
    one.commit()
    assert outcome(two.commit) == "23P01"
    assert one.execute("SELECT id FROM b ORDER BY id").fetchall() == [(1,), (100,)]


@pytest.mark.slow
def test_an_optimistic_commit_yields_to_a_lock(database):
    one, two = session(database), session(database, "optimistic")
    one.execute(BOOK, (1, 1, 1, 5))
    two.execute(BOOK, (2, 1, 4, 8))
    assert outcome(two.commit) == "40001"
    one.commit()


def test_a_new_constraint_meets_concurrent_writers(database):
    one, two = session(database, "optimistic"), session(database, "optimistic")
    one.execute("ALTER TABLE b DROP CONSTRAINT once")
    one.commit()
    for first, second in ((one, two), (two, one)):
        one.execute(f"ALTER TABLE b ADD {ONCE}")
        two.execute(BOOK, (2, 1, 105, 120))
        first.commit()
        assert outcome(second.commit) in ("23P01", "40001")
        one.execute("ALTER TABLE b DROP CONSTRAINT IF EXISTS once")
        one.commit()


def test_batches_and_copy_are_checked(database):
    con = session(database)
    rows = [(i, 2, i, i + 1) for i in range(40)]
    assert outcome(con.executemany, BOOK, [*rows, (50, 2, 7, 8)]) == "23P01"
    con.rollback()
    con.executemany(BOOK, rows)
    con.commit()
    assert outcome(con.executemany, "UPDATE b SET room = ? WHERE id = ?", [(1, i) for i in range(40)]) == 40
    assert (
        outcome(con.executemany, "UPDATE b SET during = ? WHERE id = ?", [("[0,1)", i) for i in range(40)]) == "23P01"
    )
    con.rollback()
    with pytest.raises(exdbsql.IntegrityError) as caught:
        con.cursor().copy_expert("COPY b FROM STDIN", io.StringIO("60\t2\t[70,80)\n61\t2\t[39,41)\n"))
    error = caught.value
    assert (error.sqlstate, error.table, error.constraint) == ("23P01", "b", "once")
    assert error.detail == "Key (room, during)=(2, [39,41)) conflicts with existing key (room, during)=(2, [39,40))."


@pytest.mark.parametrize("condition", ["room = 1 AND during && '[8,12)'", "during @> 9 AND room = 1"])
def test_a_query_searches_the_index_at_its_snapshot(database, condition):
    one, two = session(database, "optimistic", "repeatable read"), session(database, "optimistic")
    two.execute(
        "INSERT INTO b SELECT 1000 + i, i % 2, int4range(i / 2 - 900, i / 2 - 899) FROM generate_series(0, 1999) i"
    )
    two.commit()
    query, scan = (f"SELECT id FROM b WHERE {text} ORDER BY id" for text in (condition, f"({condition}) IS TRUE"))
    assert "Bitmap Index Scan on once" in str(one.execute(f"EXPLAIN {query}").fetchall())
    before = one.execute(query).fetchall()
    two.execute("UPDATE b SET room = 5 WHERE room = 1 AND during && '[9,11)'")
    two.commit()
    assert before == one.execute(query).fetchall() == one.execute(scan).fetchall() != []
    for count in (1, 20):
        one.execute("DELETE FROM b WHERE id = ANY (?)", ([row[0] for row in one.execute(query)],))
        one.executemany(BOOK, [(count * 100 + 5000 + i, 1 + 10 * count * i, 9, 10) for i in range(count)])
        assert one.execute(query).fetchall() == one.execute(scan).fetchall() == [(count * 100 + 5000,)]


def test_rows_with_a_null_part_are_found(database):
    con = session(database)
    con.execute(BOOK, (1, None, 100, 110))
    con.commit()
    assert con.execute("SELECT id FROM b WHERE during && '[100,101)' ORDER BY id").fetchall() == [(1,), (100,)]


def test_a_distributed_table_is_refused(database):
    statement = "CREATE DISTRIBUTED TABLE spread (id integer PRIMARY KEY, EXCLUDE (id WITH =))"
    assert outcome(session(database).execute, statement) == "0A000"


@pytest.mark.parametrize("constraint", ["UNIQUE (room)", "EXCLUDE (room WITH =)"])
def test_a_row_is_checked_against_a_commit_during_its_routine(database, constraint):
    con = session(database)
    con.autocommit = True
    con.execute(f"ALTER TABLE b ADD {constraint}")
    other = session(database)
    other.create_function("intrude", [], "integer", lambda: con.execute("INSERT INTO b VALUES (1, 7)").rowcount)
    con.execute("CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT room FROM b WHERE id = 1'")
    with pytest.raises(exdbsql.IntegrityError):
        other.execute("INSERT INTO b VALUES (1 + intrude(), f())")
    assert con.execute("SELECT id FROM b WHERE room = 7").fetchall() == [(1,)]


def test_clients_get_the_constraint(database):
    dictionary = database.engine.dictionary
    assert (
        dictionary_from_wire(Dictionary, dictionary_for_client(dictionary)).indexes["once"]
        == dictionary.indexes["once"]
    )


def test_the_size_of_the_index_includes_its_search_structure(database):
    sizes = session(database).execute("SELECT pg_relation_size('once'), pg_relation_size('b_pkey')").fetchone()
    assert sizes[0] > 2 * sizes[1] > 0
