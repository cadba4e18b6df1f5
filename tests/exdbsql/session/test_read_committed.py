"""READ COMMITTED: statements work on the newest rows; a ConflictError comes only where an answer that was given would change."""

import threading
from collections.abc import Callable
from typing import Any

import pytest

from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.schema.errors import ConflictError, IntegrityError

Connect = Callable[[], Connection]
Query = Callable[..., list[tuple[Any, ...]]]
BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED"
PRICES = "SELECT id, price::integer FROM t ORDER BY id"


@pytest.fixture
def pair(connect: Connect) -> tuple[Connection, Connection]:
    """The one that is tested, in a block; and another, with autocommit, over rows (1, 10) and (2, 20)."""
    one, two = connect(), connect()
    two.autocommit = True
    two.execute("INSERT INTO t (id, price) VALUES (1, 10), (2, 20)")
    one.execute(BEGIN)
    return one, two


def test_a_change_works_on_the_newest_row(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    query(one, PRICES)
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    one.commit()
    assert query(two, PRICES) == [(1, 101), (2, 20)]


def test_a_change_is_made_again_on_a_row_that_another_changed_before_the_commit(
    pair: tuple[Connection, Connection], query: Query
) -> None:
    one, two = pair
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    one.execute("UPDATE t SET price = price - 1 WHERE id = 2")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.commit()
    assert query(two, PRICES) == [(1, 101), (2, 19)]


def test_a_change_is_made_again_before_the_next_statement(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    assert query(one, PRICES) == [(1, 101), (2, 20)]
    one.commit()
    assert query(two, PRICES) == [(1, 101), (2, 20)]


def test_where_is_evaluated_again_and_another_count_is_a_conflict(
    pair: tuple[Connection, Connection], query: Query
) -> None:
    one, two = pair
    assert one.execute("DELETE FROM t WHERE price < 15").rowcount == 1
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    with pytest.raises(ConflictError):
        one.commit()
    assert one.transaction_state == "idle"
    assert query(two, PRICES) == [(1, 100), (2, 20)]


def test_what_was_read_of_a_changed_row_is_not_taken_back(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    assert query(one, "SELECT price::integer FROM t WHERE id = 1") == [(11,)]
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    with pytest.raises(ConflictError) as caught:
        query(one, "SELECT 1")
    assert (caught.value.retryable, one.transaction_state) == (True, "failed")
    one.rollback()


def test_what_would_be_read_again_alike_is_no_conflict(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    one.execute("UPDATE t SET price = 0 WHERE id = 1 RETURNING id")
    assert query(one, PRICES) == [(1, 0), (2, 20)]
    query(one, "SELECT note FROM scratch")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    two.execute("INSERT INTO scratch VALUES (1, 'x')")
    one.commit()
    assert query(two, PRICES) == [(1, 0), (2, 20)]


def test_savepoints_stay_where_they_were(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    one.execute("SAVEPOINT a")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 2")
    one.execute("SAVEPOINT b")
    one.execute("DELETE FROM t")
    with pytest.raises(IntegrityError):
        one.execute("INSERT INTO t (id) VALUES (3), (3)")
    one.execute("ROLLBACK TO b")
    two.execute("UPDATE t SET price = 100")
    assert query(one, "SELECT count(*) FROM t") == [(2,)]
    one.execute("ROLLBACK TO a")
    assert query(one, PRICES) == [(1, 101), (2, 100)]
    two.execute("UPDATE t SET price = 200 WHERE id = 2")
    one.commit()
    assert query(two, PRICES) == [(1, 101), (2, 200)]


def test_executemany_is_made_again(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    one.executemany("UPDATE t SET price = price + ? WHERE id = ?", [(1, 1), (2, 2)])
    two.execute("UPDATE t SET price = 100 WHERE id = 2")
    one.commit()
    assert query(two, PRICES) == [(1, 11), (2, 102)]


def test_values_of_sequences_stay_what_the_program_was_told(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    two.execute("CREATE TABLE parent (id serial PRIMARY KEY, name text)")
    two.execute("CREATE TABLE child (parent integer REFERENCES parent)")
    for name in ("a", "b"):
        one.execute("INSERT INTO parent (name) VALUES (?)", (name,))
        one.execute("INSERT INTO child VALUES (currval('parent_id_seq'))")
    ((last,),) = query(one, "SELECT lastval()")
    assert query(one, "INSERT INTO parent (name) VALUES ('c') RETURNING id") == [(last + 1,)]
    for name in ("d", "e"):
        query(one, "SELECT nextval('parent_id_seq')")
        one.execute("INSERT INTO parent VALUES (currval('parent_id_seq'), ?)", (name,))
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.execute("INSERT INTO child VALUES (?)", (last,))
    one.commit()
    assert query(two, "SELECT * FROM parent ORDER BY id") == [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")]
    assert query(two, "SELECT parent FROM child ORDER BY parent") == [(1,), (2,), (2,)]
    assert query(one, "SELECT currval('parent_id_seq'), nextval('parent_id_seq')") == [(5, 6)]


def test_a_row_taken_meanwhile_is_an_integrity_error(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    one.execute("INSERT INTO t (id, price) VALUES (3, 1)")
    two.execute("INSERT INTO t (id, price) VALUES (3, 2)")
    with pytest.raises(IntegrityError) as caught:
        one.commit()
    assert (caught.value.sqlstate, one.transaction_state) == ("23505", "idle")
    assert query(two, "SELECT count(*) FROM t") == [(3,)]


def test_on_conflict_finds_the_row_that_another_added_before_the_commit(
    pair: tuple[Connection, Connection], query: Query
) -> None:
    one, two = pair
    two.execute("CREATE TABLE word (id serial PRIMARY KEY, word text UNIQUE, n integer NOT NULL DEFAULT 1)")
    upsert = "INSERT INTO word (word) VALUES ('a') ON CONFLICT (word) DO UPDATE SET n = word.n + 1"
    one.execute(upsert)
    two.execute(upsert)
    one.commit()
    assert query(two, "SELECT word, n FROM word") == [("a", 2)]


@pytest.mark.parametrize("alter", ["ALTER TABLE t ADD COLUMN more integer", "CREATE INDEX by_price ON t (price)"])
def test_a_change_after_ddl_does_not_undo_that_of_another(
    pair: tuple[Connection, Connection], query: Query, alter: str
) -> None:
    one, two = pair
    one.execute(alter)
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    query(one, "SELECT note FROM scratch")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    with pytest.raises(ConflictError):
        one.commit()
    assert query(two, PRICES) == [(1, 100), (2, 20)]


@pytest.mark.parametrize(
    ("statement", "seen"),
    [
        ("TRUNCATE t", []),
        ("ALTER TABLE t ADD COLUMN more integer", [(1, 10), (2, 20), (3, 30)]),
        ("CREATE TABLE copy AS SELECT id FROM t", [(1, 10), (2, 20), (3, 30)]),
    ],
)
def test_statements_that_are_not_planned_see_the_newest_rows_too(
    pair: tuple[Connection, Connection], query: Query, statement: str, seen: list[tuple[int, int]]
) -> None:
    one, two = pair
    query(one, PRICES)
    two.execute("INSERT INTO t (id, price) VALUES (3, 30)")
    one.execute(statement)
    assert query(one, PRICES) == seen
    one.commit()
    assert query(two, PRICES) == seen
    if "copy" in statement:
        assert query(two, "SELECT count(*) FROM copy") == [(3,)]


def test_a_dropped_table_is_a_conflict(connect: Connect) -> None:
    one, two = connect(), connect()
    two.autocommit = True
    two.execute("CREATE TABLE x (a integer)")
    one.execute(BEGIN)
    one.execute("INSERT INTO x VALUES (1)")
    two.execute("DROP TABLE x")
    with pytest.raises(ConflictError, match="dropped"):
        one.commit()


@pytest.mark.parametrize("autocommit", [True, False])
def test_no_increment_is_lost_and_none_fails(database: Database, query: Query, autocommit: bool) -> None:
    with database.connect() as con:
        con.execute("INSERT INTO t (id, price) VALUES (1, 0)")
    failures: list[BaseException] = []

    def work() -> None:
        try:
            con = database.connect()
            con.execute("SET default_transaction_isolation = 'read committed'")
            con.commit()  # a rollback would undo the SET
            con.autocommit = autocommit
            for _ in range(50):
                con.execute("UPDATE t SET price = price + 1 WHERE id = 1")
                con.commit()
            con.close()
        except BaseException as failure:  # noqa: BLE001  # handed over to the test's own thread
            failures.append(failure)

    threads = [threading.Thread(target=work) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures
    assert query(database.connect(), "SELECT price::integer FROM t") == [(150,)]


@pytest.mark.parametrize("action", ["NOTHING", "UPDATE SET n = word.n + 1"])
@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
def test_on_conflict_that_came_too_late_may_run_again(
    nodes: list[Database], query: Query, level: str, action: str
) -> None:
    one, two = nodes[0].connect(), nodes[1].connect()
    two.autocommit = True
    two.execute("CREATE TABLE word (id serial PRIMARY KEY, word text UNIQUE, n integer NOT NULL DEFAULT 1)")
    tries = []

    def work(con: Connection) -> None:
        con.execute(f"INSERT INTO word (word) VALUES ('a') ON CONFLICT (word) DO {action}")
        if not tries:
            two.execute("INSERT INTO word (word) VALUES ('a')")
        tries.append(1)

    one.run_transaction(work, isolation=level.lower())
    assert len(tries) == 2
    assert query(two, "SELECT word, n FROM word") == [("a", 1 if action == "NOTHING" else 2)]


def test_a_conflict_on_another_node_is_worked_around_too(nodes: list[Database], query: Query) -> None:
    one, two = nodes[0].connect(), nodes[1].connect()
    two.autocommit = True
    two.execute("INSERT INTO t (id, price) VALUES (1, 10)")
    one.execute(BEGIN)
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.commit()
    for node in nodes:
        assert query(node.connect(), PRICES) == [(1, 101)]


@pytest.mark.parametrize(
    ("mine", "of_another", "sqlstate"),
    [
        ("INSERT INTO named VALUES (1, 'a')", "INSERT INTO named VALUES (2, 'a')", "23505"),
        ("INSERT INTO child VALUES (1, 1)", "DELETE FROM parent", "23503"),
    ],
)
def test_constraints_hold_though_a_later_statement_has_a_newer_snapshot(
    connect: Connect, query: Query, mine: str, of_another: str, sqlstate: str
) -> None:
    one, two = connect(), connect()
    two.autocommit = True
    two.execute("CREATE TABLE named (id integer PRIMARY KEY, name text UNIQUE)")
    two.execute("CREATE TABLE parent (id integer PRIMARY KEY)")
    two.execute("CREATE TABLE child (id integer PRIMARY KEY, parent integer REFERENCES parent)")
    two.execute("INSERT INTO parent VALUES (1)")
    one.execute(BEGIN)
    one.execute(mine)
    two.execute(of_another)
    with pytest.raises(IntegrityError) as caught:
        query(one, "SELECT 1")
        one.commit()
    assert caught.value.sqlstate == sqlstate


def test_on_conflict_sees_the_row_of_another_before_the_next_statement(connect: Connect, query: Query) -> None:
    one, two = connect(), connect()
    two.autocommit = True
    two.execute("CREATE TABLE counted (id serial PRIMARY KEY, name text UNIQUE, number integer)")
    count = "INSERT INTO counted (name, number) VALUES ('a', 1) ON CONFLICT (name) DO UPDATE SET number = counted.number + 1"
    one.execute(BEGIN)
    one.execute(count)
    two.execute(count)
    one.execute("UPDATE counted SET number = number + 10")
    one.commit()
    assert query(two, "SELECT number FROM counted") == [(12,)]


def test_a_deferred_unique_value_may_be_there_twice_while_others_commit(connect: Connect, query: Query) -> None:
    one, two = connect(), connect()
    two.autocommit = True
    two.execute("CREATE TABLE ranked (id integer PRIMARY KEY, rank integer UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    two.execute("INSERT INTO ranked VALUES (1, 1), (2, 2)")
    one.execute(BEGIN)
    one.execute("UPDATE ranked SET rank = 2 WHERE id = 1 RETURNING random()")  # no repetition gives that again
    two.execute("INSERT INTO ranked VALUES (3, 3)")
    one.execute("UPDATE ranked SET rank = 1 WHERE id = 2")
    one.commit()
    assert query(two, "SELECT rank FROM ranked ORDER BY id") == [(2,), (1,), (3,)]


def test_rows_that_the_program_changes_after_executemany_stay_what_they_were(
    pair: tuple[Connection, Connection], query: Query
) -> None:
    one, two = pair
    two.execute("CREATE TABLE listed (id integer PRIMARY KEY, numbers integer[])")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    batch = [[3, "a"], [4, "b"]]
    one.executemany("INSERT INTO t (id, name) VALUES (?, ?)", batch)
    batch[0][1], batch[1] = "other", [5, "other"]
    numbers = [1, 2]
    one.executemany("INSERT INTO listed VALUES (?, ?)", [(1, numbers)])
    numbers.append(3)
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.commit()
    assert query(two, "SELECT id, name FROM t WHERE id > 2 ORDER BY id") == [(3, "a"), (4, "b")]
    assert query(two, "SELECT * FROM listed") == [(1, [1, 2])]


def test_now_stays_the_same_when_statements_run_again(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    two.execute("CREATE TABLE event (id integer PRIMARY KEY, at timestamptz DEFAULT now())")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    given = query(one, "INSERT INTO event (id) VALUES (1) RETURNING at")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    assert query(one, "SELECT now()") == given
    one.commit()
    assert query(two, "SELECT at FROM event") == given


def test_constraints_that_wait_still_do_when_statements_run_again(
    pair: tuple[Connection, Connection], query: Query
) -> None:
    one, two = pair
    two.execute("CREATE TABLE child (id integer PRIMARY KEY, parent integer REFERENCES t DEFERRABLE)")
    one.execute("SET CONSTRAINTS ALL DEFERRED")
    one.execute("INSERT INTO child VALUES (1, 3), (2, 4)")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.execute("INSERT INTO t (id) VALUES (3)")
    two.execute("INSERT INTO t (id) VALUES (4)")
    one.execute("SET CONSTRAINTS ALL IMMEDIATE")  # which sees the row of the other one
    one.commit()
    assert query(two, "SELECT parent FROM child ORDER BY id") == [(3,), (4,)]


@pytest.mark.parametrize("claim", ["SKIP LOCKED", "NOWAIT"])
def test_a_row_that_was_claimed_is_still_the_transactions_own_when_statements_run_again(
    pair: tuple[Connection, Connection], query: Query, claim: str
) -> None:
    one, two = pair
    assert query(one, f"SELECT id FROM t WHERE id = 2 LIMIT 1 FOR UPDATE {claim}") == [(2,)]
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.execute("UPDATE t SET price = 0 WHERE id = 2")
    assert query(two, "SELECT id FROM t WHERE id = 2 LIMIT 1 FOR UPDATE SKIP LOCKED") == []
    one.commit()
    assert query(two, PRICES) == [(1, 101), (2, 0)]


def test_a_random_key_that_the_program_was_told_stays(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    two.execute("CREATE TABLE parcel (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), n integer)")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    told = query(one, "INSERT INTO parcel (n) VALUES (1), (2) RETURNING id, n")
    for n in (-1, -2, -3):  # repeated, so that its plan is cached
        told = one.execute("INSERT INTO parcel (n) VALUES (?) RETURNING id, n", (n,)).fetchall() + told
    one.executemany("INSERT INTO parcel (n) VALUES (?)", [(3,), (4,)])
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.execute("UPDATE t SET price = price + 1 WHERE id = 2")
    two.execute("UPDATE t SET price = 200 WHERE id = 1")
    one.commit()
    assert query(two, "SELECT id, n FROM parcel WHERE n < 3 ORDER BY n") == told
    assert query(two, "SELECT count(DISTINCT id) FROM parcel") == [(7,)]


def test_changes_run_again_in_a_transaction_that_has_become_read_only(
    pair: tuple[Connection, Connection], query: Query
) -> None:
    one, two = pair
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    one.execute("SET TRANSACTION READ ONLY")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    query(one, "SELECT 1")
    one.commit()
    assert query(two, PRICES) == [(1, 101), (2, 20)]


def test_definitions_that_were_undone_hinder_no_repetition(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    one.execute("UPDATE t SET price = price + 1 WHERE id = 1")
    one.execute("SAVEPOINT a")
    one.execute("CREATE TEMP TABLE own (id integer)")
    one.execute("ROLLBACK TO a")
    two.execute("UPDATE t SET price = 100 WHERE id = 1")
    one.commit()
    assert query(two, PRICES) == [(1, 101), (2, 20)]
