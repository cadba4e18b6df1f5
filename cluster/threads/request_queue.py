"""Passes requests from application threads to the holder of the I/O lock (io_lock.py), and returns the results.

A commit costs one `deque.append` and, unless it runs inline, one lock to sleep on. `Event` and `Future` are built on
condition variables and cost several times as much.
"""

import asyncio
import contextlib
import threading
from collections import deque
from collections.abc import Callable
from typing import Final

from greenlet import getcurrent

from exdbsql.cluster.threads.fibers import Fiber
from exdbsql.schema.base.locks import new_lock
from exdbsql.schema.errors import ClusterStoppedError

LOOK_UP_S: Final = 1.0
"""A sleeping thread sees for itself after so long whether its result is there: whoever was about to wake it may have been hit by Ctrl-C."""

_new_lock: Final = threading.Lock


class Call:
    """One application thread, or one fiber (``fibers.py``), that waits for one result.

    Attributes:
        watcher: told when the result is there; of a fiber.
    """

    __slots__ = ("_done", "_lock", "_result", "watcher")

    def __init__(self) -> None:
        self._lock = _new_lock()
        self._lock.acquire()
        self._done = False
        self._result: object = None
        self.watcher: Callable[[], object] | None = None

    @property
    def done(self) -> bool:
        """Whether the result is there."""
        return self._done

    def settle(self, result: object) -> None:
        """Give the result, an exception for a failure; the first one counts."""
        if not self._done:
            self._result = result
            self._done = True  # before `watcher` is read: whoever sets that looks here afterwards
            self._lock.release()
            watcher = self.watcher
            if watcher is not None:
                watcher()

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait until the result is there; False when `timeout_s` has passed before."""
        fiber = getcurrent()
        if type(fiber) is Fiber:
            return fiber.wait_for(self, timeout_s)
        if not self._lock.acquire(True, -1 if timeout_s is None else max(0.0, timeout_s)):  # by name it takes longer
            return self._done
        self._lock.release()
        return True

    @property
    def result(self) -> object:
        """The result, once it is there."""
        return self._result


class WakeupQueue:
    """Wakes sleeping threads one after another: each that wakes up wakes the next.

    Woken all at once they would queue for the interpreter's lock, where each forces a switch after every switch
    interval: with 64 of them more time goes into that than into what they do.

    Attributes:
        held: more are to be added at once, and the thread that adds them calls `notify` afterwards.
        waking: some have been woken, and the last of them does not run yet. What they do next is most often to commit
            again.
        woken: how many have been, ever.
        awaited: the end of that is to be told.
        tell: tells it.
    """

    __slots__ = ("_sleepers", "_watchers", "awaited", "held", "tell", "waking", "woken")

    def __init__(self) -> None:
        self._sleepers: deque[Submission] = deque()
        self._watchers: deque[Callable[[], object]] = deque()
        self.tell: Callable[[], object] = lambda: None
        self.held = self.waking = self.awaited = False
        self.woken = 0

    def add(self, sleeper: "Submission") -> None:
        """Queue a submission's thread for wakeup."""
        self._sleepers.append(sleeper)  # before `held` is read: whoever resets it rings for this one too
        if not self.held:
            self.notify()

    def add_watcher(self, watcher: Callable[[], object]) -> None:
        """Queue a fiber's watcher. The watchers of a turn are called together, so that their loop wakes once."""
        self._watchers.append(watcher)
        if not self.held:
            self.notify()

    def notify(self) -> None:
        """Wake the next thread that is still sleeping, and all fibers."""
        while self._watchers:
            try:
                watcher = self._watchers.popleft()
            except IndexError:  # another thread was quicker
                break
            watcher()
        while self._sleepers:
            try:
                sleeper = self._sleepers.popleft()
            except IndexError:  # another thread was quicker
                return
            self.waking = True
            self.woken += 1
            sleeper.wake()
            if not sleeper.awake:
                return
        self.waking = False  # before `awaited` is read: whoever sets that looks here afterwards
        if self.awaited:
            self.awaited = False
            self.tell()


