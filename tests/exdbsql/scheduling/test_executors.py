"""Which statements the server runs in its event loop."""

import asyncio
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.cluster.threads.fibers import Fibers, offload
from exdbsql.common.address import Address
from exdbsql.scheduling import executors
from exdbsql.scheduling.executors import PROBATION_RUNS, Executor
from exdbsql.schema.threads import time_slices
from exdbsql.schema.threads.preemption import is_scheduled, preempted
from exdbsql.server.request_handler import RequestHandler
from exdbsql.server.service import SqlService
from waiting import eventually

RANGE = "SELECT name FROM t WHERE id > 5 ORDER BY name LIMIT 3"


@contextmanager
def serving(database):
    service = SqlService(database, Address("127.0.0.1", 0))
    service.start()
    try:
        yield service
    finally:
        service.stop()


def runner(service):
    """A function that runs a statement in a new session, and tells where it ended."""
    executor = Executor(service.database.open_session(), service.database, service.pools)

    def finish(answer, _):
        run.rows = answer[1]
        return "pool" if is_scheduled() else "loop"

    def run(sql, times=1):
        return [executor.run(sql, None, True, finish, None) for _ in range(times)][-1]

    run.executor, run.session = executor, executor.session
    return run


@pytest.fixture
def run(service, monkeypatch):
    monkeypatch.setattr(executors, "Slice", lambda: Mock(used_s=0))
    monkeypatch.setattr(time_slices, "thread_time", float)
    monkeypatch.setattr(time_slices, "perf_counter", float)
    return runner(service)


@pytest.mark.parametrize(
    ("sql", "executor"),
    [
        (RANGE, "loop"),
        ("SELECT sum(price) FROM t WHERE id IN (1, 2)", "loop"),
        ("SELECT * FROM t WHERE id = 1 LIMIT 1", "loop"),
        ("SELECT * FROM t", "loop"),
        ("SELECT * FROM t a, t b WHERE a.id > 1 AND b.id > 1", "loop"),
        ("SELECT * FROM t WHERE id > 1 AND name ~ '(a+)+b'", "pool"),
        ("SELECT * FROM t, generate_series(1, 5) WHERE id > 1", "pool"),
        ("UPDATE t SET name = '' WHERE id > 1 AND name ~ '(a+)+b'", "pool"),
        (f"DELETE FROM t WHERE id IN {tuple(range(257))}", "pool"),
    ],
)
def test_repeated_statements(run, sql, executor):
    assert run(sql) == "pool"
    assert run(sql, 3) == executor


@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.parametrize("condition", ["price IN ({}, 9)", "price = {}", "price BETWEEN {0} AND {0}"])
def test_a_change_that_may_find_many_rows_leaves_the_loop(run, monkeypatch, autocommit, condition):
    run("CREATE INDEX ON t (price)")
    run("INSERT INTO t (id, price) SELECT i, least(i, 2) FROM generate_series(1, 200) i")
    run("COMMIT")
    run.session.autocommit = autocommit
    few, many = (f"UPDATE t SET name = 'x' WHERE {condition.format(price)} RETURNING id" for price in (1, 2))
    run(few)
    run("COMMIT")
    monkeypatch.setattr(run.executor, "offload", offload := Mock(wraps=run.executor.offload))
    assert (run(few), run.rows, offload.call_count) == ("pool", [(1,)], 1)
    run(many)
    assert (len(run.rows), offload.call_count) == (199, 2)


def test_a_change_that_is_cancelled_on_its_way_to_the_pool_keeps_no_locks(run, monkeypatch):
    run.session.autocommit = True
    run("SET row_locks = wait")
    run("INSERT INTO t (id) SELECT generate_series(1, 200)")
    run("DELETE FROM t WHERE id > 200")
    executor, offload = run.executor, run.executor.offload

    def cancel_and_offload(work, **options):
        executor.cancelled = executor.request
        return offload(work, **options)

    monkeypatch.setattr(executor, "offload", cancel_and_offload)
    with pytest.raises(exdbsql.OperationalError, match="due to user request"):
        run("DELETE FROM t WHERE id > 0")
    with executor._database.connect() as other:
        other.execute("SET row_locks = wait")
        other.execute("LOCK TABLE t NOWAIT")
        assert other.execute("SELECT count(*) FROM t").fetchall() == [(200,)]


def test_texts_that_differ_in_literals_share_the_choice(run, database):
    assert [run(f"INSERT INTO t (id) VALUES ({i})") for i in range(3)] == ["pool", "loop", "loop"]
    assert [run(f"SELECT * FROM t WHERE id > {i}") for i in range(3)] == ["pool", "pool", "loop"]
    run("COMMIT")
    assert database.open_session().execute("SELECT id FROM t ORDER BY id").rows == [(0,), (1,), (2,)]


def test_sessions_share_the_history_of_a_plan(run, service):
    run(RANGE, 2)
    assert runner(service)(RANGE) == "loop"


def test_a_query_is_measured_again_when_its_table_has_grown(run):
    sql = "SELECT count(*) FROM t"
    assert run(sql, 3) == "loop"
    run("INSERT INTO t (id) SELECT generate_series(1, 1001)")
    assert [run(sql), run(sql)] == ["pool", "loop"]


