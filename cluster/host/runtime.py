"""Connects the replica, the transport and the exchange coordinator for one incarnation of a node.

Commits go through ready_loop.py. This module handles the rest: startup, shutdown, timers and frames from peers. All of
it runs in the node's strand (cluster/threads/strand.py). `status`, `silences`, `failure` and `traffic` are replaced
and never mutated, so other threads may read them.
"""

import asyncio
import logging
import secrets
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final
from zlib import crc32

from exdbsql.cluster.core import ready as core_ready
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.health_states import CATCHING_UP, HEALTHY
from exdbsql.cluster.core.message_codec import from_wire
from exdbsql.cluster.core.node_ids import IdRequest
from exdbsql.cluster.core.phases import HALTED, RECOVERING, WAITING
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.features import MemberLevels
from exdbsql.cluster.host.admission import PeerAdmission
from exdbsql.cluster.host.apply_wait import ApplyWait
from exdbsql.cluster.host.current_reads import LEASE_MS, clock_s
from exdbsql.cluster.host.departure import Departure
from exdbsql.cluster.host.exchange_jobs import ExchangeJobs
from exdbsql.cluster.host.first_level import FirstLevel
from exdbsql.cluster.host.hosted_machine import HostedMachine
from exdbsql.cluster.host.id_requests import IdRequests
from exdbsql.cluster.host.leader_transfer import ContentionTransfer, ReachabilityTransfer
from exdbsql.cluster.host.lock_host import NodeLockHost
from exdbsql.cluster.host.member_progress import MemberProgress
from exdbsql.cluster.host.peer_calls import PeerCalls
from exdbsql.cluster.host.placement import Placement
from exdbsql.cluster.host.proposal_timeout import ProposalTimeout
from exdbsql.cluster.host.proposals import CLOSE, Proposals
from exdbsql.cluster.host.ready_loop import TICK_S, ReadyLoop
from exdbsql.cluster.host.starting_schema import SchemaAdmission
from exdbsql.cluster.host.wait_log import WaitLog
from exdbsql.cluster.host.work_watch import WorkWatch
from exdbsql.cluster.information import NodeInfo
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.parameters import ClusterParams, ClusterWindow
from exdbsql.cluster.replica.advice import Contact
from exdbsql.cluster.replica.disk import DiskWriter, LogDisk
from exdbsql.cluster.replica.file_spool import FileSpool
from exdbsql.cluster.replica.gate import FRAMES_TO_SITES
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.cluster.replica.replica import Replica, ReplicaConfig
from exdbsql.cluster.replica.reports import why_no_leader
from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.cluster.state_machine import DistributedTables, Origin
from exdbsql.cluster.threads import callbacks
from exdbsql.cluster.threads.event_loop import EventLoop
from exdbsql.cluster.threads.request_queue import Call, RequestQueue, WakeupQueue
from exdbsql.cluster.transport.discover import ask_who_is_there
from exdbsql.cluster.transport.exposure import exposure_warnings
from exdbsql.cluster.transport.frames import (
    APPLIED,
    ASK_APPLIED,
    CONSENSUS,
    EXCHANGE,
    GIL_CONTENTION,
    LOCKS,
    MAX_BULK,
    MEMBERS,
    PEER_CALL,
    PEER_REPLY,
    PROGRESS,
    REACH,
    STOP,
)
from exdbsql.cluster.transport.handshake import ANOTHER_CLUSTER
from exdbsql.cluster.transport.link import Traffic
from exdbsql.cluster.transport.mpi_job import this_job
from exdbsql.cluster.transport.mpi_network import MpiNetwork
from exdbsql.cluster.transport.tcp import TcpTransport
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import (
    ClusterError,
    ClusterStoppedError,
    DuplicateNodeIdError,
    Error,
    NoQuorumError,
    ProtocolError,
    SyncError,
)
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.sqlstate import DISK_FULL

log = logging.getLogger("exdbsql.cluster")

CONGESTED_BYTES: Final = 1 << 20
"""An exchange pauses while this much waits to be sent on its connection."""

BACKLOG_BYTES: Final = 1 << 30
"""The `ReplicaConfig.backlog_bytes` of a durable node, whose backlog is in files."""

SHORT_LOG_BYTES: Final = 24 << 20
"""The `ReplicaConfig.compact_bytes` of a node with little memory, and of a durable one, whose data may exceed it."""

