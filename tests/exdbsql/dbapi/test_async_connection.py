"""Connections for asyncio, in the process of the database and over the network."""

import asyncio
import gc
import subprocess
import sys
import threading
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from contextvars import ContextVar
from typing import Any

import pytest

import exdbsql as exdb
from exdbsql.cluster.threads import fibers
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.dbapi.cursor import Cursor
from exdbsql.server.service import SqlService
from waiting import DEADLINE_S, eventually

Scenario = Callable[["Connect"], Coroutine[Any, Any, None]]
Connect = Callable[[], Coroutine[Any, Any, exdb.AsyncConnection]]


@pytest.fixture(params=["embedded", "remote"])
def play(request: pytest.FixtureRequest, database: Database) -> Callable[[Scenario], None]:
    """Runs a scenario in a loop, with a function that connects to the database."""
    service: SqlService | None = request.getfixturevalue("service") if request.param == "remote" else None

    async def run(scenario: Scenario) -> None:
        async with AsyncExitStack() as stack:

            async def connect() -> exdb.AsyncConnection:
                con = (
                    database.connect_async()
                    if service is None
                    else await exdb.connect_async(f"exdb://{service.address}/")
                )
                stack.push_async_callback(closed, con)
                return con

            await asyncio.wait_for(scenario(connect), 30)
        assert asyncio.get_running_loop() not in fibers._borrowed

    return lambda scenario: asyncio.run(run(scenario))


async def closed(con: exdb.AsyncConnection) -> None:
    if not con.closed:
        await con.close()


async def rows(con: exdb.AsyncConnection, sql: str) -> list[Any]:
    return await (await con.execute(sql)).fetchall()


