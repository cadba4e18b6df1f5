"""The Ready loop: passes commands to the replica and carries out the replica's output.

It runs in the thread that holds the I/O lock (cluster/threads/io_lock.py):

1. `work` reads the polled connections and submits all queued commands, directly or through the group-commit window.
2. It processes one `Ready` in field order: marker, disk, messages, outcomes, events. One turn shares one sync and one
   batch of messages.
3. Each outcome wakes its waiting thread, unless that thread is running the loop.

A round of messages costs about the same for one command as for a hundred, so commands are batched. A node has one round
in flight, or two if rounds are slow (:data:`SLOW_S`). If network latency dominates, each commit starts its own round.
When a round ends, its threads are woken in turn (`WakeupQueue`). The next round starts when the last of them signals
through the self-pipe, so their next commits share it. The loop waits at most :data:`GATHER_S` for each of these
threads, and for no others.

The owner handles events, and outcomes of entries other than commands, in the listener thread.
"""

import logging
import time
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from exdbsql.cluster.core import ready as core_ready
from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.core.message_codec import to_wire
from exdbsql.cluster.core.messages import Message
from exdbsql.cluster.host.apply_wait import ApplyWait
from exdbsql.cluster.host.current_reads import CurrentReads
from exdbsql.cluster.host.proposals import Proposals
from exdbsql.cluster.host.window import Window
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.parameters import ClusterWindow
from exdbsql.cluster.replica.disk import DiskWriter
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.threads.io_lock import IoLock
from exdbsql.cluster.threads.polled_connections import Events, PolledConnections
from exdbsql.cluster.threads.request_queue import RequestQueue, Submission, WakeupQueue
from exdbsql.cluster.transport.channels import ChannelSelector
from exdbsql.cluster.transport.frames import CONSENSUS
from exdbsql.cluster.transport.tcp import TcpTransport
from exdbsql.schema.errors import Error, InternalError

log = logging.getLogger("exdbsql.cluster")

TICK_S: Final = 0.02
"""How often the replica hears what time it is, in s."""

ROUNDS: Final = 2
"""Groups of submissions that are on their way, at most, before the next ones wait for an answer: then they leave together."""

SLOW_S: Final = 0.02
"""A group that is on its way for longer than this, in s, waits for a network or for a peer: another one may follow it."""

GATHER_S: Final = 0.001
"""For how long submissions wait, at most, for the next one of the threads that are being woken to be awake, in s."""

INLINE_COMMIT_S: Final = 0.002
"""For how long a committing thread waits for an answer before it looks around, in s."""

NEWS_S: Final = 0.002
"""For how long followers may be left without the news that something is committed, where none of them waits for it, in s."""


class ReadyLoopOwner(Protocol):
    """The runtime that owns a Ready loop."""

    apply_wait: ApplyWait

    def finish(self, failure: Error | None = None) -> None:
        """Stop the runtime soon."""
        ...

    def take_events(self, events: Sequence[core_ready.Event]) -> None:
        """Handle the replica's events in the listener thread."""
        ...