def test_savepoints_and_settings_stay_in_the_loop(run):
    quick = ["BEGIN", "SAVEPOINT a", "SET LOCAL application_name = 'x'", "RELEASE a", "RESET ALL"]
    assert set(map(run, quick)) == {"loop"}
    assert run("SET CONSTRAINTS ALL IMMEDIATE") == "pool"


def test_a_slow_query_returns_to_the_pool(run, monkeypatch):
    run(RANGE, 3)
    for clock in ("perf_counter", "thread_time"):
        monkeypatch.setattr(time_slices, clock, itertools.count().__next__)
    monkeypatch.setattr(time_slices, "_is_overdue", lambda start: False)
    assert run(RANGE) == "loop"
    for clock in ("perf_counter", "thread_time"):
        monkeypatch.setattr(time_slices, clock, float)
    assert run(RANGE, PROBATION_RUNS) == "pool"
    assert run(RANGE) == "loop"


@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_query_that_turns_out_long_starts_again_in_the_pool(run, monkeypatch, in_transaction):
    sql = "SELECT count(*) FROM t WHERE id > 0 AND md5(name) <> ''"
    run("INSERT INTO t (id, name) SELECT generate_series(1, 50), 'a'")
    run("COMMIT")
    assert run(sql, 3) == "loop"
    if in_transaction:
        run("INSERT INTO t (id, name) VALUES (51, 'a')")
    else:
        run("COMMIT")
        run.session.autocommit = True
    run_statement = run.executor._run

    def run_late(*arguments):
        if not is_scheduled():
            eventually(lambda: threading.get_ident() in preempted)
        return run_statement(*arguments)

    monkeypatch.setattr(time_slices, "_is_overdue", lambda start: True)
    monkeypatch.setattr(run.executor, "_run", run_late)
    assert (run(sql), run.rows) == ("pool", [(50 + in_transaction,)])
    assert run.session.transaction_state == ("open" if in_transaction else "idle")


@pytest.mark.parametrize("level", ["REPEATABLE READ", "READ COMMITTED"])
def test_only_a_small_transaction_commits_in_the_loop(run, level):
    for source, executor in (("VALUES (0)", "loop"), ("SELECT generate_series(1, 1001)", "pool")):
        assert run(f"BEGIN ISOLATION LEVEL {level}") == "loop"
        run(f"INSERT INTO t (id) {source}")
        assert run("commit") == executor


def test_a_durable_commit_stays_in_the_loop(tmp_path):
    with exdbsql.connect(tmp_path / "data") as con, serving(con.session._database) as service:
        run = runner(service)
        run.session.autocommit = True
        run("CREATE TABLE t (id integer PRIMARY KEY, n integer)")
        run("INSERT INTO t VALUES (1, 1)")
        update = "UPDATE t SET n = n + 1 WHERE id = 1"
        assert [run(update, 3), run("BEGIN"), run(update), run("COMMIT")] == ["loop"] * 4


def test_an_offloaded_call_leaves_the_loop_free():
    async def main():
        fibers, released = Fibers(asyncio.get_running_loop()), threading.Event()
        try:
            fibers.loop.call_soon(released.set)
            assert await fibers.run(lambda: offload(lambda: released.wait(30)))
            with pytest.raises(ZeroDivisionError):
                await fibers.run(lambda: offload(lambda: 1 / 0))
        finally:
            fibers.close()

    asyncio.run(main())


@pytest.mark.parametrize("condition", ["id = 1", "name IS NULL"], ids=["loop", "pool"])
def test_more_lock_waiters_than_workers_do_not_stop_the_holder(service, condition):
    update = f"UPDATE t SET price = price + 1 WHERE {condition}"

    def begin():
        con = exdbsql.connect(f"exdb://{service.address}")
        con.autocommit = True
        for sql in ("SET row_locks = wait", "SET lock_timeout = '30s'", "BEGIN ISOLATION LEVEL READ COMMITTED"):
            con.execute(sql)
        return con

    def increment(con):
        with con:
            con.execute(update)
            con.execute("COMMIT")

    with service.database.connect() as con:
        con.execute("INSERT INTO t (id, price) VALUES (1, 0)")
        con.commit()
    with ThreadPoolExecutor(6) as pool, begin() as holder:
        holder.execute(update)
        waiters = pool.map(increment, [begin() for _ in range(6)])
        eventually(lambda: sum(link._is_running for link in list(service.links)) == 6)
        assert holder.execute("SELECT sum(price) FROM t").fetchall() == [(1,)]
        holder.execute("COMMIT")
        list(waiters)
        assert holder.execute("SELECT price FROM t").fetchall() == [(7,)]


@pytest.mark.parametrize(("sql", "error"), [("BEGIN", KeyError), ("TABLE t", KeyError)])
def test_an_internal_error_ends_only_its_connection(service, monkeypatch, caplog, sql, error):
    with exdbsql.connect(f"exdb://{service.address}") as other:
        with monkeypatch.context() as patch, pytest.raises(exdbsql.OperationalError, match="lost"):
            patch.setattr(RequestHandler, "reply", Mock(side_effect=error))
            exdbsql.connect(f"exdb://{service.address}").execute(sql)
        assert other.execute("SELECT 1").fetchall() == [(1,)]
        eventually(lambda: len(service.links) == 1)
    assert "internal error" in caplog.text
