"""Fibers run blocking database code in an event loop's thread without blocking the loop.

The database blocks in few places, mainly on a `Call` (request_queue.py). In a fiber, the wait yields to the loop, which
resumes the fiber when the result arrives. Threads and fibers thus share one commit path. Commits in fibers avoid thread
switches, which otherwise dominate their cost.

A fiber is a greenlet (https://greenlet.readthedocs.io). Creating one takes microseconds, so they are pooled. Rules for
code in a fiber:

1. It may wait only through a `Call`, :func:`sleep` or :func:`offload`. It must not run for long, which blocks the loop.
2. It must not hold a lock while waiting, except through :func:`holding`. Another fiber could block the thread on it.
3. Cancellation and loop shutdown are raised at the wait. Like KeyboardInterrupt, they do not derive from `Exception`.

:meth:`Fibers.run` runs a fiber from a coroutine. :meth:`Fibers.begin` runs a detached one, which nobody awaits.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any, Final, Protocol, cast

from greenlet import GreenletExit, getcurrent, greenlet

if TYPE_CHECKING:
    import asyncio


log = logging.getLogger("exdbsql.cluster")


LOOK_S: Final = 1.0
"""Every so often it is looked whether what a fiber waits for is there: whoever was about to say so may have been hit by Ctrl-C."""

LOOK_PER_FIBER_S: Final = 0.00001
"""A check of the timeouts visits every waiting fiber, so the checks are at least this far apart for each of them."""

LOCK_POLL_S: Final = 0.001

MAX_IDLE: Final = 256
"""So many fibers are kept for the next use."""


class Awaited(Protocol):
    """What a fiber waits for."""

    watcher: Callable[[], object] | None

    @property
    def done(self) -> bool:
        """Whether the result is available. The code that sets it must then call the watcher."""


class Fiber(greenlet):
    """One greenlet. Used only in its event loop's thread."""

    def __init__(self, fibers: Fibers, *, is_detached: bool = False) -> None:
        super().__init__(self._live_detached if is_detached else self._live)
        self.is_detached = is_detached
        self.fibers = fibers
        self._wake = partial(fibers.wake, self)
        self.work: Callable[[], Any] | None = None
        self.is_done = True
        self.value: Any = None
        self.problem: BaseException | None = None
        self.waits_for: Awaited | None = None
        self.deadline = inf
        self.demand: Awaitable[Any] | None = None
        self.future: asyncio.Future[None] | None = None

    def _live(self) -> None:
        """One work after another; without one that is the end."""
        while self.work is not None:
            try:
                self.value = self.work()
            except GreenletExit:
                raise
            except BaseException as error:  # noqa: BLE001  it is raised where the fiber was begun
                self.problem = error
            self.work, self.is_done = None, True
            self._leave()

    def _live_detached(self, work: Callable[[Any], object], argument: object) -> None:
        idle = self.fibers.idle_detached
        while True:
            try:
                work(argument)
            except GreenletExit:
                raise
            except BaseException:  # it must not end the event loop
                log.exception("internal error in a fiber")
            if len(idle) >= MAX_IDLE:
                return
            del work, argument
            idle.append(self)
            work, argument = self.parent.switch()  # type: ignore[union-attr]

    def _leave(self) -> Any:
        """Go back to who began or resumed this; what `go_on` or `throw` then brings."""
        assert self.parent is not None
        return self.parent.switch()

    def go_on(self, value: object = None) -> None:
        """Run until it waits, or has done its work."""
        self.parent = getcurrent()
        if self:
            self.switch(value)
        else:  # for the first time
            self.switch()

    def interrupt(self, error: BaseException) -> None:
        """Raise an exception at the fiber's wait."""
        self.parent = getcurrent()
        self.throw(error)

    def end(self) -> None:
        """End the greenlet, interrupting any wait."""
        self.parent = getcurrent()
        self.throw(GreenletExit)

    def wait_for(self, awaited: Awaited, timeout_s: float | None = None) -> bool:
        """Suspend the fiber until the result is available. Return False after `timeout_s`."""
        fibers, now = self.fibers, time.monotonic()
        self.deadline = end = inf if timeout_s is None else now + timeout_s
        self.waits_for = awaited
        fibers.waiting.add(self)
        try:
            awaited.watcher = self._wake  # before `done` is read: whoever sets that calls it afterwards
            while not awaited.done and now < end:
                if end < fibers.look_at or fibers.look_at == inf:
                    fibers.look_by(end)
                if self.is_detached:
                    self.parent.switch()  # type: ignore[union-attr]
                else:
                    self.future = fibers.loop.create_future()
                    self.ask(self.future)
                now = time.monotonic()
        finally:
            self.waits_for = awaited.watcher = None
            fibers.waiting.discard(self)
        return awaited.done

    def ask[T](self, awaitable: Awaitable[T]) -> T:
        """Have the coroutine that runs this fiber await the given object."""
        self.demand = awaitable
        return cast(T, self._leave())

    def wake(self) -> None:
        """Resume the fiber if its wait may have ended. Call it in the loop's thread."""
        future, self.future = self.future, None
        if self.is_detached:
            self.parent = getcurrent()
            self.switch()
        elif future is not None and not future.done():
            future.set_result(None)


