"""Fetches from the other voters the commits that the cluster's slots need, and that this node's history lacks."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from exdbsql.cluster.host.peer_calls import PeerService
from exdbsql.cluster.threads.fibers import offload
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.history import copies
from exdbsql.engine.history.reader import Reader
from exdbsql.engine.txn.system.slots import needed_positions
from exdbsql.schema.errors import ClusterError, Error
from exdbsql.schema.threads.supervisor import Task

_REQUEST: Final = "history"
POLL_S: Final = 0.5
TIMEOUT_S: Final = 5.0


class HistoryCopies:
    """A PeerService for :mod:`exdbsql.engine.history.copies`, which passes other requests to `fallback`."""

    def __init__(self, engine: Engine, node: Callable[[], Any], fallback: PeerService) -> None:
        self._engine, self._node, self._fallback = engine, node, fallback
        self._task = Task("history-copies", self._poll, engine.supervisor)
        engine.history.on_start = self._task.start

    def answer(self, node_id: int, arguments: list[Any]) -> Any:
        """See PeerService."""
        if arguments[:1] != [_REQUEST]:
            return self._fallback.answer(node_id, arguments)
        return offload(partial(copies.answer, self._engine.history, self._engine.history.applied(), arguments[1:]))

    def peer_lost(self, node_id: int) -> None:
        """See PeerService."""
        self._fallback.peer_lost(node_id)

    def is_lost(self, after: int) -> bool:
        """Whether all other voters answer that they lack the commit after a stream position. The call waits for them."""
        request = ["find", str(self._engine.history.place.cluster), after]
        try:
            return all(self._ask(peer, request) is None for peer in self._voters())
        except Error:
            return False

    def close(self) -> None:
        """Stop the thread."""
        self._task.stop(TIMEOUT_S)

    def _voters(self) -> list[int]:
        members = sorted(self._node().quorum_report().members, key=lambda one: one.silent_s)
        return [one.node_id for one in members if one.qrank and not one.is_self]

    def _ask(self, peer: int, arguments: list[Any]) -> Any:
        request = self._node().send_to_peer(peer, [_REQUEST, *arguments])
        result = request.result if request.wait(TIMEOUT_S) else ClusterError(f"node {peer} does not answer")
        if isinstance(result, Error):
            raise result
        return result

    def _poll(self) -> float | None:
        history = self._engine.history
        with self._engine.commit_lock:
            history.review()
            needed = sorted(needed_positions(self._engine), reverse=True)
        for after in needed if history.place.cluster and history.is_live(history.place.run) else ():
            if (gap := Reader(history, after, cluster=history.place.cluster).first_gap()) is not None:
                return 0.0 if any(self._copy(peer, gap) for peer in self._voters()) else POLL_S
        return POLL_S if history.is_recording else None

    def _copy(self, peer: int, after: int) -> bool:
        try:
            return copies.copy_after(self._engine.history, after, partial(self._ask, peer))
        except Error, OSError:  # The next poll tries again.
            return False
