"""Spares a site's link the periodic operations that would have the same result as the last time.

1. On such a link, WATCH precedes an operation. The peer notes the version of its data, and sends CHANGED once that differs.
2. An operation is *idle* if it has shipped nothing and had the same result as its last run, and if its peer has neither
   sent CHANGED nor lost its connection since it began. With the same vectors of its origin, it would repeat that result.
3. A schedule skips an idle exchange, and a sweep reuses an idle answer. A statement always asks, because a CHANGED may
   be on its way.
"""

from collections import Counter
from collections.abc import Hashable, Mapping
from typing import Any, Final, NamedTuple, Protocol

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.replies import ReplyHost
from exdbsql.cluster.state_machine import Vector

IDLE_TICKS: Final = 36_000
"""An idle operation is repeated after an hour nevertheless. That reveals faults of the peer that change no data."""

MAX_REQUESTS: Final = 100
"""The requests that are remembered for each peer. A filter that reads the time makes a new one for each run."""


class IdleHost(Protocol):
    """The node services that only a cluster with sites needs."""

    def can_watch(self, node_id: int) -> bool:
        """Whether this node or that one is a site."""

    def data_version(self) -> object:
        """A value that changes with the definitions, the vectors, and the rows of any table that a policy may read."""


class Run(NamedTuple):
    """An operation with one peer, as it began. `notices` counts those of the peer. `earlier` is the last result."""

    node_id: int
    request: Hashable
    vectors: Mapping[str, Vector]
    notices: int
    tick: int
    earlier: object


class IdleRuns:
    """Both sides of these rules, in the listener thread."""

    def __init__(self, sender: ReplyHost, host: IdleHost | None) -> None:
        self._sender, self._host = sender, host
        self._ticks = 0
        self._notices = Counter[int]()
        self._last_runs: dict[int, dict[Hashable, tuple[Run, object]]] = {}
        self._watchers: set[int] = set()
        self._watched_version: object = None

    # ---- on the origin ----

    def begin(self, name: str, node_id: int, request: Hashable, vectors: Mapping[str, Vector]) -> Run | None:
        """Call this before an operation's first frame. Return None if the operation cannot become idle."""
        if self._host is None or not self._host.can_watch(node_id):
            return None
        runs = self._last_runs.setdefault(node_id, {})
        _, earlier = runs.pop(request, (None, None))
        if len(runs) >= MAX_REQUESTS:
            del runs[next(iter(runs))]
        self._sender.send_bulk(node_id, frames.frame(frames.WATCH, name))
        return Run(node_id, request, vectors, self._notices[node_id], self._ticks, earlier)

    def keep(self, run: Run | None, result: object) -> None:
        """Record the result of an operation that has shipped nothing."""
        if run is not None:
            self._last_runs[run.node_id][run.request] = run, result

    def result(self, node_id: int, request: Hashable, vectors: Mapping[str, Vector]) -> Any:
        """The result of an idle operation, or None. Any thread may call."""
        run, result = self._last_runs.get(node_id, {}).get(request, (None, None))
        if run is None or run.notices != self._notices[node_id] or self._ticks >= run.tick + IDLE_TICKS:
            return None
        return result if (run.earlier, run.vectors) == (result, vectors) else None

    def changed(self, node_id: int) -> None:
        """Handle a CHANGED frame."""
        self._notices[node_id] += 1

    # ---- on its peer ----

    def watch(self, origin: int) -> None:
        """Handle a WATCH frame. With other watchers, the noted version is at most a tick old."""
        if not self._watchers:
            self._review()
        self._watchers.add(origin)

    def _review(self) -> None:
        if self._host is not None and (version := self._host.data_version()) != self._watched_version:
            self._watched_version = version
            for origin in sorted(self._watchers):
                self._notify(origin)

    def _notify(self, origin: int) -> None:
        self._watchers.remove(origin)
        self._sender.send_bulk(origin, frames.frame(frames.CHANGED, ""))

    # ---- on both ----

    def tick(self) -> None:
        """Called ten times a second."""
        self._ticks += 1
        if self._watchers:
            self._review()

    def peer_lost(self, node_id: int) -> None:
        """A notice may be lost. After a repair of this node, the peer is still connected."""
        self.changed(node_id)
        if node_id in self._watchers:
            self._notify(node_id)