INCARNATION_BITS: Final = 62
"""The size of the random number that identifies one start of a node."""

FIRST_COMMAND_S: Final = 3.0
"""Seconds after which a follower proposes the first command itself, because the leader may have none."""

STATUS_S: Final = 0.1
"""The status that others read is renewed at events, and at this interval."""


class Runtime:
    """One attachment of a node to its cluster. Any thread may create it; it runs in the listener thread.

    Attributes:
        status: the replica's last status.
        silences: the nodes that are connected and did not answer then, with for how long, in s.
        failure: why the runtime ended by itself, or None.
        was_ready: it has been a synchronised member of a quorum.
        goes_on: it goes on with a former incarnation, which the others had not seen off.
        check_cluster: raises an Error to refuse the cluster. It is called while the node recovers, until the local rows
            are replaced.
        left_cluster: the cluster that the node had left when this runtime began, or 0. `Attachment.begin_anew` sets it
            to 0 once the rows are saved.
        ready_loop: what carries commits.
        proposals: what this node has proposed, and who waits for it.
        levels: the feature levels that the nodes support.
        admission: who is let in, and what others say against this node while it waits.
        departure: how it ends when somebody wants it to.
        proposal_timeout: for how long proposals wait where nobody decides them.
        contention_transfer: hands the leadership over where this process is busy.
        reachability_transfer: hands it over where another node reaches more members.
        placement: hands it over to a requested, preferred or cheaper node.
    """

    def __init__(
        self,
        params: ClusterParams,
        machine: HostedMachine,
        store: DistributedTables,
        marker_file: MembershipFile,
        schema_text: str,
        on_change: Callable[[], None],
        weak_locks: WeakLocks,
        resumed: Runtime | None = None,
        debug: bool = False,
        disk: LogDisk | None = None,
        saved: core_ready.Saved | None = None,
        founds: bool | None = None,
    ) -> None:
        """`disk`: a durable node's; `saved`: what it holds; `founds`: see `ReplicaConfig`, None: unless its disk has
        the rows of one that it left.
        """
        self.params = params
        self.node_id = params.nodeId
        self.addr = params.nodes[params.nodeId].addr
        self.rank = params.nodes[params.nodeId].qrank
        self.incarnation: int = secrets.randbits(INCARNATION_BITS) | 1 if resumed is None else resumed.incarnation
        self.failure: Error | None = None
        self.was_ready = False
        self.goes_on = resumed is not None
        self.left_cluster = 0
        self.check_cluster: Callable[[], None] = lambda: None
        if resumed is None:
            config = replace(self._replica_config(marker_file.read(), debug), confinement=machine.confinement)
            left, is_durable = marker_file.read_left(), disk is not None
            if is_durable:
                config = replace(
                    config,
                    new_spool=partial(
                        FileSpool, marker_file.path.parent, lambda error: machine.on_storage_error(error)
                    ),
                    backlog_bytes=BACKLOG_BYTES,
                )
            if is_durable or machine.has_little_memory:
                config = replace(config, compact_bytes=SHORT_LOG_BYTES)
            if founds is None:
                # A new cluster would begin without the rows that the disk still has.
                founds = left is None or not is_durable
            founds = founds and machine.schema.refusal is None
            config = replace(config, durable=is_durable, saved=saved, founds=founds, left_marker=left)
            self.replica = Replica(config, machine)
            if left is not None:
                self.left_cluster = left.cluster
                self._look_for_former_cluster(left.members)
        else:
            self.replica = resumed.replica
            self.replica.come_back()
        self.status: ReplicaStatus = self.replica.status()
        self._logged_health: dict[int, str] = {}
        if self.status.divergence is not None:
            machine.diverged()
        self.silences: dict[int, float] = {}
        self._why_no_leader = ""
        self.proposals = Proposals(self.replica)
        self.coordinator = ExchangeCoordinator(self.node_id, secrets.randbits(63), store, self, self)
        self._exchange_jobs = ExchangeJobs(self.coordinator, machine)
        self.apply_wait = ApplyWait(self, secrets.randbits(62), remembers=params.hub_only)
        self.peer_calls = PeerCalls(self.send_control, self.send_bulk)
        bounds = params.window or ClusterWindow()
        self._disk_writer = None if disk is None else DiskWriter(disk, self.replica)
        self._disk_folder = None if disk is None else marker_file.path.parent
        self.ready_loop = ReadyLoop(
            self.node_id, self.replica, self.proposals, marker_file, self, bounds, self._disk_writer
        )
        self.window = self.ready_loop.window
        levels_file = None if disk is None else marker_file.path.with_name(f"node-{self.node_id}.levels.json")
        self.levels = MemberLevels(self.node_id, levels_file)
        self.progress = MemberProgress(self.node_id, self.send_control)
        schema = SchemaAdmission(machine.schema, schema_text, params)
        self.admission = PeerAdmission(
            self.replica, machine, schema, self.levels, self.progress.foreign, self.finish, on_change
        )
        self._first_level = FirstLevel(self.replica, self.levels, self.ask)
        self._id_requests = IdRequests(self.replica, self.ask)
        self._wait_log = WaitLog(f"node {self.node_id}") if params.founds_with_all else None
        self.departure = Departure(self)
        self.locks = NodeLockHost(self.ready_loop, weak_locks, self.levels, machine.sequences)
        self.ready_loop.flush_locks = self.locks.service.flush
        self.proposal_timeout = ProposalTimeout(self.ready_loop)
        self.contention_transfer = ContentionTransfer(self)
        self.reachability_transfer = ReachabilityTransfer(self)
        self.placement = Placement(self)
        self._machine = machine
        self._on_change = on_change
        self._transport: TcpTransport | None = None
        self._finished: asyncio.Event = asyncio.Event()
        self._ticks, self._status_at = 0, 0.0
        self._first_due: int | None = None
        self._is_proposing_first = False
        self._is_passing_over = False
        self._admissions: object = None
        self._connected_to: set[int] = set()
        self._there: dict[int, Member] = {}
        """The nodes that the application was told have come, in this incarnation: that those of the former one are gone, it knows."""

    def _replica_config(self, marker: core_ready.Marker | None, debug: bool) -> ReplicaConfig:
        members = tuple(Member(i, node.addr, node.qrank) for i, node in enumerate(self.params.nodes))
        callback = self.params.quorumCallback
        return ReplicaConfig(
            node_id=self.node_id,
            addr=self.addr,
            rank=self.rank,
            incarnation=self.incarnation,
            seed=secrets.randbits(63),
            members=members,
            marker=marker,
            lease_ms=LEASE_MS,
            leader_timeout_ms=self.params.election_timeout_ms,
            stall_ms=self.params.stall_timeout_ms,
            lazy=True,
            hub_only=self.params.hub_only,
            confined=self.params.confined,
            founds_with_all=self.params.founds_with_all,
            has_provisional_id=self.params.provisional_id and marker is None,
            debug=debug,
            quorum_callback=None if callback is None else partial(callbacks.decide, callback),
        )

    def _look_for_former_cluster(self, members: Iterable[Member]) -> None:
        """Ask after the cluster that this node has left where it was, too: the list of the configuration may be from
        before that grew.
        """
        core = self.replica.core
        if self.params.nwtype != "TCP":
            return
        for member in members:
            known = core.known.get(member.node_id)
            if member.addr and member.node_id != self.node_id and (known is None or not known.addr):
                core.learn_peer(member)

    # ---- life ----

    async def run(self, loop: EventLoop, request_queue: RequestQueue, wakeups: WakeupQueue) -> None:
        """Take part in the cluster until it stops, this node leaves, or `finish` is called.

        Raises:
            Error: why the node cannot take part.
        """
        params = self.params
        pool = max(1, MAX_BULK * params.conn_pool_factor // 100)
        ready_loop, strand = self.ready_loop, self._machine.strand
        ready_loop.request_queue, ready_loop.wakeups, ready_loop.strand = request_queue, wakeups, strand
        over_mpi = MpiNetwork(this_job(), params.clusterRecvBuf) if params.nwtype == "MPI" else None
        self._transport = TcpTransport(
            self.node_id,
            self.addr,
            params.tcp,
            self,
            self.admission,
            params.clusterSendBuf,
            params.clusterRecvBuf if over_mpi is None else 0,
            pool,
            strand,
            over_mpi,
            listen=params.listen,
            configured=[node.addr for node in params.nodes],
            secret=params.secret,
            fallback_secret=params.fallback_secret,
            secret_required=params.secret_required,
            hub_only=self.replica.config.hub_only,
            confined=params.confined,
            folder=self._disk_folder,
        )
        try:
            await self._transport.start()
        except ClusterError as error:
            raise await asyncio.to_thread(self._duplicate_or, error) from error
        for warning in exposure_warnings(params):
            log.warning("node %d: %s", self.node_id, warning)
        ready_loop.transport = self._transport
        work_watch = WorkWatch(ready_loop, self._disk_folder)
        try:
            self.follow_admissions()
            self.proposal_timeout.begin(loop.time())
            self.coordinator.take_up()
            loop.selector.on_alarm = request_queue.wake
            request_queue.attach(partial(loop.selector.post, partial(strand.run, ready_loop.work)))
            strand.run(self._tick)
            await self._finished.wait()
        finally:
            ready_loop.ended = True
            work_watch.close()
            await strand.finish(self._end_all_waits)
            await self._transport.close()
            await strand.finish(self._close_disk)
            await strand.finish(self._refresh)
        if self.failure is not None:
            raise self.failure

    def _end_all_waits(self) -> None:
        self.proposals.ended_by = self.proposals.ended_by or CLOSE
        self.ready_loop.request_queue.expecting = False
        self.window.flush()
        self.proposals.give_up_all("this node's cluster runtime stopped before the answer came", ClusterStoppedError)
        self.coordinator.close(leaves=self.departure.detached)
        self._exchange_jobs.close()
        self.apply_wait.close()
        self.ready_loop.reads.fail_all(ClusterStoppedError("this node's cluster runtime stopped during a read"))
        self.peer_calls.close()
        self.locks.close()

    def _close_disk(self) -> None:
        """A durable node that ends in good order leaves nothing for the others to tell it."""
        if self._disk_writer is not None and self.failure is None:
            try:
                self._machine.strand.offload(self._disk_writer.end)
            except Error as error:
                self.failure = error

    def _duplicate_or(self, error: ClusterError) -> ClusterError:
        """Who has our address: a node with our id is told as such."""
        try:
            there = ask_who_is_there(self.addr, 1000, self.params.tcp.ssl_params, self.params.secret)
        except Error:
            return error
        if there.node_id != self.node_id:
            return error
        message = f"node id {self.node_id} is taken by the node that runs at {self.addr}"
        return DuplicateNodeIdError(message, hint="Stop that process, or start this node with a free id and address.")

    def finish(self, failure: Error | None = None) -> None:
        """End `run` soon; with a failure, `run` raises it."""
        if failure is not None and self.failure is None and not self.ready_loop.ended:
            self.failure = failure
            if failure.sqlstate == DISK_FULL:  # the writer's own advice is for a commit
                failure.hint = "Free disk space and restart the node. It then catches up from the other nodes."
            elif isinstance(failure, DuplicateNodeIdError) and self.replica.config.has_provisional_id:
                failure.hint = "The ID was provisional. If this repeats, give all nodes the same list."
            log.error("node %d stops: %s", self.node_id, failure)
        self.ready_loop.ended = True
        self._finished.set()

    # ---- what application threads ask ----

    def ask(self, propose: Callable[[], int], settle: Callable[[object], None]) -> None:
        """Propose something to the replica; `settle` gets its outcome, or the error."""
        self.proposals.ask(propose, settle)
        self.ready_loop.schedule_run()

    def settle_when(self, condition: Callable[[], bool], call: Call) -> None:
        """Settle a call once a condition holds, which is asked with every tick, or this runtime ends."""
        if condition():
            call.settle(None)
        elif self._finished.is_set():
            call.settle(ClusterStoppedError("this node's cluster runtime stopped before the answer came"))
        else:
            self.ready_loop.schedule_run()
            self.ready_loop.call_later(TICK_S, self.settle_when, condition, call)

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        """A scatter's verdict, for the exchange coordinator."""
        if not self.replica.has_quorum():
            done(NoQuorumError(f"no quorum: {self.replica.quorum_report().text}"))
            return
        self.ask(lambda: self.replica.submit_verdict(operation, commit), done)

    def transaction_status(self, origin: Origin) -> str:
        """Return a transaction's outcome.

        For a withdrawn local proposal that is not in the log, propose another entry, which settles it.
        """
        replica = self.replica
        if replica.can_be_passed_over(origin) and not self._is_passing_over and replica.has_quorum():
            self._is_passing_over = True
            self.ask(replica.submit_read_mark, self._passed_over)
        return replica.transaction_status(origin)

    def _passed_over(self, result: object) -> None:
        del result
        self._is_passing_over = False

    # ---- the loop ----

    def _tick(self) -> None:
        if self.ready_loop.ended:
            return
        loop = asyncio.get_running_loop()
        self.ready_loop.strand.call_later(TICK_S, self._tick)
        self.follow_admissions()
        self.replica.core.health.storage = self._machine.storage_state()
        self.replica.core.repair.is_local = self._machine.repairs_itself()
        if self.ready_loop.strand.expects_long():
            self.replica.core.health.expect_pauses()
        self.replica.tick(int(clock_s() * 1000))
        self._ticks += 1
        self.ready_loop.wakeups.notify()
        if loop.time() >= self._status_at:
            self._status_at = loop.time() + STATUS_S
            self._refresh()
            self.ready_loop.measure_links()
            self.coordinator.settle_orphans()
            self._exchange_jobs.review()
            self.coordinator.peers.tick(self.connected(), self.status.sites)
            self.apply_wait.ask_again()
            self.progress.tick(
                loop.time(),
                self.status.commit,
                self.status.applied,
                self.members(),
                self.connected(),
                self.status.sites,
            )
            self.progress.follow_foreign(self.status, self.connected())
            self.locks.service.tick()
            self.departure.stop_without_quorum()
            self.admission.stop_without_schema()
            self.proposal_timeout.look(self.status.leader, loop.time(), self._why_no_leader)
            self.reachability_transfer.look(loop.time())
            self.placement.look(loop.time())
            if self._wait_log is not None:
                self._wait_log.look("" if self.status.has_quorum else self.status.waiting_for, loop.time())
        elif self.locks.awaits_incarnation:
            self.locks.follow()
        self.contention_transfer.look(loop.time())
        self.ready_loop.tend_disk()
        self.ready_loop.work()

    def take_events(self, events: Sequence[core_ready.Event]) -> None:
        for event in events:
            if isinstance(event, core_ready.VerdictReached):  # before anybody hears that the node is ready
                self.coordinator.verdict(event.operation, event.commit)
        self._refresh()
        for event in events:
            self._take_event(event)

    def before_marker(self) -> None:
        """Save the local rows, or refuse another cluster.

        Once the membership file names that cluster, a restarted node cannot tell that its rows came from elsewhere.
        """
        if not self._machine.holds_its_log:
            self._machine.strand.offload(self._machine.before_replacing, is_long=True)

    def _refresh(self) -> None:
        self.locks.follow()
        self.ready_loop.reads.look()
        if self._transport is not None:
            self.silences = self._transport.silences(self.replica.core.leader is not None)
            self.replica.contact = Contact(frozenset(self.silences), self._transport.half_connected())
        status = self.replica.status()
        if status.phase == RECOVERING and not self._machine.holds_its_log:
            try:
                self.check_cluster()
            except Error as error:
                self.finish(error)
                return
        if status.phase == WAITING and (refusal := self._machine.schema.refusal) is not None:
            status = replace(status, waiting_for=f"an existing cluster, because its start-up schema fails: {refusal}")
        if status.ready:
            try:
                awaited = self._first_level.awaited(status)
                # Each time, because a node that lagged may have got another's state since.
                command = None if awaited else self._machine.settle()
            except Error as error:
                self.finish(error)
                return
            self.admission.reasons.clear()
            if command is not None:
                awaited = self._propose_first(command, status)
            if awaited:
                status = replace(status, ready=False, waiting_for=awaited)
        if status.ready and not self.was_ready and self.coordinator.is_applying:
            status = replace(status, ready=False, waiting_for="the rows of an exchange to be applied")
        if status.ready:
            if not self.was_ready:
                self._compare_rank(status)
            self.was_ready = True
        self._why_no_leader = why_no_leader(status, self.silences)
        if self._why_no_leader and status.waiting_for and status.divergence is None:
            status = replace(status, waiting_for=f"{status.waiting_for}; {self._why_no_leader}")
        self._follow_health(status)
        self.status = status
        if status.divergence is not None:
            self._machine.diverged()
        self._on_change()

    def _follow_health(self, status: ReplicaStatus) -> None:
        for node_id, state in status.health.items():
            logged = self._logged_health.get(node_id, HEALTHY)
            is_expected = node_id == self.node_id or self.replica.core.health.detector.is_returning(node_id)
            is_routine = (logged, state) == (HEALTHY, CATCHING_UP) and is_expected  # as after each restart
            if state != logged and self.node_id in (node_id, status.leader) and not is_routine:
                self._logged_health[node_id] = state
                log.warning("node %d is %s", node_id, state)
        for node_id in status.lost:
            self.apply_wait.give_up(node_id)

    def _compare_rank(self, status: ReplicaStatus) -> None:
        """Whoever has changed the configuration and started the node again waits for the new rank in vain."""
        counted = next((member.rank for member in status.members if member.node_id == self.node_id), self.rank)
        if counted != self.rank:
            log.warning(
                "node %d has rank %d in the cluster, but rank %d in its configuration: use ALTER CLUSTER NODE %d "
                "RANK to change it",
                *(self.node_id, counted, self.rank, self.node_id),
            )

    def _propose_first(self, command: bytes, status: ReplicaStatus) -> str:
        """Propose the first command of a new cluster, and return what the node waits for.

        A follower waits for the leader's, as the command may be large.
        """
        leads = status.leader == self.node_id
        propose = partial(self.replica.submit, command)
        if self._first_due is None:
            self._first_due = self._ticks + int(FIRST_COMMAND_S / TICK_S)
        if (leads or self._ticks >= self._first_due) and not (self._is_proposing_first or self.ready_loop.ended):
            self._is_proposing_first = True
            self.ask(propose, self._first_settled)
        return "the seed rows to be committed"

    def _first_settled(self, result: object) -> None:
        log.debug("node %d: outcome of its first command: %s", self.node_id, result)
        self._is_proposing_first = False

    def _take_event(self, event: core_ready.Event) -> None:
        log.debug("node %d: %s", self.node_id, event)
        match event:
            case core_ready.MembersChanged():
                self._connect_to_peers()
            case core_ready.LeaderChanged() if self.replica.config.hub_only:
                self._connect_to_peers()
            case core_ready.PresenceChanged(member, present):
                if present:
                    self._there[member.node_id] = member
                    self._notify(0, member)
                elif self._there.pop(member.node_id, None) is not None:
                    self._notify(1, member)
            case core_ready.Founded() if self._machine.schema.refusal is not None:
                self.finish(self._machine.schema.refusal)
            case core_ready.QuorumChanged(has_quorum):
                self.proposal_timeout.quorum_changed(has_quorum)
            case core_ready.Refused(reason, text):
                self.finish(_refused(reason, text))
            case core_ready.Diverged(text) if self.replica.config.hub_only:  # it must go on collecting rows
                cause = "The hub may have started from an older copy of its directory"
                log.error("node %d leaves its cluster: %s. %s; see ALTER CLUSTER JOIN", self.node_id, text, cause)
                self.departure.step_out()
            case core_ready.Diverged(text):
                self.finish(
                    ClusterError(text, hint="This node keeps its data. Its log has diverged from the cluster's log.")
                )
            case core_ready.OutcomesDiffer(reason, remedy):
                log.error("node %d has diverged and stops serving: %s. %s", self.node_id, reason, remedy)
                if self.status.phase == HALTED:
                    self.departure.step_out()
            case core_ready.Blocked(reason):
                log.error("node %d stops serving until a sound leader repairs it: %s", self.node_id, reason)
            case core_ready.Repaired(index):
                log.warning("node %d is repaired from the snapshot of log position %d", self.node_id, index)
                for node_id in self.connected():  # their shipments may omit rows that this node has lost
                    self.coordinator.peer_lost(node_id)
            case core_ready.RepairPostponed(reason):
                log.error("node %d cannot repair itself yet: %s", self.node_id, reason)
            case core_ready.Stopped():
                self.finish()
            case core_ready.Left():
                self.departure.taken_off()

    def _notify(self, code: int, node: Member) -> None:
        callback = self.params.notifyCallback
        if callback is not None:
            callbacks.notify(callback, code, NodeInfo(node.node_id, node.addr, node.rank))

    def part_from_all(self) -> None:
        """Notify the application that all peers are disconnected, when the node detaches."""
        there, self._there = self._there, {}
        members = {member.node_id: member for member in self.status.members}  # some have another rank by now
        for node_id, member in sorted(there.items()):
            self._notify(1, members.get(node_id, member))

    def follow_admissions(self) -> None:
        """Act on a change of the admissions, or of the cluster that they must name."""
        admissions, core = self._machine.confinement.admissions(), self.replica.core
        if (admissions, core.cluster) != self._admissions and self._transport is not None:
            self._admissions, core.sites.confined = (admissions, core.cluster), frozenset(admissions)
            self._transport.review_keys()
            if self.node_id in admissions and not self.params.confined:
                log.warning("node %d has been admitted as a confined site: start it with confined = true", self.node_id)
            self._connect_to_peers()

    def _connect_to_peers(self) -> None:
        assert self._transport is not None
        peers = {i: member for i, member in self.replica.peers().items() if self.admission_of(i) is None}
        is_voter = (self.replica.core.configuration.member(self.node_id) or self.replica.core.me).rank > 0
        for node_id, member in peers.items():
            self._transport.connect_to(node_id, member.addr, may_be_site=is_voter and not member.rank)
        for node_id in self._connected_to - peers.keys():
            self._transport.forget(node_id)
        self._connected_to = set(peers)

    # ---- what the transport tells ----

    def peer_up(self, node_id: int, incarnation: int) -> None:
        """Handle a newly connected peer."""
        log.debug("node %d: node %d is connected", self.node_id, node_id)
        assert self._transport is not None
        self.follow_admissions()
        if self.levels.is_outdated(node_id):
            self.ready_loop.outdated_peers.add(node_id)
        self.replica.peer_connected(node_id, incarnation, self._transport.is_site(node_id))
        self.departure.tell(node_id)
        self.progress.peer_up(node_id)
        self.locks.service.peer_lost(node_id)  # it gets a new channel
        self.ready_loop.schedule_run()

    def peer_down(self, node_id: int) -> None:
        """Handle a disconnected peer."""
        log.debug("node %d: node %d is disconnected", self.node_id, node_id)
        self.ready_loop.outdated_peers.discard(node_id)
        self.departure.forget(node_id)
        self.contention_transfer.contention.forget(node_id)
        self.replica.peer_disconnected(node_id)
        self.coordinator.peer_lost(node_id)
        self.apply_wait.peer_lost(node_id)
        self.peer_calls.peer_lost(node_id)
        self.locks.service.peer_lost(node_id)
        self.ready_loop.schedule_run()

    def bulk_down(self, node_id: int) -> None:
        """Frames of an exchange, or replies, may be lost."""
        self.peer_calls.peer_lost(node_id)
        self.coordinator.peer_lost(node_id)

    def received(self, node_id: int, frame: Frame) -> None:
        """Handle a peer's frame. Raises ProtocolError if it is malformed."""
        if self.ready_loop.ended:
            return
        if node_id in self.replica.core.sites.confined:
            if (admitted := self.replica.gate.admit_frame(node_id, frame)) is None:
                return
            frame = admitted
        kind: int = frame[0]
        if kind == LOCKS:  # the lock host schedules a run if it uses the replica
            self.locks.receive(node_id, frame[1:])
            return
        self.ready_loop.schedule_run()
        if kind == CONSENSUS and len(frame) == 2:
            message = from_wire(frame[1])
            try:
                self.replica.step(node_id, message)
            except ProtocolError:
                raise
            except Exception as error:  # noqa: BLE001  it ends the node, and is told
                self.ready_loop.fail(error)
        elif kind == STOP:
            self.departure.hear(node_id)
        elif kind == GIL_CONTENTION:
            self.contention_transfer.received(node_id, frame)
        elif kind == REACH and len(frame) > 2:
            self.placement.received(node_id, frame)
        elif kind == REACH:
            self.reachability_transfer.received(node_id, frame)
        elif kind == EXCHANGE:
            self.coordinator.received(node_id, frame)
        elif kind == PROGRESS:
            self.progress.received(node_id, frame)
        elif kind in (PEER_CALL, PEER_REPLY):
            self.peer_calls.received(node_id, frame)
        elif kind in (ASK_APPLIED, APPLIED):
            self.ready_loop.tell_now()
            self.apply_wait.received(node_id, frame)
            if kind == ASK_APPLIED and node_id not in self.status.sites:  # That node may wait for the sites too.
                self._hasten(self.status.awaited & self.status.sites, frame[2])
        else:
            raise ProtocolError(f"unknown kind of frame {kind}")

    def members_frame(self) -> Frame:
        """The answer to a discovery."""
        status = self.replica.status()
        members: list[Any] = [list(member) for member in status.members]
        return [MEMBERS, self.node_id, status.cluster, members]

    def definitions(self) -> bytes | None:
        """The encoded definitions for a discovery, or None if they may be outdated."""
        return self._machine.definitions() if self.status.ready else None

    def node_id_for(self, request: IdRequest) -> int | str:
        """The ID of a node that starts without one, or the reason why there is none yet."""
        return self._id_requests.answer(request)

    # ---- what the exchange coordinator, and waiting for all nodes, need ----

    def send_control(self, node_id: int, frame: Frame) -> bool:
        """Send over the control connection."""
        if self.replica.core.sites.is_gated(node_id) and frame[0] not in FRAMES_TO_SITES:
            return False
        return self._transport is not None and self._transport.send(node_id, frame)

    def applied(self) -> int:
        """The log position up to which this node has applied."""
        return self.replica.core.applied

    def wait_applied_everywhere(self, settle: Callable[[object], None], among: Iterable[int] | None = None) -> None:
        """Call `settle` when the trusted members, or those `among` them, have applied what this node has by now."""
        core = self.replica.core
        awaited = core.configuration.ids().intersection(core.present, core.sites.trusted() if among is None else among)
        self.ready_loop.tell_now()
        self._hasten(awaited & core.sites.ids, core.applied)
        self.apply_wait.wait(sorted(awaited - core.health.lost()), settle)

    def _hasten(self, sites: Iterable[int], position: int) -> None:
        """If this node leads, send sites the log up to `position` before their next batch."""
        for site in sites:
            if self.replica.hasten(site, position):
                self.ready_loop.schedule_run()

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        """Send over a bulk connection.

        An operation always uses the same one, separate from snapshots if the pool allows.
        """
        transport = self._transport
        return transport is not None and transport.send(node_id, frame, _lane(transport, str(frame[2])))

    def is_congested(self, node_id: int, operation: str) -> bool:
        """Whether an exchange should pause sending."""
        transport = self._transport
        return transport is not None and transport.unsent_bytes(node_id, _lane(transport, operation)) > CONGESTED_BYTES

    def can_watch(self, node_id: int) -> bool:
        """See `IdleHost`."""
        sites = self.replica.core.sites.ids
        return node_id in sites or self.node_id in sites

    def data_version(self) -> object:
        """See `IdleHost`."""
        return self.applied(), self._machine.table_versions()

    def run_tasks(self) -> None:
        """Run the tasks of the exchange coordinator in the event loop."""
        self._exchange_jobs.wake()

    def connected(self) -> list[int]:
        """The other nodes that are connected."""
        return [] if self._transport is None else self._transport.up_peers()

    def members(self) -> frozenset[int]:
        """All members of the cluster."""
        return self.replica.core.configuration.ids()

    def admission_of(self, node_id: int) -> Admission | None:
        """The admission of a confined site, even a removed or suspended one, or None for a trusted node."""
        return self._machine.confinement.admissions().get(node_id)

    def neighbours(self) -> frozenset[int]:
        """The other members that this node is meant to be connected to, whether or not they are online."""
        return self.members() - self.replica.core.sites.unlinked() - {self.node_id}

    def waits_for(self) -> str:
        """What this node waits for before it is ready; "" where it is."""
        return self.status.waiting_for

    @property
    def traffic(self) -> Traffic:
        """Bytes sent and received."""
        return Traffic() if self._transport is None else self._transport.traffic


def _lane(transport: TcpTransport, operation: str) -> int:
    """The attempts of an exchange share a connection, so that each can resume the last."""
    return 1 + crc32(operation.rpartition(".")[2].encode()) % max(1, transport.pool - 1)


def _refused(reason: str, text: str) -> ClusterError:
    if reason == "duplicate":
        return DuplicateNodeIdError(text, hint="Start the node with a free node id.")
    if reason == "snapshot":
        return SyncError(text)
    return ClusterError(text, hint=ANOTHER_CLUSTER if reason == "cluster" else None)
