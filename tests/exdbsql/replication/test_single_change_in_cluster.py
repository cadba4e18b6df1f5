"""Transactions that change one row by key on the nodes of a cluster."""

from collections.abc import Callable
from typing import Any

import pytest

from exdbsql.database.database import Database
from exdbsql.schema.errors import ConflictError, IntegrityError, NoQuorumError

Query = Callable[..., list[tuple[Any, ...]]]


@pytest.fixture(autouse=True)
def known(nodes: list[Database]) -> None:
    """A table, and texts that every node has planned."""
    first = nodes[0].connect()
    first.execute("CREATE TABLE s (id integer PRIMARY KEY, name text, n integer)")
    first.commit()
    for database in nodes:
        with database.connect() as con:
            for statement, parameters in (
                ("INSERT INTO s VALUES (?, 'a', 1)", (100,)),
                ("INSERT INTO s VALUES (?, 'b', 1)", (100,)),
                ("UPDATE s SET name = ? WHERE id = 1", ("b",)),
                ("UPDATE s SET n = n + 1 WHERE id = ?", (1,)),
                ("UPDATE s SET name = 'mine' WHERE id = ?", (1,)),
                ("UPDATE s SET name = 'first' WHERE id = ?", (1,)),
                ("UPDATE s SET name = 'another row' WHERE id = ?", (1,)),
                ("DELETE FROM s WHERE id = ?", (1,)),
            ):
                con.execute(statement, parameters)
                con.rollback()


def test_one_row_of_a_replicated_table_is_prepared_as_one(nodes: list[Database], query: Query) -> None:
    con, other = nodes[0].connect(), nodes[1].connect()
    con.execute("INSERT INTO s VALUES (?, 'a', 1)", (1,))
    assert query(con, "SELECT name FROM s WHERE id = 1") == [("a",)]  # its own change is seen
    con.rollback()
    for statement, parameters in (
        ("INSERT INTO s VALUES (?, 'a', 1)", (1,)),
        ("UPDATE s SET name = ? WHERE id = 1", ("b",)),
        ("UPDATE s SET n = n + 1 WHERE id = ?", (1,)),
    ):
        con.execute(statement, parameters)
        con.commit()
    assert query(other, "SELECT * FROM s") == [(1, "b", 2)]
    con.execute("DELETE FROM s WHERE id = ?", (1,))
    con.commit()
    other.rollback()
    assert query(other, "SELECT * FROM s") == []


def test_the_first_committer_wins_against_it(nodes: list[Database], query: Query) -> None:
    con, beside, other = nodes[0].connect(), nodes[0].connect(), nodes[1].connect()
    for key in (1, 2):
        con.execute("INSERT INTO s VALUES (?, 'a', 1)", (key,))
        con.commit()
    for first in (beside, other):
        con.execute("UPDATE s SET name = 'mine' WHERE id = ?", (1,))
        first.execute("UPDATE s SET name = 'first' WHERE id = ?", (1,))
        first.commit()
        with pytest.raises(ConflictError) as caught:
            con.commit()
        assert (caught.value.table, con.transaction_state) == ("s", "idle")
        con.execute("UPDATE s SET name = 'mine' WHERE id = ?", (1,))
        first.execute("UPDATE s SET name = 'another row' WHERE id = ?", (2,))
        first.commit()
        con.commit()  # no conflict
    assert query(other, "SELECT name FROM s ORDER BY id") == [("mine",), ("another row",)]


def test_a_unique_value_that_came_meanwhile_refuses_it(nodes: list[Database]) -> None:
    con, other = nodes[0].connect(), nodes[1].connect()
    con.execute("CREATE TABLE u (id integer PRIMARY KEY, v integer UNIQUE)")
    con.commit()
    for _ in range(2):
        con.rollback()
        con.execute("INSERT INTO u VALUES (?, ?)", (1, 7))
    other.execute("INSERT INTO u VALUES (?, ?)", (2, 7))
    other.commit()
    with pytest.raises(IntegrityError) as caught:
        con.commit()
    assert caught.value.sqlstate == "23505"


def test_with_autocommit_it_goes_the_same_way(nodes: list[Database], query: Query) -> None:
    con, other = nodes[0].connect(), nodes[1].connect()
    con.autocommit = other.autocommit = True
    for key in range(3):
        con.execute("INSERT INTO s VALUES (?, 'a', 1)", (key,))
    with pytest.raises(IntegrityError):
        con.execute("INSERT INTO s VALUES (?, 'a', 1)", (1,))
    assert con.transaction_state == "idle"
    assert con.execute("UPDATE s SET name = 'b' WHERE id = ?", (7,)).rowcount == 0
    assert query(other, "SELECT count(*) FROM s") == [(3,)]


def test_without_quorum_it_is_refused_before_it_is_made(nodes: list[Database], log: Any) -> None:
    con = nodes[0].connect()
    con.execute("INSERT INTO s VALUES (?, 'a', 1)", (1,))
    con.commit()
    log.has_quorum = False
    for autocommit in (False, True):
        con.autocommit = autocommit
        with pytest.raises(NoQuorumError):
            con.execute("INSERT INTO s VALUES (?, 'a', 1)", (2,))
        assert con.transaction_state == "idle"
    log.has_quorum = True
    con.execute("INSERT INTO s VALUES (?, 'a', 1)", (2,))


def test_local_and_distributed_rows_are_no_such_change(nodes: list[Database], log: Any) -> None:
    con = nodes[0].connect()
    before = log.submitted
    for table in ("scratch", "d"):
        for key in range(3):
            con.execute(f"INSERT INTO {table} VALUES (?, 'a')", (key,))
            con.commit()
    assert log.submitted == before


def test_an_interrupted_one_is_committed_once_or_not_at_all(nodes: list[Database], log: Any, query: Query) -> None:
    con = nodes[0].connect()
    con.execute("INSERT INTO s VALUES (?, 'a', 1)", (1,))
    log.interrupt = True
    with pytest.raises(KeyboardInterrupt):
        con.commit()
    assert con.transaction_state == "idle"
    log.nodes[0].unheard(NoQuorumError("it never left"))
    con.execute("INSERT INTO s VALUES (?, 'b', 1)", (1,))
    con.commit()
    assert query(con, "SELECT name FROM s") == [("b",)]
    con.rollback()
    assert not nodes[0].engine.snapshots.holders


def test_replicated_rows_of_another_history_refuse_it(nodes: list[Database]) -> None:
    """A snapshot of the cluster came in between."""
    con = nodes[0].connect()
    con.execute("INSERT INTO s VALUES (?, 'a', 1)", (1,))
    replication = nodes[0].replication
    assert replication is not None
    assert nodes[1].replication is not None
    replication.log.restore(nodes[1].replication.log.snapshot())
    with pytest.raises(ConflictError):
        con.commit()