def test_the_way_of_most_programs(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        cursor = con.cursor()
        for key in range(3):
            await cursor.execute("INSERT INTO t VALUES (?, ?, 2)", (key, f"name {key}"))
        assert cursor.rowcount == 1
        await con.commit()
        assert con.transaction_state == "idle"
        await cursor.execute("UPDATE t SET price = price + 1 WHERE id = ?", (1,))
        assert con.transaction_state == "open"
        await con.rollback()
        await cursor.execute("SELECT id, name FROM t WHERE id = ?", (1,))
        assert await cursor.fetchone() == (1, "name 1")
        assert await cursor.fetchone() is None
        await cursor.execute("SELECT id FROM t ORDER BY id")
        assert cursor.description is not None
        assert [column[0] for column in cursor.description] == ["id"]
        assert await cursor.fetchmany(2) == [(0,), (1,)]
        assert [row async for row in cursor] == [(2,)]
        assert cursor.statusmessage == "SELECT 3"

    play(scenario)


def test_a_fetch_that_is_cancelled_leaves_no_gap(service: SqlService) -> None:
    """The page was on its way, and the next one would have looked as if it came right behind what the program has."""

    async def run() -> None:
        async with await exdb.connect_async(f"exdb://{service.address}/") as con:
            cursor = await con.execute("SELECT generate_series(1, 60000)")
            assert len(await cursor.fetchmany(3000)) == 3000
            session: Any = con._connection.session
            next_page, begun, gate = session.next_page, threading.Event(), threading.Event()

            def slow(*arguments: Any) -> Any:
                page = next_page(*arguments)
                begun.set()
                gate.wait(DEADLINE_S)
                return page

            session.next_page = slow
            fetching = asyncio.create_task(cursor.fetchmany(30_000))
            await asyncio.to_thread(begun.wait, DEADLINE_S)
            fetching.cancel()
            gate.set()
            with pytest.raises(asyncio.CancelledError):
                await fetching
            for fetch in (cursor.fetchone, cursor.fetchall, cursor.fetchmany):
                with pytest.raises(exdb.InterfaceError, match="was discarded"):
                    await fetch()
            await cursor.execute("SELECT 1")
            assert await cursor.fetchall() == [(1,)]

    asyncio.run(run())


def test_many_rows_come_in_pages(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        await con.executemany("INSERT INTO t VALUES (?, ?, 1)", [(key, "x" * 50) for key in range(5000)])
        await con.commit()
        cursor = await con.execute("SELECT id FROM t ORDER BY id")
        assert [row[0] async for row in cursor] == list(range(5000))
        cursor = await con.execute("SELECT id FROM t ORDER BY id")
        assert await cursor.fetchone() == (0,)
        assert len(await cursor.fetchall()) == 4999

    play(scenario)


def test_the_block_commits_or_rolls_back_and_closes(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        async with await connect() as con:
            await con.execute("INSERT INTO t VALUES (1, 'stays', 1)")
        assert con.closed
        with pytest.raises(ZeroDivisionError):
            async with await connect() as con:
                await con.execute("INSERT INTO t VALUES (2, 'goes', 1)")
                raise ZeroDivisionError
        assert await rows(await connect(), "SELECT id FROM t") == [(1,)]
        with pytest.raises(exdb.InterfaceError, match="closed"):
            await con.execute("SELECT 1")
        with pytest.raises(exdb.InterfaceError, match="closed"):
            await con.commit()
        with pytest.raises(exdb.InterfaceError, match="closed"):
            await con.close()

    play(scenario)


def test_errors_are_those_of_the_plain_connection(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        await con.execute("INSERT INTO t VALUES (1, 'a', 1)")
        await con.commit()
        for _ in range(3):  # planned anew, then known
            with pytest.raises(exdb.IntegrityError) as caught:
                await con.execute("INSERT INTO t VALUES (?, 'b', 1)", (1,))
            assert caught.value.sqlstate == "23505"
            assert con.transaction_state == "failed"
            with pytest.raises(exdb.OperationalError) as caught_too:
                await con.execute("SELECT 1")
            assert caught_too.value.sqlstate == "25P02"
            await con.rollback()
        with pytest.raises(exdb.ProgrammingError, match="nothing_here"):
            await con.execute("SELECT * FROM nothing_here")
        with pytest.raises(exdb.IntegrityError):
            await con.execute("INSERT INTO t VALUES (?, 'b', 1)", (1,))
        with pytest.raises(exdb.OperationalError, match="rolled back"):
            await con.commit()

    play(scenario)


def test_each_statement_for_itself_with_autocommit(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con, other = await connect(), await connect()
        await con.set_autocommit(True)
        assert con.autocommit
        for key in range(3):
            await con.execute("INSERT INTO t VALUES (?, 'a', 1)", (key,))
        assert await rows(other, "SELECT count(*) FROM t") == [(3,)]

    play(scenario)


def test_tasks_share_a_connection_one_at_a_time(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        await con.set_autocommit(True)

        async def insert(key: int) -> None:
            await con.execute("INSERT INTO t VALUES (?, 'a', 1)", (key,))

        await asyncio.gather(*map(insert, range(50)))
        assert await rows(con, "SELECT count(*) FROM t") == [(50,)]

    play(scenario)


def test_a_long_statement_does_not_hold_up_the_loop_and_is_stopped_with_its_task(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con, other = await connect(), await connect()
        long = asyncio.create_task(con.execute("SELECT count(*) FROM generate_series(1, 1000000000)"))
        await asyncio.sleep(0.1)
        await other.execute("INSERT INTO t VALUES (1, 'a', 1)")
        await other.commit()
        assert not long.done()
        long.cancel()
        with pytest.raises(asyncio.CancelledError):
            await long
        assert con.transaction_state == "failed"
        await con.rollback()
        assert await rows(con, "SELECT id FROM t") == [(1,)]

    play(scenario)


def test_cancel_stops_the_statement_with_an_error(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        long = asyncio.create_task(con.execute("SELECT count(*) FROM generate_series(1, 1000000000)"))
        await asyncio.sleep(0.1)
        con.cancel()
        with pytest.raises(exdb.OperationalError) as caught:
            await long
        assert caught.value.sqlstate == "57014"

    play(scenario)


def test_run_transaction_tries_again_after_a_conflict(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con, other = await connect(), await connect()
        await con.execute("INSERT INTO t VALUES (1, 'a', 1)")
        await con.commit()
        tries = 0

        async def work(own: exdb.AsyncConnection) -> str:
            nonlocal tries
            tries += 1
            ((price,),) = await rows(own, "SELECT price FROM t WHERE id = 1")
            if tries == 1:
                await other.execute("UPDATE t SET price = price + 10 WHERE id = 1")
                await other.commit()
            await own.execute("UPDATE t SET price = ? WHERE id = 1", (price + 1,))
            return "done"

        assert await con.run_transaction(work) == "done"
        assert tries == 2
        assert await rows(con, "SELECT price FROM t") == [(12,)]
        await con.rollback()

        async def fails(own: exdb.AsyncConnection) -> None:
            await own.execute("DELETE FROM t")
            raise ZeroDivisionError

        with pytest.raises(ZeroDivisionError):
            await con.run_transaction(fails)
        assert await rows(con, "SELECT count(*) FROM t") == [(1,)]
        with pytest.raises(exdb.ProgrammingError, match="open transaction"):
            await con.run_transaction(fails)
        await con.rollback()
        with pytest.raises(exdb.InterfaceError, match="asynchronous function"):
            await con.run_transaction(lambda own: 1)  # type: ignore[arg-type,return-value]  # that is the mistake

    play(scenario)


def test_copy_and_row_factories(play: Any, tmp_path: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        (tmp_path / "rows").write_text("1\ta\t1\n2\tb\t2\n")
        with (tmp_path / "rows").open() as file:
            cursor = await con.cursor().copy_expert("COPY t FROM STDIN", file)
        assert cursor.rowcount == 2
        async with con.cursor(exdb.dict_row) as shaped:
            await shaped.execute("SELECT id, name FROM t ORDER BY id")
            assert await shaped.fetchone() == {"id": 1, "name": "a"}
        with pytest.raises(exdb.InterfaceError, match="cursor is closed"):
            await shaped.execute("SELECT 1")

    play(scenario)


def test_a_database_of_its_own() -> None:
    async def main() -> None:
        async with await exdb.connect_async() as con:
            assert (await rows(con, "SELECT 1 + 1")) == [(2,)]

    asyncio.run(main())


def test_it_is_made_where_a_loop_runs(database: Database) -> None:
    with pytest.raises(exdb.InterfaceError, match="event loop"):
        database.connect_async()


def test_one_that_is_forgotten_gives_back_what_it_has(database: Database) -> None:
    async def main() -> None:
        con = database.connect_async()
        await con.execute("INSERT INTO t VALUES (1, 'a', 1)")
        assert asyncio.get_running_loop() in fibers._borrowed
        del con
        await asyncio.sleep(0.01)
        assert asyncio.get_running_loop() not in fibers._borrowed

    asyncio.run(main())
    eventually(lambda: database.n_sessions == 0)  # a thread may hold on to the last statement for a moment


@pytest.mark.sampled
def test_a_program_that_ends_with_an_open_connection_says_nothing() -> None:
    program = """
import asyncio
import exdbsql

async def insert(con):
    await con.execute("INSERT INTO t VALUES (1)")

async def main():
    global con
    con = await exdbsql.connect_async()
    await con.execute("CREATE TABLE t (id integer)")
    await con.commit()
    await con.run_transaction(insert)

asyncio.run(main())
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=60)
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "", "")


def test_definitions_and_large_commits_run_beside_the_loop(database: Database) -> None:
    """By where they run, not by the clock."""
    threads: dict[str, int] = {}
    commit = Connection.commit

    def noted(self: Connection) -> None:
        threads["commit"] = threading.get_ident()
        commit(self)

    async def main() -> None:
        con = database.connect_async()
        here = threading.get_ident()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Connection, "commit", noted)
            await con.execute("INSERT INTO t VALUES (?, 'a', 1)", (1,))
            await con.commit()
            assert threads.pop("commit") == here
            await con.executemany("INSERT INTO t VALUES (?, 'a', 1)", [(key,) for key in range(2, 3000)])
            await con.commit()
            assert threads.pop("commit") != here
            await con.execute("CREATE TABLE more (id integer PRIMARY KEY)")
            await con.commit()
            assert threads.pop("commit") != here
        await con.close()

    asyncio.run(main())


def test_calls_of_a_cluster_say_where_there_is_none(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        for call in (con.info, con.active_nodes, con.barrier, con.stop, con.scatter, con.gather, con.detach):
            with pytest.raises(exdb.NotClusterError):
                await call()

    play(scenario)


@pytest.mark.parametrize("keys", [(1,), (1, 2)])
def test_while_a_large_commit_is_applied_the_loop_waits_for_nothing(database: Database, keys: tuple[int, ...]) -> None:
    async def main() -> None:
        async with database.connect_async() as con:
            for key in keys:  # the second time it is known
                await con.execute("INSERT INTO t VALUES (?, 'a', 1)", (key,))
            with database.engine.commit_lock:
                commit = asyncio.create_task(con.commit())
                await asyncio.sleep(0.05)
                assert not commit.done()
            await commit

    asyncio.run(asyncio.wait_for(main(), 30))


def test_a_task_of_nothing_but_short_statements_leaves_room_for_others(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        await rows(con, "SELECT name FROM t WHERE id = 1")
        others = 0

        async def other() -> None:
            nonlocal others
            while True:
                await asyncio.sleep(0)
                others += 1

        beside = asyncio.create_task(other())
        for _ in range(3000):
            await con.execute("SELECT name FROM t WHERE id = 1")
            if others > 10:  # a loop that never rests makes each change of threads slow
                break
        beside.cancel()
        assert others > 10
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                while True:
                    await con.execute("SELECT name FROM t WHERE id = 1")
        await con.set_autocommit(con.transaction_state == "idle")
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                while True:
                    await con.execute("UPDATE t SET price = 1 WHERE id = 1")

    play(scenario)


def test_the_function_of_a_transaction_finds_the_variables_of_its_context(play: Any) -> None:
    request: ContextVar[str] = ContextVar("request")

    async def scenario(connect: Connect) -> None:
        con = await connect()
        request.set("of the task")

        async def with_name(own: exdb.AsyncConnection, name: str) -> str:
            await own.execute("INSERT INTO t VALUES (1, ?, 1)", (name,))
            request.set("of the transaction")
            return name

        assert await con.run_transaction(lambda own: with_name(own, request.get())) == "of the task"
        assert request.get() == "of the transaction"
        assert await rows(con, "SELECT name FROM t") == [("of the task",)]

    play(scenario)


def test_a_statement_that_has_not_begun_when_its_task_is_cancelled_is_stopped_too(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    began, goes_on = threading.Event(), threading.Event()
    execute = Cursor.execute

    def late(self: Cursor, sql: str, parameters: Any = None) -> Cursor:
        began.set()
        goes_on.wait()
        return execute(self, sql, parameters)

    async def main() -> None:
        async with database.connect_async() as con:
            await con.execute("SELECT 1")
            with monkeypatch.context() as patch:
                patch.setattr(Cursor, "execute", late)
                long = asyncio.create_task(con.execute("SELECT count(*) FROM generate_series(1, 100000000000)"))
                await asyncio.to_thread(began.wait)
                long.cancel()
                await asyncio.sleep(0.01)
                goes_on.set()
                with pytest.raises(asyncio.CancelledError):
                    await long
            await con.rollback()

    asyncio.run(asyncio.wait_for(main(), 30))


def test_transactions_of_tasks_that_share_a_connection_do_not_mix(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        await con.execute("INSERT INTO t VALUES (1, 'from', 100), (2, 'to', 0)")
        await con.commit()

        async def transfer(con: exdb.AsyncConnection) -> None:
            await con.execute("UPDATE t SET price = price - 10 WHERE id = 1")
            await asyncio.sleep(0)
            await con.execute("UPDATE t SET price = price + 10 WHERE id = 2")

        async def fail(con: exdb.AsyncConnection) -> None:
            await con.execute("UPDATE t SET price = 0")
            await asyncio.sleep(0)
            raise KeyError

        async def nest(con: exdb.AsyncConnection) -> None:
            await asyncio.gather(con.run_transaction(transfer))

        transactions = (con.run_transaction(work) for work in (transfer, fail, transfer, nest))
        ends = await asyncio.gather(*transactions, return_exceptions=True)
        assert [type(end) for end in ends] == [type(None), KeyError, type(None), exdb.ProgrammingError]
        assert await rows(con, "SELECT price FROM t ORDER BY id") == [(80,), (20,)]

    play(scenario)


def test_a_task_that_was_begun_within_a_transaction_and_outlives_it_has_its_own(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        is_over = asyncio.Event()

        async def insert(con: exdb.AsyncConnection) -> None:
            await con.execute("INSERT INTO t VALUES (1, 'later', 0)")

        async def later() -> None:
            await is_over.wait()
            await con.run_transaction(insert)

        async def begin(con: exdb.AsyncConnection) -> asyncio.Task[None]:
            return asyncio.create_task(later())

        task = await con.run_transaction(begin)
        is_over.set()
        await task
        assert await rows(con, "SELECT id FROM t") == [(1,)]

    play(scenario)


def test_calls_of_the_cluster_wait_for_their_turn_too(play: Any) -> None:
    async def scenario(connect: Connect) -> None:
        con = await connect()
        slow = rows(con, "SELECT count(*) FROM generate_series(1, 300000) AS s(n) WHERE sqrt(n + random()) > 0")
        count, info, status = await asyncio.gather(
            slow, con.info(), con.transaction_status("0-1-1"), return_exceptions=True
        )
        assert count == [(300_000,)]
        assert isinstance(info, exdb.NotClusterError) and isinstance(status, exdb.NotClusterError)

    play(scenario)


def test_a_close_that_is_cancelled_ends_and_says_so(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    closing, goes_on = threading.Event(), threading.Event()
    close = Connection.close

    def slow(self: Connection) -> None:
        close(self)
        closing.set()
        goes_on.wait()

    async def main() -> None:
        con = database.connect_async()
        await con.execute("INSERT INTO t VALUES (1, 'a', 1)")
        with monkeypatch.context() as patch:
            patch.setattr(Connection, "close", slow)
            ending = asyncio.create_task(con.close())
            await asyncio.to_thread(closing.wait)
            ending.cancel()
            await asyncio.sleep(0.01)
            goes_on.set()
            with pytest.raises(asyncio.CancelledError):
                await ending
        assert con.closed
        assert asyncio.get_running_loop() not in fibers._borrowed

    asyncio.run(asyncio.wait_for(main(), 30))


def test_a_connection_is_for_the_loop_in_which_it_was_made(database: Database) -> None:
    made: list[exdb.AsyncConnection] = []

    async def make() -> None:
        made.append(database.connect_async())
        await made[0].execute("INSERT INTO t VALUES (1, 'a', 1)")
        await made[0].execute("SELECT name FROM t WHERE id = 1")

    async def misuse() -> None:
        (con,) = made
        for use in (
            lambda: con.execute("SELECT name FROM t WHERE id = 1"),
            lambda: con.executemany("INSERT INTO t VALUES (?, 'a', 1)", [(2,)]),
            con.commit,
            con.rollback,
            con.close,
            con.info,
            lambda: con.set_autocommit(True),
            lambda: con.run_transaction(lambda own: own.commit()),
        ):
            with pytest.raises(exdb.InterfaceError, match="another event loop"):
                await use()
        assert con.transaction_state == "open"

    asyncio.run(make())
    asyncio.run(misuse())  # the first loop is closed
    loop = made.pop()._loop
    gc.collect()
    assert loop not in fibers._borrowed
    eventually(lambda: database.n_sessions == 0, "the worker thread drops the last reference to the connection")

    async def both() -> None:
        await make()
        await asyncio.to_thread(lambda: asyncio.run(misuse()))  # it runs in another thread
        await made.pop().close()

    asyncio.run(both())
