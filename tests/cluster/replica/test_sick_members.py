"""What the replicas do about a member that is lost, slow, full or damaged (R19, R20)."""

import pytest

from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.core.health_states import FULL, HEALTHY, SLOW

from ..replicas import cluster_of


def reporting_cluster():
    """Three nodes that report their health, their leader and its followers."""
    cluster = cluster_of(1, 1, 1, stall_ms=3000)
    for node_id, node in cluster.nodes.items():
        for peer in cluster.nodes.keys() - {node_id}:
            node.core.health.on_connection_change(peer, is_connected=True)
    cluster.run(for_ms=500)
    return cluster, cluster.leader(), sorted(cluster.nodes.keys() - {cluster.leader()})


def test_a_sick_follower_that_the_quorum_needs_is_neither_excluded_nor_lost():
    cluster, leader, followers = reporting_cluster()
    for node_id in followers:
        cluster.nodes[node_id].core.health.storage = SLOW
    cluster.run(for_ms=500)
    health = cluster.nodes[leader].core.health
    assert [health.state_of(node_id) for node_id in followers] == [SLOW, SLOW]
    excluded = set(filter(health.is_excluded, followers))
    assert len(excluded) == 1
    assert health.lost() == excluded


@pytest.mark.parametrize("lags", [False, True])
def test_a_follower_with_slow_saves_is_excluded_only_if_it_lags(lags):
    cluster, leader, (sick, other) = reporting_cluster()
    core, health = cluster.nodes[sick].core, cluster.nodes[leader].core.health
    for _ in range(4):
        core.health.saves.add(core.clock_ms, 1000, 0)
    if lags:
        step = cluster.nodes[sick].step
        cluster.nodes[sick].step = lambda sender, message: isinstance(message, Append) or step(sender, message)
    cluster.nodes[leader].submit(b"newer")
    for save_ms in (0, 500, 0, 500, 0, 0):  # Single slow saves of a healthy node do not end the suspicion.
        cluster.nodes[other].core.health.saves.latest_ms = save_ms
        cluster.run(for_ms=400)
    assert health.state_of(sick) == (SLOW if lags else HEALTHY)


def test_a_blocked_leader_hands_over_even_to_a_sick_follower():
    cluster, leader, followers = reporting_cluster()
    for node_id in followers:
        cluster.nodes[node_id].core.health.storage = FULL
    core = cluster.nodes[leader].core
    core.repair.block(core.applied + 1, "damaged")
    cluster.run_exactly_until(lambda: core.leader in followers)


def test_a_disconnected_leader_is_replaced_within_the_election_timeout():
    cluster = cluster_of(1, 1, 1, election_ms=1000)
    cluster.crash(cluster.leader())
    cluster.run(lambda: any(node.status().role == "leader" for node in cluster.nodes.values()), for_ms=900)
