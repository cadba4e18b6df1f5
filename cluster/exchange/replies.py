"""Tracks replies to the origins of exchanges, and reports those that may have been lost.

The two ends of a broken connection notice the failure at different times. The origin may reconnect and start another
operation while this node still replies on the old connection. Only this node can detect that, so it notifies the origin
of each affected operation. The origin would otherwise wait indefinitely.
"""

from collections.abc import Iterable
from typing import Final, Protocol

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.transport.wire import Frame

MANY: Final = 1000
"""Operations of one origin that are remembered; the oldest is forgotten first."""


class ReplyHost(Protocol):
    """The node services that replies use; see ``host.ExchangeHost``."""

    def send_bulk(self, node_id: int, frame: Frame) -> bool: ...


class Replies:
    """Sends replies to origins and records the operations that they belong to."""

    def __init__(self, host: ReplyHost, turns: int) -> None:
        """`turns`: an operation that had no answer for so many calls of `look` is over for its origin too."""
        self._host = host
        self._timeout_checks = turns
        self._turn = 0
        self._given: dict[int, dict[str, int]] = {}  # origin -> operations that were answered -> when last
        self._lost: dict[int, dict[str, int]] = {}  # origin -> operations of which something may be lost -> since when
        self._untold: set[int] = set()  # origins that have not been told of all of these

    def send(self, origin: int, name: str, frame: Frame) -> bool:
        """Answer an origin. Return False if it is not connected."""
        given = self._given.setdefault(origin, {})
        given.pop(name, None)
        given[name] = self._turn
        if len(given) > MANY:
            del given[next(iter(given))]
        if not self._host.send_bulk(origin, frame):
            self._lose(origin, (name,))
            return False
        return True

    def doubt(self, origin: int, begun: Iterable[str]) -> None:
        """Frames to or from this node may be lost: those of `begun`, and of every operation that was answered."""
        self._lose(origin, (*self._given.pop(origin, {}), *begun))
        if origin in self._lost:  # what was told of former losses may be lost too
            self._untold.add(origin)
        self._tell()

    def _lose(self, origin: int, names: Iterable[str]) -> None:
        for name in names:
            lost = self._lost.setdefault(origin, {})
            lost.setdefault(name, self._turn)
            if len(lost) > MANY:
                del lost[next(iter(lost))]
            self._untold.add(origin)

    def look(self) -> None:
        """Send pending notifications and expire old records. Called periodically."""
        self._turn += 1
        self._tell()
        if self._turn % self._timeout_checks == 0:
            for remembered in (self._given, self._lost):
                self._forget(remembered)
            self._untold &= self._lost.keys()

    def _tell(self) -> None:
        """Over the connection of the operation itself: an answer that is given afterwards must not be there before."""
        for origin in list(self._untold):
            if all(self._host.send_bulk(origin, frames.frame(frames.LOST, name)) for name in self._lost[origin]):
                self._untold.discard(origin)

    def _forget(self, remembered: dict[int, dict[str, int]]) -> None:
        for origin, names in list(remembered.items()):
            remembered[origin] = {
                name: turn for name, turn in names.items() if self._turn - turn < 2 * self._timeout_checks
            }
            if not remembered[origin]:
                del remembered[origin]
