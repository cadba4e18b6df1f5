"""The Ready loop: passes commands to the replica and carries out the replica's output.

It runs in the node's strand (cluster/threads/strand.py), after the event loop has read all ready sockets:

1. `work` submits all queued commands, directly or through the group-commit window, and carries out the requests.
2. It processes each `Ready` in field order: marker, disk, messages, outcomes, events. The commands of a turn share
   one sync and one batch of messages.
3. Each outcome wakes its thread or fiber.
4. The lock service sends its messages after each `Ready`, so a grant does not wait for a later save.

A round of messages costs about the same for one command as for a hundred, so commands are batched. The clients of a
served node share a round if they commit in the same turn. For threads, a node has one round in flight, or two if rounds
are slow (:data:`SLOW_S`). If network latency dominates, each commit starts its own round. When a round ends, its threads
are woken in turn (`WakeupQueue`). The next round starts when the last of them is awake, so their next commits share it.
The loop waits at most :data:`GATHER_S` for each of these threads, and for no others.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from exdbsql.cluster.core import ready as core_ready
from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.core.message_codec import to_wire
from exdbsql.cluster.core.messages import Message
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.host.apply_wait import ApplyWait
from exdbsql.cluster.host.current_reads import CurrentReads, clock_s
from exdbsql.cluster.host.proposals import Proposals
from exdbsql.cluster.host.shortage_wait import ShortageWait
from exdbsql.cluster.parameters import ClusterWindow
from exdbsql.cluster.replica.disk import DiskWriter
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.threads.request_queue import Request, RequestQueue, Submission, WakeupQueue
from exdbsql.cluster.threads.strand import Strand
from exdbsql.cluster.transport.channels import ChannelSelector
from exdbsql.cluster.transport.frames import CONSENSUS
from exdbsql.cluster.transport.tcp import TcpTransport
from exdbsql.schema.errors import Error, InternalError

log = logging.getLogger("exdbsql.cluster")

TICK_S: Final = 0.02
"""The interval between the replica's ticks."""

ROUNDS: Final = 2
"""The most groups of submissions in flight. Further submissions wait, and then leave together."""

SLOW_S: Final = 0.02
"""A second group may follow one that has been in flight for this long."""

GATHER_S: Final = 0.001
"""The longest time for which submissions wait for the next thread to wake up."""

FAR_S: Final = 0.0002
"""A longer round trip to the nearest node is most of what a commit takes. Loopback has 10 µs."""

NEWS_S: Final = 0.005
"""The longest delay of the commit index to followers that do not wait for it."""


class ReadyLoopOwner(Protocol):
    """The runtime that owns a Ready loop."""

    apply_wait: ApplyWait

    def before_marker(self) -> None:
        """Prepare for a write of the membership file, or raise an Error to prevent it."""

    def finish(self, failure: Error | None = None) -> None:
        """Stop the runtime soon."""

    def take_events(self, events: Sequence[core_ready.Event]) -> None:
        """Handle the replica's events in the listener thread."""


