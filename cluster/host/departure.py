"""Orderly ways for a node to end its participation in the cluster.

- `stop` ends all nodes, once the log shows that all have requested it. Without a quorum, the agreement of the connected
  nodes is enough, since that cannot lose a commit.
- `close` ends only this node. A leader transfers leadership first.
- `drain` precedes `close` on a server. The voters hear of it, and choose other leaders (placement.py).
- `leave` also removes this node, and its rank, from the member list.

All calls come from the listener thread. Attributes are replaced and never mutated, so other threads may read them.
"""

import logging
from typing import TYPE_CHECKING, Any, Final

from exdbsql.cluster.core.configuration import named
from exdbsql.cluster.host import proposals
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.cluster.transport.frames import STOP
from exdbsql.schema.errors import ClusterError, Error, ProtocolError

if TYPE_CHECKING:
    from exdbsql.cluster.host.runtime import Runtime

log = logging.getLogger("exdbsql.cluster")

HANDOVER_S: Final = 0.2
"""For how long a leader that goes stays to hand over, in s."""

_DRAINING: Final = "draining"


class Departure:
    """The stop, close and leave state of one runtime.

    Attributes:
        detached: the incarnation has ended because the node left the cluster.
        seen_off: the node was taken off the member list.
        is_stopping: the application has called stop().
        lacked_quorum: it has stopped without a quorum.
        also_stopping: other connected nodes that want to stop.
        draining: this node and the connected voters if they drain, each with whether it still has clients.
    """

    def __init__(self, runtime: Runtime) -> None:
        self.detached = self.seen_off = self.is_stopping = self.lacked_quorum = False
        self.also_stopping: frozenset[int] = frozenset()
        self.draining: dict[int, bool] = {}
        self._runtime = runtime
        runtime.peer_calls.handlers[_DRAINING] = self._hear_draining

    def drain(self, has_clients: bool) -> None:
        """Note that this node drains, and tell the voters."""
        runtime = self._runtime
        self.draining = self.draining | {runtime.node_id: has_clients}
        for node_id in runtime.connected():
            self._tell_draining(node_id)

    def _tell_draining(self, node_id: int) -> None:
        runtime, rank = self._runtime, self._runtime.replica.core.configuration.rank
        me = runtime.node_id
        if me in self.draining and rank(me) and rank(node_id):
            runtime.peer_calls.call(node_id, [_DRAINING, me, self.draining[me]], lambda _: None)

    def _hear_draining(self, arguments: list[Any]) -> None:
        match arguments:
            case [int(node_id), bool(has_clients)] if node_id != self._runtime.node_id:
                self.draining = self.draining | {node_id: has_clients}
            case _:
                raise ProtocolError("a draining node must name itself and say whether it has clients")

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
        """Send this node's stop request or its drain, if any, to a newly connected node."""
        self._tell_draining(node_id)
        if self.is_stopping:
            self._runtime.send_control(node_id, [STOP])

    def hear(self, node_id: int) -> None:
        """Record another node's stop request."""
        self.also_stopping |= {node_id}
        self._runtime.locks.return_values(at_once=False)

    def forget(self, node_id: int) -> None:
        """Discard the stop request and the drain of a disconnected node."""
        self.draining = {one: has_clients for one, has_clients in self.draining.items() if one != node_id}
        self.also_stopping -= {node_id}

    def waits_for(self) -> str:
        """What a node that wants to stop waits for, in words; else ""."""
        if self._runtime.ready_loop.ended:
            return ""
        if not self.is_stopping:
            is_draining = self._runtime.status.ready and self._runtime.node_id in self.draining
            return "clients to finish" if is_draining else ""
        status = self._runtime.status
        others = status.present - status.confined - self.also_stopping - {self._runtime.node_id}
        return f"stop() to be called at all active nodes; not yet at: {named(others) or 'none'}"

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
            self.lacked_quorum = True
            runtime.finish()

    def close(self) -> None:
        """Stop only this node, after transferring leadership and allowing pending messages to be sent."""
        runtime = self._runtime
        runtime.proposals.ended_by = proposals.CLOSE
        runtime.locks.return_values()
        status = runtime.status
        is_handing_over = runtime.node_id in self.draining and status.leader is None and status.has_quorum
        if not (status.role == "leader" or is_handing_over) or len(status.present) < 2:
            runtime.finish()
            return
        runtime.placement.hand_over()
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