class Fibers:
    """The fiber pool of one event loop. Only `wake` may be called from other threads.

    Attributes:
        loop: the loop.
        thread: the ID of the loop's thread, once a fiber has run.
        waiting: the fibers that wait for a call.
        look_at: when their timeouts are checked next. They share one timer.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        from exdbsql.cluster.threads.event_loop import poster  # A program without a loop does not load asyncio.

        self.loop = loop
        self.waiting: set[Fiber] = set()
        self.idle_detached: list[Fiber] = []
        self._idle: list[Fiber] = []
        self._woken: deque[Fiber] = deque()
        self._is_signalled = False
        self._look: asyncio.TimerHandle | None = None
        self.look_at = inf
        self.thread = 0
        self._post = poster(loop)
        self._threads: ThreadPoolExecutor | None = None

    def begin[T](self, work: Callable[[T], object], argument: T) -> None:
        """Run ``work(argument)`` in a detached fiber until it ends or waits. An exception is logged.

        The caller must not be a fiber, because greenlet rejects a cycle of parents.
        """
        fiber = self.idle_detached.pop() if self.idle_detached else self._new(is_detached=True)
        fiber.parent = getcurrent()
        fiber.switch(work, argument)

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run `work` in a fiber; what it waits for, the task that awaits this waits for.

        A cancellation of the task arrives in `work`, where it waits.

        Raises:
            BaseException: what `work` raised.
        """
        fiber = self._take(work)
        fiber.gr_context = getcurrent().gr_context  # what the task has set, `work` finds; and the other way round
        try:
            fiber.go_on()
            while not fiber.is_done:
                demand = fiber.demand
                assert demand is not None
                try:
                    value = await demand
                except BaseException as error:  # noqa: BLE001  it is for the fiber
                    fiber.interrupt(error)
                else:
                    fiber.go_on(value)
            if fiber.problem is not None:
                raise fiber.problem
            return cast(T, fiber.value)
        finally:
            fiber.gr_context = None
            self._put_back(fiber)

    def _take(self, work: Callable[[], Any]) -> Fiber:
        fiber = self._idle.pop() if self._idle else self._new()
        fiber.work, fiber.is_done = work, False
        return fiber

    def _new(self, *, is_detached: bool = False) -> Fiber:
        self.thread = threading.get_ident()
        return Fiber(self, is_detached=is_detached)

    def _put_back(self, fiber: Fiber) -> None:
        fiber.value = fiber.problem = fiber.demand = None
        if len(self._idle) < MAX_IDLE and fiber.is_done:
            self._idle.append(fiber)
        else:
            fiber.end()

    def wake(self, fiber: Fiber) -> None:
        """Wake a fiber whose result has arrived or whose timeout has expired. Callable from any thread."""
        self._woken.append(fiber)
        if not self._is_signalled:
            self._is_signalled = True
            self._post(self._wake_all)

    def _wake_all(self) -> None:
        self._is_signalled = False
        woken = self._woken
        for _ in range(len(woken)):
            fiber = woken.popleft()
            if fiber.waits_for is not None:  # else it does not wait any more
                try:
                    fiber.wake()
                except Exception:
                    log.exception("internal error while finishing a fiber")

    def look_by(self, deadline: float) -> None:
        """Have the waiting fibers checked at about `deadline`, and within `LOOK_S`."""
        now, spacing = time.monotonic(), len(self.waiting) * LOOK_PER_FIBER_S
        when = max(min(deadline, now + LOOK_S), now + spacing)
        if when + spacing < self.look_at:
            if self._look is not None:
                self._look.cancel()
            self.look_at, self._look = when, self.loop.call_later(when - now, self._look_up)

    def _look_up(self) -> None:
        """Wake the fibers whose time is over, and those whose wakeup was lost to Ctrl-C."""
        now, earliest = time.monotonic(), inf
        self.look_at, self._look = inf, None
        for fiber in self.waiting:
            if fiber.deadline <= now or (fiber.waits_for is not None and fiber.waits_for.done):
                self._woken.append(fiber)
            else:
                earliest = min(earliest, fiber.deadline)
        if self.waiting:
            self.look_by(earliest)
        self._wake_all()

    @property
    def threads(self) -> Executor:
        """The threads of :func:`offload`."""
        if self._threads is None:
            self._threads = ThreadPoolExecutor(thread_name_prefix="exdbsql-offload")
        return self._threads

    def close(self) -> None:
        """End all fibers. A waiting fiber started by `begin` is interrupted."""
        if self.thread == threading.get_ident():
            for fiber in [fiber for fiber in self.waiting if fiber.is_detached]:
                fiber.end()
            for fiber in (*self._idle, *self.idle_detached):
                fiber.end()
        self.idle_detached.clear()
        self._idle.clear()  # in another thread, that of the loop has ended, or is about to let go of them
        if self._look is not None:
            self._look.cancel()
        if self._threads is not None:
            self._threads.shutdown(wait=False)


