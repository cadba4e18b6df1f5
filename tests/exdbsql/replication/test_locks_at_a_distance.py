"""SKIP LOCKED needs few requests to the leader, and `lock_timeout` does not count the network."""

from collections import defaultdict
from contextlib import nullcontext
from time import monotonic

import pytest

import exdbsql
from exdbsql.cluster.host.lock_calls import LockCalls
from exdbsql.cluster.locks.channel import Channel
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.table import LockTable

from ..real_nodes import nodes

pytestmark = pytest.mark.slow

SCHEMA = "CREATE TABLE job (id int PRIMARY KEY, is_done bool DEFAULT false, due timestamptz DEFAULT '2000-01-01');"
NEXT = "SELECT id FROM job WHERE NOT is_done AND due < now() ORDER BY id LIMIT {} FOR UPDATE SKIP LOCKED"
FINISH = "UPDATE job SET is_done = true WHERE id IN ({}) RETURNING id"
DELETE = "DELETE FROM job WHERE id IN ({}) RETURNING id"
DELAY_S = 0.1


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Node 0 leads."""
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 0, 0), SCHEMA) as made:
        yield made


@pytest.fixture
def sessions(cluster):
    """A session on the leader and one on a follower, and 600 jobs."""
    near, far = made = [cluster.connect(node) for node in (0, 1)]
    for con in made:
        con.execute("SET row_locks = wait")
        con.execute("SET read_consistency = 'current'")
        con.execute("SET default_transaction_isolation = 'read committed'")
        con.execute("SET statement_timeout = '30s'")
    near.execute("DELETE FROM job")
    near.execute("INSERT INTO job SELECT generate_series(1, 600)")
    far.execute("BEGIN")
    yield made
    for con in made:
        con.close()
    far_node = cluster.connect(1)
    far_node.execute("SELECT pg_advisory_xact_lock(1)")  # It follows the release of that node's locks.
    far_node.close()


def count_requests(monkeypatch, round_trip_ms=100, meanwhile=bool):
    """Return the list of the follower's requests for rows. `meanwhile` runs while each one travels."""
    found, acquire = [], LockCalls.acquire

    def counted(calls, requests):
        if requests[0].owner[0] == 1 and requests[0].space[0] == "row":
            found.append(requests[0])
            meanwhile()
        return acquire(calls, requests)

    monkeypatch.setattr(LockCalls, "acquire", counted)
    monkeypatch.setattr(LockCalls, "round_trip_ms", round_trip_ms)
    return found


def hold(con, count):
    con.execute("BEGIN")
    con.execute("SELECT FROM job WHERE id <= ? FOR UPDATE", [count])


@pytest.mark.parametrize(("held", "trips"), [(0, 1), (10, 1), (500, 2)])
@pytest.mark.parametrize(
    ("sql", "count"),
    [
        (NEXT.format(1), 1),
        (NEXT.format(5).replace("BY id", "BY due, id"), 5),
        (
            NEXT.format(1).replace(
                "now()", "clock_timestamp() AND current_user <> current_database() || pg_backend_pid()"
            ),
            1,
        ),
        (NEXT.format(1).replace("now()", "(SELECT clock_timestamp())"), 1),
        (FINISH.format(NEXT.format(5)), 5),
        (f"WITH j AS ({NEXT.format(5)}) UPDATE job SET is_done = true FROM j WHERE j.id = job.id RETURNING j.id", 5),
    ],
    ids=["first", "sorted", "clock", "clock in a subquery", "subquery", "common table"],
)
def test_held_rows_cost_few_requests_and_no_spare_row_is_locked(sessions, monkeypatch, sql, count, held, trips):
    near, far = sessions
    hold(near, held)
    requests, granted, grant = count_requests(monkeypatch), set(), LockTable.grant

    def noted(table, request):
        granted.update(request.keys if request.space[0] == "row" else ())
        grant(table, request)

    monkeypatch.setattr(LockTable, "grant", noted)
    assert {row[0] for row in far.execute(sql)} == granted == {*range(held + 1, held + 1 + count)}
    assert len(requests) == trips


@pytest.mark.parametrize(("row_locks", "level"), [("wait", "READ COMMITTED"), ("optimistic", "REPEATABLE READ")])
@pytest.mark.parametrize(("held", "sizes"), [(0, [1]), (10, [1, 17]), (500, [1, 17, 145, 437])])
def test_a_near_node_reads_ahead_only_after_a_held_row(sessions, monkeypatch, row_locks, level, held, sizes):
    near, far = sessions
    far.execute("ROLLBACK")
    far.execute(f"SET row_locks = {row_locks}")
    far.execute(f"BEGIN ISOLATION LEVEL {level}")
    hold(near, held)
    requests = count_requests(monkeypatch, 0)
    assert far.execute(NEXT.format(1)).fetchall() == [(held + 1,)]
    assert [len(request.order) for request in requests] == sizes


