"""The requests about sessions between nodes: their number, their content, their limits and the gate (R21)."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from paused_node import paused

import exdbsql
from exdbsql.cluster.host.peer_calls import PeerCalls
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.cluster.transport.frames import PEER_CALL
from exdbsql.replication.peers import peer_sessions
from exdbsql.replication.peers.peer_sessions import PeerSessions
from exdbsql.schema.types import codec
from waiting import DEADLINE_S, eventually

from ..confined_chain import confined_chain
from ..real_nodes import nodes

pytestmark = pytest.mark.slow

BLOCKED = "SELECT pid, pg_blocking_pids(pid) FROM pg_stat_activity WHERE pg_blocking_pids(pid) <> '{}'"


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(peer_sessions, "TIMEOUT_S", DEADLINE_S)
    with nodes(tmp_path, (1, 1, 1)) as made:
        yield made


@pytest.fixture
def asked(monkeypatch):
    """The node, the name and the call of each request."""
    found, send = [], PeerSessions._send

    def recorded(peers, node_id, name, arguments):
        found.append((node_id, name, call := send(peers, node_id, name, arguments)))
        return call

    monkeypatch.setattr(PeerSessions, "_send", recorded)
    return found


def connect(cluster, node, *statements):
    con = cluster.connect(node)
    for sql in (
        "SET activity_scope = cluster",
        "SET row_locks = wait",
        "SET read_consistency = 'current'",
        *statements,
    ):
        con.execute(sql)
    return con


def test_a_statement_asks_each_voter_once_for_each_view(cluster, asked, monkeypatch):
    monkeypatch.setattr("exdbsql.session.system.activity_scope.ROUTINE_REUSE_S", 1000)
    cons = [connect(cluster, node % 3, "TABLE t") for node in range(9)]
    assert asked == []
    query = """SELECT pg_blocking_pids(a.pid), pg_stat_get_backend_activity(a.pid),
        (SELECT count(*) FROM pg_locks l JOIN pg_stat_activity b USING (pid) WHERE pid <> a.pid) FROM pg_stat_activity a"""
    for times in 1, 2:
        assert len(cons[0].execute(query).fetchall()) > len(cons)
        assert sorted(one[:2] for one in asked) == sorted(
            [(n, name) for n in (1, 2) for name in ("activity", "blockers", "locks")] * times
        )


def test_neither_hidden_texts_nor_the_keys_of_rows_leave_their_node(cluster, asked):
    many = "INSERT INTO t SELECT g, 'private' FROM generate_series(1, 500) g"
    holder = connect(cluster, 1, "CREATE ROLE ann", "BEGIN", many)
    reader = connect(cluster, 0, "TABLE t", "SET ROLE ann")
    query = "SELECT DISTINCT query FROM pg_stat_activity JOIN pg_locks USING (pid) WHERE pid = ?"
    assert reader.execute(query, [holder.session.pid]).fetchall() == [("<insufficient privilege>",)]
    assert all(b"private" not in call.result and len(call.result) < 500 for _, _, call in asked)
    reader.execute("RESET ROLE")
    assert reader.execute(query, [holder.session.pid]).fetchall() == [(many,)]


def test_a_lock_under_a_loan_is_listed_and_blocks(cluster, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.host.lock_host.FAR_MS", 0)
    monkeypatch.setattr("exdbsql.cluster.locks.loans.IDLE_S", 1000)
    monkeypatch.setattr("exdbsql.cluster.locks.loans.QUIET_S", 0)
    connect(cluster, 0, "INSERT INTO t VALUES (1, 'a')")
    leader = cluster.node(0).status().leader
    borrower, other = (leader + 1) % 3, (leader + 2) % 3
    holder, waiter, admin = connect(cluster, borrower), connect(cluster, other), connect(cluster, leader)
    client, lock = cluster.node(borrower).locks.client, "SELECT FROM t WHERE id = 1 FOR UPDATE"

    def locks_without_a_request():
        holder.rollback()
        holder.execute("BEGIN")
        requests = client._count
        return holder.execute(lock) and client._count == requests

    eventually(locks_without_a_request)
    rows = "SELECT pid, granted, page FROM pg_locks WHERE locktype = 'tuple' ORDER BY granted"
    assert admin.execute(rows).fetchall() == [(holder.session.pid, True, None)]
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(waiter.execute, lock)
        try:
            eventually(lambda: admin.execute(BLOCKED).fetchall() == [(waiter.session.pid, [holder.session.pid])])
            assert admin.execute(rows).fetchall() == [(waiter.session.pid, False, 0), (holder.session.pid, True, 0)]
            activity = cluster.databases[other].activity
            for activity.scope, blockers in ("node", []), ("cluster", [holder.session.pid]):
                sessions, omitted = activity.overview("exdb")
                (shown,) = (one for one in sessions if one["query"] == lock and one["state"] == "active")
                assert (shown["node"], shown["blocked_by"], omitted) == (other, blockers, {})
            assert {one["query"] for one in activity.overview(None).sessions} == {"<insufficient privilege>"}
        finally:
            holder.rollback()
        waiting.result()


def test_blockers_need_one_listing_of_the_keys_and_only_they_need_the_queues(cluster, monkeypatch):
    holder = connect(cluster, 0, "INSERT INTO t VALUES (1, 'a'), (2, 'b')", "BEGIN", "SELECT FROM t FOR UPDATE")
    waiters, reader = [connect(cluster, 0) for _ in range(3)], connect(cluster, 0)
    pids, activity = [one.session.pid for one in (holder, *waiters)], cluster.databases[0].activity
    expected = [(pid, pids[:at]) for at, pid in enumerate(pids) if at]
    leader = cluster.databases[cluster.node(0).status().leader].activity
    holder.execute("SELECT pg_advisory_xact_lock(1)")
    with ThreadPoolExecutor() as pool:
        try:
            for at, waiter in enumerate(waiters, 1):
                pool.submit(waiter.execute, "SELECT pg_advisory_xact_lock(1)")
                eventually(lambda at=at: reader.execute(BLOCKED).fetchall() == expected[:at])
            for name, lengths in ("locks", [0, 0, 0]), ("blockers", [0, 1, 2]):
                assert [len(wait.ahead) for wait in leader.report(bool, name).cluster_waits] == lengths

            are_brief, listing = [], LockClient.listing
            monkeypatch.setattr(LockClient, "listing", lambda *given: are_brief.append(given[1]) or listing(*given))
            monkeypatch.setattr("exdbsql.cluster.host.lock_calls.LockCalls.waits", lambda *_: (0, []))  # no leader
            for activity.scope in "node", "cluster":
                sessions = activity.overview("exdb").sessions
                assert [(one["pid"], one["blocked_by"]) for one in sessions if one["blocked_by"]] == expected
                reader.execute(f"SET activity_scope = {activity.scope}")
                assert reader.execute(BLOCKED).fetchall() == expected
            assert are_brief.count(False) == 4
        finally:
            holder.rollback()


def test_the_wait_for_a_node_can_be_cancelled_and_has_a_limit(cluster, asked, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.transport.tcp.TcpTransport.silences", lambda *_: {})
    monkeypatch.setitem(vars(cluster.databases[1].replication.peer_sessions), "answer", lambda *_: Call())
    con = connect(cluster, 0)
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(con.execute, "TABLE pg_locks")
        eventually(lambda: asked)
        con.session.cancel()
        assert reading.exception().sqlstate == "57014"
    monkeypatch.setattr(peer_sessions, "TIMEOUT_S", 0.1)
    notices = con.session.execute("TABLE pg_locks").notices
    assert "WARNING: the sessions of node 1 are left out: node 1 did not answer within 0.1 s" in notices


def test_unanswered_cancel_requests_are_limited(cluster, monkeypatch):
    monkeypatch.setattr(peer_sessions, "MAX_CANCEL_REQUESTS", 3)

    def forward(node):
        return cluster.databases[0].activity.cancel_request((node * 1_000_000 + 1).to_bytes(4) + bytes(4))

    with paused(cluster.node(0)):
        calls = [forward(1) for _ in range(5)]
        assert [call is not None for call in calls] == [True] * 3 + [False] * 2
        assert forward(2) is not None and forward(3) is None
    assert all(call.wait(DEADLINE_S) for call in calls[:3]) and forward(1) is not None


@pytest.mark.parametrize(("name", "arguments"), [("cancel", ()), ("unknown", ()), ("locks", (1, 2, 3))])
def test_an_invalid_request_gets_an_error(cluster, name, arguments, caplog):
    (result,) = cluster.databases[0].replication.peer_sessions.ask([1], name, arguments, bool).values()
    assert "invalid request about sessions" in result.message
    assert "could not answer a request about sessions\nTraceback" in caplog.text


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_late_reply_does_not_reach_the_next_connection(is_lost):
    sent, late = [], Call()
    calls = PeerCalls(bool, lambda node_id, frame: sent.append(frame[3]))
    calls.service = type("Service", (), {"answer": lambda *_: late, "peer_lost": lambda *_: None})()
    calls.received(1, [PEER_CALL, 0, ["x"]])
    if is_lost:
        calls.peer_lost(1)
    late.settle("result")
    assert sent == ([] if is_lost else ["result"])


def test_a_confined_site_neither_asks_nor_is_asked(tmp_path, monkeypatch):
    with confined_chain(tmp_path, setup=["GRANT SELECT ON t TO sites"]) as chain:
        answered, answer = [], PeerSessions.answer
        monkeypatch.setattr(PeerSessions, "answer", lambda *given: answered.append(given) or answer(*given))
        cons = [connect(chain, 0), connect(chain, 1)]
        for node, (con, other) in enumerate([cons, cons[::-1]]):
            nodes_seen = "SELECT DISTINCT pid / 1000000 FROM pg_stat_activity FULL JOIN pg_locks USING (pid)"
            assert con.execute(nodes_seen).fetchall() == [(node,)]
            assert con.execute("SELECT pg_terminate_backend(?)", [other.session.pid]).fetchall() == [(False,)]
            call = chain.made.databases[node].activity.cancel_request(other.session.pid.to_bytes(4) + bytes(4))
            assert call.wait(DEADLINE_S) and "node 1 is a confined site" in call.result.message

        listener = chain.node(1)._listener  # A site that ignores its own check meets the hub's gate.
        frame = [PEER_CALL, 0, ["sessions", "terminate", codec.pack((cons[0].session.pid, "exdb"))]]
        assert listener.call("test", lambda call: call.settle(listener.runtime._transport.send(0, frame))) is True
        cons[1].execute("SET read_consistency = linearizable")
        cons[1].execute("TABLE t")  # Its request follows that frame.
        assert answered == [] and cons[0].execute("SELECT 1").fetchall() == [(1,)]

        gate = chain.node(0)._runtime.replica.gate
        monkeypatch.setattr(gate, "admit_frame", lambda site, frame: frame)
        listener.call("test", lambda call: call.settle(listener.runtime._transport.send(0, frame)))
        eventually(lambda: cons[0].session.cancellation.has_ended, "without the gate, the frame has an effect")
        with pytest.raises(exdbsql.Error):
            cons[0].execute("SELECT 1")