_borrowed: Final[dict[asyncio.AbstractEventLoop, list[Any]]] = {}
"""For each loop its fibers, and how many use them. Of different loops in different threads: each touches its own."""


def borrow(loop: asyncio.AbstractEventLoop) -> Fibers:
    """Acquire a loop's fiber pool until `give_back`. Call it in the loop's thread."""
    entry = _borrowed.setdefault(loop, [None, 0])
    if entry[0] is None:
        entry[0] = Fibers(loop)
    entry[1] += 1
    fibers: Fibers = entry[0]
    return fibers


def give_back(fibers: Fibers) -> None:
    """Release a fiber pool. The last user closes it."""
    entry = _borrowed[fibers.loop]
    entry[1] -= 1
    if not entry[1]:
        del _borrowed[fibers.loop]
        fibers.close()


def current() -> Fiber | None:
    """The fiber that the caller runs in, if it does."""
    fiber = getcurrent()
    return fiber if type(fiber) is Fiber else None


class _Pause:
    """Something that is there after a while."""

    watcher: Callable[[], object] | None = None
    done = False

    def end(self) -> None:
        self.done = True
        if self.watcher is not None:
            self.watcher()


def sleep(seconds: float) -> None:
    """As `time.sleep`; in a fiber, the loop goes on meanwhile. With 0, it polls its sockets once."""
    fiber = current()
    if fiber is None:
        time.sleep(seconds)
    elif seconds > 0:
        fiber.wait_for(_Pause(), seconds)
    else:
        pause = _Pause()
        fiber.fibers.loop.call_soon(pause.end)
        fiber.wait_for(pause)


def within_statement[T](work: Callable[[], T]) -> T:
    """Call a function that waits in the middle of a statement. A fiber in the application's loop blocks that loop."""
    fiber = current()
    return work() if fiber is None or fiber.is_detached else cast(T, greenlet(work).switch())


def holding(lock: threading.Lock) -> AbstractContextManager[object]:
    """Return what holds a lock under which a fiber may call :func:`within_statement` or read from a table on disk."""
    fiber = current()
    return lock if fiber is None or not fiber.is_detached else _held_by_fiber(lock)


@contextmanager
def _held_by_fiber(lock: threading.Lock) -> Iterator[None]:
    while not lock.acquire(False):
        sleep(LOCK_POLL_S)
    try:
        yield
    finally:
        lock.release()


def offload[T](work: Callable[[], T]) -> T:
    """Call a blocking function. In a fiber, a thread calls it while the loop continues."""
    fiber = current()
    if fiber is None:
        return work()
    pause = _Pause()
    future = fiber.fibers.threads.submit(work)
    future.add_done_callback(lambda _: pause.end())
    fiber.wait_for(pause)
    return future.result()
