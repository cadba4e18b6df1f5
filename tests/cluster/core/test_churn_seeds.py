"""R7 and R8: nodes leave and join over failing links. No member crashes, so the cluster and its data must last."""

import random

import pytest
from replicas import cluster_of, members

LISTED = members(1, 1, 1)


def restart_those_that_left(cluster):
    for node_id, replica in list(cluster.nodes.items()):
        if replica.core.phase == "left" and node_id not in cluster.markers:
            cluster.crash(node_id)
            cluster.start(node_id, LISTED, founds=False)


def come_back(cluster, node_id):
    replica = cluster.nodes[node_id]
    if replica.is_leaving and replica.can_come_back:
        others = [i for i in cluster.nodes if i != node_id and frozenset((i, node_id)) not in cluster.cut]
        replica.come_back()
        for other in others:
            cluster.part(node_id, other)


def run_messages(cluster, count):
    steps = iter(range(count))
    cluster.until = lambda: next(steps, None) is None
    cluster.run(for_ms=200)
    cluster.until = None


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(40))
def test_the_cluster_outlives_its_members(seed):
    rng, cluster = random.Random(seed), cluster_of(1, 1, 1)
    cluster.nodes[0].submit(b"kept")
    cluster.run(for_ms=200)
    first = cluster.nodes[0].core.cluster
    for _ in range(150):
        one, other = rng.sample(range(3), 2)
        action = rng.random()
        if action < 0.25 and cluster.nodes[one].status().ready:
            cluster.nodes[one].leave()
        elif action < 0.35:
            come_back(cluster, one)
        elif action < 0.6:
            restart_those_that_left(cluster)
        if action > 0.5:
            cluster.heal()
            cut = rng.choice([(other,), {0, 1, 2} - {one}])
            for node_id in cut:
                cluster.part(one, node_id)
        run_messages(cluster, rng.choice((3, 10, 30, 200)))
        assert {replica.core.cluster for replica in cluster.nodes.values()} <= {0, first}
    for node_id in range(3):
        come_back(cluster, node_id)
    cluster.heal()
    cluster.run(lambda: restart_those_that_left(cluster) or cluster.all_ready(), for_ms=30_000)
    assert [ledger.lines for ledger in cluster.ledgers.values()] == [[b"kept"]] * 3
