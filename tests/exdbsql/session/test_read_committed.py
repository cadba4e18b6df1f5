"""Commits of others during a transaction. Each READ COMMITTED statement sees them, and a higher level conflicts."""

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


@pytest.mark.parametrize("alter", ["ALTER TABLE t ADD COLUMN more integer", "CREATE INDEX by_price ON t (price)"])
def test_a_change_after_ddl_does_not_undo_that_of_another(
    pair: tuple[Connection, Connection], query: Query, alter: str
) -> None:
    one, two = pair
    one.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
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


@pytest.mark.parametrize(
    ("mine", "of_another", "sqlstate"),
    [
        ("INSERT INTO named VALUES (1, 'a')", "INSERT INTO named VALUES (2, 'a')", "40001"),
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
    one.execute(mine)
    two.execute(of_another)
    with pytest.raises((ConflictError, IntegrityError)) as caught:
        query(one, "SELECT pg_advisory_xact_lock(1)")  # It renews the snapshot of an optimistic transaction.
        one.commit()
    assert caught.value.sqlstate == sqlstate


def test_a_deferred_unique_value_may_be_there_twice_while_others_commit(connect: Connect, query: Query) -> None:
    one, two = connect(), connect()
    two.autocommit = True
    two.execute("CREATE TABLE ranked (id integer PRIMARY KEY, rank integer UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    two.execute("INSERT INTO ranked VALUES (1, 1), (2, 2)")
    one.execute(BEGIN)
    one.execute("UPDATE ranked SET rank = 2 WHERE id = 1")
    two.execute("INSERT INTO ranked VALUES (3, 3)")
    one.execute("UPDATE ranked SET rank = 1 WHERE id = 2")
    one.commit()
    assert query(two, "SELECT rank FROM ranked ORDER BY id") == [(2,), (1,), (3,)]


def test_a_deferred_check_sees_the_newest_rows(pair: tuple[Connection, Connection], query: Query) -> None:
    one, two = pair
    two.execute("CREATE TABLE child (id integer PRIMARY KEY, parent integer REFERENCES t DEFERRABLE)")
    one.execute("SET CONSTRAINTS ALL DEFERRED")
    one.execute("INSERT INTO child VALUES (1, 3), (2, 4)")
    one.execute("INSERT INTO t (id) VALUES (3)")
    two.execute("INSERT INTO t (id) VALUES (4)")
    one.execute("SET CONSTRAINTS ALL IMMEDIATE")
    one.commit()
    assert query(two, "SELECT parent FROM child ORDER BY id") == [(3,), (4,)]