class Submission(Call):
    """One command on its way into the replicated log.

    Attributes:
        number: what the replica calls it, 0 before it has got it.
        awake: nobody sleeps on it any more; with a wakeup queue, whoever did has woken the next, or is about to.
        of_fiber: who waits for it is a fiber.
    """

    __slots__ = ("_wakeups", "awake", "command", "number", "of_fiber")

    def __init__(self, command: bytes, wakeups: WakeupQueue | None = None) -> None:
        """With a wakeup queue the thread that waits is woken in its turn, and has to call `leave` in any case; without,
        at once.
        """
        super().__init__()
        self.command = command
        self.number = 0
        self.awake = False
        self.of_fiber = type(getcurrent()) is Fiber  # `fibers.current`, which cannot be compiled
        self._wakeups = wakeups

    def settle(self, result: object) -> None:
        """Give the result, an exception for a failure; the first one counts."""
        if self._wakeups is None:
            super().settle(result)
        elif not self._done:
            self._result = result
            self._done = True  # before `watcher` is read: whoever sets that looks here afterwards
            if self.of_fiber or self.awake:
                self._lock.release()
            else:
                self._wakeups.add(self)
            watcher = self.watcher
            if watcher is not None:
                self._wakeups.add_watcher(watcher)

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait for the result. Return False on timeout."""
        if self.awake and self._done:  # its thread has carried it through
            return True
        if timeout_s is not None or self.of_fiber:
            return super().wait(timeout_s)
        if self._wakeups is None:  # it may be waited for again, and by a fiber
            while not super().wait(LOOK_UP_S):
                pass
        else:
            while not (self._lock.acquire(True, LOOK_UP_S) or self._done):
                pass
        return True

    def abandon(self, told: Callable[[object], object]) -> None:
        """Stop waiting. `told` receives the result, immediately or in the settling thread, and may be called twice."""
        self.watcher = lambda: told(self._result)
        if self._done:
            told(self._result)

    def wake(self) -> None:
        """Wake the thread; for the wakeup queue, which does it once."""
        self._lock.release()

    def leave(self) -> None:
        """The thread no longer sleeps, whatever the reason: it has the result, or was interrupted."""
        if self._wakeups is not None and not self.of_fiber:
            self.awake = True
            self._wakeups.notify()


class Request(Call):
    """Something that the listener's thread is to do; `action` runs there, and settles the request, then or later.

    Attributes:
        detached_too: it makes sense while the node is in no cluster.
    """

    __slots__ = ("action", "detached_too")

    def __init__(self, action: "Callable[[Request], None]", detached_too: bool = False) -> None:
        super().__init__()
        self.action = action
        self.detached_too = detached_too


class RequestQueue:
    """What application threads ask of the node: commands for whoever holds the I/O lock, and requests for the
    listener's thread.

    Before the listener runs, requests wait; after it has ended, they are settled with an error.

    Attributes:
        expecting: commands wait, because answers to earlier ones are due: then they leave together.
        notified: whoever waits under the I/O lock has been told of commands, and has not looked since.
    """

    def __init__(self) -> None:
        self._submissions: deque[Submission] = deque()
        self._requests: deque[Request] = deque()
        self._signalled = False
        self.expecting = self.notified = False
        self._loop: asyncio.AbstractEventLoop | None = None
        self._open: Callable[[], None] = lambda: None
        self._closed = False
        self._guard = new_lock()

    def put(self, item: Submission | Request) -> None:
        """Give the listener something to do, and wake it. Never blocks."""
        if isinstance(item, Submission):
            self._submissions.append(item)
        else:
            self._requests.append(item)  # before `_signalled` is read: whoever resets it takes this request too
        self.wake()

    def leave(self, submission: Submission) -> None:
        """Queue a command without a wakeup. The caller must try the I/O lock next."""
        self._submissions.append(submission)
        if self._closed:
            with self._guard:
                self._settle_all()

    @property
    def is_empty(self) -> bool:
        """Whether there are no commands."""
        return not self._submissions

    @property
    def has_submissions(self) -> bool:
        """Whether there are commands that should not wait."""
        return not self.expecting and bool(self._submissions)

    @property
    def has_requests(self) -> bool:
        """Whether requests wait for the listener."""
        return bool(self._requests)

    def look(self) -> None:
        """Handle the queue if it holds commands. Call it in the listener thread."""
        if self._submissions and not self.expecting:
            self._open()

    def wake(self) -> None:
        """Wake the listener to check the queue."""
        if self._signalled:
            return
        self._signalled = True
        with self._guard:
            if self._closed:
                self._settle_all()
            elif self._loop is not None:
                with contextlib.suppress(RuntimeError):  # the loop is closed already: `close` follows, and settles this
                    self._loop.call_soon_threadsafe(self._open)

    def attach(self, loop: asyncio.AbstractEventLoop, handle_requests: Callable[[], None]) -> None:
        """From now on `handle_requests` is called in `loop` when requests are there, and once at the beginning."""
        with self._guard:
            self._loop, self._open = loop, handle_requests
            self._signalled, self.notified = True, False
            loop.call_soon(handle_requests)

    def take_commands(self) -> list[Submission]:
        """Remove and return the queued commands."""
        taken = []
        while self._submissions:
            taken.append(self._submissions.popleft())
        return taken

    def take_requests(self) -> list[Request]:
        """Remove and return the queued requests. A later request wakes the loop again."""
        self._signalled = False
        taken = []
        while self._requests:
            taken.append(self._requests.popleft())
        return taken

    def close(self) -> None:
        """The loop ends: nobody will take requests any more."""
        with self._guard:
            self._closed = True
            self._loop = None
            self._settle_all()

    def _settle_all(self) -> None:
        for item in (*self.take_requests(), *self.take_commands()):
            item.settle(ClusterStoppedError("the cluster runtime of this node has stopped"))
