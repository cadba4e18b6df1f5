"""A superuser gets through to an overloaded node. The tests assert on the order of events, never on time."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from unittest.mock import Mock

import psycopg
import pytest

import exdbsql
from exdbsql.schema.threads import time_slices
from exdbsql.schema.threads.cancellation import BUSY, Cancellation
from exdbsql.schema.threads.preemption import blocking, preempted
from exdbsql.schema.threads.time_slices import YIELD_TIMEOUT_S, SlicedRequest, choose
from exdbsql.server.service import RESERVED_CONNECTIONS
from waiting import DEADLINE_S, eventually

JOIN = "SELECT count(*) FROM generate_series(1, 9999) a, generate_series(1, 9999) b, generate_series(1, 9999) c WHERE a + b < -c"
ENDLESS = [
    JOIN,
    "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT n FROM r WHERE n < 0 LIMIT 1",
    "SELECT count(*) FROM generate_series(1, 999999) n WHERE repeat('a', 24) || n ~ '^(a|aa)+$'",
    "SELECT pg_sleep(10000)",
    "SELECT pg_advisory_lock(1)",
]
ACTIVE = "SELECT pid FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid()"


def connect(service, protocol, user="exdb"):
    if protocol == "postgresql":
        return closing(psycopg.connect(f"postgresql://{user}@{service.address}/test", autocommit=True))
    connection = exdbsql.connect(f"exdb://{user}@{service.address}/")
    connection.autocommit = True
    return closing(connection)


def sqlstate_of(connection, sql):
    with pytest.raises((psycopg.Error, exdbsql.Error)) as caught:
        connection.execute(sql).fetchall()
    return caught.value.sqlstate


@contextmanager
def running(service, statements):
    """Start each statement on its own connection. Yields the connection and the future SQLSTATE by process ID."""
    with ExitStack() as stack, ThreadPoolExecutor(len(statements)) as threads:
        clients = {}
        try:
            for sql in statements:
                connection = stack.enter_context(connect(service, "postgresql"))
                clients[connection.info.backend_pid] = connection, threads.submit(sqlstate_of, connection, sql)
            yield clients
        finally:
            service.stop()


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["postgresql", "native"])
def test_a_new_session_stops_statements_while_all_workers_are_busy(service, database, protocol):
    holder = database.connect()
    holder.execute("SELECT pg_advisory_lock(1)")
    with running(service, ENDLESS * 3) as clients, connect(service, protocol) as admin:
        eventually(lambda: {pid for (pid,) in admin.execute(ACTIVE).fetchall()} == set(clients))
        eventually(lambda: admin.execute("SELECT count(*) FROM pg_locks WHERE NOT granted").fetchone() == (3,))
        for number, (pid, (connection, outcome)) in enumerate(list(clients.items())):
            assert not any(other.done() for _, other in clients.values())
            if number % 3 == 0:
                admin.execute(f"SELECT pg_terminate_backend({pid})")
            elif number % 3 == 1:
                admin.execute(f"SELECT pg_cancel_backend({pid})")
            else:
                connection.cancel_safe()
            assert outcome.result(DEADLINE_S) == ("57014" if number % 3 else "57P01")
            del clients[pid]


@pytest.mark.sampled
def test_paused_statements_time_out_and_others_finish(service):
    finite = "SELECT count(*) FROM generate_series(1, 500) a, generate_series(1, 500) b WHERE a + b <= 501"
    with running(service, [JOIN] * 8), connect(service, "native") as other:
        eventually(
            lambda: sum(request.is_paused for request in list(service.pools.time_slices._requests.values())) >= 5
        )
        assert other.execute(finite).fetchone() == (125_250,)
        other.execute("SET statement_timeout = 100")
        assert sqlstate_of(other, JOIN) == "57014"
    assert not service.pools.time_slices._requests
    assert not service.pools.statements._exempt


def test_work_without_a_yield_point_does_not_keep_its_worker(service, database, monkeypatch):
    monkeypatch.setattr(time_slices, "LONG_S", 0.01)
    released = threading.Event()
    database.connect().create_function("held", [], "integer", lambda: int(released.wait(DEADLINE_S)))
    with ExitStack() as stack, ThreadPoolExecutor(6) as threads:
        connections = [stack.enter_context(connect(service, "native")) for _ in range(7)]
        results = [threads.submit(one.execute, "SELECT held()") for one in connections[1:]]
        eventually(lambda: len(connections[0].execute(ACTIVE).fetchall()) == 6)
        released.set()
        assert [result.result().fetchone() for result in results] == [(1,)] * 6


def test_pg_cancel_backend_reaches_a_request_that_is_not_yet_cancellable(service, monkeypatch):
    run, has_begun, is_cancelled = service.pools.time_slices.run, threading.Event(), threading.Event()

    def run_late(request, work):
        if not has_begun.is_set():
            has_begun.set()
            assert is_cancelled.wait(DEADLINE_S)
        return run(request, work)

    monkeypatch.setattr(service.pools.time_slices, "run", run_late)
    with running(service, [JOIN]) as clients:
        [(pid, (_, outcome))] = clients.items()
        assert has_begun.wait(DEADLINE_S)
        with connect(service, "native") as admin:
            admin.execute(f"SELECT pg_cancel_backend({pid})")
        is_cancelled.set()
        assert outcome.result(DEADLINE_S) == "57014"


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT count(*) FROM t a, t b WHERE a.id < b.id",
        "SELECT a.id FROM t a JOIN t b ON a.name = b.name",
        "SELECT a.id FROM t a LEFT JOIN t b ON a.id < b.id",
        "SELECT max(md5(name)) FROM t",
        "SELECT name, count(*) FROM t WHERE name ~ 'a' GROUP BY name",
        "SELECT (SELECT count(*) FROM t b WHERE b.name < a.name) FROM t a",
        "SELECT * FROM t ORDER BY name",
        "SELECT * FROM generate_series(1, 2)",
        "SELECT * FROM generate_series(1.0, 2.0)",
        "WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT n FROM r) SELECT * FROM r",
        "UPDATE t SET name = md5(name)",
    ],
)
def test_statements_have_yield_points(database, monkeypatch, sql):
    connection, pauses = database.connect(), []
    connection.execute("INSERT INTO t (id, name) VALUES (1, 'a'), (2, 'a')")
    monkeypatch.setitem(preempted, threading.get_ident(), lambda: pauses.append(1))
    connection.execute(sql)
    assert pauses == [1]
    preempted[threading.get_ident()] = None  # monkeypatch deletes it


@pytest.mark.parametrize("sql", ["{}", "COPY ({}) TO STDOUT"])
def test_sending_a_result_can_pause_and_counts_as_one_statement(service, monkeypatch, sql):
    run, seen = service.pools.time_slices.run, []

    def run_preempted(request, work):
        def preempt_and_work():
            if was_sending:
                observe = lambda: seen.append((request.running.thread, request.is_preemptible, request.used_s >= 1000))
                with service.pools.time_slices._lock:  # the timer would withdraw the request to pause
                    preempted[request.thread] = observe
                    client_session.streams.check_sending()
            return work()

        was_sending, request.used_s = request.is_sending(), 1000
        return run(request, preempt_and_work)

    with connect(service, "postgresql") as client:
        (client_session,) = [link._handler.session for link in list(service.links)]
        monkeypatch.setattr(service.pools.time_slices, "run", run_preempted)
        client.pgconn.send_query(sql.format("SELECT generate_series(1, 1000000000000)").encode())
        eventually(lambda: seen)
    assert seen[0] == (0, True, True)


def requests(*fields):
    """Paused requests. The first has the newest connection."""
    return [
        SlicedRequest(Cancellation(), -number, is_paused=True, used_s=used, total_s=total, ran_at=at)
        for number, (used, total, at) in enumerate(fields)
    ]


def test_the_shortest_statement_and_the_lightest_connection_go_first():
    oldest, _, short, new = every = requests((9, 9, 1), (5, 5, 2), (0.001, 20, 3), (0.2, 0.2, 4))
    assert choose(every, False, 0) == [short, new]
    assert choose(every, True, 0) == [short, new, oldest]


def test_the_newest_connection_overtakes_a_burst_until_it_has_computed_for_long():
    newest, unstarted, _ = every = requests((0.1, 0.1, 0), (0, 0, 0), (0, 0, 0))
    assert set(choose(every, False, 0)) == {newest, unstarted}
    newest.total_s = time_slices.NEW_S
    assert set(choose(every, False, 0)) == {unstarted}


def test_statements_that_have_not_paused_delay_the_next_one_for_a_limited_time():
    *overdue, new = every = requests((2, 2, 1), (2, 2, 1), (0, 0, 0))
    for request in overdue:
        request.is_paused, request.is_overdue = False, True
    assert not choose(every, False, YIELD_TIMEOUT_S)
    assert set(choose(every, False, 2 * YIELD_TIMEOUT_S)) == {new}


@pytest.mark.parametrize(
    ("thread", "is_cancelled", "is_blocked", "expected"),
    [(7, False, False, True), (BUSY, False, False, False), (7, True, False, False), (7, False, True, False)],
)
def test_commits_waits_and_cancelled_statements_are_not_paused(thread, is_cancelled, is_blocked, expected):
    request = SlicedRequest(Cancellation(), waits=int(is_blocked))
    request.running.thread, request.running.started = thread, 1.0
    if is_cancelled:
        request.running.cancel()
    assert request.is_preemptible == expected
    request.running.started = 0.0


@pytest.mark.parametrize("protocol", ["postgresql", "native"])
def test_only_superusers_get_the_reserved_connections(service, protocol):
    service.max_connections = 2
    with ExitStack() as stack:
        stack.enter_context(connect(service, protocol)).execute("CREATE USER ann")
        stack.enter_context(connect(service, protocol, "ann"))
        for user in ["ann", None] * RESERVED_CONNECTIONS + ["exdb"]:
            if user is None:
                stack.enter_context(connect(service, protocol))
                continue
            with pytest.raises((psycopg.Error, exdbsql.Error), match="too many connections: the limit is 2"):
                connect(service, protocol, user)


def test_a_wait_outlasts_one_within_it():
    request = SlicedRequest(Cancellation())

    def work():
        with blocking():
            with blocking():
                pass
            is_blocked = request.is_blocked
        return is_blocked, request.is_blocked

    assert time_slices.TimeSlicer(Mock(), Exception).run(request, work) == (True, False)
