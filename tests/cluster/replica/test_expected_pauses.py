"""Around a large commit, a silent node is given more time, but only for a while."""

import pytest
from replicas import cluster_of


@pytest.mark.parametrize("leader_pauses", [True, False])
@pytest.mark.parametrize(
    ("age_ms", "pause_ms", "keeps_leader"), [(0, 3500, True), (0, 5500, False), (6000, 3500, False)]
)
def test_a_pause(leader_pauses, age_ms, pause_ms, keeps_leader):
    cluster = cluster_of(1, 1, 1, stall_ms=3000, leader_timeout_ms=1000)
    leader = cluster.leader()
    for replica in cluster.nodes.values():
        replica.core.health.expect_pauses()
    cluster.run(for_ms=age_ms)
    cluster.nodes = {one: replica for one, replica in cluster.nodes.items() if (one == leader) != leader_pauses}
    cluster.run(for_ms=pause_ms)
    assert {replica.core.leader == leader for replica in cluster.nodes.values()} == {keeps_leader}
