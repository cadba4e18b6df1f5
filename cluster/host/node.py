""":class:`ClusterNode`, the thread-safe interface between the database and the cluster.

One application thread calls `listen()` and becomes the listener (listener.py, runtime.py). Other threads use the
methods here, in exchange_calls.py and in operator_calls.py. A blocking call queues one request
(cluster/threads/request_queue.py) and sleeps on its own lock. Status calls read values that the listener replaces and
never mutates.

Callbacks run in the listener and may call only `info()` and `active_nodes()`. A blocking call would deadlock, so it
raises an error.

`stop()` ends all active nodes together; a durable cluster resumes when they restart. `close()` ends only this node.
"""

import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.core.health_states import DAMAGED, FULL, HEALTHY, STALLED
from exdbsql.cluster.core.ready import Saved
from exdbsql.cluster.core.round_trips import RoundTrips
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.host.attachment import Attachment, refuse_another_cluster
from exdbsql.cluster.host.barrier import BarrierCall
from exdbsql.cluster.host.current_reads import clock_s
from exdbsql.cluster.host.exchange_calls import ExchangeCalls
from exdbsql.cluster.host.hosted_machine import HostedMachine
from exdbsql.cluster.host.incarnations import RuntimeFactory, usable
from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.host.lock_calls import LockCalls
from exdbsql.cluster.host.member_progress import MemberProgress, Progress
from exdbsql.cluster.host.operator_calls import OperatorCalls
from exdbsql.cluster.host.peer_calls import PeerService
from exdbsql.cluster.host.proposal_timeout import GRACE_S
from exdbsql.cluster.host.proposals import TAKEN_OFF, leaving_error
from exdbsql.cluster.host.read_calls import ReadCalls
from exdbsql.cluster.host.runtime import Runtime
from exdbsql.cluster.host.starting_schema import StartingSchema
from exdbsql.cluster.host.tracing import TRACING
from exdbsql.cluster.information import ClusterInfo, ClusterState, MemberInfo, NodeInfo, QuorumReport
from exdbsql.cluster.parameters import ClusterParams, ClusterWindow, ModeMask, wrong
from exdbsql.cluster.replica.disk import LogDisk
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.cluster.replica.reports import (
    confined_error,
    divergence_error,
    members_of,
    no_quorum_error,
    read_transaction_id,
    report_of,
    state_of,
)
from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.cluster.state_machine import DistributedTables, SequenceState, StateMachine
from exdbsql.cluster.threads.fibers import Fibers
from exdbsql.cluster.threads.request_queue import Call, Request, Submission
from exdbsql.cluster.threads.waits import Wait, wait_checking
from exdbsql.cluster.transport.wire import FRAME_LIMIT
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import (
    ClusterError,
    ClusterStoppedError,
    CommitOutcomeUnknownError,
    Error,
    NoQuorumError,
    NotSupportedError,
    OperationalError,
)
from exdbsql.schema.threads.jobs import Scheduler
from exdbsql.schema.threads.supervisor import PROCESS, Supervisor

COMMAND_LIMIT: Final = FRAME_LIMIT // 4
"""Bytes of the largest command: it must fit into a frame, with what goes around it."""

_RAISED: Final = (ClusterError, CommitOutcomeUnknownError)
"""Results that are errors of the cluster itself."""


def too_large(size_bytes: int) -> OperationalError:
    """The error for a commit that exceeds `COMMAND_LIMIT`."""
    return OperationalError(
        f"a transaction of {size_bytes} bytes is larger than the limit of {COMMAND_LIMIT}",
        sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED,
        hint="Commit in smaller parts.",
    )


