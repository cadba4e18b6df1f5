"""The heartbeats and pings of a confined site, on a simulated clock."""

import pytest

from exdbsql.cluster.parameters import TcpParameters
from exdbsql.cluster.transport.failure_detector import FailureDetector
from exdbsql.cluster.transport.frames import BULK, CONTROL
from exdbsql.cluster.transport.peer import Peer

from ..replicas import Cluster, members
from ..transport.test_failure_detector import FakeLink
from .test_site_traffic import watch


def chain():
    cluster = Cluster()
    cluster.start(0, members(1)).core.sites.confined = frozenset({1})
    cluster.start(1, members(1, 0), hub_only=True, confined=True)
    cluster.run(cluster.all_ready)
    cluster.run(for_ms=2000)
    return cluster


def test_a_confined_site_gets_rare_heartbeats():
    cluster = chain()
    counts, events = watch(cluster.nodes[1]), len(cluster.events[1])
    cluster.run(for_ms=30_500)
    assert counts["Heartbeat"] == 2 and len(cluster.events[1]) == events


def test_a_quiet_site_gets_entries_at_once_and_gives_up_on_a_silent_leader():
    cluster = chain()
    cluster.nodes[0].submit(b"x")
    cluster.run(lambda: cluster.ledgers[1].lines, for_ms=500)
    cluster.cut.add(frozenset((0, 1)))
    cluster.run(for_ms=30_000)
    assert cluster.nodes[1].core.leader == 0
    cluster.run(lambda: cluster.nodes[1].core.leader is None, for_ms=6000)


@pytest.mark.parametrize(("receiving", "closed_at"), [((), [30, 30]), ((CONTROL,), [None, 180])])
def test_the_connections_of_a_confined_site_have_longer_timeouts(receiving, closed_at):
    peer, detector = Peer(1, is_one_way=True, is_quiet=True), FailureDetector(TcpParameters())
    peer.incoming = {channel: FakeLink(channel) for channel in (CONTROL, BULK)}
    for now in range(200):
        for link in peer.links():
            link.now, link.last_heard = now, now * (link.channel in receiving)
        detector.check(peer, now, 0)
        assert now >= 20 or not any(link.pings for link in peer.links())
    assert [link.closed_at for link in peer.links()] == closed_at
