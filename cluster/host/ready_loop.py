"""What turns a node's incarnation in its cluster: commands into the replica, and what the replica wants done out of it.

All of it happens under the I/O lock (``cluster/threads/io_lock.py``), in whatever thread has that:

1. `work` hears what the polled connections bring, takes all commands that application threads have put into the request queue, and gives them to
   the replica (at once, or gathered by the window).
2. It takes one `Ready` from the replica and carries it out in the order of its fields: marker, disk, messages, outcomes,
   events. Everything that happened in one turn travels together, and is synced together.
3. An outcome wakes the application thread that waits for it, if that is not the one that drives the node.

Which commands leave together decides what a commit costs, for a round of messages costs the same for one as for a
hundred. So there is one round of this node's at a time, two where rounds are slow (:data:`SLOW_S`), and as many as there are
commits where the others are far: to wait for a round would take longer there than to send another. And when it ends, and its
threads are woken one after another (``WakeupQueue``), those that come again first do not leave by themselves: the next round
begins when the last of them is awake, and has told so by the bell of the polled connections. For others than that nobody waits, and
for the next of these :data:`GATHER_S` at most.

Events, and answers to what is no command, are the owner's, in the listener's thread.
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
from exdbsql.cluster.host.proposals import Proposals
from exdbsql.cluster.host.window import Window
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
    """Whose life this is."""

    apply_wait: ApplyWait

    def finish(self, failure: Error | None = None) -> None:
        """End it soon."""
        ...

    def take_events(self, events: Sequence[core_ready.Event]) -> None:
        """In the listener's thread: these have happened."""
        ...


class ReadyLoop:
    """See the module.

    Attributes:
        window: gathers commands.
        is_far: whether the network takes most of the time that a commit takes.
        io_lock, polled, request_queue, wakeups: the listener's; others, which nobody uses, before the node's incarnation has begun.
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
        self.request_queue, self.wakeups = RequestQueue(), WakeupQueue()
        self.io_lock, self.polled = IoLock(), PolledConnections()
        self.transport: TcpTransport | None = None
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
        """Whether a committing thread may carry its commit through by itself. Not where asyncio has a part in it, or the
        application: its callbacks run in the listener's thread."""
        return self._inline_allowed and self.polled.handler is self and not self.window.is_on

    def commit_inline(self, submission: Submission | None = None) -> None:
        """In a committing thread that has just got the I/O lock, and gives it back by this: carry a commit through, as far as
        the listener's thread lets us; without one, look into the request queue once."""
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
        """Under the I/O lock: hear what the polled connections bring, open the requests with commands, and do what follows."""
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
        """Run once more in this turn, however much has happened."""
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
        if any(isinstance(event, core_ready.Left) for event in ready.events):
            self._marker_file.leave()
        elif ready.remove_marker:
            self._marker_file.remove()
        if ready.messages:
            self._send(ready.messages)
        if ready.outcomes:
            self._settle(ready.outcomes)
        self._apply_wait.advance()
        if ready.events:
            if self.io_lock.inline:
                self.io_lock.later(self._owner.take_events, ready.events)
            else:
                self._owner.take_events(ready.events)

    def _settle(self, outcomes: list[tuple[int, object]]) -> None:
        """Wake those who wait."""
        wakeups = self.wakeups
        wakeups.held = True
        try:
            deferred = self.proposals.settle(outcomes, inline=self.io_lock.inline)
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
        """The listener's thread is about to wait. Followers hear now of what is committed, if nothing has taken that along
        for a moment.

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
        """Somebody waits for all nodes: a leader does not leave followers without the news."""
        if self.replica.owes_news():
            self.replica.tell()
            self.schedule_run()
