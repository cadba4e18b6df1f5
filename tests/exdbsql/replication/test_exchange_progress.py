"""Large exchanges between running nodes: progress reports, commits meanwhile, and cancellation."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.host import exchange_calls
from exdbsql.cluster.host.runtime import Runtime
from exdbsql.cluster.threads.waits import Wait
from exdbsql.common.address import Address
from exdbsql.engine.distributed.exchange import Exchange
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.steps import BLOCKED
from exdbsql.server.service import SqlService
from exdbsql.shell.connection.targets import link_to
from exdbsql.shell.execution import progress
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

SCHEMA = "CREATE DISTRIBUTED TABLE x (id integer PRIMARY KEY); CREATE TABLE r (id integer PRIMARY KEY)"
TIMED_OUT = "57014", "canceling statement due to statement timeout"


@contextmanager
def paused(tmp_path, monkeypatch, method):
    """Two nodes whose exchanges pause after the first step of `method`, until the event is set."""
    resume, original = threading.Event(), getattr(Exchange, method)

    def pausing(*arguments):
        steps = original(*arguments)
        yield next(steps)
        while not resume.is_set():
            yield BLOCKED
        return (yield from steps)

    monkeypatch.setattr(Exchange, method, pausing)
    with nodes(tmp_path, (1, 1), SCHEMA) as made, ThreadPoolExecutor() as pool:
        made.connect(0).execute("INSERT INTO x SELECT generate_series(1, 3000)")
        try:
            yield made, pool, resume
        finally:
            resume.set()


@pytest.mark.memory_store  # on disk, the writer of x waits
@pytest.mark.parametrize(("origin", "sql"), [(0, "SCATTER x TO 1"), (1, "GATHER x FROM 0")])
@pytest.mark.parametrize(("method", "phase"), [("prepare", "merging"), ("_install", "applying")])
def test_others_commit_meanwhile_and_a_cancel_aborts_until_the_commit(
    tmp_path, monkeypatch, origin, sql, method, phase
):
    with paused(tmp_path, monkeypatch, method) as (made, pool, resume):
        con, watcher, target = made.connect(origin), made.connect(origin), made.connect(1)
        (pid,) = con.execute("SELECT pg_backend_pid()").fetchone()
        running = pool.submit(con.execute, sql)
        eventually(lambda: watcher.execute("SHOW EXCHANGES").fetchall() == [(pid, sql.split()[0], phase, 1000, 3000)])
        watcher.execute("CREATE ROLE guest")
        watcher.execute("SET ROLE guest")
        assert watcher.execute("SHOW EXCHANGES").fetchall() == []
        target.execute("INSERT INTO r VALUES (1)")
        target.execute("INSERT INTO x VALUES (-1)")
        assert target.execute("SELECT * FROM x").fetchall() == [(-1,)]
        cancels, cancel = [], ExchangeCoordinator.cancel
        monkeypatch.setattr(ExchangeCoordinator, "cancel", lambda *given: cancels.append(cancel(*given)))
        con.cancel()
        eventually(lambda: cancels)
        if phase == "merging":
            assert running.exception(DEADLINE_S).sqlstate == "57014"
            eventually(lambda: not target.session.engine.exchange._pending)
            running = pool.submit(con.execute, sql)
        resume.set()
        assert running.result(DEADLINE_S).rowcount == 3000
        if (origin, phase) == (0, "applying"):  # A cancelled SCATTER does not wait for its target.
            eventually(lambda: not target.session.engine.exchange._pending)
        assert target.execute("SELECT count(*) FROM x").fetchone() == (3001,)
        assert con.execute("SHOW EXCHANGES").fetchall() == []


@pytest.mark.parametrize(("method", "phase"), [("prepare", "merging"), ("_install", "applying")])
def test_the_target_of_a_scatter_shows_its_progress(tmp_path, monkeypatch, method, phase):
    with paused(tmp_path, monkeypatch, method) as (made, pool, resume):
        target = made.connect(1)
        target.execute("CREATE ROLE guest")
        target.execute("CREATE ROLE monitor IN ROLE pg_monitor")
        running = pool.submit(made.connect(0).execute, "SCATTER x TO 1")
        for role, shown in (("monitor", [(None, "SCATTER from node 0", phase)]), ("guest", [])):
            target.execute(f"SET ROLE {role}")
            eventually(lambda shown=shown: [row[:3] for row in target.execute("SHOW EXCHANGES")] == shown)
        resume.set()
        running.result(DEADLINE_S)
        target.execute("RESET ROLE")
        assert target.execute("SHOW EXCHANGES").fetchall() == []


def test_the_target_of_a_scatter_counts_the_rows_that_have_arrived(tmp_path, monkeypatch):
    monkeypatch.setattr(Runtime, "is_congested", lambda *_: not resume.is_set())
    with paused(tmp_path, monkeypatch, "prepare") as (made, pool, resume):
        target, running = made.connect(1), pool.submit(made.connect(0).execute, "SCATTER x TO 1")
        shown = [(None, "SCATTER from node 0", "transferring", 1000, None)]
        eventually(lambda: target.execute("SHOW EXCHANGES").fetchall() == shown)
        resume.set()
        assert running.result(DEADLINE_S).rowcount == 3000


def time_out(con):
    """Make the running statement exceed its `statement_timeout`."""
    con.session.cancellation.timeout_s = 0


@pytest.mark.parametrize(("origin", "sql"), [(0, "SCATTER x TO 1"), (1, "GATHER x FROM 0")])
def test_statement_timeout_ends_an_undecided_exchange(tmp_path, monkeypatch, origin, sql):
    with paused(tmp_path, monkeypatch, "prepare") as (made, pool, _):
        con, target = made.connect(origin), made.connect(1)
        running = pool.submit(con.execute, sql)
        eventually(lambda: target.session.engine.exchange._pending)
        time_out(con)
        error = running.exception(DEADLINE_S)
        assert (error.sqlstate, error.message) == TIMED_OUT
        eventually(lambda: not target.session.engine.exchange._pending)
        assert target.execute("SELECT count(*) FROM x").fetchone() == (0,)


@pytest.mark.parametrize("sql", ["SCATTER x TO ALL", "GATHER x FROM ALL", "EVICT x RECEIVED BY 1"])
def test_statement_timeout_ends_the_wait_of_an_exchange_for_the_start(tmp_path, sql):
    with nodes(tmp_path, (1, 1), SCHEMA, start=False) as made:
        made.start(0)
        con = made.connect(0)
        con.execute("SET statement_timeout = 100")
        with pytest.raises(Error) as caught:
            con.execute(sql)
        assert (caught.value.sqlstate, caught.value.message) == TIMED_OUT


def test_statement_timeout_ends_the_wait_for_the_others_to_stop(tmp_path):
    with ThreadPoolExecutor() as pool, nodes(tmp_path, (1, 1), SCHEMA) as made:
        con, watcher = made.connect(0), made.connect(0)
        running = pool.submit(con.execute, "ALTER CLUSTER STOP")
        eventually(lambda: dict(watcher.execute("SHOW CLUSTER").fetchall())["state"] == "stopping")
        time_out(con)
        error = running.exception(DEADLINE_S)
        assert (error.sqlstate, error.detail) == TIMED_OUT and "still shutting down" in error.message


def test_a_cancel_ends_the_wait_of_an_exchange_for_a_lagging_node(tmp_path, monkeypatch):
    with ThreadPoolExecutor() as pool, nodes(tmp_path, (1, 1), SCHEMA) as made:
        con = made.connect(0)
        monkeypatch.setattr(exchange_calls, "DEFINED_S", 10 * DEADLINE_S)
        monkeypatch.setattr(Runtime, "wait_applied_everywhere", lambda *_: con.cancel())
        assert pool.submit(con.execute, "SCATTER x TO 1").exception(DEADLINE_S).sqlstate == "57014"


def test_statement_timeout_does_not_limit_a_call_beside_the_statement(tmp_path, monkeypatch):
    with paused(tmp_path, monkeypatch, "prepare") as (made, pool, resume):
        con, checks, check = made.connect(0), [], Wait.check
        running = pool.submit(con.session.cluster.scatter, ["x"], [1])
        eventually(lambda: made.connect(1).session.engine.exchange._pending)
        monkeypatch.setattr(Wait, "check", lambda wait: checks.append(check(wait)))
        time_out(con)
        con.session.cancellation.statement(eventually, lambda: len(checks) > 1)
        resume.set()
        assert running.result(DEADLINE_S).total == 3000


def test_a_call_that_is_cancelled_already_does_not_begin(tmp_path):
    with nodes(tmp_path, (1,), SCHEMA) as made:
        (wait := Wait()).cancel()
        for call in (made.node(0).barrier, made.node(0).stop):
            with pytest.raises(Error, match="due to user request"):
                call(wait=wait)
        assert made.connect(0).execute("INSERT INTO r VALUES (1)").rowcount == 1


@pytest.mark.parametrize("stop", [lambda con: con.cancel(), time_out])
def test_a_cancel_after_the_verdict_ends_the_wait_for_the_target(tmp_path, monkeypatch, stop):
    with paused(tmp_path, monkeypatch, "_install") as (made, pool, resume):
        con, target = made.connect(0), made.connect(1)
        running = pool.submit(con.execute, "SCATTER x TO 1")
        eventually(lambda: target.session.engine.exchange.is_installing)
        stop(con)
        assert running.result(DEADLINE_S).rowcount == 3000
        assert con.take_notices() == ["WARNING: the exchange is committed, but node 1 may not have applied it yet"]
        again = pool.submit(made.connect(0).execute, "SCATTER x TO 1")
        resume.set()
        again.result(DEADLINE_S)
        assert target.execute("SELECT count(*) FROM x").fetchone() == (3000,)


def test_the_shell_reports_the_progress_of_a_remote_node(tmp_path, monkeypatch):
    reports = []

    @contextmanager
    def bar(label, delay):
        yield lambda done, total: reports.append((label, done, total))

    monkeypatch.setattr(progress, "progress_bar", bar)
    with paused(tmp_path, monkeypatch, "_install") as (made, pool, resume):
        service = SqlService(made.databases[0], Address("127.0.0.1", 0))
        service.start()
        try:
            with closing(link_to(str(service.address))) as link:
                link.open()
                running = pool.submit(progress.run_with_progress, link, "SCATTER x TO 1")
                eventually(lambda: ("applying", 1000, 3000) in reports)
                resume.set()
                assert list(running.result(DEADLINE_S).rows) == [("x", 0, 1, 3000)]
        finally:
            resume.set()
            service.stop()
