"""Keeps the trusted sites close behind a stage, because their commits queue behind its parts (R17).

Only the leader can send a site the log before its next batch, and a site is linked only to the voters. The origin
therefore asks the leader which learners lag. Nothing here can change an outcome.
"""

from collections.abc import Callable
from time import monotonic, sleep
from typing import Any, Final, NamedTuple

from exdbsql.cluster.host.peer_calls import PeerService
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.schema.threads.preemption import blocking

LAG_S: Final = 2.0
"""The longest single wait for a member. A site that lags longer is not awaited for the rest of the stage."""

SITE_GRACE_S: Final = 0.5
"""In all, the origin waits for sites at most this long, plus the time that the stage takes otherwise."""

POLL_S: Final = 0.005

_LAGGING: Final = "lagging sites"


class _Question(NamedTuple):
    position: int
    asked_at: float
    answer: Call


class LagService:
    """A PeerService that names the learners that lag, and passes all other requests to `fallback`."""

    def __init__(self, node: Callable[[], Any], fallback: PeerService) -> None:
        self._node, self._fallback = node, fallback
        self._applied: dict[int, int] = {}
        self._asked: dict[int, _Question] = {}

    def answer(self, node_id: int, arguments: list[Any]) -> Any:
        """Return the other learners that may lack a position, and those of them that owe an answer for `LAG_S`."""
        match arguments:
            case [str(kind), int(position)] if kind == _LAGGING:
                status, (_, applied) = self._node().status(), self._node().place
                sites = sorted((status.awaited & status.learners) - {node_id, status.node_id})
                lagging = [site for site in sites if not self._has_applied(site, position, applied)]
                overdue = {site for site, one in self._asked.items() if monotonic() >= one.asked_at + LAG_S}
                return [lagging, [site for site in lagging if site in overdue]]
        return self._fallback.answer(node_id, arguments)

    def _has_applied(self, site: int, position: int, own_position: int) -> bool:
        """Each site has at most one open question, and only for a position that this node has applied."""
        if site in self._asked and self._asked[site].answer.wait(0):
            self._applied[site] = self._asked.pop(site).position
        if self._applied.get(site, 0) >= position:
            return True
        if site not in self._asked and own_position >= position:
            self._asked[site] = _Question(own_position, monotonic(), self._node().ask_applied(site))
        return False

    def peer_lost(self, node_id: int) -> None:
        """Forget the node's position."""
        self._applied.pop(node_id, None)
        self._asked.pop(node_id, None)
        self._fallback.peer_lost(node_id)


class SiteLag:
    """The origin's waits during one stage.

    Attributes:
        waited_s: the time of all waits.
    """

    def __init__(self, node: Any) -> None:
        self._node = node
        self._began = monotonic()
        self.waited_s = 0.0
        self._position: int | None = None
        self._request: Any = None
        self._leader = -1
        self._given_up: set[int] = set()

    @property
    def worked_s(self) -> float:
        """The time so far, without the waits."""
        return monotonic() - self._began - self.waited_s

    def wait(self) -> None:
        """Wait for the sites to apply the parts so far. If time runs out, the next call continues that wait."""
        status, now = self._node.status(), monotonic()
        has_sites = status.learners - status.confined - {status.node_id}
        if not has_sites or status.leader is None:
            return
        if self._position is None:
            _, self._position = self._node.place
        if status.leader != self._leader:
            self._leader, self._request = status.leader, None
        with blocking():
            self._poll(now + min(LAG_S, SITE_GRACE_S + self.worked_s - self.waited_s))
        self.waited_s += monotonic() - now

    def _poll(self, end: float) -> None:
        """Ask until the time `end`, until all sites that lag are given up, or until the leader cannot say."""
        while True:
            self._request = self._request or self._node.send_to_peer(self._leader, [_LAGGING, self._position])
            if not self._request.wait(max(0, end - monotonic())):
                return
            result, self._request = self._request.result, None
            lagging, overdue = ((), ()) if isinstance(result, Exception) else result
            self._given_up.update(overdue)
            if self._given_up.issuperset(lagging):
                self._position = None
                return
            if monotonic() + POLL_S > end:
                return
            sleep(POLL_S)
