"""Table locks, advisory locks and notifications on three durable nodes."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from paused_node import drop_lock_channel, paused

import exdbsql
from waiting import DEADLINE_S

from ..real_nodes import nodes


@pytest.fixture
def cluster(tmp_path):
    schema = "CREATE TABLE c (id int PRIMARY KEY, n int); CREATE LOCAL TABLE own (id int PRIMARY KEY);"
    with nodes(tmp_path, (1, 1, 1), schema, is_disk=True) as made:
        run(made.connect(0), "SET synchronous_commit = 'all'; INSERT INTO c VALUES (1, 0)")
        yield made


def run(con, script):
    return [con.execute(sql) for sql in script.split(";")][-1]


def payloads(con, count):
    return [one.payload for one in con.notifies(timeout=DEADLINE_S, stop_after=count)]


@pytest.mark.parametrize(
    ("begin", "end"),
    [
        ("BEGIN; LOCK c", "COMMIT"),
        ("BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_advisory_xact_lock(1)", "COMMIT"),
        ("SELECT pg_advisory_lock(1, 2)", "SELECT pg_advisory_unlock(1, 2)"),
    ],
)
def test_locks_exclude_and_notifications_keep_the_commit_order(cluster, begin, end):
    def increment(con):
        for _ in range(5):
            (n,) = run(con, f"{begin}; SELECT n FROM c").fetchone()
            run(con, f"UPDATE c SET n = {n + 1}; NOTIFY a, '{n}'; {end}")
        return payloads(con, 15)

    connections = [cluster.connect(node) for node in range(3)]
    for con in connections:
        con.execute("LISTEN a")
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(increment, connections)) == [[*map(str, range(15))]] * 3


def test_notifying_transactions_of_all_kinds_survive_a_restart(cluster):
    listener, con = cluster.connect(0), cluster.connect(1)
    listener.execute("LISTEN a")
    changes = ["INSERT INTO own VALUES (1)", "CREATE TABLE x AS SELECT 2 AS n", "CREATE TEMP TABLE y AS SELECT 1"]
    for change in changes:
        run(con, f"BEGIN; {change}; NOTIFY a, '{change}'; COMMIT")
    assert payloads(listener, 3) == changes
    cluster.crash(1)
    cluster.start(1)
    cluster.ready()
    assert cluster.connect(1).execute("SELECT * FROM own, x").fetchall() == [(1, 2)]


def disconnect_holder(cluster, sql):
    """Return a follower's session whose lock the leader has given to another session."""
    leader = next(node for node in range(3) if cluster.node(node).locks._listener.runtime.locks.service.server)
    follower = (leader + 1) % 3
    holder, other = cluster.connect(follower), cluster.connect(leader)
    run(holder, sql)
    with paused(cluster.node(follower)):
        drop_lock_channel(cluster.node(leader), follower)
        run(other, sql)
    other.close()
    run(cluster.connect(follower), "BEGIN; LOCK c; ROLLBACK")  # the node has heard from the leader
    return holder


@pytest.mark.slow
def test_a_session_that_lost_a_table_lock_cannot_commit(cluster):
    holder = disconnect_holder(cluster, "BEGIN; LOCK c")
    with pytest.raises(exdbsql.OperationalError, match="lost a table lock"):
        run(holder, "UPDATE c SET n = 1; COMMIT")
    assert holder.execute("UPDATE c SET n = 1").rowcount == 1


@pytest.mark.slow
@pytest.mark.parametrize("sql", ["SELECT pg_advisory_lock(1)", "BEGIN; SELECT pg_advisory_xact_lock(1)"])
def test_a_session_that_lost_an_advisory_lock_is_ended(cluster, sql):
    holder = disconnect_holder(cluster, sql)
    with pytest.raises(exdbsql.OperationalError, match="lost an advisory lock") as caught:
        holder.execute("SELECT 1")
    assert caught.value.sqlstate == "57P01"


def test_detaching_and_attaching_end_the_holders_of_advisory_locks(cluster):
    operator = cluster.connect(2)
    for change in (operator.detach, operator.attach):
        holder, former = cluster.connect(2), cluster.connect(2)
        run(holder, "SELECT pg_advisory_lock_shared(1)")
        run(former, "SELECT pg_advisory_lock(2); SELECT pg_advisory_unlock(2)")
        change()
        with pytest.raises(exdbsql.OperationalError, match="lost an advisory lock"):
            holder.execute("UPDATE c SET n = 1")
        assert former.execute("SELECT pg_try_advisory_lock(2)").fetchone() == (True,)
        former.close()
