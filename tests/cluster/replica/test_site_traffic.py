"""What a leader and a site send each other, on a simulated clock."""

from collections import Counter

import pytest

from exdbsql.cluster.core.entries import Append
from exdbsql.schema.errors import ClusterError

from ..replicas import Cluster, members


def star(*ranks):
    cluster = Cluster()
    for member in members(*ranks):
        cluster.start(member.node_id, members(*ranks), lazy=True, hub_only=not member.rank)
    cluster.run(cluster.all_ready)
    cluster.run(for_ms=1000)
    return cluster


def watch(replica, withheld=()):
    """Count the messages that arrive, and withhold those of some types."""
    counts, step = Counter(), replica.step

    def count(sender, message):
        counts[type(message).__name__] += 1
        if not isinstance(message, withheld):
            step(sender, message)

    replica.step = count
    return counts


def test_an_idle_site_gets_one_message_a_second():
    cluster = star(1, 0)
    counts, events = watch(cluster.nodes[1]), len(cluster.events[1])
    cluster.run(for_ms=10_200)
    assert counts == {"Heartbeat": 10} and len(cluster.events[1]) == events


def test_entries_travel_in_batches():
    cluster = star(1, 0)
    counts = watch(cluster.nodes[1])
    for _ in range(50):
        cluster.nodes[0].submit(b"x")
        cluster.run(for_ms=20)
    cluster.run(lambda: len(cluster.ledgers[1].lines) == 50)
    assert counts["Append"] <= 6


def test_data_on_a_slow_link_is_resent_only_after_a_reconnection():
    cluster = star(1, 0)
    hub, site = cluster.nodes.values()
    to_hub, to_site = watch(hub), watch(site, Append)
    site.submit(b"x" * 500_000)
    cluster.run(for_ms=30_000)
    assert (to_hub["Propose"], to_site["Append"]) == (1, 1)
    del site.step
    cluster.cut.add(frozenset((0, 1)))
    site.submit(b"lost")
    cluster.run(for_ms=100)
    cluster.part(0, 1)
    cluster.heal()
    cluster.run(lambda: len(cluster.ledgers[1].lines) == 2, for_ms=100)


def test_a_silent_site_doubts_its_locks_before_the_leader_gives_up_on_it():
    cluster = star(1, 0)
    hub, site = (replica.core.sites for replica in cluster.nodes.values())
    cluster.cut.add(frozenset((0, 1)))
    cluster.run(site.misses_leader, for_ms=2100)
    assert not hub.silent()
    cluster.run(lambda: hub.silent() == {1}, for_ms=600)


def test_a_site_finds_a_leader_that_joined_in_its_absence():
    cluster = star(1, 0)
    cluster.part(0, 1)
    cluster.cut.add(frozenset((1, 2)))
    voter = cluster.start(2, members(1, 0, 1))
    cluster.run(lambda: voter.status().ready)
    cluster.nodes[0].transfer_leadership(2)
    cluster.run(lambda: voter.status().role == "leader")
    cluster.cut.remove(frozenset((0, 1)))
    cluster._connect(0, 1)
    cluster.run(lambda: cluster.nodes[1].peers().keys() == {0, 2})


def test_only_a_node_that_sites_dial_keeps_the_leadership():
    cluster = star(1, 1, 1, 0)
    demoted = cluster.nodes[cluster.leader()]
    demoted.change_member(demoted.core.me._replace(rank=0))
    cluster.run(lambda: demoted.core.leader not in (None, demoted.core.id))
    with pytest.raises(ClusterError, match="hub_only"):
        cluster.nodes[3].force_go_on()