class ClusterNode:
    """One node of a cluster.

    Args:
        params: how it takes part.
        state_machine: the replicated part of the database.
        exchange_store: its DISTRIBUTED tables.
        state_dir: folder for the marker (R8).
        debug: check after every turn what must hold; where it does not, the node stops.
        disk: where a durable node keeps its part of the log. What it holds is applied to `state_machine`, which is as
            it was when the log began, before this returns. All nodes of a cluster have one, or none.
        synchronised: called in the listener's thread whenever the node looks at its status and is a synchronised member
            of a quorum, the first time before `wait_ready` returns. An Error that it raises ends the node.
        diverged: called when the replicated state must not be served until the next call of `synchronised`.
        definitions: encodes the current definitions for a node of another cluster that wants to join.
        schema: what is known about the start-up schema.
        confinement: the rules for confined sites.
        has_little_memory: whether the log must stay short.
        first_command: gives a command that must be applied before the node is ready, or None once it has been. Several
            nodes may propose theirs, so the state machine must reject all but the first.
        restored: the state from a backup with which an in-memory node starts.
        peer_service: answers `send_to_peer` of other nodes.
        sequences: the sequences of `state_machine`, whose values this node gives out in order while it leads.

    Attributes:
        node_id: its id.
        exchange: scatter and gather.
        locks: the cluster-wide locks.
        reads: current reads.
        operator: what an operator may tell the cluster.

    Raises:
        InvalidParameterError: a parameter does not fit this process: TLS material, the rank in an MPI job; or the
            dictionary is too long.
        NotSupportedError: ``nwtype="MPI"`` where there is no MPI; says what to install.
        ClusterError: the marker in `state_dir` cannot be used.
        OperationalError: the disk refuses.
    """

    def __init__(
        self,
        params: ClusterParams,
        state_machine: StateMachine,
        exchange_store: DistributedTables,
        *,
        state_dir: Path | str,
        debug: bool = False,
        disk: LogDisk | None = None,
        synchronised: Callable[[], object] = lambda: None,
        diverged: Callable[[], None] = lambda: None,
        definitions: Callable[[], bytes] = bytes,
        schema: StartingSchema | None = None,
        confinement: Confinement | None = None,
        has_little_memory: bool = False,
        first_command: Callable[[], bytes | None] | None = None,
        restored: Saved | None = None,
        peer_service: PeerService | None = None,
        sequences: SequenceState | None = None,
    ) -> None:
        params = usable(params)
        self.node_id = params.nodeId
        self._machine = HostedMachine(params.nodeId, state_machine, synchronised, first_command, sequences)
        self._machine.diverged, self._machine.definitions = diverged, definitions
        self._machine.schema = schema or StartingSchema()
        self._machine.confinement = confinement or Confinement()
        self._machine.has_little_memory = has_little_memory
        self._runtimes = RuntimeFactory(
            params,
            self._machine,
            exchange_store,
            MembershipFile(state_dir, params.nodeId),
            disk,
            debug=debug,
            restored=restored,
            peer_service=peer_service,
        )
        first_state = list(self._machine.snapshot())
        detached = bool(params.mode_mask & ModeMask.START_DETACHED)
        self._listener = Listener(self.node_id, self._runtimes.begin, detached)
        self._machine.strand = self._listener.strand
        self._machine.committed = self._machine.rolled_back = 0  # what the disk held was counted in former lives
        self._attachment = Attachment(self._listener, self._machine, self._runtimes, first_state)
        self.exchange = ExchangeCalls(self._listener, self.wait_applied_everywhere)
        self.locks = LockCalls(self._listener, self.require_quorum, self._runtimes.weak_locks)
        self.reads = ReadCalls(self._listener)
        self.operator = OperatorCalls(self._listener)
        self._trace_if_told()

    def _trace_if_told(self) -> None:
        is_told = bool(self._runtimes.params.mode_mask & ModeMask.DEBUG_OUTPUT)
        TRACING.ask(self, wanted=is_told and not self._listener.is_over)

    @property
    def _runtime(self) -> Runtime:
        return self._listener.runtime

    @property
    def params(self) -> ClusterParams:
        """The parameters with which the node attaches."""
        return self._runtimes.params

    def begin_anew(self, before_replacing: Callable[[bool], None]) -> None:
        """Before `listen()`, mark the local rows as belonging to no log, because the node was detached when it stopped.

        They are kept until the cluster replaces them. For `before_replacing`, see :meth:`attach`.
        """
        self._attachment.begin_anew(self._runtime, before_replacing)

    def await_repair(self, index: int, error: Error) -> None:
        """Before `listen()`, require a snapshot at or after `index` (R20). Raises `error` if no member can send one."""
        replica = self._runtime.replica
        if not replica.core.repair.is_possible():
            raise error
        replica.applier.block(max(index, replica.core.commit, 1), error.message)

    # ---- the listener ----

    def listen(self) -> None:
        """The node's main loop, in the calling thread, until the cluster stops or the node is closed.

        Raises:
            ClusterError: the node runs already, or did; its port is in use.
            DuplicateNodeIdError: another process has this node's id.
            SyncError: this node's dictionary differs from the cluster's; says what differs.
        """
        try:
            self._listener.listen()
        finally:
            self._trace_if_told()

    def await_listener(self) -> None:
        """Wait until the listener has opened its port. Raises ClusterError if it ends first."""
        self._listener.call("waiting for the listener", lambda call: call.settle(None), detached_too=True)

    async def listen_beside(
        self, clients: Fibers, is_brief: Callable[[bytes], bool], is_locked: Callable[[], bool]
    ) -> None:
        """Like `listen`, in the running :class:`EventLoop`, whose fibers `clients` serve SQL clients.

        `is_brief` and `is_locked` tell which commands the loop may apply itself (:class:`HostedMachine`).
        """
        self._machine.is_brief, self._machine.is_locked = is_brief, is_locked
        try:
            await self._listener.listen_beside(clients)
        finally:
            self._trace_if_told()

    def watch_long_work(
        self, expects_long: Callable[[], bool], is_locked: Callable[[], bool], supervisor: Supervisor = PROCESS
    ) -> None:
        """Keep sending heartbeats while the state machine works, also if the loop serves no clients.

        Args:
            expects_long: tells whether a command, or another holder of the state machine's lock, may take long.
            is_locked: tells whether that lock is held.
            supervisor: starts the threads for that work.
        """
        self._machine.strand.supervisor = supervisor
        self._machine.strand.expects_long, self._machine.is_locked = expects_long, is_locked

    def use_scheduler(self, scheduler: Scheduler) -> None:
        """Run the exchanges as jobs of the state machine's scheduler."""
        self._machine.strand.scheduler = scheduler

    def watch_storage(
        self,
        storage_state: Callable[[], str],
        repairs_itself: Callable[[], bool],
        on_error: Callable[[OSError], object] = bool,
    ) -> None:
        """Let the node's health and repair follow these functions of :class:`HostedMachine`."""
        self._machine.storage_state, self._machine.repairs_itself = storage_state, repairs_itself
        self._machine.on_storage_error = on_error

    def watch_tables(self, versions: Callable[[], object]) -> None:
        """Set `HostedMachine.table_versions`."""
        self._machine.table_versions = versions

    @property
    def is_listening(self) -> bool:
        """Whether `listen()` runs."""
        return self._listener.is_listening

    @property
    def is_caller(self) -> bool:
        """Whether the caller is the node's own work in its event loop. A client's fiber is not."""
        return self._listener.is_current_thread

    def descriptors(self) -> list[int]:
        """The node's open sockets and polling descriptors."""
        return self._listener.descriptors()

    @property
    def is_detached(self) -> bool:
        """Whether this node has left its cluster and may be written to locally."""
        return self._listener.is_detached

    def refuse_in_callback(self, call: str) -> None:
        """Raise ClusterError if the caller is a callback; `call` names what it wanted."""
        self._listener.refuse_in_callback(call)

    def refuse_when_over(self) -> None:
        """Raise ClusterStoppedError if `listen()` has returned."""
        self._listener.refuse_when_over()

    def refuse_if_confined(self, what: str) -> None:
        """Raise 42501 if this node is a confined site, whose hub would ignore the request."""
        if self._runtimes.params.confined:
            raise confined_error(self.node_id, what)

    # ---- the replicated log ----

    def submit(
        self,
        command: bytes,
        timeout: float | None = None,
        *,
        unheard: Callable[[object], object] | None = None,
        locks: Any = None,
    ) -> object:
        """Put one command into the replicated log and wait until this node has applied it.

        Args:
            command: for the state machine.
            timeout: seconds, or None: as long as there is a quorum (and a moment longer).
            unheard: called with the result, an error as a value, where the caller was interrupted while it waited; in
                some thread or other, and possibly twice.
            locks: the locks that the commit releases.

        Returns:
            What `StateMachine.apply` returned on this node; an error of the database as a value.

        Raises:
            NoQuorumError: it is surely not in the log, and never will be.
            CommitOutcomeUnknownError: it may be; carries the transaction's id.
            ClusterStoppedError: the runtime has stopped; not in the log.
            OperationalError: the command is too large, or too many are waiting.
        """
        self._listener.refuse_in_callback("commit")
        if len(command) > COMMAND_LIMIT:
            raise too_large(len(command))
        submission = Submission(command, self._listener.wakeups, locks)
        try:
            self._listener.put(submission)
            if not submission.wait(timeout):
                self._give_up(submission, f"no answer within {timeout} s")
                submission.wait()
        except BaseException:
            if unheard is not None:
                submission.abandon(unheard)
            raise
        finally:
            submission.leave()
        result = submission.result
        if result is not None and isinstance(result, _RAISED):  # errors of the database come back as values
            raise result
        return result

    def _give_up(self, submission: Submission, why: str) -> None:
        self._listener.put(Request(lambda request: self._runtime.proposals.give_up(submission, why)))

    def ask(self, command: bytes) -> object:
        """Like `submit`, for a caller in the middle of a statement.

        No other thread's wakeup depends on it. Errors are returned, not raised.

        Raises:
            ClusterError: the caller is a callback.
        """
        self.refuse_in_callback("a statement that needs the log")
        submission = self.send_ahead(command)
        submission.wait()
        return submission.result

    def send_ahead(self, command: bytes) -> Submission:
        """Put one command into the replicated log without waiting: the caller may wait for what this returns."""
        submission = Submission(command)
        if len(command) > COMMAND_LIMIT:
            submission.settle(
                OperationalError(
                    f"a part of {len(command)} bytes is larger than {COMMAND_LIMIT}",
                    sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED,
                )
            )
        else:
            self._listener.put(submission)
        return submission

    def transaction_status(self, transaction_id: str) -> str:
        """What became of a transaction: "committed", "void" or "unknown" (not seen here yet, or too long ago).

        Raises:
            ClusterError: the id is none of ours; the node is detached, and cannot know.
        """
        origin = read_transaction_id(transaction_id)

        def look(request: Request) -> None:
            request.settle(self._runtime.transaction_status(origin))

        status = self._listener.call("transaction_status()", look)
        if isinstance(status, Error):
            raise status
        return cast(str, status)

    @property
    def place(self) -> tuple[int, int]:
        """This node's incarnation, and up to where it has applied the log."""
        runtime = self._runtime
        return runtime.incarnation, runtime.applied()

    def require_quorum(self) -> None:
        """Return if this node may write to replicated tables now. Cheap.

        Raises:
            NoQuorumError: it may not; says the sum.
            ClusterStoppedError: the runtime has stopped.
        """
        if not self._listener.runtime.status.has_quorum or self._listener.is_over:
            self._listener.refuse_when_over()
            if self._runtime.proposals.ended_by:
                raise leaving_error(self._runtime.proposals.ended_by)
            raise no_quorum_error(self.quorum_report())
        self.refuse_if_left_behind()

    @property
    def is_left_behind(self) -> bool:
        """Whether the other nodes have continued without this one for several seconds."""
        return self._listener.runtime.replica.core.health.is_left_behind

    def refuse_if_left_behind(self) -> None:
        """Raise NoQuorumError if this node has been sick for so long that its clients should turn to the others."""
        if self.is_left_behind and (state := self.health()) != HEALTHY:
            raise NoQuorumError(
                f"node {self.node_id} is {state}, and the other nodes continue without it",
                hint="Connect to another node, and run the transaction again.",
            )

    def is_hung(self) -> bool:
        """Whether this node has been stalled for so long that its clients should turn to the others."""
        return self.is_left_behind and self.health() == STALLED

    def can_commit(self) -> bool:
        """Whether the node has a quorum and is not cut off. Silent members still count towards the quorum."""
        runtime = self._listener.runtime
        return runtime.status.has_quorum and not (self._listener.is_over or runtime.ready_loop.reads.is_cut_off)

    def read_mark(self, timeout: float | None = None) -> None:
        """Wait until this node has applied everything that was committed anywhere when this was called.

        Raises:
            NoQuorumError: that cannot be known now.
        """

        def confirm(request: Request) -> None:
            self._runtime.ready_loop.reads.confirm(request.settle)

        self._ask("a linearizable read", confirm, timeout)

    def wait_applied_everywhere(
        self, timeout: float | None = None, among: Iterable[int] | None = None, check: Callable[[], None] | None = None
    ) -> None:
        """Wait until the active nodes, or those `among` them, have applied what this node has by now or are lost.

        `check` is called at short intervals, and may raise an error.
        """

        def wait(request: Request) -> None:
            self._runtime.wait_applied_everywhere(request.settle, among)

        self._listener.call("a commit on all nodes", wait, timeout, check=check)

    def ask_applied(self, node_id: int) -> Request:
        """Like `wait_applied_everywhere` for one node, but return the request without waiting."""
        request = Request(lambda own: self._runtime.wait_applied_everywhere(own.settle, (node_id,)))
        self._listener.put(request)
        return request

    def send_to_peer(self, node_id: int, arguments: list[object]) -> Request:
        """Send a request to the service of a node, without waiting. The result may be an error."""

        def send(request: Request) -> None:
            if node_id == self.node_id and (service := self._runtime.peer_calls.service) is not None:
                request.settle(service.answer(node_id, arguments))
            elif self._runtime.replica.core.sites.is_gated(node_id):
                request.settle(
                    ClusterError(f"node {self.node_id if self.params.confined else node_id} is a confined site")
                )
            else:
                self._runtime.peer_calls.call(node_id, arguments, request.settle)

        request = Request(send)
        self._listener.put(request)
        return request

    def settle_in_listener(self, call: Call, result: object) -> None:
        """Settle the call that a PeerService has returned, from any thread."""
        self._listener.put(Request(lambda _: call.settle(result)))

    @property
    def feature_level(self) -> int:
        """The feature level that the applied log has activated."""
        return self._listener.runtime.replica.feature_level

    def upgrade(
        self,
        *,
        skips_absent_sites: bool = False,
        would_lose_rows: bool = False,
        check: Callable[[], None] = lambda: None,
    ) -> list[int]:
        """Activate this version's feature level unless it is active. Return the sites that were skipped.

        `check` is called last, and can still refuse.

        Raises:
            NotSupportedError: a member is not known to support the level, or a skipped site `would_lose_rows`.
            NoQuorumError: the activation cannot be committed.
        """
        runtime = self._runtime
        if runtime.replica.feature_level == SUPPORTED_LEVEL:
            return []
        self.refuse_if_confined("activate a feature level")
        self.require_quorum()
        if skips_absent_sites and self.params.hub_only:
            raise ClusterError("a site cannot tell which other sites are absent", hint="Run the statement on a voter.")
        status = runtime.status
        absent_sites = status.learners - status.present
        skipped = runtime.levels.check_upgrade(runtime.members(), absent_sites, skips_them=skips_absent_sites)
        if skipped and would_lose_rows:
            raise NotSupportedError(
                f"site {skipped[0]} cannot be skipped, because its DISTRIBUTED rows are only in memory",
                detail="It could no longer ship them, and would lose them at the restart for its upgrade.",
                hint="Let the site connect and ship its rows, and upgrade it. To give its rows up, remove the node.",
            )
        check()

        def propose(request: Request) -> None:
            self._runtime.ask(partial(self._runtime.replica.submit_feature_level, SUPPORTED_LEVEL), request.settle)

        self._ask("ALTER CLUSTER UPGRADE", propose, None)
        return skipped

    # ---- waiting for each other ----

    def wait_ready(self, timeout: float | None = None, wait: Wait | None = None) -> None:
        """Wait until this node is a synchronised member of a quorum. `wait` cancels this call.

        Raises:
            NoQuorumError: not within `timeout` seconds; says what it waits for.
            Error: why the node cannot take part (what `listen()` raised).
        """
        self.refuse_in_callback("wait_ready()")
        listener = self._listener
        wait_checking(partial(listener.wait_until, self._has_stopped_joining), timeout, (wait or Wait()).check)
        if self._runtime.failure is not None:
            raise self._runtime.failure
        listener.refuse_when_over()
        if (diverged := divergence_error(self.status())) is not None:
            raise diverged
        if listener.is_detached:
            raise listener.detached_error(runs_again=True)  # whoever waits knows of an attach that is about to begin
        status = self._runtime.status
        if not status.ready:
            reasons = "\n".join(list(self._runtime.admission.reasons.values()))
            waits_for = status.waiting_for if listener.is_listening else "listen() to be called"
            raise NoQuorumError(f"node {self.node_id} is not ready: it waits for {waits_for}", detail=reasons or None)

    def _has_stopped_joining(self) -> bool:
        return self._listener.is_detached or (status := self.status()).ready or status.divergence is not None

    def barrier(self, timeout: float | None = None, wait: Wait | None = None) -> None:
        """Return after all nodes have entered.

        A call that fails was not there: the log says whether all had met before it gave up (then it returns like the
        others') or not (then they go on waiting for this node's next call). Where the log cannot say so within a
        moment, because there is no quorum, the node leaves as soon as there is one again; until then it may still be
        counted.

        Args:
            timeout: seconds to wait.
            wait: cancels this call, from another thread.

        Raises:
            ClusterError: not all within `timeout` seconds.
            NoQuorumError: the quorum was lost.
        """
        self.refuse_if_confined("enter a barrier")
        stay = BarrierCall(self._listener)
        try:
            self._ask("barrier()", stay.enter, timeout, (wait or Wait()).check)
        except BaseException:  # an interrupt too
            if not self._leave(stay):
                raise

    def _leave(self, stay: BarrierCall) -> bool:
        """Give up a barrier. Whether all had met before; False also where that is not known within a moment."""
        if self._listener.is_current_thread or not self._listener.is_listening:
            return False
        request = Request(stay.leave)
        self._listener.put(request)
        return request.wait(GRACE_S) and request.result is True

    def _ask(
        self,
        call: str,
        action: Callable[[Request], None],
        timeout: float | None,
        check: Callable[[], None] | None = None,
    ) -> None:
        result = self._listener.call(call, action, timeout, check=check)
        if isinstance(result, CommitOutcomeUnknownError):
            ended_by = self._runtime.proposals.ended_by
            if ended_by:
                raise ClusterStoppedError(f"{call} was abandoned: {ended_by}")
            raise NoQuorumError(f"{call} was abandoned: the quorum was lost, or the node stopped")
        if isinstance(result, Error):
            raise result

    def stop(self, timeout: float | None = None, wait: Wait | None = None) -> None:
        """End the cluster runtime together with all active nodes; returns after all have called it.

        Args:
            timeout: seconds to wait.
            wait: cancels this call, from another thread; not what it has begun.

        Raises:
            ClusterError: not all have within `timeout` seconds. This node goes on waiting, and takes no more commits.
                Or nobody has called `listen()`.
            OperationalError: the call was cancelled (57014). If it had begun, the node goes on waiting likewise.
        """
        self.refuse_in_callback("stop()")
        self.refuse_if_confined("stop the cluster")
        listener = self._listener
        if listener.is_over:
            return
        listener.wait_heard("stop()", timeout)
        wait = wait or Wait()
        wait.check()
        listener.put(request := Request(self._stop, detached_too=True))
        try:
            wait_checking(partial(listener.wait_until, lambda: request.done), timeout, wait.check)
        except OperationalError as reason:
            if not listener.is_over:  # The end of the runtime also ends the sessions of a server.
                raise self._stops_all_the_same(reason) from None
        if listener.is_over:
            return
        if request.done and isinstance(request.result, Error):
            raise request.result
        raise ClusterError(f"not all active nodes have called stop() within {timeout} s", retryable=True)

    def _stops_all_the_same(self, reason: Error) -> Error:
        return OperationalError(
            f"stop() was cancelled, but node {self.node_id} is still shutting down: it takes no more commits, "
            "and ends when all active nodes have called stop()",
            sqlstate=sqlstate.QUERY_CANCELED,
            detail=reason.message,
            hint="SHOW CLUSTER lists the nodes that have not called stop(). To use this node again, restart its "
            "process.",
        )

    def _stop(self, request: Request) -> None:
        if self.is_detached:
            self._listener.go_on()
        else:
            self._runtime.departure.stop(request)

    def detach(self, timeout: float = 2.0) -> None:
        """Leave the cluster without waiting for the others; the database is free for local reads and writes.

        The node's rank leaves the sum, where the cluster has a quorum to write that down within `timeout` seconds.
        """
        self.refuse_in_callback("detach()")
        self._attachment.detach(timeout)

    def attach(
        self,
        params: ClusterParams | None = None,
        timeout: float | None = None,
        before_replacing: Callable[[bool], None] = refuse_another_cluster,
        *,
        takes_another: bool = False,
        cluster_id: int = 0,
        wait: Wait | None = None,
    ) -> None:
        """Join the cluster again and wait until this node is synchronised; its replicated tables become the cluster's.

        Args:
            params: with what to join, by default as before; the node id stays.
            timeout: seconds to wait for a leader. Receiving the rows has no time limit.
            before_replacing: called before the local rows are replaced, possibly several times and in any thread. The
                argument tells whether the rows must be saved, because the cluster is another one or has lost commits.
                An Error that it raises is raised by this call, and the node is detached as before.
            takes_another: accept another cluster, or found one with others that wait. Otherwise it is refused.
            cluster_id: join only this cluster, and give up a membership of any other.
            wait: cancels this call, but not the joining.

        Raises:
            InvalidParameterError: `params` are for another node id.
            NoQuorumError: no leader within `timeout`; the node goes on trying.
        """
        if params is not None and params.nodeId != self.node_id:
            raise wrong("nodeId", f"{params.nodeId} is not the id of this node, {self.node_id}")
        former = self._runtimes.params
        self._attachment.attach(params, timeout, before_replacing, takes_another=takes_another, cluster_id=cluster_id)
        self._trace_if_told()
        try:
            self._attachment.wait_joined(self._has_stopped_joining, timeout, wait or Wait())
            self.wait_ready(0)
        except Error as error:
            if self.is_detached:  # it was refused with these, so they are not those "as before" of the next call
                self._runtimes.params = former
                self._trace_if_told()
            elif not (error.hint or self._listener.is_over):
                error.hint = "The node keeps trying to join. SHOW CLUSTER reports its progress."
            raise

    def close(self, timeout: float | None = 5.0) -> None:
        """End this node alone: hand over leadership if it has it, close its connections, return from `listen()`."""
        self.refuse_in_callback("close()")
        if not self._listener.close_unheard():
            self._runtime.ready_loop.shortage_wait.closing.set()
            self._listener.put(Request(self._close, detached_too=True))
            self._listener.wait_until(lambda: False, timeout)
        self._trace_if_told()

    def _close(self, request: Request) -> None:
        if self.is_detached:
            self._listener.go_on()
        else:
            self._runtime.departure.close()
        request.settle(None)

    # ---- what can be asked, from anywhere ----

    def status(self) -> ReplicaStatus:
        """The replica's last status."""
        return self._runtime.status

    def health(self) -> str:
        """This node's state of health (R19). It is up to date even while the node is stalled."""
        runtime = self._listener.runtime
        if runtime.ready_loop.ended or runtime.ready_loop.transport is None:
            return self._machine.storage_state()
        health = runtime.replica.core.health
        return STALLED if health.is_stalled(int(clock_s() * 1000)) else health.state_of(self.node_id)

    def drain(self, has_clients: bool) -> bool:
        """Give up the leadership before a stop. Call it repeatedly; it does not wait.

        Returns:
            Whether another draining voter still has clients.
        """
        draining = self._runtime.departure.draining
        if self._listener.is_listening and draining.get(self.node_id) is not has_clients:
            self._listener.put(Request(lambda request: self._runtime.departure.drain(has_clients)))
        return any(is_busy for node_id, is_busy in draining.items() if node_id != self.node_id)

    @property
    def draining_voters(self) -> Collection[int]:
        """The connected voters that are about to stop."""
        return self._runtime.departure.draining.keys()

    @property
    def has_failed(self) -> bool:
        """Whether an error has ended the listener."""
        return self._listener.is_over and self._runtime.failure is not None

    @property
    def was_stopped(self) -> bool:
        """Whether `stop` was called."""
        return self._runtime.departure.is_stopping

    @property
    def is_draining(self) -> bool:
        """Whether the node waits for its clients before a stop. It still commits."""
        return self.node_id in self._runtime.departure.draining and not self._runtime.departure.is_stopping

    def wants_clients(self) -> bool:
        """Whether new clients should come here. A full or damaged node takes them if no voter is healthy."""
        if (state := self.health()) not in (FULL, DAMAGED):
            return state == HEALTHY
        if self._runtime.replica.core.health.is_excluded(self.node_id):  # it gets no locks
            return False
        status = self.status()
        return not any(member.rank and status.health.get(member.node_id) == HEALTHY for member in status.members)

    def info(self) -> ClusterInfo:
        """Counters. May be called from callbacks."""
        traffic = self._runtime.traffic
        return ClusterInfo(
            node_id=self.node_id,
            n_active_nodes=len(self.active_nodes()),
            rtrans_commit=self._machine.committed,
            rtrans_rback=self._machine.rolled_back,
            bytes_sent=traffic.sent,
            bytes_recv=traffic.received,
        )

    def active_nodes(self) -> list[NodeInfo]:
        """The members that are connected, this node included, in order of id. May be called from callbacks."""
        if self._listener.is_over or self.is_detached:
            own = self._runtimes.params.nodes[self.node_id]
            return [NodeInfo(self.node_id, own.addr, own.qrank)] if self.is_detached else []
        return [NodeInfo(m.node_id, m.addr, m.qrank) for m in self.members() if m.state == "active"]

    def members(self) -> list[MemberInfo]:
        """All members as this node sees them, in order of id."""
        return members_of(self._runtime.status, self._runtime.silences)

    @property
    def member_progress(self) -> MemberProgress:
        """What the members report to each other."""
        return self._runtime.progress

    @property
    def round_trips(self) -> RoundTrips:
        """The round trips to the other nodes."""
        return self._runtime.replica.core.round_trips

    def certificates(self) -> tuple[bytes, tuple[bytes, ...]]:
        """The chain and the authorities of the cluster port. They are empty without TLS, and before `listen()`."""
        transport = self._runtime.ready_loop.transport
        return (b"", ()) if transport is None else transport.certificates()

    def progress_of(self, node_id: int) -> Progress:
        """A member's version and lag. A node that has left its cluster knows no lag."""
        progress = self._runtime.progress.known.get(node_id, Progress())
        return Progress(progress.version) if self._listener.is_over or self.is_detached else progress

    def quorum_report(self) -> QuorumReport:
        """Whether this node may write, and the sum behind it."""
        runtime, for_ms = self._runtime, int((time.monotonic() - self._listener.since) * 1000)
        report = report_of(runtime.status, for_ms, self._configured(), runtime.connected(), runtime.silences)
        why = self._why_no_part()
        if self.is_detached:  # it has no connections: who is offline, and who is not, it cannot see
            members = tuple(replace(m, state="unknown") if m.state == "offline" else m for m in report.members)
            report = replace(report, members=members)
        return replace(report, has_quorum=False, is_unanswered=False, reason=why) if why else report

    def _why_no_part(self) -> str:
        """Why this node has no part in a quorum, whatever the sum is; "" where it has."""
        if (diverged := divergence_error(self.status())) is not None:
            return diverged.message
        if self.is_detached and self._runtime.proposals.ended_by == TAKEN_OFF:
            return f"this node takes no more commits: {TAKEN_OFF}; ALTER CLUSTER ATTACH brings it back"
        if self._listener.is_over:
            stays = "; it was detached, and its changes are not replicated" if self.is_detached else ""
            return f"the cluster runtime of this node has stopped{stays}"
        if self.is_detached:
            return "this node is detached: its changes are not replicated; call attach() to rejoin the cluster"
        ended_by = self._runtime.proposals.ended_by
        return f"this node takes no more commits: {ended_by}" if ended_by else ""

    def _configured(self) -> list[Member]:
        params = self._runtimes.params
        members = [Member(node_id, node.addr, node.qrank) for node_id, node in enumerate(params.nodes)]
        return [one for one in members if one.rank or one.node_id == self.node_id or not params.hub_only]

    def cluster_state(self) -> ClusterState:
        """What this node is doing in its cluster."""
        listener, runtime = self._listener, self._runtime
        reasons = list(runtime.admission.reasons.values())  # in one step, as tuple() is not: the listener changes them
        departure = runtime.departure
        return state_of(
            listener.state,
            listener.state_since,
            runtime.status,
            (*reasons, *departure.wishes_of_others()),
            listener.held_up_by,
            departure.waits_for(),
            runtime.replica.missing_in_barrier(),
        )

    @property
    def window(self) -> ClusterWindow:
        """The window's bounds. Setting them flushes the window and applies from the next transaction."""
        self.refuse_in_callback("window")
        return self._runtime.window.bounds

    @window.setter
    def window(self, bounds: ClusterWindow) -> None:
        if not isinstance(bounds, ClusterWindow):
            raise wrong("window", f"expected a ClusterWindow, got {type(bounds).__name__} {bounds!r}")
        self.refuse_in_callback("window")
        self._runtime.window.bounds = bounds
        if self._listener.is_listening:  # those whose commits were gathered would wait for the former bounds
            self._listener.put(Request(lambda request: self._runtime.window.flush()))
