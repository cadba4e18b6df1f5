"""Statements on followers that borrow their row locks (R22). Every follower counts as distant."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from paused_node import drop_lock_channel, paused

import exdbsql
from exdbsql.cluster.locks.server import LockServer
from exdbsql.session.locking.lock_owner import LockOwner
from waiting import eventually

from ..real_nodes import nodes

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE parent (id int PRIMARY KEY, name text UNIQUE, n int);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
CREATE TABLE numbered (id serial PRIMARY KEY, n int);
CREATE TABLE late (parent int REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE note (numbered int REFERENCES numbered);
"""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Node 0 always leads. Loans do not become idle, and need no quiet time."""
    monkeypatch.setattr("exdbsql.cluster.host.lock_host.FAR_MS", 0)
    monkeypatch.setattr("exdbsql.cluster.host.lock_host.NodeLockHost.is_in_doubt", lambda _: False)
    monkeypatch.setattr("exdbsql.cluster.locks.loans.IDLE_S", 1000)
    monkeypatch.setattr("exdbsql.cluster.locks.loans.QUIET_S", 0)
    with nodes(tmp_path, (1, 0, 0), SCHEMA) as made:
        made.connect(0).execute("INSERT INTO parent SELECT g, g::text, 0 FROM generate_series(1, 50) g")
        eventually(lambda: server_of(made) and len(server_of(made).loans.far_nodes) == 2)
        yield made


def server_of(cluster):
    return cluster.node(0)._runtime.locks.service.server


def connect(cluster, node):
    con = cluster.connect(node)
    run(con, "SET row_locks = wait; SET read_consistency = 'current'")
    run(con, "SET default_transaction_isolation = 'read committed'")
    return con


def run(con, script):
    return [con.execute(sql) for sql in script.split(";")][-1]


def state_of(con, script):
    with pytest.raises(exdbsql.Error) as raised:
        run(con, script)
    return raised.value.sqlstate


@pytest.fixture
def requests(monkeypatch):
    """The node of each request for row locks that has reached the leader."""
    made, acquire = [], LockServer._acquire

    def counted(server, number, parts):
        made.extend([parts[0].owner[0]] * (parts[0].space[0] in ("row", "unique")))
        acquire(server, number, parts)

    monkeypatch.setattr(LockServer, "_acquire", counted)
    return made


@pytest.mark.parametrize(
    "sql",
    [
        "UPDATE parent SET n = n + 1 WHERE id = ?",
        "DELETE FROM parent WHERE id = ?",
        "INSERT INTO parent SELECT 100 + g, 'new' || g, 0 FROM (SELECT ?::int AS g) AS one",
        "INSERT INTO parent VALUES (?, NULL, 1) ON CONFLICT (id) DO UPDATE SET n = 1",
        "INSERT INTO child SELECT g, g FROM (SELECT ?::int AS g) AS one",
        "SELECT id FROM parent WHERE id >= ? ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
    ],
)
def test_only_the_first_statement_asks_the_leader(cluster, requests, sql):
    con = connect(cluster, 1)
    con.execute(sql, [1])
    assert set(requests) == {1}
    requests.clear()
    assert [con.execute(sql, [key]).rowcount for key in range(2, 12)] == [1] * 10
    assert not requests


def test_a_session_with_local_reads_asks_the_leader_each_time(cluster, requests):
    """Its deferred foreign keys would otherwise miss the rows that other nodes have just committed."""
    current, local = connect(cluster, 1), connect(cluster, 1)
    local.execute("SET read_consistency = local")
    for key, con in enumerate([current, local, local, current], 1):
        con.execute("UPDATE parent SET n = 1 WHERE id = ?", [key])
    assert requests == [1, 1, 1]


@pytest.mark.parametrize(("values", "trips"), [("(2)", 0), ("(2), (99)", 1), ("(99)", 1)])
def test_a_deferred_key_asks_the_leader_for_a_row_that_it_misses(cluster, monkeypatch, values, trips):
    leader, borrower = connect(cluster, 0), connect(cluster, 1)
    run(borrower, f"INSERT INTO late VALUES (1); BEGIN; INSERT INTO late VALUES {values}")
    reached, reach = [], LockOwner._reach_leader

    def after_a_commit(locks):
        reached.append(leader.execute("INSERT INTO parent VALUES (99, NULL, 0)"))
        reach(locks)

    monkeypatch.setattr(LockOwner, "_reach_leader", after_a_commit)
    borrower.execute("COMMIT")
    assert len(reached) == trips


def test_the_lock_of_a_drawn_key_does_not_cover_a_stored_row(cluster):
    leader, borrower = connect(cluster, 0), connect(cluster, 1)
    run(leader, "SET sequence_allocation = ordered; SET lock_timeout = 50; INSERT INTO numbered VALUES (1, 0), (9, 0)")
    run(borrower, "INSERT INTO note VALUES (9); BEGIN; INSERT INTO note VALUES (1)")
    run(leader, "BEGIN; INSERT INTO numbered VALUES (100, nextval('numbered_id_seq'))")
    assert state_of(leader, "DELETE FROM numbered WHERE id = 1") == "55P03"
    borrower.execute("COMMIT")


def test_a_borrowed_lock_excludes_other_nodes(cluster, requests):
    borrower, other = connect(cluster, 1), connect(cluster, 2)
    run(borrower, "BEGIN; UPDATE parent SET n = 1 WHERE id = 1; UPDATE parent SET n = 7 WHERE id = 2")
    assert requests == [1]
    assert state_of(other, "SELECT FROM parent WHERE id = 2 FOR UPDATE NOWAIT") == "55P03"
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(run, other, "UPDATE parent SET n = n + 1 WHERE id = 2 RETURNING n")
        eventually(lambda: any(not lock.granted for lock in cluster.node(2).locks.listing()))
        borrower.execute("COMMIT")
        assert waiting.result().fetchall() == [(8,)]


def test_inserts_of_parents_leave_the_loans_of_references(cluster, requests):
    leader, *followers = (connect(cluster, node) for node in range(3))
    for key in range(100, 110):
        leader.execute("INSERT INTO parent VALUES (?, NULL, 0)", [key])
        for con in followers:
            con.execute("SELECT FROM parent WHERE id = ? FOR KEY SHARE", [key])
    assert (requests.count(1), requests.count(2)) == (1, 1)


def test_a_borrowed_reference_delays_the_deletion_of_its_row(cluster, requests):
    leader, borrower = connect(cluster, 0), connect(cluster, 1)
    run(borrower, "INSERT INTO child VALUES (1, 1); BEGIN; INSERT INTO child VALUES (2, 2)")
    assert requests == [1]
    with ThreadPoolExecutor(1) as pool:
        deleting = pool.submit(run, leader, "DELETE FROM parent WHERE id = 2")
        eventually(lambda: any(not lock.granted for lock in cluster.node(0).locks.listing()))
        borrower.execute("COMMIT")
        assert deleting.result().rowcount == 1
    assert borrower.execute("SELECT id FROM child").fetchall() == [(1,)]
    assert state_of(borrower, "INSERT INTO child VALUES (3, 2)") == "23503"


def test_a_revoked_borrower_does_not_commit(cluster, requests):
    leader, borrower = connect(cluster, 0), connect(cluster, 1)
    run(borrower, "BEGIN; SELECT FROM parent WHERE id = 1 FOR UPDATE; SELECT FROM parent WHERE id = 2 FOR UPDATE")
    run(borrower, "UPDATE parent SET n = 1 WHERE id = 2")
    assert requests == [1]
    with paused(cluster.node(1)):
        drop_lock_channel(cluster.node(0), 1)
        run(leader, "SELECT FROM parent WHERE id = 2 FOR UPDATE")
    assert state_of(borrower, "COMMIT") == "40001"
    assert run(borrower, "UPDATE parent SET n = n + 5 WHERE id = 2 RETURNING n").fetchall() == [(5,)]


def test_nodes_that_take_the_loan_from_each_other_lose_no_update(cluster):
    def work(con):
        for turn in range(40):
            con.execute("BEGIN")
            for key in 1, 2 + turn % 3:
                (n,) = con.execute("SELECT n FROM parent WHERE id = ? FOR UPDATE", [key]).fetchone()
                con.execute("UPDATE parent SET n = ? WHERE id = ?", [n + 1, key])
            con.execute("COMMIT")

    connections = [connect(cluster, node) for node in (0, 1, 1, 2)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, connections))
    assert connections[0].execute("SELECT sum(n) FROM parent").fetchall() == [(320,)]
