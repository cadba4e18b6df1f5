"""Progress under contention on three nodes."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

SCHEMA = "CREATE TABLE c (id integer PRIMARY KEY, n integer NOT NULL);"
INCREMENT = "UPDATE c SET n = n + 1 WHERE id = 1 RETURNING n"
WAIT = ("SET row_locks = wait", "SET default_transaction_isolation = 'read committed'")
CLIENTS, ROUNDS, ROWS = 6, 10, 60


@pytest.fixture
def cluster(tmp_path):
    with nodes(tmp_path, (1, 1, 1), SCHEMA) as made:
        connect(made, 0, "SET synchronous_commit = 'all'", f"INSERT INTO c SELECT generate_series(1, {ROWS}), 0")
        yield made


def connect(cluster, node, *statements):
    con = cluster.connect(node)
    for sql in statements:
        con.execute(sql)
    return con


def on_all_nodes(cluster, work, *settings):
    """The sorted values that the clients return."""
    connections = [connect(cluster, number % 3, *settings) for number in range(CLIENTS)]
    with ThreadPoolExecutor(CLIENTS) as pool:
        return sorted(value for values in pool.map(work, connections) for value in values)


def read_and_write(con):
    (n,) = con.execute("SELECT n FROM c WHERE id = 1 FOR UPDATE").fetchone()
    con.execute("UPDATE c SET n = ? WHERE id = 1", (n + 1,))
    return n + 1


@pytest.mark.parametrize(
    ("step", "settings"),
    [
        (lambda con: con.execute(INCREMENT).fetchone()[0], ()),
        (lambda con: con.execute(INCREMENT).fetchone()[0], ("SET default_transaction_isolation = serializable",)),
        (lambda con: con.run_transaction(read_and_write), ()),
        (lambda con: con.run_transaction(read_and_write, retries=0), WAIT),
    ],
    ids=["autocommit", "serializable autocommit", "run_transaction", "waiting locks"],
)
def test_every_increment_of_a_hot_row_succeeds(cluster, step, settings):
    seen = on_all_nodes(cluster, lambda con: [step(con) for _ in range(ROUNDS)], *settings)
    assert seen == list(range(1, CLIENTS * ROUNDS + 1))


@pytest.mark.parametrize("settings", [(), WAIT], ids=["optimistic", "wait"])
def test_skip_locked_hands_out_each_job_once(cluster, settings):
    def take(con):
        row = con.execute("SELECT id FROM c WHERE n = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED").fetchone()
        return row and con.execute("UPDATE c SET n = 1 WHERE id = ? RETURNING id", row).fetchone()[0]

    taken = on_all_nodes(cluster, lambda con: list(iter(lambda: con.run_transaction(take, retries=0), None)), *settings)
    assert taken == list(range(1, ROWS + 1))


def test_a_long_transaction_finishes_beside_short_ones(cluster):
    finished, committed = threading.Event(), threading.Event()

    def disturb(con):
        while not finished.is_set():
            con.execute(INCREMENT)
            committed.set()

    def update_all(con):
        con.execute("UPDATE c SET n = n + 1")
        for _ in range(2):  # without priority, another commit always comes first
            committed.clear()
            committed.wait(0.02)

    with ThreadPoolExecutor() as pool:
        other, con = pool.submit(disturb, cluster.connect(0)), cluster.connect(1)
        try:
            con.run_transaction(update_all)
        finally:
            finished.set()
        other.result()
    assert con.execute("SELECT n FROM c WHERE id = 2").fetchall() == [(1,)]


def wait_until_blocked(cluster, node):
    eventually(lambda: not all(lock.granted for lock in cluster.databases[node].locks.listing()), "a session waits")


def test_a_deadlock_between_nodes(cluster):
    connections = [connect(cluster, node, *WAIT, "BEGIN", "SELECT * FROM c FOR SHARE") for node in (1, 2)]
    with ThreadPoolExecutor() as pool:
        errors = [one.exception(DEADLINE_S) for one in [pool.submit(con.execute, INCREMENT) for con in connections]]
    assert [error.sqlstate for error in errors if error] == ["40P01"]


@pytest.mark.parametrize("offset", [0, 1], ids=["leader", "follower"])
def test_the_locks_of_a_lost_node_are_released(cluster, offset):
    lost, other, third = ((cluster.node(0).status().leader + offset + step) % 3 for step in range(3))
    holder = connect(cluster, lost, *WAIT, "BEGIN", INCREMENT)
    survivor = connect(cluster, third, *WAIT, "BEGIN", "SELECT * FROM c WHERE id = 2 FOR UPDATE")
    waiter = connect(cluster, other, *WAIT)
    with ThreadPoolExecutor() as pool:
        result = pool.submit(waiter.execute, INCREMENT)
        wait_until_blocked(cluster, other)
        cluster.node(lost).close()
        assert result.result(DEADLINE_S).fetchall() == [(1,)]
    with pytest.raises(exdbsql.OperationalError, match="could not obtain lock"):
        waiter.execute("SELECT * FROM c WHERE id = 2 FOR UPDATE NOWAIT")
    survivor.commit()
    with pytest.raises(exdbsql.ClusterError):
        holder.commit()
