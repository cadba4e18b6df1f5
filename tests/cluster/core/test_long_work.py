"""The messages of a leader whose state machine holds up its replica."""

from ..replicas import cluster_of


def test_a_node_that_needs_a_snapshot_gets_no_entries():
    """The log from its first entry would be applied to another initial state."""
    cluster = cluster_of(1, 1, 1)
    cluster.run(for_ms=100)
    core = cluster.nodes[cluster.leader()].core
    (joiner, joining), (follower, following) = core.leading.progress.items()
    core.begin_elsewhere.add(joiner)
    joining.restart(joining.incarnation + 1, 1)
    core.leading.flush()
    following.sent_commit = core.commit - 1
    assert joining.transfer is not None
    assert [node_id for node_id, m in core.long_work.messages(cluster.now, True) if hasattr(m, "entries")] == [follower]
