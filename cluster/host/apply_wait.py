"""Implements ``synchronous_commit = all``: waits until all active nodes have applied a log position.

Each connected member receives the position and replies once it has applied it. A member that disconnects is no longer
awaited. A reconnection can lose a request or a reply, so pending requests are resent periodically. Request numbers
start at a random value, so a reply to an earlier incarnation matches none. The wait does not affect the log or the
outcome of the commit.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final, Protocol

from exdbsql.cluster.transport.frames import APPLIED, ASK_APPLIED
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ProtocolError

MANY: Final = 100_000
"""Questions of one node that may be open; a node that asks for more speaks out of protocol."""


class ApplyWaitHost(Protocol):
    """The node services that :class:`ApplyWait` uses."""

    def send_control(self, node_id: int, frame: Frame) -> bool:
        """Send over the control connection; False if the node is not connected."""

    def applied(self) -> int:
        """The log position up to which this node has applied."""


class ApplyWait:
    """One node's pending applied-index requests. Used only in the listener thread.

    `first` is drawn at random for each incarnation of a node: the number before that of its first question, below
    2**62. A node that `remembers` does not ask for a position that a peer has confirmed on its present connection.
    """

    def __init__(self, host: ApplyWaitHost, first: int, *, remembers: bool = False) -> None:
        self._remembers = remembers
        self._confirmed: dict[int, int] = {}
        self._host = host
        self._count = first
        self._waiting: dict[int, tuple[set[int], int, Callable[[object], None]]] = {}  # nodes asked, position, settle
        self._asked: dict[tuple[int, int], int] = {}  # (who asked, its number) -> position

    def wait(self, members: Iterable[int], settle: Callable[[object], None]) -> None:
        """`settle` is called with None when these other nodes have applied what this one has by now."""
        self._count += 1
        position = self._host.applied()
        members = [node_id for node_id in members if self._confirmed.get(node_id) != position]
        asked = {node_id for node_id in members if self._ask(node_id, self._count, position)}
        if asked:
            self._waiting[self._count] = (asked, position, settle)
        else:
            settle(None)

    def _ask(self, node_id: int, number: int, position: int) -> bool:
        return self._host.send_control(node_id, [ASK_APPLIED, number, position])

    def ask_again(self) -> None:
        """Resend all unanswered requests."""
        for number, (nodes, position, _) in list(self._waiting.items()):
            for node_id in list(nodes):
                self._ask(node_id, number, position)

    def received(self, sender: int, frame: list[Any]) -> None:
        """Handle a request or reply. Raises ProtocolError if it is malformed."""
        if not all(type(field) is int for field in frame[1:]) or len(frame) != (3 if frame[0] == ASK_APPLIED else 2):
            raise ProtocolError("malformed applied-index frame")
        if frame[0] == APPLIED:
            if self._remembers and frame[1] in self._waiting:
                self._confirmed[sender] = self._waiting[frame[1]][1]
            self._answered(sender, frame[1])
        elif len(self._asked) >= MANY:
            raise ProtocolError("too many pending applied-index requests")
        else:
            self._asked[sender, frame[1]] = frame[2]
            self.advance()

    def advance(self) -> None:
        """Answer the requests whose position has now been applied."""
        if not self._asked:
            return
        applied = self._host.applied()
        for (sender, number), position in list(self._asked.items()):
            if position <= applied:
                del self._asked[sender, number]
                self._host.send_control(sender, [APPLIED, number])

    def give_up(self, node_id: int) -> None:
        """Stop waiting for a node."""
        for number in list(self._waiting):
            self._answered(node_id, number)

    def peer_lost(self, node_id: int) -> None:
        """Forget a disconnected node."""
        self.give_up(node_id)
        self._confirmed.pop(node_id, None)
        for key in [key for key in self._asked if key[0] == node_id]:
            del self._asked[key]

    def _answered(self, node_id: int, number: int) -> None:
        if number not in self._waiting:
            return
        nodes, _, settle = self._waiting[number]
        nodes.discard(node_id)
        if not nodes:
            del self._waiting[number]
            settle(None)

    def close(self) -> None:
        """End all waits because this node is leaving. Their commits remain valid."""
        waiting, self._waiting = self._waiting, {}
        for _, _, settle in waiting.values():
            settle(None)
