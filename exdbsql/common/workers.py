"""A thread pool that starts tasks in order and returns no futures.

The standard library's pool allocates a future with a lock and a condition for each task. Omitting them saves about a
fifth of the CPU time of a network request.
"""

import logging
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from time import monotonic

log = logging.getLogger("exdbsql.workers")

Work = Callable[[], object]


class Workers:
    """A pool that adds a thread when tasks outnumber threads. Only one thread may submit tasks.

    Args:
        most: the maximum number of threads. Below it, a blocked task does not delay other tasks.
        name: the prefix of the thread names.
    """

    def __init__(self, most: int, name: str) -> None:
        self._most = most
        self._name = name
        self._queue: SimpleQueue[Work | None] = SimpleQueue()
        self._under_way = 0  # works that were handed out, as far as the one who does that has heard of their ends
        # and the ends that it has not heard of; both sides of a deque are safe between threads
        self._ends: deque[None] = deque()
        self._threads: list[threading.Thread] = []
        self._has_ended = False

    def submit(self, work: Work) -> None:
        """Have a thread do this.

        Raises:
            RuntimeError: `end` was called.
        """
        if self._has_ended:
            raise RuntimeError(f"{self._name}: the thread pool is shut down")
        self._queue.put(work)
        self._under_way += 1
        while self._ends:
            self._ends.popleft()
            self._under_way -= 1
        if len(self._threads) < min(self._under_way, self._most):
            thread = threading.Thread(target=self._work, name=f"{self._name}_{len(self._threads)}", daemon=True)
            thread.start()
            self._threads.append(thread)

    def _work(self) -> None:
        while (work := self._queue.get()) is not None:
            try:
                work()
            except BaseException:  # a cancellation that comes late, too
                log.exception("%s: a bug", self._name)
            finally:
                self._ends.append(None)
            del work  # what it holds must not live until the next one comes

    def end(self, *, wait: bool, timeout_s: float | None = None) -> None:
        """Take nothing more; the threads end behind what was handed out. `wait` for that, but no longer than `timeout_s`; or return at once and
        forget what none has begun."""
        self._has_ended = True
        if not wait:
            with suppress(Empty):
                while True:
                    self._queue.get_nowait()
        for _ in self._threads:
            self._queue.put(None)
        if wait:
            deadline = None if timeout_s is None else monotonic() + timeout_s
            for thread in self._threads:
                thread.join(None if deadline is None else max(0.0, deadline - monotonic()))
