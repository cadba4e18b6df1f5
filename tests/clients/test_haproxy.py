"""The documented HAProxy configuration."""

import signal

import psycopg
import pytest
from balancer import balanced_cluster

import exdbsql
from waiting import eventually


@pytest.fixture
def balanced(tmp_path):
    with balanced_cluster(tmp_path / "cluster") as made:
        yield made


def connect(proxy):
    return psycopg.connect(f"postgresql://exdb@{proxy}/exdb", autocommit=True, connect_timeout=10)


def state(connection):
    return connection.execute("SELECT exdb_status() -> 'cluster'").fetchone()[0]


def nodes_behind(proxy):
    """The nodes that six new connections reach. None may fail."""
    nodes = set()
    for _ in range(6):
        with connect(proxy) as connection:
            nodes.add(state(connection)["node_id"])
    return nodes


def connect_to(proxy, node):
    while state(connection := connect(proxy))["node_id"] != node:
        connection.close()
    return connection


def test_both_protocols_reach_all_nodes(balanced):
    _, proxy = balanced
    assert nodes_behind(proxy) == {0, 1, 2}
    nodes = set()
    for _ in range(3):
        with exdbsql.connect(f"exdb://{proxy}/") as connection:
            nodes.add(connection.info().node_id)
    assert nodes == {0, 1, 2}


def test_the_death_of_the_leader_costs_only_its_own_connections(balanced):
    cluster, proxy = balanced
    with connect(proxy) as connection:
        leader = state(connection)["leader"]
    others = {0, 1, 2} - {leader}
    with connect_to(proxy, min(others)) as survivor:
        cluster.kill(leader)
        while state(survivor)["leader"] not in others:
            assert nodes_behind(proxy) <= others
        cluster.start(leader)
        cluster.wait_ready(leader)
        eventually(lambda: nodes_behind(proxy) == {0, 1, 2})
        assert state(survivor)["node_id"] == min(others)


def test_a_node_that_is_not_ready_is_skipped(balanced):
    cluster, proxy = balanced
    with cluster.connect(1) as operator:
        operator.execute("ALTER CLUSTER DETACH")

        def is_skipped():
            try:
                return nodes_behind(proxy) == {0, 2}
            except psycopg.OperationalError:  # HAProxy has just closed the node's connections
                return False

        eventually(is_skipped)
        operator.execute("ALTER CLUSTER ATTACH")
    eventually(lambda: nodes_behind(proxy) == {0, 1, 2})


@pytest.mark.slow
def test_the_clients_of_a_paused_node_are_disconnected(balanced):
    cluster, proxy = balanced
    with connect_to(proxy, 2) as connection:
        cluster.pause(2)
        try:
            with pytest.raises(psycopg.OperationalError):
                connection.execute("SELECT 1")
            assert nodes_behind(proxy) == {0, 1}
        finally:
            cluster.processes[2].send_signal(signal.SIGCONT)
