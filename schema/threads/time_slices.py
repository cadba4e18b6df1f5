"""Shares the interpreter between the statements of a server, so that new and short work goes first.

A thread needs the GIL again after each system call, and then waits for every thread that computes. Dozens of such
threads would delay a login or a heartbeat by seconds. The rules:

1. Every `SLICE_S`, two statements are chosen: the one that has computed least, and that of the connection that has
   computed least. The others pause at their next yield point (:mod:`exdbsql.schema.threads.preemption`).
2. Every `AGING_PERIOD` slices, the statement that has waited longest runs too, so none starves.
3. A statement that waits, commits or has been cancelled is never paused.
4. A statement can be far from a yield point. While several are, a chosen one waits `YIELD_TIMEOUT_S` for each of them.
5. A statement that has paused, or has run for `LONG_S`, no longer counts towards the pool's limit. New requests
   therefore start even if all earlier ones run for ever.
6. The newest connection also runs until it has computed for `NEW_S`. An administrator thus overtakes a burst of
   statements that are all still new.
7. A statement that starts while more than `CROWD` others compete pauses at its first yield point.
8. A statement that sends a streamed result takes one request for each chunk. It can pause between its batches, and
   all those requests count as one statement.
9. A query in the event loop cannot pause. After `QUICK_S`, its next yield point raises instead.
"""

import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from queue import SimpleQueue
from time import monotonic, perf_counter, sleep, thread_time
from typing import Final

from greenlet import getcurrent, greenlet

from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import current, preempted
from exdbsql.schema.threads.workers import Workers

SLICE_S: Final = 0.01
AGING_PERIOD: Final = 4
YIELD_TIMEOUT_S: Final = 0.1
LONG_S: Final = 0.5
NEW_S: Final = 1.0
CROWD: Final = 4
QUICK_S: Final = 0.002
_IDLE_TICKS: Final = 20
"""The timer ticks every `QUICK_S` until it has seen no query in the loop so many times in a row."""


@dataclass(slots=True, eq=False)
class SlicedRequest:
    """A connection's request in a pool thread. The connection uses one object for all its requests.

    Attributes:
        running: the cancellation state of the session.
        is_sending: tells whether the session is sending a streamed result (rule 8).
        ran_at: when the request was last seen computing.
        used_s: the request's share of the time during which it computed.
        total_s: the same for all requests of the connection.
        waits: the number of `blocking` blocks that it is in. A wait can include a read from disk.
        is_overdue: whether it has run for a whole slice after it was asked to pause (rule 4).
        is_long: whether it has left the pool's limit (rule 5).
        wakeups: resumes the paused thread.
    """

    running: Cancellation
    connected_at: float = field(default_factory=monotonic)
    is_sending: Callable[[], bool] = lambda: False
    thread: int = 0
    began_at: float = 0.0
    ran_at: float = 0.0
    used_s: float = 0.0
    total_s: float = 0.0
    is_paused: bool = False
    waits: int = 0
    is_overdue: bool = False
    is_long: bool = False
    wakeups: SimpleQueue[None] = field(default_factory=SimpleQueue)

    @property
    def is_blocked(self) -> bool:
        """Whether it waits."""
        return self.waits > 0

    @property
    def is_preemptible(self) -> bool:
        """Whether rule 3 allows a pause. Code that can be cancelled holds none of the locks of a commit."""
        thread = self.running.thread
        return (thread > 0 or (not thread and self.is_sending())) and not (self.is_blocked or self.running.requested)


def choose(requests: list[SlicedRequest], is_aging: bool, stalled_s: float) -> list[SlicedRequest]:
    """The preemptible requests that may run in the next slice. No request has been resumed for `stalled_s`."""
    chosen = [min(requests, key=lambda request: request.used_s), min(requests, key=lambda request: request.total_s)]
    if is_aging:
        chosen.append(min(requests, key=lambda request: request.ran_at))
    others = sum(request.is_overdue and not request.is_paused for request in requests if request not in chosen)
    if others > 1 and stalled_s < others * YIELD_TIMEOUT_S:
        chosen = [request for request in chosen if not request.is_paused]
    newest = max(requests, key=lambda request: request.connected_at)
    return [*chosen, newest] if newest.total_s < NEW_S else chosen


def _is_overdue(began: float) -> bool:
    return perf_counter() - began > QUICK_S


