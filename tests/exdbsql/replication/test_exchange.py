"""SCATTER and GATHER through the public face: the worked example, conflicts and the way out of them, and what a reader sees."""

import gc
import signal
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from paused_node import paused

import exdbsql as exdb
from waiting import DEADLINE_S, eventually

from ..real_nodes import Nodes, nodes

SCHEMA = """
CREATE DISTRIBUTED TABLE x (id text PRIMARY KEY, v integer);
CREATE DISTRIBUTED TABLE y (id text PRIMARY KEY, v integer);
"""


def rows(con: exdb.Connection, sql: str) -> list[tuple[Any, ...]]:
    return con.execute(sql).fetchall()


def reading_locally(made: Nodes) -> exdb.Connection:
    """A connection to node 0 whose statements begin although node 1 is paused."""
    con = made.connect(0)
    con.execute("SET read_consistency = local")
    return con


def test_the_worked_example_with_the_rows_that_travel(tmp_path: Path) -> None:
    """A worked example of SCATTER and GATHER, in Python and in SQL."""
    with nodes(tmp_path, (1, 1, 1), SCHEMA) as made:
        a, b, c = (made.connect(i) for i in range(3))
        a.execute("INSERT INTO x VALUES ('x1', 1)")
        b.execute("INSERT INTO x VALUES ('x2', 2)")
        assert a.scatter(["x"], [1]).travelled == {("x", 0, 1): 1}
        assert rows(b, "GATHER x FROM 0, 2") == []
        a.execute("INSERT INTO y VALUES ('y1', 1)")
        assert rows(a, "SCATTER x, y TO 1, 2") == [("x", 0, 2, 1), ("y", 0, 1, 1), ("y", 0, 2, 1)]
        assert c.gather(["x", "y"], [0, 1]).travelled == {("x", 1, 2): 1}
        assert rows(c, "SELECT id FROM x ORDER BY id") == [("x1",), ("x2",)]


@pytest.mark.parametrize(("statement", "value"), [("SCATTER x TO 1", 1), ("GATHER x FROM 1", 2)])
@pytest.mark.parametrize("keep", ["SOURCE", "TARGET"])
def test_a_conflict_is_no_reason_to_try_again_and_can_be_settled(
    tmp_path: Path, statement: str, value: int, keep: str
) -> None:
    with nodes(tmp_path, (1, 1), SCHEMA) as made:
        a, b = made.connect(0), made.connect(1)
        a.execute("INSERT INTO x VALUES ('k', 1), ('mine', 1)")
        b.execute("INSERT INTO x VALUES ('k', 2)")
        with pytest.raises(exdb.ConflictError, match="changed both") as caught:
            a.execute(statement)
        assert not caught.value.retryable
        assert "ON CONFLICT KEEP" in (caught.value.hint or "")
        assert (caught.value.table, caught.value.winner) == ("x", 1)
        a.execute(f"{statement} ON CONFLICT KEEP {keep}")
        a.gather()
        b.gather()
        kept = value if keep == "SOURCE" else 3 - value
        for con in (a, b):
            assert rows(con, "SELECT id, v FROM x ORDER BY id") == [("k", kept), ("mine", 1)]
        assert a.scatter().travelled == b.scatter().travelled == {}


def test_a_transaction_has_to_commit_what_is_to_be_shipped_and_sees_what_has_come(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        a.autocommit = b.autocommit = False
        a.execute("INSERT INTO x VALUES ('k', 1)")
        with pytest.raises(exdb.OperationalError, match="SCATTER cannot run inside") as caught:
            a.scatter(["x"])
        assert caught.value.sqlstate == "25001"
        a.commit()
        assert rows(b, "SELECT v FROM x") == []
        b.gather(["x"])
        assert rows(b, "SELECT v FROM x") == [(1,)]


def test_the_same_from_python_and_what_is_wrong_is_said(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1), SCHEMA) as made:
        a, b = made.connect(0), made.connect(1)
        for con, value in ((a, 1), (b, 2)):
            con.execute("INSERT INTO x VALUES ('k', ?)", (value,))
        assert a.scatter(["x"], on_conflict="source").taken == {("x", 0, 1): 1}
        assert rows(b, "SELECT v FROM x") == [(1,)]
        with pytest.raises(exdb.InvalidParameterError, match="on_conflict") as refused:
            a.gather(on_conflict="mine")
        assert refused.value.hint == '"error", "source", "target" or "reload"'
        with pytest.raises(exdb.InvalidParameterError, match="on_conflict") as refused:
            a.scatter(on_conflict="reload")
        assert refused.value.hint == '"error", "source" or "target"'
        with pytest.raises(exdb.ProgrammingError):
            a.execute("SCATTER x TO 1 ON CONFLICT KEEP MINE")
        with pytest.raises(exdb.ClusterError, match="cannot be reached") as caught:
            a.execute("SCATTER x TO 7")
        assert (caught.value.retryable, caught.value.hint) == (False, "The members are 0, 1.")


