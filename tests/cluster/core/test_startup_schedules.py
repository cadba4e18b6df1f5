"""Joining under a quorum callback (R6 a), and the restart of nodes that left their cluster (R8)."""

import pytest
from replicas import Cluster, members

from exdbsql.cluster.core.ready import Marker


def start_after_leaving(cluster, node_id, former):
    cluster.left_markers[node_id] = Marker(1, tuple(one for one in members(1, 1, 1, 1) if one.node_id in former))
    cluster.start(node_id, members(1, 1, 1))


def start(cluster, node_id, size, callback):
    cluster.start(node_id, members(*[1] * size), callback)


@pytest.mark.parametrize("size", [2, 3, 5])
def test_nodes_join_if_the_callback_accepts_every_set(size):
    cluster = Cluster()
    start(cluster, 0, size, lambda ids: True)
    cluster.run(cluster.all_ready)
    cluster.nodes[0].submit(b"first")
    for node_id in range(1, size):
        start(cluster, node_id, size, lambda ids: True)
        cluster.run(cluster.all_ready)
        assert cluster.ledgers[node_id].lines == [b"first"]


@pytest.mark.parametrize(("size", "joiner"), [(5, 2), (3, 3)])
def test_a_node_joins_a_running_quorum_while_members_are_offline(size, joiner):
    cluster = Cluster()
    for node_id in (0, 1):
        start(cluster, node_id, size, bool)
    cluster.run(cluster.all_ready)
    cluster.nodes[0].submit(b"first")
    start(cluster, joiner, max(size, joiner + 1), bool)
    cluster.run(cluster.all_ready)
    assert cluster.ledgers[joiner].lines == [b"first"]


@pytest.mark.parametrize("leader_reaches_third", [False, True])
def test_one_answer_of_three_does_not_suffice_under_a_majority_callback(leader_reaches_third):
    cluster = Cluster()
    for node_id in range(3):
        start(cluster, node_id, 3, bool)
    cluster.run(cluster.all_ready)
    leader = cluster.leader()
    asker, third = {0, 1, 2} - {leader}
    cluster.part(asker, third)
    if not leader_reaches_third:
        cluster.cut.add(frozenset((leader, third)))
        cluster.run(for_ms=1000)
    start(cluster, asker, 3, bool)
    cluster.run(for_ms=3000)
    assert cluster.nodes[asker].status().phase == "asking"


@pytest.mark.parametrize(
    "former",
    [{0: {1, 2, 3}, 1: {2, 3}}, {0: set(), 1: {3}}, {0: {1, 2}, 1: {2}, 2: {3}}, {0: {1, 3}, 1: {0}}],
    ids=["both left", "one is new", "the cluster grew later", "they name each other"],
)
def test_nodes_that_left_bootstrap_only_after_all_former_members_have_answered(former):
    cluster = Cluster()
    for node_id, ids in former.items():
        start_after_leaving(cluster, node_id, ids)
    cluster.run(for_ms=5000)
    assert {replica.status().phase for replica in cluster.nodes.values()} == {"waiting"}
    assert "node 3" in cluster.nodes[1].status().waiting_for
    for node_id in {2, 3} - former.keys():
        cluster.start(node_id, members(*[1] * (node_id + 1)))
    cluster.run(cluster.all_ready)
    assert len({replica.status().cluster for replica in cluster.nodes.values()}) == 1


def test_a_node_that_left_does_not_block_the_bootstrap_of_others():
    cluster = Cluster()
    for node_id in range(3):
        start_after_leaving(cluster, node_id, {1, 2, 3} if node_id == 0 else ())
    cluster.run(cluster.all_ready)
    assert cluster.leader() != 0
