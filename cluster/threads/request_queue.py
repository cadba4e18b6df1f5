"""Passes requests from threads and fibers to a node's event loop, and returns the results.

A commit costs one `deque.append` and one lock to sleep on. `Event` and `Future` are built on
condition variables and cost several times as much.
"""

import threading
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from greenlet import getcurrent

from exdbsql.cluster.threads.fibers import Fiber
from exdbsql.schema.errors import ClusterStoppedError, InternalError

LOOK_UP_S: Final = 1.0
"""A sleeping thread sees for itself after so long whether its result is there: whoever was about to wake it may have been hit by Ctrl-C."""

listener_threads: Final[set[int]] = set()
"""The threads that run a node's event loop. Only fibers may wait in them."""

_new_lock: Final = threading.Lock


def refuse_to_block_listener() -> None:
    """Raise InternalError in a listener's thread, where a wait for the node would never end."""
    if threading.get_ident() in listener_threads:
        raise InternalError("a blocking call was made in the event loop of a node")


class Call:
    """One application thread, or one fiber (``fibers.py``), that waits for one result.

    Attributes:
        done: whether the result is there.
        result: the result, once it is there.
        watcher: told when the result is there; of a fiber.
    """

    __slots__ = ("_lock", "done", "result", "watcher")

    def __init__(self) -> None:
        self._lock = _new_lock()
        self._lock.acquire()
        self.done = False
        self.result: object = None
        self.watcher: Callable[[], object] | None = None

    def settle(self, result: object) -> None:
        """Give the result, an exception for a failure; the first one counts."""
        if not self.done:
            self.result = result
            self.done = True  # before `watcher` is read: whoever sets that looks here afterwards
            self._lock.release()
            watcher = self.watcher
            if watcher is not None:
                watcher()

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait until the result is there; False when `timeout_s` has passed before."""
        fiber = getcurrent()
        if type(fiber) is Fiber:
            return fiber.wait_for(self, timeout_s)
        if self.done or timeout_s == 0:
            return self.done
        refuse_to_block_listener()
        if not self._lock.acquire(True, -1 if timeout_s is None else max(0.0, timeout_s)):  # by name it takes longer
            return self.done
        self._lock.release()
        return True

    def settle_by(self, work: Callable[[], object]) -> None:
        """Call a function, and pass its value or its exception to `outcome`."""
        try:
            self.settle((work(),))
        except BaseException as error:  # noqa: BLE001 - `outcome` raises it
            self.settle([error])

    def outcome(self) -> Any:
        """Wait for `settle_by`. Return the function's value, or raise its exception."""
        self.wait()
        result: Any = self.result
        if type(result) is list:
            raise result.pop()  # Its traceback refers to the call, which would make a cycle.
        return result[0]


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

    __slots__ = ("_sleepers", "awaited", "held", "tell", "waking", "woken")

    def __init__(self) -> None:
        self._sleepers: deque[Submission] = deque()
        self.tell: Callable[[], object] = lambda: None
        self.held = self.waking = self.awaited = False
        self.woken = 0

    def add(self, sleeper: Submission) -> None:
        """Queue a submission's thread for wakeup."""
        self._sleepers.append(sleeper)  # before `held` is read: whoever resets it rings for this one too
        if not self.held:
            self.notify()

    def notify(self) -> None:
        """Wake the next thread that is still sleeping."""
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
        locks: the locks that the commit releases, for :meth:`Proposals.submit`.
    """

    __slots__ = ("_wakeups", "awake", "command", "locks", "number")

    def __init__(self, command: bytes, wakeups: WakeupQueue | None = None, locks: Any = None) -> None:
        """With a wakeup queue, a waiting thread is woken in its turn and must call `leave` in any case."""
        super().__init__()
        self.command = command
        self.locks = locks
        self.number = 0
        self.awake = False
        self._wakeups = None if type(getcurrent()) is Fiber else wakeups

    def settle(self, result: object) -> None:
        """Give the result, an exception for a failure; the first one counts."""
        if not self.done:
            self.result = result
            self.done = True  # before `watcher` is read: whoever sets that looks here afterwards
            if self._wakeups is None or self.awake:
                self._lock.release()
            else:
                self._wakeups.add(self)
            watcher = self.watcher
            if watcher is not None:
                watcher()

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait for the result. Return False on timeout."""
        if timeout_s is not None or type(getcurrent()) is Fiber:
            return super().wait(timeout_s)
        while not super().wait(LOOK_UP_S):
            pass
        return True

    def abandon(self, told: Callable[[object], object]) -> None:
        """Stop waiting. `told` receives the result, immediately or in the settling thread, and may be called twice."""
        self.watcher = lambda: told(self.result)
        if self.done:
            told(self.result)

    def wake(self) -> None:
        """Wake the thread; for the wakeup queue, which does it once."""
        self._lock.release()

    def leave(self) -> None:
        """The thread no longer sleeps, whatever the reason: it has the result, or was interrupted."""
        if self._wakeups is not None:
            self.awake = True
            self._wakeups.notify()


class Request(Call):
    """Something that the listener's thread is to do; `action` runs there, and settles the request, then or later.

    Attributes:
        detached_too: it makes sense while the node is in no cluster.
    """

    __slots__ = ("action", "detached_too")

    def __init__(self, action: Callable[[Request], None], detached_too: bool = False) -> None:
        super().__init__()
        self.action = action
        self.detached_too = detached_too


class RequestQueue:
    """The commands and requests that wait for a node's event loop.

    Before the listener runs, they wait. After it has ended, they are settled with an error.

    Attributes:
        commands, requests: the queues. Only the loop removes items, until it has ended.
        expecting: the loop holds commands back and will look again by itself, so new ones need not wake it.
    """

    def __init__(self) -> None:
        self.commands: deque[Submission] = deque()
        self.requests: deque[Request] = deque()
        self.expecting = self._signalled = self._closed = False
        self._post_handler: Callable[[], object] = lambda: None

    def put(self, item: Submission | Request) -> None:
        """Give the loop something to do. Never blocks."""
        if isinstance(item, Submission):
            self.commands.append(item)  # before the flags are read: the loop resets them and then looks here
            if self.expecting and not self._closed:
                return
        else:
            self.requests.append(item)
        self.wake()

    def wake(self) -> None:
        """Have the handler called in this turn or the next. Repeated calls are coalesced."""
        if self._closed:
            self._settle_all()
        elif not self._signalled:
            self._signalled = True
            self._post_handler()

    def attach(self, post_handler: Callable[[], object]) -> None:
        """Set the function that posts the handler to the loop, and call it. The handler must call `take_requests`."""
        self._post_handler, self._signalled = post_handler, True
        post_handler()

    def take_commands(self) -> list[Submission]:
        """Remove and return the queued commands."""
        return _take_all(self.commands)

    def take_requests(self) -> list[Request]:
        """Remove and return the queued requests. A later item wakes the loop again."""
        self._signalled = False
        return _take_all(self.requests) if self.requests else []

    def close(self) -> None:
        """The loop ends: nobody will take requests any more."""
        self._closed = True
        self._settle_all()

    def _settle_all(self) -> None:
        for item in (*self.take_requests(), *self.take_commands()):
            item.settle(ClusterStoppedError("the cluster runtime of this node has stopped"))


def _take_all[Item](queue: deque[Item]) -> list[Item]:
    taken = []
    try:
        while queue:
            taken.append(queue.popleft())
    except IndexError:  # after the end, another thread was quicker
        pass
    return taken
