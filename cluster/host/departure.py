"""Orderly ways for a node to end its participation in the cluster.

- `stop` ends all nodes, once the log shows that all have requested it. Without a quorum, the agreement of the connected
  nodes is enough, since that cannot lose a commit.
- `close` ends only this node. A leader transfers leadership first.
- `leave` also removes this node, and its rank, from the member list.

All calls come from the listener thread. Attributes are replaced and never mutated, so other threads may read them.
"""

import logging
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.host import proposals
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.cluster.transport.frames import STOP
from exdbsql.schema.errors import ClusterError, Error

if TYPE_CHECKING:
    from exdbsql.cluster.host.runtime import Runtime

log = logging.getLogger("exdbsql.cluster")

HANDOVER_S: Final = 0.2
"""For how long a leader that goes stays to hand over, in s."""


class Departure:
    """The stop, close and leave state of one runtime.

    Attributes:
        detached: the incarnation has ended because the node left the cluster.
        seen_off: the node was taken off the member list.
        is_stopping: the application has called stop().
        also_stopping: other connected nodes that want to stop.
    """

    def __init__(self, runtime: "Runtime") -> None:
        self.detached = self.seen_off = self.is_stopping = False
        self.also_stopping: frozenset[int] = frozenset()
        self._runtime = runtime

    def stop(self, call: Call) -> None:
        """Start a cluster stop and reject new submissions.

        `call` stays pending until the end, unless it fails or the node is detached.
        """
        runtime = self._runtime
        runtime.proposals.ended_by = proposals.STOP
        runtime.locks.return_values()
        self.is_stopping = True
        for node_id in runtime.connected():
            self.tell(node_id)

        def refused(result: object) -> None:
            if self.detached:
                why = f"node {runtime.node_id} was detached before all active nodes had called stop()"
                call.settle(ClusterError(why, hint="Call stop() again to stop only this node."))
            elif isinstance(result, Error) and not runtime.ready_loop.ended:
                call.settle(result)

        runtime.ask(runtime.replica.submit_stop, refused)

    def tell(self, node_id: int) -> None:
        """Send this node's stop request, if any, to a newly connected node."""
        if self.is_stopping:
            self._runtime.send_control(node_id, [STOP])

    def hear(self, node_id: int) -> None:
        """Record another node's stop request."""
        self.also_stopping |= {node_id}
        self._runtime.locks.return_values(at_once=False)

    def forget(self, node_id: int) -> None:
        """Discard the stop request of a disconnected node."""
        self.also_stopping -= {node_id}

    def waits_for(self) -> str:
        """What a node that wants to stop waits for, in words; else ""."""
        if not self.is_stopping or self._runtime.ready_loop.ended:
            return ""
        others = sorted(
            self._runtime.status.present - self._runtime.status.confined - self.also_stopping - {self._runtime.node_id}
        )
        return (
            f"stop() to be called at all active nodes; not yet at: {', '.join(f'node {i}' for i in others) or 'none'}"
        )

    def wishes_of_others(self) -> tuple[str, ...]:
        """One sentence for each node that is waiting for this node to stop."""
        if self.is_stopping or self._runtime.ready_loop.ended:
            return ()
        what = "has called stop(), and waits until all active nodes have: ALTER CLUSTER STOP, or stop() in Python"
        return tuple(f"node {i} {what}" for i in sorted(self.also_stopping))

    def stop_without_quorum(self) -> None:
        """Stop if there is no quorum and all connected nodes have requested it. The marker is kept."""
        runtime = self._runtime
        trusted = runtime.replica.core.sites.trusted()
        if self.is_stopping and not runtime.replica.has_quorum() and self.also_stopping.issuperset(trusted):
            runtime.finish()

    def close(self) -> None:
        """Stop only this node, after transferring leadership and allowing pending messages to be sent."""
        runtime = self._runtime
        runtime.proposals.ended_by = proposals.CLOSE
        runtime.locks.return_values()
        if runtime.status.role != "leader" or len(runtime.status.present) < 2:
            runtime.finish()
            return
        runtime.replica.transfer_leadership()
        runtime.ready_loop.schedule_run()
        allowance_s = runtime.replica.core.round_trips.voters_allowance_ms() / 1000
        runtime.ready_loop.call_later(HANDOVER_S + allowance_s, runtime.finish)

    def leave(self, timeout_s: float) -> None:
        """Take this node off the member list; the incarnation ends once that is done, or cannot be within `timeout_s`."""
        runtime = self._runtime
        runtime.proposals.ended_by = proposals.DETACH
        runtime.locks.return_values()
        runtime.replica.leave()
        runtime.ready_loop.schedule_run()
        runtime.ready_loop.call_later(0 if runtime.params.confined else timeout_s, self.step_out)

    def taken_off(self) -> None:
        """This node is off the member list."""
        self.seen_off = True
        if not self._runtime.proposals.ended_by:
            self._runtime.proposals.ended_by = proposals.TAKEN_OFF
            what_next = "it joins anew" if self.was_unasked else "ALTER CLUSTER ATTACH brings it back"
            log.warning("node %d leaves: %s; %s", self._runtime.node_id, proposals.TAKEN_OFF, what_next)
        self.step_out()

    def step_out(self) -> None:
        """End the runtime. The node keeps its rows, and can attach again."""
        if not self._runtime.ready_loop.ended:
            self.detached = True
            self._runtime.finish()

    @property
    def was_unasked(self) -> bool:
        """Whether the runtime ended through a removal that it did not request: one found at startup, or one requested
        by the previous runtime and committed only now.
        """
        runtime = self._runtime
        return self.seen_off and not runtime.replica.is_leaving and (runtime.goes_on or not runtime.was_ready)