def test_connected_skips_the_nodes_that_are_offline(tmp_path: Path) -> None:
    """A member that is away gets what it lacks when it is back; named, it is a reason to refuse."""
    with nodes(tmp_path, (1, 1, 1), SCHEMA) as made:
        a = made.connect(0)
        a.execute("INSERT INTO x VALUES ('k', 1)")
        made.crash(2)
        eventually(lambda: [node.node_id for node in a.active_nodes()] == [0, 1])
        with pytest.raises(exdb.ClusterError, match="node 2 cannot be reached, so nothing was shipped") as caught:
            a.execute("SCATTER x TO 1, 2")
        assert caught.value.retryable
        assert rows(made.connect(1), "SELECT * FROM x") == []
        assert a.execute("SCATTER x TO CONNECTED").fetchall() == [("x", 0, 1, 1)]
        made.start(2)
        made.ready()
        assert a.execute("SCATTER x TO ALL").fetchall() == [("x", 0, 2, 1)]


@pytest.mark.parametrize("has_begun", [True, False])
@pytest.mark.parametrize("statement", ["SCATTER x TO ALL", "GATHER x FROM ALL"])
def test_an_exchange_that_waits_for_a_silent_node_can_be_cancelled(
    tmp_path: Path, statement: str, has_begun: bool
) -> None:
    """Also while it waits for the tables to be everywhere."""
    with nodes(tmp_path, (1, 1), SCHEMA) as made:
        con, other = reading_locally(made), made.connect(1)
        con.execute("INSERT INTO x VALUES ('a', 1)")
        other.execute("INSERT INTO x VALUES ('b', 2)")
        caught: list[exdb.Error] = []

        def run() -> None:
            with pytest.raises(exdb.OperationalError) as error:
                con.execute(statement)
            caught.append(error.value)

        with paused(made.node(1)):  # it does nothing meanwhile
            exchanging = threading.Thread(target=run)
            exchanging.start()
            session: Any = con._session
            eventually(
                lambda: made.node(0)._listener.runtime.coordinator._own if has_begun else session.cluster._waiting
            )
            active = "SELECT query, wait_event FROM pg_stat_activity WHERE state = 'active'"
            assert (statement, None) in rows(reading_locally(made), active)
            con.cancel()
            exchanging.join(DEADLINE_S)
        assert [error.sqlstate for error in caught] == ["57014"]
        assert rows(con, "SELECT id FROM x") == [("a",)] and rows(other, "SELECT id FROM x") == [("b",)]
        con.execute("SCATTER x TO ALL")
        con.execute("GATHER x FROM ALL")
        assert (
            rows(con, "SELECT id FROM x ORDER BY id") == rows(other, "SELECT id FROM x ORDER BY id") == [("a",), ("b",)]
        )


