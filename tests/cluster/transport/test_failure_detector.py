"""The failure detector, on a simulated clock."""

from types import SimpleNamespace

from exdbsql.cluster.parameters import TcpParameters
from exdbsql.cluster.transport.failure_detector import FailureDetector
from exdbsql.cluster.transport.frames import BULK, CONTROL
from exdbsql.cluster.transport.peer import Peer
from exdbsql.cluster.transport.tcp import TcpTransport


class FakeLink:
    def __init__(self, channel):
        self.channel, self.closed_at = channel, None
        self.now = self.last_heard = self.last_pinged = self.pings = 0

    def has_drained(self):
        return False

    def ping(self):
        self.pings, self.last_pinged = self.pings + 1, self.now

    def abort(self):
        self.closed_at = self.closed_at or self.now


def after_a_minute(*receiving):
    """Return the control and the bulk connection. Data arrives only on the named channels."""
    peer, detector = Peer(1), FailureDetector(TcpParameters())
    peer.is_one_way, peer.incoming = True, {channel: FakeLink(channel) for channel in (CONTROL, BULK)}
    for now in range(61):
        for link in peer.links():
            link.now = now
            if link.channel in receiving:
                link.last_heard = now
        detector.check(peer, now, 0)
    return peer.links()


def test_working_connections_are_rarely_pinged():
    assert [(link.pings, link.closed_at) for link in after_a_minute(CONTROL, BULK)] == [(0, None), (3, None)]


def test_a_transfer_keeps_a_starved_connection_open_for_longer():
    assert [link.closed_at for link in after_a_minute(BULK)] == [60, None]


def test_a_silent_site_is_disconnected():
    assert [link.closed_at for link in after_a_minute()] == [10, 10]


def transport_at(now, watch_due):
    """It has last heard node 1 at time 0."""
    peer, link = Peer(1), FakeLink(CONTROL)
    peer.up = True
    return SimpleNamespace(
        _loop=SimpleNamespace(time=lambda: now),
        _peers={1: peer},
        _control_link=lambda _: link,
        _detector=FailureDetector(TcpParameters()),
        _watch_due=watch_due,
    )


def test_a_node_without_a_leader_counts_no_peer_that_was_silent_for_more_than_a_ping_needs():
    transport = transport_at(1.6, 2.0)
    assert TcpTransport.silences(transport, True) == {}
    assert TcpTransport.silences(transport, False) == {1: 1.6}


def test_a_pause_of_this_process_is_no_silence_of_its_peers():
    transport = transport_at(3.0, 0.5)
    assert TcpTransport.silences(transport, True) == {}
    transport._watch_due = 3.5
    assert TcpTransport.silences(transport, True) == {1: 3.0}
