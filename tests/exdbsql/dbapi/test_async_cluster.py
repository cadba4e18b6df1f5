"""Connections for asyncio to nodes of a real cluster: commits that wait together in one loop."""

import asyncio
import contextlib
import threading
from pathlib import Path
from typing import Any

import pytest
from paused_node import paused

import exdbsql as exdb
from exdbsql.common.address import Address
from exdbsql.server.service import SqlService
from exdbsql.session.forecast import Forecast
from waiting import eventually

from ..real_nodes import Nodes, nodes

ROUNDS = 15
WRITERS = 12


async def rows(con: exdb.AsyncConnection, sql: str) -> list[Any]:
    return await (await con.execute(sql)).fetchall()


def same_everywhere(made: Nodes, sql: str) -> list[Any]:
    """The rows of a query, on which all nodes agree in the end."""

    def answers() -> list[Any]:
        found = []
        for node_id in made.databases:
            with made.connect(node_id) as con:
                found.append(con.execute(sql).fetchall())
        return found

    eventually(lambda: all(one == answers()[0] for one in answers()))
    return list(answers()[0])


@pytest.mark.parametrize("remote", [False, True], ids=["embedded", "remote"])
@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.slow
def test_tasks_on_each_node_commit_side_by_side(tmp_path: Path, remote: bool, autocommit: bool) -> None:
    with nodes(tmp_path, (1, 1, 1)) as made:
        services = [SqlService(database, Address("127.0.0.1", 0)) for database in made.databases.values()]
        for service in services:
            service.start()

        async def writer(node_id: int, number: int) -> None:
            database = made.databases[node_id]
            con = (
                await exdb.connect_async(f"exdb://{services[node_id].address}/") if remote else database.connect_async()
            )
            async with con:
                await con.set_autocommit(autocommit)
                first = (node_id * WRITERS + number) * ROUNDS
                for key in range(first, first + ROUNDS):
                    await con.execute("INSERT INTO t VALUES (?, ?)", (key, "new"))
                    await con.commit()
                    await con.execute("UPDATE t SET name = 'changed' WHERE id = ?", (key,))
                    await con.commit()

        async def main() -> None:
            await asyncio.wait_for(asyncio.gather(*(writer(n, i) for n in range(3) for i in range(WRITERS))), 60)

        try:
            asyncio.run(main())
        finally:
            for service in services:
                service.stop()
        assert same_everywhere(made, "SELECT count(*), min(name), max(name) FROM t") == [
            (3 * WRITERS * ROUNDS, "changed", "changed")
        ]


def test_one_counter_loses_no_increment(tmp_path: Path) -> None:
    """All tasks of all nodes, beside threads, change one row: each conflict is tried again."""
    with nodes(tmp_path, (1, 1, 1)) as made:
        with made.connect(0) as first:
            first.execute("INSERT INTO t VALUES (1, '0')")
        assert same_everywhere(made, "SELECT name FROM t") == [("0",)]

        async def increment(con: exdb.AsyncConnection) -> None:
            ((value,),) = await rows(con, "SELECT name FROM t WHERE id = 1")
            await con.execute("UPDATE t SET name = ? WHERE id = 1", (str(int(value) + 1),))

        async def writer(node_id: int) -> None:
            async with made.databases[node_id].connect_async() as con:
                for _ in range(5):
                    await con.run_transaction(increment, retries=1000)

        async def main() -> None:
            await asyncio.wait_for(asyncio.gather(*(writer(n) for n in range(3) for _ in range(3))), 90)

        def in_thread(con: exdb.Connection) -> None:
            value = con.execute("SELECT name FROM t WHERE id = 1").fetchone()
            assert value is not None
            con.execute("UPDATE t SET name = ? WHERE id = 1", (str(int(value[0]) + 1),))

        def threads() -> None:
            with made.databases[0].connect() as con:
                for _ in range(5):
                    con.run_transaction(in_thread, retries=1000)

        beside = threading.Thread(target=threads)
        beside.start()
        asyncio.run(main())
        beside.join(60)
        assert same_everywhere(made, "SELECT name FROM t") == [("50",)]


