"""Thread-safe entry points for operator commands: forced recovery, and changes of the members or the leader."""

import logging
import math
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, cast

from exdbsql.cluster.host import membership_changes
from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.parameters import MAX_NODE_ID, check_int
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.threads.request_queue import Request
from exdbsql.cluster.threads.waits import CHECK_S, Wait
from exdbsql.cluster.transport.tls import verifies_peers
from exdbsql.schema.errors import ClusterError, CommitOutcomeUnknownError, Error, NoQuorumError

log = logging.getLogger("exdbsql.cluster")

LISTENER_S: Final = 5.0
"""For so much longer than for the decision itself, in s, is waited for the listener's word about it: a callback may hold it up."""

TRANSFER_S: Final = 10.0
REPEAT_S: Final = 1.0
"""A request to transfer the leadership is repeated at this interval, for at most `TRANSFER_S`."""


class OperatorCalls:
    """The operator commands of one node."""

    def __init__(self, listener: Listener) -> None:
        self._listener = listener

    def force_go_on(self) -> str:
        """Force recovery from this node's state when the other nodes are permanently lost (R8).

        The cluster gets a new id; nodes of the old one are refused until what they keep of it is removed (marker, and
        disk).

        Returns:
            A sentence that says what may be lost.

        Raises:
            ClusterError: there is a quorum, so nothing needs to be forced; the node is detached.
        """

        def force(request: Request) -> None:
            replica = self._listener.runtime.replica
            if replica.status().ready:
                why = "this node is ready, with a quorum and a leader, so there is nothing to recover from"
                request.settle(ClusterError(why, hint="SHOW QUORUM shows the rank totals."))
                return
            try:
                answer = replica.force_go_on()
                log.warning("ALTER CLUSTER FORCE RECOVERY: %s", answer)
                request.settle(answer)
            except Error as error:  # this node has left, or was told to
                request.settle(error)
            self._listener.runtime.ready_loop.schedule_run()

        result = self._listener.call("force_go_on()", force)
        if isinstance(result, Error):
            raise result
        return cast(str, result)

    def check_admission(self, node_id: int) -> None:
        """Raise an error if the node with this ID cannot be a confined site."""
        runtime = self._listener.runtime
        check_int("node id", node_id, 0, MAX_NODE_ID)
        members = runtime.replica.core.configuration.members or runtime.replica.config.members
        if node_id == runtime.node_id or any(one.rank for one in members if one.node_id == node_id):
            raise ClusterError(f"cannot admit site {node_id}: it is a voter or this node")
        assigned = runtime.replica.applier.agreements.node_ids.assigned.copy()
        is_known = runtime.admission_of(node_id) is not None or any(one.node_id == node_id for one in members)
        if not is_known and (addr := next((addr for addr, one in assigned.items() if one == node_id), None)):
            raise ClusterError(f"cannot admit site {node_id}: that ID is assigned to the node at {addr}")
        if not runtime.replica.config.durable or runtime.params.quorumCallback is not None:
            raise ClusterError(f"cannot admit site {node_id}: the cluster must be durable, and have no quorumCallback")
        if (tls := runtime.params.tcp.ssl_params) is None or not verifies_peers(tls):
            raise ClusterError(
                f"cannot admit site {node_id}: this node does not verify the certificates of its peers",
                hint="Set ca_file in the ssl_params of every node, and leave verify_mode unset.",
            )

    def remove_node(self, node_id: int, timeout: float | None = 10.0) -> None:
        """Remove a member that will not return, and wait until the change is committed.

        Raises:
            ClusterError: no such member; it is connected; it is this node; not decided within `timeout` seconds.
            NoQuorumError: there is no quorum to decide it.
        """

        def remove(replica: Replica) -> None:
            runtime = self._listener.runtime
            runtime.follow_admissions()
            if runtime.admission_of(node_id) is None or not membership_changes.is_off(replica, node_id):
                membership_changes.remove(replica, node_id)

        self._change_member(
            "remove_node()",
            node_id,
            remove,
            lambda r: membership_changes.is_off(r, node_id),
            timeout,
        )

    def set_rank(self, node_id: int, rank: int, timeout: float | None = 10.0) -> None:
        """Change a member's rank, and wait until the change is committed.

        Raises:
            InvalidParameterError: the rank is out of range.
            ClusterError: no such member; there would be no quorum with it; not decided within `timeout` seconds.
            NoQuorumError: there is no quorum to decide it.
        """
        self._change_member(
            "set_rank()",
            node_id,
            lambda r: membership_changes.change_rank(r, node_id, rank),
            lambda r: membership_changes.has_rank(r, node_id, rank),
            timeout,
        )

    def transfer_leadership(self, node_id: int, wait: Wait) -> None:
        """Make a voter the leader, and wait until this node follows it. A cancellation does not stop an election.

        Raises:
            ClusterError: the node cannot lead, or does not lead after `TRANSFER_S`.
            NoQuorumError: there is no quorum or no leader.
        """
        runtime, deadline = self._listener.runtime, time.monotonic() + TRANSFER_S

        check = partial(membership_changes.check_may_lead, node_id=node_id, at_once=True)

        def leads() -> bool:
            return runtime.status.leader == node_id and runtime.status.ready

        self._run("transfer_leadership()", check, wait)
        repeat_at = 0.0
        while (now := time.monotonic()) < deadline:
            if now >= repeat_at:
                repeat_at = now + REPEAT_S
                self._run("transfer_leadership()", lambda _: runtime.placement.announce(node_id), wait)
            if self._listener.wait_until(leads, CHECK_S) and leads():
                return
            self._listener.refuse_when_over()
            wait.check()
        raise ClusterError(
            f"node {node_id} did not become the leader within {TRANSFER_S:g} s",
            hint="The node may lag, have a slower disk than the others, or be unable to reach a quorum.",
            retryable=True,
        )

    def check_voters(self, node_ids: Sequence[int], wait: Wait) -> None:
        """Raise ClusterError unless all these nodes are voters."""
        for node_id in node_ids:
            self._run(
                "prefer_leaders()", partial(membership_changes.check_may_lead, node_id=node_id, at_once=False), wait
            )

    def prefer_leaders(self, node_ids: Sequence[int], wait: Wait) -> None:
        """Replace the preferred leaders, and wait until that is committed."""

        def propose(request: Request) -> None:
            runtime = self._listener.runtime
            runtime.placement.announce(None)
            runtime.ask(partial(runtime.replica.submit_preferred_leaders, node_ids), request.settle)

        result = self._listener.call("prefer_leaders()", propose, check=wait.check)
        if isinstance(result, CommitOutcomeUnknownError):
            raise NoQuorumError("the preference may not be stored: the quorum was lost, or the node stopped")
        if isinstance(result, Error):
            raise result

    def preferred_leaders(self) -> tuple[int, ...]:
        """The stored preference, the best node first."""
        return self._listener.runtime.replica.preferred_leaders

    def _run(self, call: str, action: Callable[[Replica], None], wait: Wait) -> None:
        """Run an action in the listener, and raise its error."""

        def run(request: Request) -> None:
            try:
                action(self._listener.runtime.replica)
            except Error as error:
                request.settle(error)
            request.settle(None)

        if isinstance(result := self._listener.call(call, run, check=wait.check), Error):
            raise result

    def _change_member(
        self,
        call: str,
        node_id: int,
        propose: Callable[[Replica], None],
        done: Callable[[Replica], bool],
        timeout: float | None,
    ) -> None:
        """What is not decided in time is taken back: nobody expects it any more, and it could undo what was decided
        since.
        """
        runtime = self._listener.runtime
        timeout_s = math.inf if timeout is None else timeout
        begun = time.monotonic()

        def begin(request: Request) -> None:
            def is_over() -> bool:
                if not done(runtime.replica) and time.monotonic() >= begun + timeout_s:
                    request.settle(membership_changes.give_up(runtime.replica, node_id, timeout_s))
                return request.done or done(runtime.replica)

            try:
                if time.monotonic() < begun + timeout_s:  # Otherwise the caller may already have its error.
                    propose(runtime.replica)
            except Error as error:
                request.settle(error)
            else:
                runtime.settle_when(is_over, request)

        result = self._listener.call(call, begin, None if timeout is None else timeout + LISTENER_S)
        if isinstance(result, Error):
            raise result
