"""What PostgreSQL's clients learn from nodes that lose their quorum, their leader or their advisory locks."""

import signal
import time
from contextlib import closing

import psycopg
import pytest

import exdbsql
from waiting import eventually

STATE = """SELECT pg_is_in_recovery(), current_setting('transaction_read_only'), current_setting('in_hot_standby'),
    (SELECT setting FROM pg_settings WHERE name = 'in_hot_standby')"""


def connect(cluster, *nodes, **options):
    url = f"postgresql://exdb@{','.join(map(cluster.address, nodes))}/exdb"
    return psycopg.connect(url, autocommit=True, **options)


def value(connection, sql):
    return connection.execute(sql).fetchone()[0]


def leader_first(cluster):
    def leads(node):
        with cluster.connect(node) as connection:
            return dict(connection.execute("SHOW CLUSTER").fetchall())["role"] == "leader"

    while not any(roles := [leads(node) for node in range(3)]):
        time.sleep(0.05)
    return sorted(range(3), key=lambda node: not roles[node])


def keeps_holders(cluster, node):
    """Whether the node's doubt about advisory locks has ended. Until then, another election ends new holders too."""
    try:
        with connect(cluster, node) as connection:
            for sql in ("SELECT pg_advisory_lock(99)", "SELECT pg_sleep(0.3)", "SELECT pg_advisory_unlock(99)"):
                connection.execute(sql)
    except psycopg.errors.AdminShutdown:
        return False
    return True


def shows_standby(connection):
    """Whether the node calls itself a standby. All forms must agree."""
    state = connection.execute(STATE).fetchone()
    word = "on" if state[0] else "off"
    assert state[1:] == (word,) * 3
    assert value(connection, "SHOW transaction_read_only") == word
    assert connection.info.parameter_status("in_hot_standby") == word
    return state[0]


@pytest.fixture
def long_timeout_cluster(cluster_folder, request):
    for path in cluster_folder.glob("node*.toml"):
        path.write_text(path.read_text().replace("[cluster]\n", "[cluster]\nstall_timeout_ms = 30000\n"))
    return request.getfixturevalue("cluster")


@pytest.mark.slow
def test_a_node_without_a_quorum_is_a_standby_that_takes_local_writes(cluster):
    with connect(cluster, 0, target_session_attrs="read-write") as open_before:
        open_before.execute("CREATE LOCAL TABLE own (n integer)")
        open_before.execute("CREATE DISTRIBUTED TABLE spread (n integer PRIMARY KEY)")
        assert not shows_standby(open_before)
        cluster.kill(1)
        cluster.kill(2)
        eventually(lambda: value(open_before, "SELECT pg_is_in_recovery()"))
        assert shows_standby(open_before)
    for wanted in ("read-write", "primary"):
        with pytest.raises(psycopg.OperationalError, match=r"read-only|hot standby"):
            connect(cluster, 0, target_session_attrs=wanted)
    with connect(cluster, 0, target_session_attrs="standby") as connection:
        assert value(connection, "SHOW default_transaction_read_only") == "off"
        connection.execute("INSERT INTO own VALUES (1)")
        connection.execute("BEGIN; SET transaction_read_only FROM CURRENT; INSERT INTO spread VALUES (1); COMMIT")
        assert value(connection, "SELECT count(*) FROM own, spread") == 1


def test_clients_skip_a_detached_node_until_it_returns(cluster):
    with cluster.connect(0) as operator, connect(cluster, 0) as open_before:
        operator.execute("ALTER CLUSTER DETACH")
        assert shows_standby(open_before)
        for wanted in ("read-write", "primary"):
            with connect(cluster, 0, 1, target_session_attrs=wanted) as connection:
                assert cluster.address(1).endswith(f":{connection.info.port}")
        operator.execute("ALTER CLUSTER ATTACH")
        assert not shows_standby(open_before)


def test_an_election_costs_followers_neither_their_role_nor_their_advisory_locks(cluster):
    leader, first, second = leader_first(cluster)
    with connect(cluster, first) as holder, connect(cluster, second) as other, cluster.connect(first) as observer:
        holder.execute("SELECT pg_advisory_lock(1)")
        cluster.kill(leader)
        while True:
            connect(cluster, first, second, target_session_attrs="read-write").close()
            if dict(observer.execute("SHOW CLUSTER").fetchall())["leader"] in (str(first), str(second)):
                break
        assert not value(other, "SELECT pg_try_advisory_lock(1)")
        assert value(holder, "SELECT pg_advisory_unlock(1)")


@pytest.mark.slow
def test_a_stalled_leader_ends_the_holders_of_advisory_locks(cluster):
    leader, follower, _ = leader_first(cluster)
    with (
        closing(connect(cluster, leader)) as eager,
        connect(cluster, leader) as idle,
        connect(cluster, leader) as bystander,
        connect(cluster, follower) as other,
        cluster.connect(leader) as native,
    ):
        eager.execute("SELECT pg_advisory_lock(1)")
        idle.execute("BEGIN; SELECT pg_advisory_xact_lock(2)")
        native.execute("SELECT pg_advisory_lock(3)")
        cluster.pause(leader)
        try:
            other.execute("SELECT pg_advisory_lock(1), pg_advisory_lock(2), pg_advisory_lock(3)")
            other.execute("SELECT pg_advisory_unlock_all()")
            eager.pgconn.send_query(b"SELECT 1")  # it is the first thing that the node reads
        finally:
            cluster.processes[leader].send_signal(signal.SIGCONT)
        assert b"lost an advisory lock" in eager.pgconn.get_result().error_message
        eventually(lambda: value(bystander, "SELECT count(*) FROM pg_stat_activity") == 1)
        with pytest.raises(psycopg.errors.AdminShutdown, match="lost an advisory lock"):
            idle.execute("SELECT 1")
        with pytest.raises(exdbsql.OperationalError):
            native.execute("SELECT 1")


@pytest.mark.slow
def test_a_follower_keeps_its_advisory_locks_within_the_stall_timeout(long_timeout_cluster):
    cluster = long_timeout_cluster
    leader, follower, _ = leader_first(cluster)
    with connect(cluster, follower) as holder, connect(cluster, leader) as other:
        holder.execute("SELECT pg_advisory_lock(1)")
        cluster.pause(follower)
        time.sleep(3)  # longer than a new leader would wait for the node
        cluster.processes[follower].send_signal(signal.SIGCONT)
        assert not value(other, "SELECT pg_try_advisory_lock(1)")
        assert value(holder, "SELECT pg_advisory_unlock(1)")


@pytest.mark.slow
def test_a_node_among_silent_ones_ends_its_holders_and_is_a_standby_until_they_return(cluster):
    with connect(cluster, 0) as holder, connect(cluster, 0) as observer:
        holder.execute("SELECT pg_advisory_lock(1)")
        cluster.pause(1)
        cluster.pause(2)
        try:
            eventually(lambda: value(observer, "SELECT pg_is_in_recovery()"))
            with pytest.raises(psycopg.errors.AdminShutdown, match="lost an advisory lock"):
                holder.execute("SELECT 1")
            assert shows_standby(observer)
        finally:
            for node in (1, 2):
                cluster.processes[node].send_signal(signal.SIGCONT)
        eventually(lambda: not value(observer, "SELECT pg_is_in_recovery()"))
        eventually(lambda: keeps_holders(cluster, 0))
        assert value(observer, "SELECT pg_try_advisory_lock(1)")
