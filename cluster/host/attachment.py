"""Detaches a node from its cluster and attaches it again.

With a quorum, the node's removal is committed (`seen_off`). Its rank no longer counts, and it returns by an ordinary
join. Without a quorum, it remains an absent member and may hold the only copy of some entries. It then returns with its
term, vote and log, as after a partition, provided that its state machine has missed no entry of that log. Otherwise a
quorum has continued without it, and it returns through diskless recovery.

Replicated rows are kept until the cluster replaces them (cluster/replica/machine.py). Joining a different cluster
requires consent, because no other node may have these rows. An absent member must also name that cluster's ID.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from exdbsql.cluster.core.phases import HALTED
from exdbsql.cluster.host.incarnations import RuntimeFactory, usable
from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.host.runtime import Runtime
from exdbsql.cluster.parameters import ClusterParams, wrong
from exdbsql.cluster.replica.machine import CountedMachine
from exdbsql.cluster.threads.request_queue import Request
from exdbsql.cluster.threads.waits import Wait, wait_checking
from exdbsql.schema.errors import ClusterError, ClusterStoppedError, Error

_POLL_S = 0.1


def refuse_another_cluster(another: bool) -> None:
    """Raise ClusterError if the cluster is another one than the node left."""
    if another:
        raise ClusterError(
            "the responding cluster is not the one that this node left: joining it would replace the local rows",
            hint="This node may have the only copy of these rows. "
            "ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES saves them to a file first.",
        )


def _has_left_another(runtime: Runtime) -> bool:
    """Whether the membership file says that the node has left a cluster other than the one that answers."""
    return runtime.left_cluster not in (0, runtime.replica.core.cluster)


class Attachment:
    """Implements detach and attach. Callable from any thread except the listener."""

    def __init__(
        self, listener: Listener, machine: CountedMachine, runtimes: RuntimeFactory, first_state: Sequence[bytes]
    ) -> None:
        """`first_state`: a snapshot of what a log from its beginning is applied to."""
        self._listener = listener
        self._machine = machine
        self._runtimes = runtimes
        self._first_state = first_state
        self._left_cluster = 0
        listener.join_anew = self._join_anew

    def begin_anew(self, runtime: Runtime, before_replacing: Callable[[bool], None]) -> None:
        """Mark the local rows as belonging to no log, before a runtime joins a cluster.

        They are kept until a log replaces them. For `before_replacing`, see ``ClusterNode.attach``.
        """

        def save_or_refuse() -> None:
            before_replacing(another := _has_left_another(runtime))
            if another:  # Later calls must not save the rows again.
                runtime.left_cluster = 0

        self._machine.begin_anew(self._first_state, save_or_refuse)

    def _join_anew(self) -> Runtime:
        """Join as a new member, because the log says that the node was removed while it was down."""
        runtime = self._runtimes.begin(self._listener.note_change, founds=False)
        runtime.check_cluster = lambda: refuse_another_cluster(_has_left_another(runtime))
        self.begin_anew(runtime, refuse_another_cluster)
        return runtime

    def detach(self, timeout_s: float) -> None:
        """Leave the cluster. Wait for the removal to commit until the timeout, or not at all without a quorum."""
        listener = self._listener
        listener.refuse_when_over()
        if listener.is_detached or listener.detach_unheard():
            return
        listener.put(Request(lambda request: self._leave(timeout_s)))
        listener.wait_until(lambda: listener.is_detached, None)
        listener.refuse_when_over()

    def _leave(self, timeout_s: float) -> None:
        runtime = self._listener.runtime
        runtime.departure.leave(timeout_s if runtime.replica.has_quorum() else 0.0)

    def attach(
        self,
        params: ClusterParams | None,
        timeout: float | None,
        before_replacing: Callable[[bool], None],
        *,
        takes_another: bool = False,
        cluster_id: int = 0,
    ) -> None:
        """Begin a new incarnation; see ``ClusterNode.attach``.

        Raises:
            ClusterError: the node is attached.
            InvalidParameterError: another own address or rank, for a member that the others count as away.
        """
        if params is not None:
            params = usable(params)

        def attach(request: Request) -> None:
            runtimes = self._runtimes
            before, runtimes.params = runtimes.params, params or runtimes.params
            try:
                refuse_another_cluster(self._has_lost_commits() and not is_saved)  # The node may just have halted.
                save = (lambda another: None) if is_saved else before_replacing
                self._begin_incarnation(save, cluster_id, takes_another=takes_another)
            except Error as error:
                runtimes.params = before
                request.settle(error)
            else:
                request.settle(None)

        self._listener.wait_heard("attach()", timeout)
        if is_saved := self._has_lost_commits():
            before_replacing(True)  # Save or refuse now. Attaching erases the log, so a restart would not see the loss.
        result = self._listener.call("attach()", attach, detached_too=True)
        if isinstance(result, Error):
            raise result

    def _has_lost_commits(self) -> bool:
        """Whether the node is detached because its cluster has lost commits that the node has."""
        status = self._listener.runtime.status
        return self._listener.is_detached and status.phase == HALTED and status.divergence is None

    def wait_joined(self, is_over: Callable[[], bool], timeout: float | None, wait: Wait) -> None:
        """Wait until `is_over`, or until the node has had no leader for `timeout` seconds.

        The time for which the listener is busy does not count, because the status is then out of date.
        """

        def find_leader(request: Request) -> None:
            request.settle(self._listener.runtime.status.leader)

        alone_s, wait_for = 0.0, partial(self._listener.wait_until, is_over)
        while (timeout is None or alone_s < timeout) and not wait_checking(wait_for, _POLL_S, wait.check):
            with suppress(ClusterStoppedError):  # The caller reports why the node has stopped.
                leader = self._listener.call("attach()", find_leader, detached_too=True, check=wait.check)
                alone_s = 0.0 if isinstance(leader, int) else alone_s + _POLL_S

    def _begin_incarnation(
        self, before_replacing: Callable[[bool], None], cluster_id: int, *, takes_another: bool
    ) -> None:
        listener, former = self._listener, self._listener.runtime
        if not listener.is_detached:
            raise ClusterError(f"node {former.node_id} is attached already")
        if former.was_ready:
            self._left_cluster = former.status.cluster
        # After a refused attach, the local rows do not belong to the replica's log, so the replica cannot resume.
        goes_on = not former.departure.seen_off and former.replica.can_come_back and self._machine.holds_its_log
        founds = takes_another or (False if self._left_cluster else None)  # a new one would be refused once it is there
        if cluster_id not in (0, former.status.cluster):
            self._left_cluster, goes_on = self._left_cluster or former.status.cluster or former.left_cluster, False
            self._runtimes.abandon_cluster()
        if cluster_id or former.status.divergence is not None:
            founds = False  # an empty cluster is no repair
        runtime = self._runtimes.begin(listener.note_change, former if goes_on else None, founds=founds)
        if goes_on:
            if (runtime.addr, runtime.rank) != (former.addr, former.rank):
                raise wrong(
                    f"nodes[{former.node_id}]",
                    "this node detached without a quorum, so it must attach with the same address and rank",
                    f"{former.addr} and rank {former.rank}",
                )
            self._machine.go_on()
        else:
            if runtime.replica.config.durable:  # A durable node keeps the rows of its former cluster across a restart.
                self._left_cluster = self._left_cluster or runtime.left_cluster

            def is_another() -> bool:
                return self._left_cluster not in (0, runtime.replica.core.cluster)

            def check_cluster() -> None:
                if cluster_id not in (0, now := runtime.replica.core.cluster):
                    raise ClusterError(f"cluster {now:016x} has answered instead of {cluster_id:016x}")
                refuse_another_cluster(is_another() and not takes_another)

            def save_or_refuse() -> None:
                check_cluster()
                before_replacing(another := is_another())
                if another:  # Later calls must not save the rows again.
                    self._left_cluster = 0

            runtime.check_cluster = check_cluster
            self._machine.begin_anew(self._first_state, save_or_refuse)
        if runtime.params is former.params or runtime.params.window is None:
            runtime.window.bounds = former.window.bounds  # which may have been set meanwhile
        listener.enter(runtime)
