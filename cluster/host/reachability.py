"""A leader that a member does not hear hands over to a node that all can hear.

Where the link between two of three nodes is cut, both are still connected with the third. If one of the two leads, the other has a quorum of connections
and no leader: it cannot commit, nor be elected, because the third follows the leader. Under the third, all can commit. So:

1. A node that could commit but for a leader tells the others whom it reaches.
2. Who is told so, and follows a leader, tells that leader whom it reaches itself.
3. A leader that is told of more members than answer it hands over to whoever reaches them.

Each hand-over leads to a node that reaches more members, so it ends. Where none reaches more than the leader, everything stays as it is:
the leader moves for links, not for nodes that are gone.
"""

import logging
import time
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.transport.frames import REACH
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ProtocolError

if TYPE_CHECKING:
    from exdbsql.cluster.host.runtime import Runtime

log = logging.getLogger("exdbsql.cluster")

PATIENCE_S: Final = 0.4
"""For how long a node has no leader before it says so, in s: an election takes less, and so does it to connect with all."""

INTERVAL_S: Final = 0.5
"""Between two words of one node, or two hand-overs, in s."""


class Reach:
    """One stay's part in it; all calls come from the listener's thread. Times are those of `time.monotonic`, in s."""

    def __init__(self, runtime: "Runtime") -> None:
        self._runtime = runtime
        self._patient_until = self._rest_until = 0.0

    def look(self, now: float) -> None:
        """Now and then: whether a leader is all that this node lacks."""
        status = self._runtime.status
        if status.leader is not None or not status.has_quorum:
            self._patient_until = now + PATIENCE_S
        elif now >= self._patient_until:
            self._tell(self._runtime.connected(), now)

    def _tell(self, to: list[int], now: float) -> None:
        if self._is_too_soon(now):
            return
        runtime = self._runtime
        reached = sorted({runtime.node_id, *runtime.connected()} - runtime.silences.keys())
        for node_id in to:
            runtime.send_control(node_id, [REACH, reached])

    def _is_too_soon(self, now: float) -> bool:
        if now < self._rest_until:
            return True
        self._rest_until = now + INTERVAL_S
        return False

    def received(self, node_id: int, frame: Frame) -> None:
        """Another node tells whom it reaches. Raises ProtocolError for garbage."""
        if len(frame) != 2 or type(frame[1]) is not list or any(type(one) is not int for one in frame[1]):
            raise ProtocolError("whom a node reaches is a list of node ids")
        leader, now = self._runtime.status.leader, time.monotonic()
        if leader == self._runtime.node_id:
            self._compare(node_id, frozenset(frame[1]), now)
        elif leader is not None:
            self._tell([leader], now)

    def _compare(self, node_id: int, reached: frozenset[int], now: float) -> None:
        """This node leads: hand over where the other one is a better place for that."""
        replica = self._runtime.replica
        voters = {member.node_id for member in self._runtime.status.members if member.rank}
        reached, answering = reached & self._runtime.members(), replica.answering()
        if node_id not in voters & answering or len(reached) <= len(answering) or self._is_too_soon(now):
            return
        missed = ", ".join(f"node {i}" for i in sorted(reached - answering))
        log.warning("%s cannot be reached from here, but from node %d: that is to lead", missed, node_id)
        replica.transfer_leadership(node_id)