class ReadyLoop:
    """Drives one replica.

    Attributes:
        window: gathers commands.
        reads: the reads that wait until the node is current.
        is_far: whether the network takes most of the time that a commit takes.
        io_lock, polled, request_queue, wakeups: the listener's; others, which nobody uses, before the node's
            incarnation has begun.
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
        inline_allowed: bool,
        disk: DiskWriter | None = None,
    ) -> None:
        """`inline_allowed`: neither asyncio nor the application has a part in commits. `disk`: a durable node's."""
        self.replica = replica
        self.proposals = proposals
        self.window = Window(window, self.submit_all, self._later)
        self.reads = CurrentReads(replica, proposals, self.schedule_run)
        self.request_queue, self.wakeups = RequestQueue(), WakeupQueue()
        self.io_lock, self.polled = IoLock(), PolledConnections()
        self.transport: TcpTransport | None = None
        self.lock_client: LockClient | None = None
        self.is_far = False
        self.ended = False
        self._node_id = node_id
        self._marker_file = marker_file
        self._disk = disk
        self._owner = owner
        self._channels = ChannelSelector(replica.core.leading)
        self._apply_wait = owner.apply_wait
        self._inline_allowed = inline_allowed
        self._at_work = self._run_due = False
        self._news_behind, self._news_at = 0, 0.0
        self._gather_until: float | None = None
        self._gathered_at = 0
        self._cut_at = 0.0

    def _later(self, action: Callable[[float], None], argument: float) -> None:
        """`IoLock.later`, of the I/O lock that the node's incarnation is given."""
        self.io_lock.later(action, argument)

    def submit_all(self, submissions: list[Submission]) -> None:
        """Give the commands of one window to the replica."""
        self.proposals.submit(submissions)
        if not self._at_work:
            self.run()

    @property
    def can_commit_inline(self) -> bool:
        """Whether inline commits are possible. They are not if a commit involves asyncio or an application callback."""
        return self._inline_allowed and self.polled.handler is self and not self.window.is_on

    def commit_inline(self, submission: Submission | None = None) -> None:
        """Run a commit until it ends or the listener needs the I/O lock; without a commit, check the request queue
        once.

        The caller must hold the lock, and this method releases it.
        """
        io_lock, polled = self.io_lock, self.polled
        io_lock.begin_inline_commit()
        try:
            if submission is None:
                self.work([])
            else:
                submission.awake = True
                self.work([])
                while not (submission.done or io_lock.wanted or self.ended):
                    events = polled.wait(INLINE_COMMIT_S if self._gather_until is None else GATHER_S)
                    if not events and self.replica.owes_news():
                        self.replica.tell()  # those who should have answered do not: others may
                    self.work(events)
                submission.awake = submission.done
        except BaseException as problem:
            # A bug; or an exception that somebody set in this thread, and who knows what it hit.
            log.exception("node %d failed during an inline commit", self._node_id)
            self._owner.finish(InternalError(f"node {self._node_id} failed during an inline commit: {problem!r}"))
            if not isinstance(problem, Exception):
                raise
        finally:
            io_lock.end_inline_commit()

    def _open_commands(self) -> None:
        """Take the commands that may leave now: all, or none while answers are due, or others are about to come."""
        request_queue = self.request_queue
        request_queue.notified = False  # before the commands are looked at: whoever leaves one afterwards rings again
        wait = not self.window.is_on and (self._expects_answers() or (not request_queue.is_empty and self._gathers()))
        if not wait and not request_queue.is_empty:
            self._cut_at = time.monotonic()
            self.window.add(request_queue.take_commands())
            self.run()
            wait = not self.window.is_on and self._expects_answers()
        request_queue.expecting = wait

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
        if wakeups.waking and self.polled.self_pipe is not None:
            now = time.monotonic()
            if self._gather_until is None or wakeups.woken != self._gathered_at:
                self._gather_until, self._gathered_at = now + GATHER_S, wakeups.woken
            if now < self._gather_until:
                return True
        wakeups.awaited = False
        self._gather_until = None
        return False

    def work(self, events: Events) -> None:
        """Read the polled connections, submit queued commands and process the results. Requires the I/O lock."""
        assert self.transport is not None
        turn = self.transport.turn
        turn.hold()
        self._at_work = True
        try:
            if events:
                self.polled.hear(events)
            self.run()
            self._open_commands()
        finally:
            self._at_work = False
            turn.let_go()

    def schedule_run(self) -> None:
        """Schedule one run in this turn of the event loop. Repeated calls are coalesced."""
        if not (self._run_due or self._at_work):
            self._run_due = True
            self.io_lock.later(self.run)

    def run(self) -> None:
        self._run_due = False
        while not self.ended and self.replica.has_ready():
            try:
                self._carry_out(self.replica.ready())
            except Exception as error:  # noqa: BLE001  it ends the node, and is told
                self._fail(error)

    def _fail(self, problem: Exception) -> None:
        """The replica or its disk cannot go on: the node ends, without a word of the turn under way."""
        if not isinstance(problem, Error):
            log.error("the replica of node %d failed", self._node_id, exc_info=problem)
            problem = InternalError(f"the replica of node {self._node_id} failed: {problem!r}")
        self._owner.finish(problem)

    def tend_disk(self) -> None:
        """At ticks: a durable node goes on with a checkpoint."""
        if self._disk is not None:
            try:
                self._disk.tick()
            except Exception as error:  # noqa: BLE001  it ends the node, and is told
                self._fail(error)

    def _carry_out(self, ready: core_ready.Ready) -> None:
        """One Ready, in the order of its fields."""
        if ready.marker is not None:
            self._marker_file.write(ready.marker)
        if self._disk is not None:
            if ready.save is not None:
                self._disk.save(ready.save)
            if ready.remove_marker:
                self._disk.erase()
        if ready.events and any(isinstance(event, core_ready.Left) for event in ready.events):
            self._marker_file.leave()
        elif ready.remove_marker:
            self._marker_file.remove()
        if ready.messages:
            self._send(ready.messages)
        if ready.outcomes:
            self._settle(ready.outcomes)
        self._apply_wait.advance()
        if self.replica.core.reads.finished:
            self.reads.advance()
        if self.lock_client is not None and self.lock_client.awaits_position:
            self.lock_client.advance()
        if ready.events:
            if self.io_lock.is_inline:
                self.io_lock.later(self._owner.take_events, ready.events)
            else:
                self._owner.take_events(ready.events)

    def _settle(self, outcomes: list[tuple[int, object]]) -> None:
        """Wake those who wait."""
        wakeups = self.wakeups
        wakeups.held = True
        try:
            deferred = self.proposals.settle(outcomes, inline=self.io_lock.is_inline)
        finally:
            wakeups.held = False
            wakeups.notify()
        if not self._at_work:  # asyncio has heard them: it looks into the request queue before it waits again
            self.request_queue.expecting = False
        if deferred:
            self.io_lock.later(self.proposals.settle, deferred)

    def _send(self, outgoing: list[tuple[int, Message]]) -> None:
        """All messages of a turn; what several nodes are told alike is packed once."""
        assert self.transport is not None
        transport = self.transport
        packed: Message | None = None
        data = b""
        for to, message in outgoing:
            is_repeated = isinstance(message, Append) and isinstance(packed, Append) and message.repeats(packed)
            if message is not packed and not is_repeated:
                packed, data = message, transport.pack([CONSENSUS, to_wire(message)])
            transport.send_packed(to, data, self._channels.choose(to, message, len(data)), may_drop=True)
        transport.turn.flush()

    def before_waiting(self) -> float | None:
        """Before the listener waits, send the commit index to followers if no recent message carried it.

        Returns:
            For how long it may wait, in s, or None: for ever.
        """
        if self._gather_until is not None:
            if time.monotonic() < self._gather_until:
                return GATHER_S
            self.work([])
        return self._tell_in_time()

    def _tell_in_time(self) -> float | None:
        """For how long followers may still be left without news, in s; tells them, where that is over."""
        replica = self.replica
        if not replica.owes_news():
            return None
        last, now = replica.core.log.last_index, time.monotonic()
        if last != self._news_behind:
            self._news_behind, self._news_at = last, now + NEWS_S
        if now < self._news_at:
            return self._news_at - now
        self._news_at = now + TICK_S  # for those who are not to be told now: they lack more than news
        replica.tell()
        self.work([])
        return TICK_S if replica.owes_news() else None

    def tell_now(self) -> None:
        """Send the commit index to all followers now, because a caller waits for all nodes."""
        if self.replica.owes_news():
            self.replica.tell()
            self.schedule_run()
