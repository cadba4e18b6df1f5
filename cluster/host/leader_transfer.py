"""A leader that its own process keeps waiting hands over: ``gil_contention.py`` says when and to whom, this hears, tells and does it."""

import logging
import time
from typing import TYPE_CHECKING

from exdbsql.cluster.host.gil_contention import Lateness
from exdbsql.cluster.transport.frames import LATENESS
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ProtocolError

if TYPE_CHECKING:
    from exdbsql.cluster.host.runtime import Runtime

log = logging.getLogger("exdbsql.cluster")


class Succession:
    """One stay's part in it; all calls come from the listener's thread.

    Attributes:
        lateness: what this node knows of its own, and of the others'.
    """

    def __init__(self, runtime: "Runtime") -> None:
        self.lateness = Lateness()
        self._runtime = runtime
        self._voyages = 0

    def look(self, now: float) -> None:
        """At each tick: measure, tell the others, and hand over where that is due. `now`: by `time.monotonic()`."""
        runtime = self._runtime
        voyages, self._voyages = self._voyages, runtime.pump.helm.voyages
        if voyages != self._voyages or not runtime.proposals.is_idle or not self.lateness.sample():
            return
        for node_id in runtime.connected():
            runtime.send_control(node_id, [LATENESS, self.lateness.percent])
        status = runtime.status
        if status.role != "leader" or not status.ready:
            return
        others = status.present - {runtime.node_id}
        voters = [(m.node_id, m.rank) for m in status.members if m.node_id in others and m.rank]
        successor = self.lateness.successor(voters, now)
        if successor is not None:
            log.info("node %d waits for its interpreter: node %d is to lead", runtime.node_id, successor)
            runtime.replica.transfer_leadership(successor)

    def received(self, node_id: int, frame: Frame) -> None:
        """Another node tells how late it is. Raises ProtocolError for garbage."""
        if len(frame) != 2 or type(frame[1]) is not int or not 0 <= frame[1] <= 100:
            raise ProtocolError("a share of late samples is a number from 0 to 100")
        self.lateness.hear(node_id, frame[1], time.monotonic())