@pytest.mark.parametrize("call", ["pg_terminate_backend(-id)", "pg_cancel_backend(-id)"])
def test_a_function_with_effects_is_not_called_for_spare_rows(sessions, monkeypatch, call):
    near, far = sessions
    hold(near, 2)
    requests = count_requests(monkeypatch)
    assert far.execute(NEXT.format(1).replace("SELECT id", f"SELECT id, {call}")).fetchall() == [(3, False)]
    assert [len(request.order) for request in requests] == [1, 1, 1]


def test_a_query_without_a_limit_needs_one_request_for_each_batch(sessions, monkeypatch):
    near, far = sessions
    near.execute("BEGIN")
    near.execute("SELECT FROM job WHERE id % 2 = 0 FOR UPDATE")
    requests = count_requests(monkeypatch)
    assert len(far.execute(NEXT.format("ALL")).fetchall()) == 300
    assert len(requests) <= 3


@pytest.mark.parametrize("change", [FINISH, DELETE], ids=["updated", "deleted"])
def test_a_far_worker_gets_a_job_while_near_ones_finish_others(sessions, monkeypatch, change):
    near, far = sessions
    monkeypatch.setattr("exdbsql.cluster.locks.server.WATCH_S", 60)
    requests = count_requests(monkeypatch, meanwhile=lambda: near.execute(change.format(NEXT.format(20))))
    assert far.execute(NEXT.format(1)).fetchall() == [(41,)]
    assert len(requests) == 2


def test_a_cursor_does_not_skip_a_row_that_changed_between_fetches(sessions, monkeypatch):
    near, far = sessions
    count_requests(monkeypatch)
    far.execute(f"DECLARE jobs CURSOR FOR {NEXT.format('ALL')}")
    assert far.execute("FETCH jobs").fetchall() == [(1,)]
    near.execute("UPDATE job SET due = '2001-01-01' WHERE id = 2")
    assert far.execute("FETCH jobs").fetchall() == [(2,)]


@pytest.fixture
def slow_messages(monkeypatch):
    """Lock packets are lost until they are `DELAY_S` old."""
    first_sent, emit = defaultdict(monotonic), Channel._emit

    def delayed(channel, number, data):
        if not number or first_sent[channel, number] + DELAY_S < monotonic():
            emit(channel, number, data)

    monkeypatch.setattr(Channel, "_emit", delayed)
    monkeypatch.setattr("exdbsql.session.locking.lock_owner.SILENT_NODE_S", 30)


@pytest.mark.parametrize("sql", ["UPDATE job SET is_done = true WHERE id = 1", "LOCK TABLE job"])
@pytest.mark.parametrize("held", [0, 1])
def test_lock_timeout_counts_only_the_wait_for_a_session(sessions, slow_messages, sql, held):
    near, far = sessions
    if held:
        hold(near, held)
    far.execute("SET lock_timeout = 10")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout") if held else nullcontext():
        far.execute(sql)
        assert far.execute("SELECT count(*) FROM pg_locks WHERE granted AND relation = 'job'::regclass").fetchone()[0]


def test_lock_timeout_does_not_count_the_wait_for_the_log(sessions, monkeypatch):
    _, far = sessions
    far.execute("SELECT FROM job WHERE id = 2 FOR UPDATE")
    far.execute("SET lock_timeout = 10")
    first_asked, has_reached = defaultdict(monotonic), LockClient._has_reached
    monkeypatch.setattr(
        LockClient, "_has_reached", lambda *all: first_asked[0] + DELAY_S < monotonic() and has_reached(*all)
    )
    assert far.execute("UPDATE job SET is_done = true WHERE id = 1").rowcount == 1
    assert first_asked


def test_lock_timeout_ends_the_wait_of_a_table_lock_for_a_silent_node(cluster, sessions, monkeypatch):
    _, far = sessions
    far.execute("SET lock_timeout = 10")
    silent, emit = cluster.node(2)._listener.runtime.locks.service._upstream, Channel._emit
    monkeypatch.setattr(Channel, "_emit", lambda channel, *all: channel is silent or emit(channel, *all))
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        far.execute("LOCK TABLE job")