class TimeSlicer:
    """Schedules the requests of one pool. Its timer has a thread, because the event loop may wait for a paused one.

    `overrun` is the exception of rule 9.
    """

    def __init__(self, pool: Workers, overrun: type[BaseException]) -> None:
        self._pool, self._overrun = pool, overrun
        self._in_loop: dict[greenlet, float] = {}
        self._loop_thread = self._quick_ticks = 0
        self._requests: dict[int, SlicedRequest] = {}
        self._lock = new_lock()
        self._has_requests = threading.Event()
        self._has_paused = self._has_ended = False
        self._resumed_at = 0.0
        self._crowd = 0
        """The number of statements that competed at the last decision."""

    def start(self) -> None:
        """Start the timer."""
        self._timer = self._pool.supervisor.start("time-slices", self._tick)

    def stop(self) -> None:
        """End the timer, and let all statements run."""
        self._has_ended = True
        self._has_requests.set()
        self._timer.join()
        self._schedule()

    def run[Result](self, request: SlicedRequest, work: Callable[[], Result]) -> Result:
        """Call `work` in this pool thread, as the connection's next request."""
        thread = request.thread = threading.get_ident()
        request.began_at = request.ran_at = monotonic()
        if not request.is_sending():
            request.used_s = 0.0
        self._requests[thread] = request
        current.on_blocking = partial(self._on_blocking, request)
        if self._crowd > CROWD:
            preempted[thread] = partial(self._pause, request)
        if not self._has_requests.is_set():
            self._has_requests.set()
        try:
            return work()
        finally:
            current.on_blocking = None
            with self._lock:
                del self._requests[thread]
                preempted.pop(thread, None)
            self._pool.set_exempt(request, False)
            request.is_long, request.is_overdue, request.waits = False, False, 0
            if self._has_paused:
                self._schedule()

    def run_in_loop[Result](
        self, overran: Callable[..., object], work: Callable[..., Result], *arguments: object
    ) -> Result:
        """Call `work` under rule 9. If it takes more processor time than `QUICK_S`, `overran` gets that and the arguments."""
        fiber, used_s = getcurrent(), thread_time()
        self._in_loop[fiber] = began = perf_counter()
        try:
            if self._quick_ticks < _IDLE_TICKS:
                self._loop_thread, self._quick_ticks = threading.get_ident(), _IDLE_TICKS
                self._has_requests.set()
            return work(*arguments)
        finally:
            del self._in_loop[fiber]
            if perf_counter() - began > QUICK_S and (used_s := thread_time() - used_s) > QUICK_S:
                overran(used_s, *arguments)  # The time includes other fibers if the query has waited.

    def _watch_loop(self) -> None:
        if any(map(_is_overdue, self._in_loop.copy().values())):
            preempted[self._loop_thread], self._quick_ticks = self._stop_if_overdue, _IDLE_TICKS
        else:
            preempted.pop(self._loop_thread, None)
            self._quick_ticks = max(self._quick_ticks - 1, len(self._in_loop) > 0)

    def _stop_if_overdue(self) -> None:
        """Runs at a yield point. That may belong to another fiber, if the overdue query waits."""
        began = self._in_loop.get(getcurrent())
        if began is not None and _is_overdue(began):
            raise self._overrun

    def _on_blocking(self, request: SlicedRequest, is_blocked: bool) -> None:
        request.waits += 1 if is_blocked else -1
        self._pool.set_exempt(request, request.is_blocked or request.is_long)

    def _pause(self, request: SlicedRequest) -> None:
        """Runs at a yield point."""
        request.is_paused = self._has_paused = True
        if request.is_preemptible and not self._has_ended:
            request.wakeups.get()
        request.is_paused = False

    def _tick(self) -> None:
        slices = 0
        while self._has_requests.wait() and not self._has_ended:
            began = monotonic()
            while (left_s := began + SLICE_S - monotonic()) > 0:
                sleep(QUICK_S if self._quick_ticks else left_s)
                self._watch_loop()
            slices += 1
            self._pool.supervisor.attempt("time-slices", self._end_slice, began, slices)
            if not (self._requests or self._quick_ticks):
                self._has_requests.clear()
                if self._requests or self._in_loop or self._quick_ticks or self._has_ended:
                    self._has_requests.set()
        preempted.pop(self._loop_thread, None)

    def _end_slice(self, began: float, number: int) -> None:
        self._account(began)
        self._schedule(is_aging=number % AGING_PERIOD == 0)

    def _account(self, since: float) -> None:
        """Charge the past slice to the requests that computed, and apply rule 5."""
        with self._lock:
            requests = [request for request in self._requests.copy().values() if not request.is_blocked]
            now = monotonic()
            computing = [request for request in requests if request.is_preemptible and not request.is_paused]
            for request in computing:
                share_s = (now - max(since, request.began_at)) / len(computing)
                request.used_s += share_s
                request.total_s += share_s
                request.ran_at = now
            for request in requests:
                request.is_overdue = request.thread in preempted
                if not request.is_long and (request.is_paused or now - request.began_at > LONG_S):
                    request.is_long = True
                    with suppress(RuntimeError):  # the system has no thread left, so queued requests wait longer
                        self._pool.set_exempt(request, True)

    def _schedule(self, is_aging: bool = False) -> None:
        """Resume the requests that may run, and ask the others to pause."""
        with self._lock:
            now, requests = monotonic(), self._requests.copy().values()
            competing = [request for request in requests if request.is_preemptible and not self._has_ended]
            waiting = set(competing).difference(competing and choose(competing, is_aging, now - self._resumed_at))
            self._has_paused, self._crowd = bool(waiting), len(competing)
            for request in requests:
                if request not in waiting:
                    preempted.pop(request.thread, None)
                    if request.is_paused:
                        request.is_paused, self._resumed_at = False, now
                        request.wakeups.put(None)
                elif not request.is_paused:
                    preempted[request.thread] = partial(self._pause, request)
