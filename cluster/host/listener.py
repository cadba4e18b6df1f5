"""The listener: runs a node in the thread that called ``listen()``, or in the event loop of an SQL service.

Until it stops, a node is either attached or detached. Each attachment has its own :class:`Runtime`. While the node is
detached, no runtime runs and requests fail with an error.

The listener lowers the interpreter's switch interval to :data:`SWITCH_INTERVAL_S`. A busy application thread would
otherwise delay each message by 5 ms, and a commit needs several messages.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from math import inf
from threading import get_ident
from typing import Final, cast

from exdbsql.cluster.host.proposals import DETACH
from exdbsql.cluster.host.ready_loop import carry_out
from exdbsql.cluster.host.runtime import Runtime
from exdbsql.cluster.replica.reports import divergence_error
from exdbsql.cluster.threads import callbacks, fibers
from exdbsql.cluster.threads.event_loop import EventLoop
from exdbsql.cluster.threads.request_queue import (
    Request,
    RequestQueue,
    Submission,
    WakeupQueue,
    listener_threads,
    refuse_to_block_listener,
)
from exdbsql.cluster.threads.strand import Strand
from exdbsql.cluster.threads.waits import wait_checking
from exdbsql.schema.errors import ClusterError, ClusterStoppedError, Error, InternalError
from exdbsql.schema.threads.switch_interval import switch_interval

SWITCH_INTERVAL_S: Final = 0.0002
"""Beside a busy thread on the leader each commit of another node waits for it two or three times."""

POLL_S: Final = 0.005
"""How often a fiber checks for the change of state that it waits for."""

UNHEARD_S: Final = 60.0
"""For how long calls wait, in s, until somebody calls `listen()`: programs start that thread and go on at once."""

STATES = (
    "not listening",
    "waiting",
    "recovering",
    "catching up",
    "ready",
    "without quorum",
    "held up",
    "stopping",
    "detached",
    "diverged",
    "stopped",
)
"""In the order of a node's incarnation; `waiting` is for other nodes, `recovering` from a restart, `catching up` with the log,
`held up` by a callback, `stopping` until all others want to stop, too."""

_WORDS: Final = {"founded": "waiting", "asking": "recovering", "left": "stopped", "halted": "stopped"}
"""Phases of the core that are something simpler to people."""


class Listener:
    """Runs a node's event loop and accepts requests from other threads.

    Attributes:
        runtime: the node's incarnation in a cluster: the present one, or the last.
        is_detached: the node is in no cluster, by its own wish.
        is_over: `listen()` has returned.
        strand: runs the node's work.
        wakeups: wakes the threads whose commits have an outcome.
        since: when `has_quorum` last changed, by `time.monotonic()`, in s.
        state: what the node is doing, in one word or two; see :data:`STATES`.
        state_since: when that last changed, in s since the epoch.
        join_anew: makes the next incarnation of a node that hears when it starts, or attaches, that it was taken off
            the list meanwhile.
    """

    def __init__(self, node_id: int, make_runtime: Callable[[Callable[[], None]], Runtime], detached: bool) -> None:
        self.is_detached = detached
        self.since = time.monotonic()
        self._node_id = node_id
        self._had_quorum = False
        self._attached_again = False
        self.state = "detached" if detached else "not listening"
        self.state_since = time.time()
        self._request_queue = RequestQueue()
        self.strand = Strand()
        self.wakeups = WakeupQueue()
        self.wakeups.tell = self.strand.wake = self._request_queue.wake
        self._is_in_request = False
        self._thread: int | None = None
        self._loop: EventLoop | None = None
        self.is_over = False
        self._changed = threading.Condition()
        self._go_on = asyncio.Event()
        self.join_anew: Callable[[], Runtime] | None = None
        self.runtime = make_runtime(self.note_change)

    # ---- the loop ----

    def listen(self) -> None:
        """See ``ClusterNode.listen``."""
        with self._listening(), asyncio.Runner(loop_factory=EventLoop) as runner:
            runner.run(self._live())

    async def listen_beside(self, clients: fibers.Fibers) -> None:
        """See ``ClusterNode.listen_beside``."""
        with self._listening():
            self.strand.fibers = clients
            await self._live()

    @contextmanager
    def _listening(self) -> Iterator[None]:
        if self.is_over:
            raise ClusterStoppedError("the cluster runtime of this node has stopped", hint="Open the database again.")
        with self._changed:
            if self._thread is not None:
                raise ClusterError("listen() is already running in another thread of this process")
            self._thread = get_ident()
            self._changed.notify_all()
        switch_interval.lower(self, SWITCH_INTERVAL_S)
        listener_threads.add(get_ident())
        try:
            yield
        except Error as error:
            self.runtime.failure = error
            raise
        finally:
            listener_threads.discard(get_ident())
            switch_interval.restore(self)
            self.strand.close()
            self._end()

    def descriptors(self) -> list[int]:
        """The listener's open file descriptors. Callable from any thread and from a forked child."""
        return [] if self._loop is None else self._loop.descriptors()

    def _end(self) -> None:
        self.is_over = True
        self._request_queue.close()
        self.note_change()

    async def _live(self) -> None:
        """In the cluster, then detached, then in it again, until the end."""
        loop = self._loop = cast(EventLoop, asyncio.get_running_loop())
        while True:
            if not self.is_detached:
                await self._live_in_cluster(loop)
            self.note_change()
            if not self.is_detached:
                return
            self.runtime.part_from_all()
            await self._wait_detached(loop)
            if self.is_detached:
                return

    async def _live_in_cluster(self, loop: EventLoop) -> None:
        """One incarnation. An attach that the cluster refuses leaves the node detached, as it was before."""
        try:
            await self.runtime.run(loop, self._request_queue, self.wakeups)
            while self.join_anew is not None and self.runtime.departure.was_unasked:
                self.runtime.part_from_all()
                self.runtime = self.join_anew()
                await self.runtime.run(loop, self._request_queue, self.wakeups)
        except Error as error:
            if not self._attached_again or self.runtime.was_ready:
                raise
            self.runtime.failure = error
            self.is_detached = True
        else:
            self.is_detached = self.runtime.departure.detached

    async def _wait_detached(self, loop: EventLoop) -> None:
        """Until `go_on` is called, after `enter` or without it."""
        self._go_on.clear()
        self._request_queue.attach(partial(loop.selector.post, self._handle_requests_detached))
        await self._go_on.wait()

    def _handle_requests_detached(self) -> None:
        if not self.is_detached:
            return  # `enter` was called: the new runtime opens them, when it takes the request queue over
        requests = self._request_queue.take_requests()
        for submission in self._request_queue.take_commands():
            # where the node left by its own wish, the database sends no commits any more: this is one that it sent before it knew
            submission.settle(self.detached_error(runs_again=self.runtime.proposals.ended_by == DETACH))
        for request in requests:
            if not self.is_detached:
                self._request_queue.put(
                    request
                )  # the one before has ended that: the new runtime opens what came behind it
            elif request.detached_too:
                carry_out(request)
            else:
                request.settle(self.detached_error())

    # ---- for actions that run in the loop ----

    def enter(self, runtime: Runtime) -> None:
        """Leave the detached state with this runtime."""
        self.runtime, self.is_detached, self._attached_again = runtime, False, True
        self.go_on()

    def go_on(self) -> None:
        """Leave the detached state. Without a preceding `enter`, `listen()` returns."""
        self._go_on.set()

    def note_change(self) -> None:
        """Wake the threads that wait for a state change."""
        has_quorum = self.runtime.status.has_quorum
        if has_quorum != self._had_quorum:
            self._had_quorum, self.since = has_quorum, time.monotonic()
        state = self._state()
        if state != self.state:
            self.state, self.state_since = state, time.time()
        with self._changed:
            self._changed.notify_all()

    def _state(self) -> str:
        if self.is_over:
            return "stopped"
        if self.runtime.status.divergence is not None:
            return "diverged"
        if self.is_detached:
            return "detached"
        if self._thread is None:
            return "not listening"
        if self.runtime.departure.is_stopping:
            return "stopping"
        status = self.runtime.status
        if status.ready and self.runtime.node_id in self.runtime.departure.draining:
            return "stopping"
        if status.phase == "normal":
            return "ready" if status.ready else "catching up" if status.has_quorum else "without quorum"
        return _WORDS.get(status.phase, status.phase)

    # ---- for other threads ----

    def close_unheard(self) -> bool:
        """Close a listener that has never run. Return False if it has."""
        with self._changed:
            if self._thread is not None:
                return False
            self.is_over = True
        self._end()
        return True

    def detach_unheard(self) -> bool:
        """Make a listener that has not run yet start detached. Return False if it has run."""
        with self._changed:
            if self._thread is not None:
                return False
            self.is_detached = True
        return True

    @property
    def held_up_by(self) -> str:
        """The callback that the listener's thread has been in for a while, in words; else ""."""
        return callbacks.holds_up(self._thread)

    @property
    def is_listening(self) -> bool:
        """Whether `listen()` runs."""
        return self._thread is not None and not self.is_over

    @property
    def is_current_thread(self) -> bool:
        """Whether the caller is a callback, or other code of the loop that cannot wait. A client's fiber can."""
        if get_ident() != self._thread or self.is_over:
            return False
        return self.strand.fibers is None or fibers.current() is None or self.strand.is_current

    @property
    def in_loop(self) -> bool:
        """Whether the caller is a client's fiber that may use the runtime now. It must call `schedule_run` then."""
        return (
            get_ident() == self._thread
            and self.strand.fibers is not None
            and not (self.strand.is_busy or self._is_in_request or self._request_queue.requests)
            and (ready_loop := self.runtime.ready_loop).transport is not None
            and not ready_loop.ended
        )

    def refuse_in_callback(self, call: str) -> None:
        """Raise ClusterError if the caller is a callback; `call` names what it wanted."""
        if self.is_current_thread:
            raise callbacks.refusal(call)

    def refuse_when_over(self) -> None:
        """Raise ClusterStoppedError if `listen()` has returned; it says why, where the node ended by itself."""
        if self.is_over:
            failure = self.runtime.failure
            why = f": {failure.message}" if failure is not None else ""
            raise ClusterStoppedError(f"the cluster runtime of this node has stopped{why}") from failure

    def wait_heard(self, call: str, timeout: float | None = None) -> None:
        """Wait until somebody has called `listen()`, for `timeout` seconds and never longer than :data:`UNHEARD_S`.

        Raises:
            ClusterError: nobody has; `call` names what cannot be done so.
        """
        if self._thread is not None:
            return
        max_wait = UNHEARD_S if timeout is None else min(timeout, UNHEARD_S)
        if not self.wait_until(lambda: self._thread is not None, max_wait):
            raise ClusterError(
                f"{call} needs the node's listener: listen() was not called within {max_wait:g} s",
                hint="Call listen() in a thread of its own; it returns when the cluster stops.",
            )

    def detached_error(self, *, runs_again: bool = False) -> ClusterError:
        """The error of calls that need a cluster.

        `runs_again`: of a transaction that met the node on its way out or in.
        """
        return divergence_error(self.runtime.status) or ClusterError(
            f"node {self._node_id} is detached from its cluster",
            hint="Run the transaction again in a moment."
            if runs_again
            else "ALTER CLUSTER ATTACH, or attach() in Python, brings it back.",
            retryable=runs_again,
        )

    def put(self, item: Submission | Request) -> None:
        """Queue a request for the event loop."""
        self._request_queue.put(item)

    def run_or_put(self, request: Request) -> None:
        """Run a brief request at once if the caller is `in_loop`, or else queue it. It schedules the run that it needs."""
        if self.in_loop:
            self._is_in_request = True  # a destructor may make the next request in the middle of this one
            try:
                carry_out(request)
            finally:
                self._is_in_request = False
        else:
            self._request_queue.put(request)

    def call(
        self,
        call: str,
        action: Callable[[Request], None],
        timeout: float | None = None,
        detached_too: bool = False,
        check: Callable[[], None] | None = None,
    ) -> object:
        """Have the loop do something and wait for its result.

        `check` is called first, and then at short intervals. Its error does not withdraw an action that is queued.

        Raises:
            ClusterError: the caller is a callback, nobody listens, or there was no result within `timeout` seconds.
            ClusterStoppedError: `listen()` has returned.
            InternalError: the action failed.
        """
        self.refuse_in_callback(call)
        self.wait_heard(call, timeout)
        self.refuse_when_over()
        if check is not None:
            check()
        request = Request(action, detached_too)
        self._request_queue.put(request)
        if not wait_checking(request.wait, timeout, check):
            raise ClusterError(f"{call} did not finish within {timeout} s", retryable=True)
        if isinstance(request.result, ClusterStoppedError | InternalError):
            raise request.result
        return request.result

    def wait_until(self, condition: Callable[[], bool], timeout: float | None) -> bool:
        """Wait until the condition holds or `listen()` has returned; False after `timeout` seconds."""
        if get_ident() == self._thread and not self.is_current_thread:
            end = time.monotonic() + (inf if timeout is None else timeout)
            while not (holds := self.is_over or condition()) and time.monotonic() < end:
                fibers.sleep(POLL_S)
            return holds
        refuse_to_block_listener()
        with self._changed:
            return self._changed.wait_for(lambda: self.is_over or condition(), timeout)