def test_read_committed_writers_in_one_loop_lose_no_update(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        with made.connect(0) as first:
            first.execute("INSERT INTO t VALUES (1, '')")

        async def writer() -> None:
            async with made.databases[0].connect_async() as con:
                await con.execute("SET default_transaction_isolation = 'read committed'")
                await con.commit()
                await con.set_autocommit(True)
                for _ in range(10):
                    await con.execute("UPDATE t SET name = name || 'x' WHERE id = 1")

        async def main() -> None:
            await asyncio.wait_for(asyncio.gather(*(writer() for _ in range(6))), 60)

        asyncio.run(main())
        assert same_everywhere(made, "SELECT length(name) FROM t") == [(60,)]


def test_without_quorum_each_waiting_commit_is_told(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1)) as made:

        async def main() -> None:
            con = made.databases[0].connect_async()
            await con.execute("INSERT INTO t VALUES (1, 'a')")
            await con.commit()
            await con.execute("INSERT INTO t VALUES (?, 'b')", (2,))
            await asyncio.to_thread(made.crash, 1)
            with pytest.raises((exdb.NoQuorumError, exdb.CommitOutcomeUnknownError)):
                await asyncio.wait_for(con.commit(), 30)
            assert con.transaction_state == "idle"
            # A commit can be refused before the node renews the status that statements consult.
            await asyncio.to_thread(eventually, lambda: not made.node(0).status().has_quorum)
            with pytest.raises(exdb.NoQuorumError):
                await con.execute("INSERT INTO t VALUES (?, 'b')", (3,))
            await con.rollback()
            await con.execute("SET read_consistency = local")
            assert await rows(con, "SELECT id FROM t WHERE id = 1") == [(1,)]
            await con.close()

        asyncio.run(main())


@pytest.mark.sampled
@pytest.mark.parametrize("in_thread", [False, True])
def test_a_commit_that_is_cancelled_ends_by_itself(tmp_path: Path, monkeypatch, in_thread) -> None:
    """The outcome is unknown, but the transaction ends and the connection stays usable."""
    if in_thread:  # as when another commit holds the commit lock
        monkeypatch.setattr(Forecast, "commits_soon", False)
    with nodes(tmp_path, (1, 1, 1)) as made:

        async def main() -> None:
            con = made.databases[0].connect_async()
            for key in range(40):
                await con.execute("INSERT INTO t VALUES (?, 'a')", (key,))
                commit = asyncio.create_task(con.commit())
                await asyncio.sleep(0)
                commit.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await commit
                await con.run(lambda: None)  # A commit that had to run in a thread is still finishing.
                assert con.transaction_state == "idle"
            await con.execute("INSERT INTO t VALUES (?, 'a')", (1000,))
            await con.commit()
            await con.close()

        asyncio.run(main())
        kept = same_everywhere(made, "SELECT id FROM t ORDER BY id")
        assert (1000,) in kept
        with made.connect(0) as con:  # and what was set aside for them is free again
            for key in range(40):
                con.execute("INSERT INTO t VALUES (?, 'again') ON CONFLICT (id) DO UPDATE SET name = 'again'", (key,))
        assert same_everywhere(made, "SELECT count(*) FROM t WHERE name = 'again'") == [(40,)]


def test_the_strictest_wishes_hold_here_too(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1, 1)) as made:

        async def main() -> None:
            async with made.databases[0].connect_async() as con, made.databases[2].connect_async() as other:
                await con.execute("SET synchronous_commit = 'all'")
                await other.execute("SET read_consistency = 'linearizable'")
                await con.commit()
                await other.commit()
                for key in range(10):
                    await con.execute("INSERT INTO t VALUES (?, 'a')", (key,))
                    await con.commit()
                    assert await rows(other, f"SELECT id FROM t WHERE id = {key}") == [(key,)]
                    await other.rollback()

        asyncio.run(main())