class Window:
    """The group-commit window: collects concurrent transactions and sends them together.

    A window trades latency for fewer, larger messages. It sends after `length` transactions, `bsize` bytes or `timeout`
    ms from the first transaction, whichever comes first. With ``length=0``, only transactions of the same turn of the
    event loop are batched.

    Attributes:
        bounds: the window's parameters. Any thread may replace them.
    """

    def __init__(
        self,
        bounds: ClusterWindow,
        send: Callable[[list[Submission]], None],
        call_later: Callable[[float, Callable[[], None]], asyncio.TimerHandle],
    ) -> None:
        """`send` gets what was gathered; `call_later` starts a timer."""
        self.bounds = bounds
        self._send = send
        self._call_later = call_later
        self._gathered: list[Submission] = []
        self._bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def add(self, submissions: list[Submission]) -> None:
        """Add submissions, and send the group if it reaches a bound."""
        bounds = self.bounds
        if not bounds.length and not self._gathered:
            self._send(submissions)
            return
        self._gathered += submissions
        self._bytes += sum(len(submission.command) for submission in submissions)
        if len(self._gathered) >= bounds.length or (bounds.bsize and self._bytes >= bounds.bsize):
            self.flush()
        elif self._timer is None:
            self._timer = self._call_later(bounds.timeout / 1000, self.flush)

    def flush(self) -> None:
        """Send what is gathered."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        gathered, self._gathered, self._bytes = self._gathered, [], 0
        if gathered:
            self._send(gathered)


class ReadyLoop:
    """Drives one replica.

    Attributes:
        window: gathers commands.
        reads: the reads that wait until the node is current.
        is_far: whether the network takes most of the time that a commit takes.
        request_queue, wakeups, strand: the listener's; unused ones before the node's incarnation has begun.
        flush_locks: sends the lock messages of a turn.
        send_lock_requests: sends only those for the leader, so that they share a write with the replica's messages.
        submitted: the number of groups of commands so far.
        transport: None before that.
        ended: the node's incarnation is over, and nothing is done any more.
    """

    def __init__(
        self,
        node_id: int,
        replica: Replica,
        proposals: Proposals,
        marker_file: MembershipFile,
        owner: ReadyLoopOwner,
        window: ClusterWindow,
        disk: DiskWriter | None = None,
    ) -> None:
        """`disk`: a durable node's."""
        self.replica = replica
        self.proposals = proposals
        self.window = Window(window, self.submit_all, self.call_later)
        self.reads = CurrentReads(replica, proposals, self.schedule_run)
        self.request_queue, self.wakeups = RequestQueue(), WakeupQueue()
        self.strand = Strand()
        self.transport: TcpTransport | None = None
        self.flush_locks: Callable[[], None] = lambda: None
        self.send_lock_requests: Callable[[], None] = lambda: None
        self.submitted = 0
        self.is_far = False
        self.outdated_peers: set[int] = set()
        """The connected nodes of the previous release. The runtime maintains the set, so a turn only tests it."""
        self.ended = False
        self._node_id = node_id
        self._marker_file = marker_file
        self._disk = disk
        self.shortage_wait = ShortageWait(node_id)
        if disk is not None:
            disk.persist = self.shortage_wait.persist
        self._owner = owner
        self._channels = ChannelSelector(replica.core.leading)
        self._apply_wait = owner.apply_wait
        self._at_work = False
        self._news_behind, self._news_at = 0, 0.0
        self._gather_until: float | None = None
        self._gathered_at = 0
        self._cut_at = 0.0

    def call_later(self, delay_s: float, action: Callable[..., object], *arguments: Any) -> asyncio.TimerHandle:
        """Have the strand call `action` after a delay. A turn of `work` follows."""
        return self.strand.call_later(delay_s, self._ring, action, arguments)

    def _ring(self, action: Callable[..., object], arguments: tuple[Any, ...]) -> None:
        self.schedule_run()
        action(*arguments)

    def measure_links(self) -> None:
        """Measure the round trips, and decide whether commits may wait for each other. Called periodically.

        `is_far` governs the rounds of this node's threads. A leader's batches also share syncs, so they pay on slower
        links too.
        """
        if self.transport is not None:
            self.replica.core.round_trips.measured_ms = self.transport.measure_round_trips()
            self.is_far = self.transport.round_trip_s() > FAR_S
            leading = self.replica.core.leading
            may_batch = self._disk is not None and bool(leading.progress)
            leading.batching.is_enabled = may_batch and self.transport.are_peers_near()

    def submit_all(self, submissions: list[Submission]) -> None:
        """Give the commands of one window to the replica."""
        self.submitted += 1
        self.proposals.submit(submissions)

    def _open_commands(self) -> None:
        """Take the commands that may leave now: all, or none while answers are due, or others are about to come."""
        request_queue = self.request_queue
        if (
            self.strand.fibers is None
            and not self.window.bounds.length
            and (self._expects_answers() or self._gathers())
        ):
            request_queue.expecting = True
            return
        request_queue.expecting = False
        self._cut_at, self._gather_until = time.monotonic(), None
        self.window.add(request_queue.take_commands())

    def _expects_answers(self) -> bool:
        """Whether groups are on their way, and another one should not follow them yet."""
        rounds = self.proposals.rounds
        if self.is_far:
            return False
        return rounds >= ROUNDS or (rounds > 0 and time.monotonic() < self._cut_at + SLOW_S)

    def _gathers(self) -> bool:
        """Whether threads are being woken, which is worth waiting for: those in a loop of commits come again at once."""
        wakeups = self.wakeups
        wakeups.awaited = True  # before `waking` is read: whoever resets that looks here afterwards
        if wakeups.waking:
            now = time.monotonic()
            if self._gather_until is None or wakeups.woken != self._gathered_at:
                self._gather_until, self._gathered_at = now + GATHER_S, wakeups.woken
            if now < self._gather_until:
                return True
        wakeups.awaited = False
        self._gather_until = None
        return False

    def work(self) -> None:
        """Submit the queued commands, carry out the requests and process the results, until nothing is left."""
        if self.ended:  # the queue is for whoever comes next
            return
        replica, leading, request_queue = self.replica, self.replica.core.leading, self.request_queue
        requests = request_queue.take_requests()
        self._at_work = True
        try:
            request_queue.expecting = False  # before the commands are looked at: a later one wakes the loop
            if request_queue.commands:
                self._open_commands()
            for request in requests:
                self.run()
                carry_out(request)
            while not self.ended:
                if replica.has_ready:
                    self._take_ready()
                self.flush_locks()
                if request_queue.expecting and not replica.has_ready:
                    self._open_commands()
                if not (replica.has_ready or (leading.progress and leading.owes_news() and self._tell_in_time())):
                    break
        finally:
            self._at_work = False
        if self._gather_until is not None:
            self._set_alarm(self._gather_until)

    def _set_alarm(self, when: float) -> None:
        """Have `work` called at `when` or earlier. It must then set the alarm again."""
        assert self.transport is not None
        selector = self.transport.turn.selector
        if selector is not None and when < selector.alarm_at:
            selector.alarm_at = when

    def schedule_run(self) -> None:
        """Have `work` called in this turn of the event loop. Repeated calls are coalesced."""
        if not self._at_work:
            self.request_queue.wake()

    def run(self) -> None:
        """Process the replica's output now."""
        while not self.ended and self.replica.has_ready:
            self._take_ready()

    def _take_ready(self) -> None:
        try:
            ready = self.replica.ready()
            if self.outdated_peers and self.replica.logged_level == SUPPORTED_LEVEL:
                self._drop_outdated_sites()
            self._carry_out(ready)
        except Exception as error:  # noqa: BLE001  it stops the node, which reports it
            self.fail(error)

    def _drop_outdated_sites(self) -> None:
        """Disconnect the sites of the previous release before they get an activation, at which they would stop."""
        assert self.transport is not None
        rank = self.replica.core.configuration.rank
        for node_id in sorted(self.outdated_peers):
            if not rank(node_id):
                self.transport.disconnect(node_id)

    def fail(self, problem: Exception) -> None:
        """Stop the node after a failure of its replica or disk. The output of the current turn is dropped."""
        if not isinstance(problem, Error):
            log.error("the replica of node %d failed", self._node_id, exc_info=problem)
            problem = InternalError(f"the replica of node {self._node_id} failed: {problem!r}")
        self._owner.finish(problem)

    def tend_disk(self) -> None:
        """At ticks: a durable node goes on with a checkpoint."""
        if self._disk is not None and (self.strand.fibers is None or self._disk.has_work):
            try:
                self.strand.offload(self._disk.tick)
            except Exception as error:  # noqa: BLE001  it ends the node, and is told
                self.fail(error)

    def _carry_out(self, ready: core_ready.Ready) -> None:
        """One Ready, in the order of its fields."""
        if ready.marker is not None:
            self._owner.before_marker()
            self._change_marker(partial(self._marker_file.write, ready.marker))
        if self._disk is not None:
            if ready.save is not None:
                self._save(self._disk, ready.save)
            if ready.remove_marker:
                self.strand.offload(self._disk.erase)
        if ready.events and any(isinstance(event, core_ready.Left) for event in ready.events):
            self._change_marker(self._marker_file.leave)
        elif ready.remove_marker:
            self._change_marker(self._marker_file.remove)
        if ready.messages:
            self.send(ready.messages)
        if ready.outcomes:
            self._settle(ready.outcomes)
        self._apply_wait.advance()
        if self.replica.core.reads.finished:
            self.reads.advance()
        if ready.events:
            self._owner.take_events(ready.events)

    def _change_marker(self, change: Callable[[], None]) -> None:
        make_room = bool if self._disk is None else self._disk.make_room
        self.strand.offload(partial(self.shortage_wait.persist, change, make_room))

    def _save(self, disk: DiskWriter, save: core_ready.Save) -> None:
        """Save in a thread, so that a disk that hangs does not stop a loop with clients."""
        assert self.transport is not None
        self.transport.turn.flush()  # the messages of earlier turns must not wait for the disk
        core = self.replica.core
        times, syncs = core.health.saves, save.entries or not core.persistence.has_saved_term

        def timed() -> float:
            began = clock_s()
            disk.save(save)
            return clock_s() - began

        took_s = self.strand.offload(timed, is_long=times.latest_ms > core.config.heartbeat_ms)
        if syncs and save.snapshot is None:
            times.add(int(clock_s() * 1000), int(took_s * 1000), sum([len(entry.data) for entry in save.entries]))

    def _settle(self, outcomes: list[tuple[int, object]]) -> None:
        """Wake those who wait."""
        wakeups = self.wakeups
        wakeups.held = True
        try:
            self.proposals.settle(outcomes)
        finally:
            wakeups.held = False
            wakeups.notify()

    def send(self, outgoing: list[tuple[int, Message]]) -> None:
        """Send the messages of a turn. Equal messages to several nodes are encoded once."""
        assert self.transport is not None
        transport = self.transport
        packed: Message | None = None
        data = b""
        for to, message in outgoing:
            is_repeated = isinstance(message, Append) and isinstance(packed, Append) and message.repeats(packed)
            if message is not packed and not is_repeated:
                packed, data = message, transport.pack([CONSENSUS, to_wire(message)])
            transport.send_packed(to, data, self._channels.choose(to, message, len(data)), may_drop=True)
        self.send_lock_requests()
        transport.turn.flush()  # the peers work while this node applies entries and serves its clients

    def _tell_in_time(self) -> bool:
        """Send the commit index to followers if no recent message carried it. Return whether that is to be done now."""
        replica = self.replica
        last, now = replica.core.log.last_index, time.monotonic()
        if last != self._news_behind:
            self._news_behind, self._news_at = last, now + NEWS_S
        if now < self._news_at:
            self._set_alarm(self._news_at)
            return False
        self._news_at = now + TICK_S  # a follower that lags still lacks the index after this turn
        replica.tell()
        return True

    def tell_now(self) -> None:
        """Send the commit index to all followers now, because a caller waits for all nodes."""
        if self.replica.core.leading.owes_news():
            self.replica.tell()
            self.schedule_run()


def carry_out(request: Request) -> None:
    """Run an application thread's request. An unexpected exception is logged and fails only that request."""
    try:
        request.action(request)
    except Exception as problem:
        log.exception("a request to this node failed")
        request.settle(InternalError(f"internal error in exdbsql: {type(problem).__name__}: {problem}"))
