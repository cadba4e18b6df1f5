"""Pings silent connections and closes dead ones.

The *timeout* is ``keepAliveTime * keepAliveProbes``. Between ordinary nodes, each connection is monitored alone.

A site's connections share a link that may be slow or metered, and a ping can wait long behind a transfer. Data on any
of them therefore shows that the peer is alive, and pings are rare. Each bulk connection is pinged periodically, by the end
whose turn comes first. That keeps it open in a NAT router, and reaches a sender whose own pings are queued.

Nothing waits for a confined site. Its connections have a longer timeout and rarer pings, so that an idle one is cheap.
"""

from typing import Final, NamedTuple

from exdbsql.cluster.parameters import TcpParameters
from exdbsql.cluster.transport.frames import CONTROL
from exdbsql.cluster.transport.peer import Peer

SHORTEST_SILENCE_S: Final = 1.0
"""A shorter silence is not reported, because the peer may only be busy."""


class SiteTimes(NamedTuple):
    """The times for the connections of a site, in timeouts.

    Attributes:
        control_ping: the silence after which the control connection is pinged.
        bulk_ping: the interval between the pings of a bulk connection.
        silence: the silence of all connections that closes them.
        lone_silence: the silence that closes one connection although another one works.
    """

    control_ping: float
    bulk_ping: float
    silence: float
    lone_silence: float


TRUSTED: Final = SiteTimes(0.3, 2, 1, 6)
CONFINED: Final = SiteTimes(2, 12, 3, 18)


class FailureDetector:
    """Monitors the connections of one node. Times are in seconds of the event loop's clock."""

    def __init__(self, parameters: TcpParameters) -> None:
        self._ping_s = parameters.keepAliveTime / 1000
        self._timeout_s = parameters.silence_ms / 1000

    def overdue_s(self, peer: Peer, has_leader: bool = True) -> float:
        """The silence from which a connected peer is reported as silent.

        A node without a leader cannot write, so it allows less. An idle link may be pinged only after one interval.
        """
        unasked_s = _times(peer).control_ping * self._timeout_s if peer.is_one_way else 0.0
        return max(unasked_s + (2 if has_leader else 1.5) * self._ping_s, SHORTEST_SILENCE_S)

    def check(self, peer: Peer, now: float, stalled_s: float) -> float:
        """Ping or close the peer's connections. Return the silence for which one was closed, or 0.

        `stalled_s` is the time that this process has lost since the last call. It does not count as silence.
        """
        links = peer.links()
        for link in links:
            link.last_heard = now if link.has_drained() else min(now, link.last_heard + stalled_s)
        limit_s = _times(peer).silence * self._timeout_s
        if peer.is_one_way and any(now - link.last_heard < limit_s for link in links):
            limit_s = _times(peer).lone_silence * self._timeout_s
        fatal = []
        for link in links:
            silent_s = now - link.last_heard
            if silent_s >= limit_s:
                link.abort()
                fatal.append(silent_s)
            elif self._needs_ping(peer, link.channel, silent_s, now - link.last_pinged):
                link.ping()
        return min(fatal, default=0.0)

    def _needs_ping(self, peer: Peer, channel: str, silent_s: float, unpinged_s: float) -> bool:
        if not peer.is_one_way:
            return silent_s >= self._ping_s / 2
        if channel == CONTROL:
            return silent_s >= _times(peer).control_ping * self._timeout_s
        return unpinged_s >= _times(peer).bulk_ping * self._timeout_s


def _times(peer: Peer) -> SiteTimes:
    return CONFINED if peer.is_quiet else TRUSTED