@pytest.mark.slow
def test_a_cancellation_that_comes_late_leaves_the_next_exchange_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The same thread may carry it out: for another client, at a server."""
    with nodes(tmp_path, (1, 1), SCHEMA) as made, ThreadPoolExecutor(1) as thread:
        con, listener = reading_locally(made), made.node(0)._listener
        late: list[Any] = []

        def begin(key: str) -> Future[object]:
            con.execute("INSERT INTO x VALUES (?, 1)", (key,))
            exchanging = thread.submit(lambda: con.execute("SCATTER x TO ALL").fetchall())
            eventually(lambda: listener.runtime.coordinator._own)
            return exchanging

        with paused(made.node(1)):  # it does nothing meanwhile
            first = begin("a")
            monkeypatch.setattr(listener, "put", late.append)
            con.cancel()
            eventually(lambda: late)
        assert first.result(DEADLINE_S) == [("x", 0, 1, 1)]
        monkeypatch.undo()
        with paused(made.node(1)):
            second = begin("b")
            listener.put(late[0])
            assert late[0].wait(DEADLINE_S)
        assert second.result(DEADLINE_S) == [("x", 0, 1, 1)]


def test_ctrl_c_in_a_program_ends_its_exchange(tmp_path: Path) -> None:
    """Rows that travelled behind its back would be a surprise."""
    with nodes(tmp_path, (1, 1), SCHEMA) as made:
        con, other, coordinator = reading_locally(made), made.connect(1), made.node(0)._listener.runtime.coordinator
        con.execute("INSERT INTO x VALUES ('a', 1)")

        def interrupt() -> None:
            eventually(lambda: coordinator._own)
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)

        with paused(made.node(1)):
            threading.Thread(target=interrupt).start()
            with pytest.raises(KeyboardInterrupt):
                con.execute("SCATTER x TO ALL")
        eventually(lambda: not coordinator._own)
        assert rows(other, "SELECT id FROM x") == []
        assert con.execute("SCATTER x TO ALL").fetchall() == [("x", 0, 1, 1)]


def test_a_reader_never_sees_half_of_a_gather(tmp_path: Path) -> None:
    """Each round moves one row out of `x` and one into `y` on both sources: together there are always as many."""
    rounds = 40
    with nodes(tmp_path, (1, 1, 1), SCHEMA) as made:
        a, b, c = (made.connect(i) for i in range(3))
        for con, name in ((a, "a"), (b, "b")):
            con.executemany("INSERT INTO x VALUES (?, 0)", [(f"{name}{i}",) for i in range(rounds)])
        c.gather()
        seen: set[int] = set()
        over = threading.Event()

        def read() -> None:
            with made.databases[2].connect() as reader:
                while not over.is_set():
                    (x,), (y,) = rows(reader, "SELECT count(*) FROM x UNION ALL SELECT count(*) FROM y")
                    seen.add(x + y)
                    reader.rollback()

        readers = [threading.Thread(target=read) for _ in range(2)]
        for reader in readers:
            reader.start()
        for i in range(rounds):
            for con, name in ((a, "a"), (b, "b")):
                con.execute("BEGIN")
                con.execute("DELETE FROM x WHERE id = ?", (f"{name}{i}",))
                con.execute("INSERT INTO y VALUES (?, ?)", (f"{name}{i}", i))
                con.execute("COMMIT")
            c.gather()
        over.set()
        for reader in readers:
            reader.join()
        assert seen == {2 * rounds}


def test_deleted_rows_are_forgotten_when_every_member_knows(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1), SCHEMA) as made:
        a, b = made.connect(0), made.connect(1)
        a.execute("INSERT INTO x VALUES ('k', 1)")
        a.scatter()
        a.execute("DELETE FROM x")
        exchanges = [made.databases[i].engine.exchange for i in range(2)]
        assert exchanges[0].tombstones("x") == 1
        a.scatter()
        for i in range(2):
            node = made.node(i)
            node._listener.call("a test", lambda request, node=node: request.settle(node._runtime.coordinator.sweep()))
        eventually(lambda: all(exchange.tombstones("x") == 0 for exchange in exchanges))
        assert a.gather().travelled == b.gather().travelled == {}
        assert rows(b, "SELECT * FROM x") == []


@pytest.mark.memory_store
def test_received_values_are_left_out_of_garbage_collections(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1), "CREATE DISTRIBUTED TABLE d (id uuid PRIMARY KEY, j jsonb, a int[])") as made:
        a, b = made.connect(0), made.connect(1)
        a.execute("INSERT INTO d VALUES (gen_random_uuid(), '[[1], 2]', '{3}')")
        a.scatter()
        (row,) = rows(b, "SELECT * FROM d")
        assert [row] == rows(a, "SELECT * FROM d")
        assert not any(map(gc.is_tracked, row))
