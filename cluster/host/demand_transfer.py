"""Transfers leadership to the node whose clients make nearly all requests for locks and sequence values.

Such a request is a round trip from a follower, and a function call on the leader. A transfer pauses commits and current
reads until the read leases have ended. The leader therefore waits until the round trips have cost about as much.

Only a served node transfers, because the threads of an embedding application would delay a leader. All members must
answer and support the present lock protocol, so that they keep their locks.
"""

import logging
from collections import Counter
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.host.leader_transfer import has_long_work

if TYPE_CHECKING:
    from exdbsql.cluster.host.runtime import Runtime

log = logging.getLogger("exdbsql.cluster")

REQUESTS: Final = 1000
WINDOW_S: Final = 5.0
SHARE: Final = 0.9
"""A node dominates if it makes this share of `REQUESTS` requests that arrive within `WINDOW_S`."""

REST_S: Final = 10.0
"""The least time between two transfers by one node. It doubles while the leadership keeps coming back."""


class Demand:
    """Decides from the lock server's counts which node should lead."""

    def __init__(self) -> None:
        self._window_ends = self._rest_ends = 0.0
        self._rest_s = REST_S

    def dominant(self, requests: Counter[int], now: float) -> int | None:
        """The node that dominates the requests, or None. It clears the counts at the end of a window."""
        total, found = requests.total(), None
        if total >= REQUESTS:
            node_id, count = requests.most_common(1)[0]
            found = node_id if count >= SHARE * total and now >= self._rest_ends else None
        if total >= REQUESTS or now >= self._window_ends:
            requests.clear()
            self._window_ends = now + WINDOW_S
        return found

    def rest(self, now: float) -> None:
        """Record a transfer."""
        is_recent = self._rest_ends and now < self._rest_ends + 2 * self._rest_s
        self._rest_s = 2 * self._rest_s if is_recent else REST_S
        self._rest_ends = now + self._rest_s


def follow_demand(runtime: "Runtime", demand: Demand, now: float) -> None:
    """Transfer leadership if that is due. Call it about ten times a second."""
    server, status = runtime.locks.service.server, runtime.status
    if server is None or runtime.ready_loop.strand.fibers is None or not status.ready or has_long_work(runtime):
        return
    node_id, members = demand.dominant(server.requests, now), runtime.members()
    if node_id is None or node_id == runtime.node_id or not runtime.replica.core.configuration.rank(node_id):
        return
    if (
        runtime.replica.answering() >= members - status.sites - status.confined
        and runtime.replica.core.health.judge.is_fit(node_id)
    ):
        log.info("node %d transfers leadership to node %d, which requests most locks", runtime.node_id, node_id)
        demand.rest(now)
        runtime.locks.return_values()
        runtime.replica.transfer_leadership(node_id)
