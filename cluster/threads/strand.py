"""Runs a node's work in order, one piece at a time, in a loop that may also serve clients.

Everything that uses the replica enters through the strand: data from peers, timers and requests. In a loop without
clients, that is a plain call. In a shared loop, the strand is a fiber. It leaves long work, such as a large commit or a
save, to a thread and waits. The loop serves clients meanwhile, and the node's other work queues behind it.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from threading import Event, get_ident
from time import monotonic
from typing import Any, Final, cast

from greenlet import getcurrent

from exdbsql.cluster.threads.fibers import Fibers, sleep
from exdbsql.cluster.threads.request_queue import Call, listener_threads
from exdbsql.schema.threads.jobs import PROCESS_JOBS
from exdbsql.schema.threads.supervisor import PROCESS

_Offloaded = SimpleQueue[tuple[Callable[[], object], Call] | None]

SLICE_S: Final = 0.002
"""A series of brief steps lets the clients go first after so long."""

WATCHDOG_TICK_S: Final = 0.05
"""The interval between the signs of life of a node that is busy."""


class Strand:
    """The order of one node's work. Use it in the loop's thread.

    Attributes:
        fibers: the fibers of a loop that also serves clients, or None.
        supervisor: starts the node's threads, and reports the failures of its work.
        scheduler: paces the exchanges.
        wake: has `run` called in this turn of the loop.
        is_busy: in a shared loop, whether work has begun and not ended. Nothing else may use the replica then.
        expects_long: tells whether work may take longer than an election timeout.
        watchdog_tick: in a loop without clients, called at intervals during such work.
        has_stepped: set whenever a piece of long work ends. The watcher of the strand clears it.
    """

    def __init__(self) -> None:
        self.fibers: Fibers | None = None
        self.supervisor, self.scheduler = PROCESS, PROCESS_JOBS
        self.wake: Callable[[], object] = lambda: None
        self.is_busy = self.has_stepped = False
        self.expects_long: Callable[[], bool] = bool
        self.watchdog_tick: Callable[[], None] = lambda: None
        self._queue: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._fiber: object = None
        self._offloaded: _Offloaded | None = None
        self._slice_ends = 0.0

    @property
    def is_current(self) -> bool:
        """Whether the caller runs in the strand's fiber."""
        return getcurrent() is self._fiber

    def run(self, action: Callable[..., object], *arguments: Any) -> None:
        """Call `action` now, or after the work that is under way."""
        if self.fibers is None:
            action(*arguments)
            return
        self._queue.append((action, arguments))
        if not self.is_busy:
            self.is_busy = True
            self.fibers.begin(self._drain, None)

    def run_in_turn(self, action: Callable[..., object], *arguments: Any) -> None:
        """Like `run`, but a shared loop first reads its other sockets. One switch to the fiber serves them all."""
        if self.fibers is None:
            action(*arguments)
        else:
            self._queue.append((action, arguments))
            self.wake()

    def call_later(self, delay_s: float, action: Callable[..., object], *arguments: Any) -> asyncio.TimerHandle:
        """`run` after a delay."""
        return asyncio.get_running_loop().call_later(delay_s, self.run, action, *arguments)

    def _drain(self, _: None) -> None:
        queue = self._queue
        self._fiber, self._slice_ends = getcurrent(), monotonic() + SLICE_S
        while queue:
            action, arguments = queue.popleft()
            try:
                action(*arguments)
            except Exception as error:  # noqa: BLE001  the queued work must go on
                self.supervisor.report("node", error)
        self._fiber, self.is_busy = None, False

    def offload[T](self, work: Callable[[], T], *, is_long: bool = False) -> T:
        """Call a function that may take long. The strand's fiber waits for a thread to do it.

        A loop without clients uses the thread only for work that is known or expected to be long.
        """
        is_fiber = getcurrent() is self._fiber
        if not (
            is_fiber or (self.fibers is None and (is_long or self.expects_long()) and get_ident() in listener_threads)
        ):
            return work()
        if self._offloaded is None:
            offloaded = _Offloaded()
            self.supervisor.start("node", _serve, offloaded)
            self._offloaded = offloaded
        call = Call()
        self._offloaded.put((work, call))
        if is_fiber:
            call.wait()
        else:
            self._tick_until_done(call)
        self._slice_ends, self.has_stepped = monotonic() + SLICE_S, True
        result, error = cast("tuple[T, BaseException | None]", call.result)
        if error is not None:
            raise error
        return result

    def _tick_until_done(self, call: Call) -> None:
        done = Event()
        call.watcher = done.set
        try:
            while not (call.done or done.wait(WATCHDOG_TICK_S)):
                self.watchdog_tick()
        finally:
            if not call.done:  # After an interrupt, nothing may use the replica beside the thread.
                done.wait()

    def give_way(self) -> None:
        """Let the loop run a turn if the strand has used up its slice."""
        if monotonic() > self._slice_ends and getcurrent() is self._fiber:
            sleep(0)
            self._slice_ends, self.has_stepped = monotonic() + SLICE_S, True

    async def finish(self, action: Callable[[], object]) -> None:
        """`run` an action and wait for its end."""
        if self.fibers is None:
            action()
            return
        ended = asyncio.Event()
        self.run(action)
        self.run(ended.set)
        await ended.wait()

    def close(self) -> None:
        """End the thread."""
        if self._offloaded is not None:
            self._offloaded.put(None)
            self._offloaded = None


def _serve(offloaded: _Offloaded) -> None:
    """The strand's thread. It saves each commit, and an executor would add 30 calls to each."""
    for work, call in iter(offloaded.get, None):
        try:
            call.settle((work(), None))
        except BaseException as error:  # noqa: BLE001  the strand raises it
            call.settle((None, error))
        del work, call  # they may hold a snapshot