def test_the_calls_of_the_cluster(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:

        async def main() -> None:
            async with made.databases[0].connect_async() as con, made.databases[1].connect_async() as other:
                assert [node.node_id for node in await con.active_nodes()] == [0, 1]
                assert (await con.info()).node_id == 0
                await asyncio.gather(con.barrier(), other.barrier())
                await con.execute("INSERT INTO x VALUES ('a', 1)")
                await con.commit()
                assert (await con.scatter(["x"], [1])).travelled == {("x", 0, 1): 1}
                assert (await other.gather()).travelled == {}
                await con.set_window(exdb.ClusterWindow(length=2))
                assert (await con.get_window()).length == 2
                waiting = asyncio.create_task(con.barrier())
                await asyncio.sleep(0.05)
                waiting.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await waiting
                await other.barrier()  # the other's stays entered, as that of a thread would

        asyncio.run(main())
        for listener in made.listeners.values():
            assert listener.is_alive()


def test_a_loop_in_the_listeners_process_stops_with_the_cluster(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:

        async def main() -> None:
            async with made.databases[0].connect_async() as con, made.databases[1].connect_async() as other:
                await asyncio.gather(con.stop(), other.stop())
                with pytest.raises(exdb.ClusterStoppedError):
                    await con.execute("INSERT INTO t VALUES (9, 'late')")

        asyncio.run(main())


@pytest.mark.sampled
@pytest.mark.parametrize("count", [1, 3000], ids=["in the loop", "in a thread"])
def test_a_commit_goes_on_where_nobody_waits_for_it_any_more(tmp_path: Path, count: int) -> None:
    """Its rows of LOCAL tables come with it."""
    with nodes(tmp_path, (1, 1)) as made:
        replication = made.databases[1].replication
        assert replication is not None

        async def main() -> None:
            con = made.databases[0].connect_async()
            await con.executemany("INSERT INTO t VALUES (?, 'a')", [(key,) for key in range(count)])
            await con.execute("INSERT INTO l VALUES (1)")
            with paused(replication.node):  # the other node does nothing meanwhile
                commit = asyncio.create_task(con.commit())
                await asyncio.sleep(0.05)
                assert not commit.done()
                commit.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await commit
                made.node(0).require_quorum()  # else it was waited for until that was lost
            while not await rows(con, "SELECT id FROM l"):
                await con.rollback()
                await asyncio.sleep(0.002)
            await con.close()

        asyncio.run(asyncio.wait_for(main(), 30))
        assert same_everywhere(made, "SELECT count(*) FROM t") == [(count,)]


def test_a_call_over_the_network_that_was_given_up_holds_up_no_close(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("exdbsql.server.service.CLOSING_TIMEOUT_S", 0.1)
    with nodes(tmp_path, (1, 1)) as made:
        service = SqlService(made.databases[0], Address("127.0.0.1", 0))
        service.start()

        async def main() -> None:
            con = await exdb.connect_async(f"exdb://{service.address}/")
            with pytest.raises(TimeoutError):
                async with con:
                    await con.execute("INSERT INTO t VALUES (1, 'a')")
                    await asyncio.wait_for(con.barrier(), 0.05)  # the other node never enters
            assert con.closed

        asyncio.run(asyncio.wait_for(main(), 20))
        service.stop()
        assert same_everywhere(made, "SELECT count(*) FROM t") == [(0,)]


def test_a_service_that_ends_while_a_commit_waits_leaves_nobody_waiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("exdbsql.server.service.CLOSING_TIMEOUT_S", 0.1)
    with nodes(tmp_path, (1, 1)) as made:
        database = made.databases[0]
        service = SqlService(database, Address("127.0.0.1", 0))
        service.start()
        sessions = database.n_sessions
        con = exdb.connect(f"exdb://{service.address}/")
        for key in range(2):  # the second time in the loop
            con.execute("INSERT INTO t VALUES (?, 'a')", (key,))
            if not key:
                con.commit()
        other = made.databases[1].replication
        assert other is not None
        caught: list[BaseException] = []
        with paused(other.node):  # the other node does nothing meanwhile
            client = threading.Thread(target=lambda: caught.append(raised_by(con.commit)))
            client.start()
            assert service.fibers is not None
            eventually(lambda: bool(service.fibers and service.fibers.waiting))
            service.stop()
            client.join(20)
            assert not client.is_alive()
        assert isinstance(caught[0], exdb.OperationalError)
        assert database.n_sessions == sessions
        eventually(lambda: same_everywhere(made, "SELECT count(*) FROM t") == [(2,)], "the commit goes on by itself")
        with made.connect(0) as own:
            own.execute("UPDATE t SET name = 'b'")  # nothing is set aside any more
        assert same_everywhere(made, "SELECT count(*) FROM t WHERE name = 'b'") == [(2,)]


def raised_by(work: Any) -> BaseException:
    try:
        work()
    except exdb.Error as error:
        return error
    raise AssertionError("it has not failed")


def test_a_change_that_may_wait_for_rows_sent_early_is_not_for_the_loop(tmp_path: Path) -> None:
    """It would wait there as a statement that can be cancelled: the exception would hit whatever the loop does meanwhile."""
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:

        async def main() -> None:
            con = made.databases[0].connect_async()
            waiting: list[asyncio.Task[Any]] = []
            waits, goes_on = threading.Event(), threading.Event()
            for first in range(0, 4000, 100):
                text = "INSERT INTO t VALUES " + ", ".join(["(?, 'a')"] * 100)
                if not first:  # planned
                    await con.execute(text, range(100))
                    await con.rollback()
                    replication = made.databases[0].replication
                    assert replication is not None
                    send = replication.node.send_ahead
                    replication.node.send_ahead = lambda command, send=send: Late(send(command), waits, goes_on)
                    assert not con._here.forecast.is_short(text)
                waiting.append(asyncio.create_task(con.execute(text, range(first, first + 100))))
            await asyncio.to_thread(waits.wait)
            con.cancel()
            await asyncio.sleep(0.01)  # nothing arrives here
            goes_on.set()
            outcomes = await asyncio.gather(*waiting, return_exceptions=True)
            assert [one.sqlstate for one in outcomes if isinstance(one, exdb.Error)][:1] == ["57014"]
            await con.rollback()
            await con.close()

        asyncio.run(asyncio.wait_for(main(), 60))


class Late:
    """A part that arrives when it is told to."""

    def __init__(self, sending: Any, waits: threading.Event, goes_on: threading.Event) -> None:
        self._sending = sending
        self._waits = waits
        self._goes_on = goes_on

    def wait(self, timeout_s: float | None = None) -> bool:
        self._waits.set()
        self._goes_on.wait(10)
        return bool(self._sending.wait(timeout_s))

    @property
    def result(self) -> object:
        return self._sending.result
