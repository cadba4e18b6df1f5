"""A thread pool that starts tasks in order and returns no futures.

The standard library's pool allocates a future with a lock and a condition for each task. Omitting them saves about a
fifth of the CPU time of a network request.
"""

import threading
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from time import monotonic
from typing import Final

from exdbsql.schema.threads.supervisor import PROCESS, Supervisor

Work = Callable[[], object]

LINGER_S: Final = 1.0
"""Surplus threads stay for this long after the pool has grown, because a new thread costs more than a short task."""


class Workers:
    """A pool that adds a thread when tasks outnumber threads.

    Args:
        most: the maximum number of threads. Below it, a blocked task does not delay other tasks.
        name: the name under which `supervisor` starts the threads and reports the failures of tasks.
    """

    def __init__(self, most: int, name: str, supervisor: Supervisor = PROCESS) -> None:
        self.supervisor = supervisor
        self._most = most
        self._exempt: set[object] = set()
        self._name = name
        self._queue: SimpleQueue[Work | None] = SimpleQueue()
        self._unfinished = 0
        self._lock = threading.Lock()
        self._threads: list[threading.Thread] = []
        self._has_ended = False
        self._grew_at = 0.0

    def submit(self, work: Work) -> None:
        """Have a thread do this.

        Raises:
            RuntimeError: `end` was called.
        """
        if self._has_ended:
            raise RuntimeError(f"{self._name}: the thread pool is shut down")
        with self._lock:
            self._unfinished += 1
            self._queue.put(work)
            self._grow()

    def set_exempt(self, task: object, is_exempt: bool) -> None:
        """Set whether a running task is exempt from the limit. A surplus thread ends after its next task."""
        with self._lock:
            if is_exempt:
                self._exempt.add(task)
                self._grow()
            else:
                self._exempt.discard(task)

    def _grow(self) -> None:
        while len(self._threads) < min(self._unfinished, self._most + len(self._exempt)) and not self._has_ended:
            self._threads.append(self.supervisor.start(self._name, self._work))
            self._grew_at = monotonic()

    def _work(self) -> None:
        while (work := self._queue.get()) is not None:
            self.supervisor.attempt(self._name, work)
            del work  # what it holds must not live until the next one comes
            with self._lock:
                self._unfinished -= 1
                is_surplus = len(self._threads) > self._most + len(self._exempt)
                if is_surplus and monotonic() - self._grew_at >= LINGER_S and not self._has_ended:
                    self._threads.remove(threading.current_thread())
                    return

    def end(self, *, wait: bool, timeout_s: float | None = None) -> None:
        """Take nothing more; the threads end behind what was handed out. `wait` for that, but no longer than `timeout_s`; or return at once and
        forget what none has begun."""
        with self._lock:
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
