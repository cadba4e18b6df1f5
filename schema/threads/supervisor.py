"""Starts the background threads, and reports their failures.

Each database has a supervisor, and `PROCESS` has the threads that belong to no database. A supervisor keeps only
numbers and texts, and a `Task` refers to its owner weakly, so neither keeps a database alive.
"""

import _thread
import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from time import monotonic, time
from typing import Any, Final, NamedTuple
from weakref import WeakMethod

from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import unpatched

log = logging.getLogger("exdbsql.workers")

QUIET_S: Final = 60.0
"""A task's errors of one class are logged once in this time."""
FIRST_BACKOFF_S: Final = 0.1
LONGEST_BACKOFF_S: Final = 5.0


class Failures(NamedTuple):
    """The number of a task's failures, with the Unix time and the text of the last one."""

    total: int
    last_at: float
    last_error: str


class Supervisor:
    """Thread-safe. It has no lock, because finalizers and forked children use it.

    Attributes:
        failures: by the name of the task. Its threads are named ``exdbsql-<name>``.
    """

    def __init__(self) -> None:
        self.failures: dict[str, Failures] = {}
        self._quiet_until: dict[tuple[str, type], float] = {}

    def start(self, name: str, work: Callable[..., object], *arguments: object) -> threading.Thread:
        """Call a function in a new thread. Raises RuntimeError if the thread cannot start."""
        thread = threading.Thread(target=self._run, args=(name, work, *arguments), name=f"exdbsql-{name}", daemon=True)
        self._launch(name, thread.start)
        return thread

    def start_bare(self, name: str, work: Callable[..., object], *arguments: object, is_native: bool = False) -> None:
        """Like `start`, but without the locks of `threading`, for a finalizer. A native thread ignores gevent."""
        start = unpatched("_thread", "start_new_thread") if is_native else _thread.start_new_thread
        self._launch(name, start, self._run, (name, work, *arguments))

    def _launch(self, name: str, start: Callable[..., object], *arguments: object) -> None:
        try:
            start(*arguments)
        except RuntimeError as error:
            if not isinstance(error, PythonFinalizationError):
                self.report(name, error)
            raise

    def attempt(self, name: str, work: Callable[..., object], *arguments: object) -> None:
        """Call a function in this thread, and report its exception instead of raising it."""
        try:
            work(*arguments)
        except BaseException as error:  # noqa: BLE001 - a cancellation is no Exception
            self.report(name, error)

    _run = in_own_context(attempt)

    def report(self, name: str, error: BaseException) -> None:
        """Count a failure, and log it unless a similar one is recent."""
        total = self.failures[name].total + 1 if name in self.failures else 1
        if monotonic() >= self._quiet_until.get((name, type(error)), 0.0):
            self._quiet_until[name, type(error)] = monotonic() + QUIET_S
            log.error('background task "%s" failed (failure %d)', name, total, exc_info=error)
        self.failures[name] = Failures(total, time(), f"{type(error).__name__}: {error}")


PROCESS: Final = Supervisor()


def is_background_thread() -> bool:
    """Whether `Supervisor.start` has started the calling thread."""
    return threading.current_thread().name.startswith("exdbsql-")


def call_from_finalizer(name: str, close: Callable[[], object]) -> None:
    """Call a function that may wait for background threads. If the caller is such a thread, a new thread calls it."""
    if is_background_thread():
        PROCESS.start_bare(name, close)
    else:
        close()


class Task:
    """Calls a method repeatedly, in a thread that exists only while there is work. Thread-safe.

    The method returns the seconds until its next call, or None if it has nothing to do until the next `start`. After an
    exception it is called again, with a pause that doubles. The task ends with `stop`, or when the method's object is
    freed.

    Attributes:
        stopped: set by `stop`.
    """

    def __init__(self, name: str, method: Callable[[], Any], supervisor: Supervisor = PROCESS) -> None:
        self.name, self.supervisor = name.removeprefix("exdbsql-"), supervisor
        self.stopped, self._woken = threading.Event(), threading.Event()
        self._method, self._lock = WeakMethod(method), new_lock()
        self._thread: threading.Thread | None = None
        self._is_wanted = False

    @property
    def is_running(self) -> bool:
        """Whether the thread exists."""
        return (thread := self._thread) is not None and thread.is_alive()

    def start(self, delay_s: float = 0.0) -> None:
        """Ensure that another call follows. Only a new thread uses the delay. If none can start, that is reported."""
        with self._lock, suppress(RuntimeError):
            self._is_wanted = True
            if not (self.is_running or self.stopped.is_set()):
                self._thread = self.supervisor.start(self.name, self._run, delay_s)

    def wake(self) -> None:
        """Like `start`, and end the pause that the method has asked for."""
        self._woken.set()
        self.start()

    def stop(self, timeout_s: float | None = None) -> None:
        """Prevent further calls, and wait for a running one."""
        self.stopped.set()
        self._woken.set()
        self.join(timeout_s)

    def join(self, timeout_s: float | None = None) -> None:
        """Wait for the end of the thread."""
        if (thread := self._thread) is not None and thread.is_alive() and thread is not threading.current_thread():
            thread.join(timeout_s)

    def _run(self, pause_s: float | None) -> None:
        backoff_s = FIRST_BACKOFF_S
        while self._is_due_after(pause_s):
            try:
                pause_s, backoff_s = self._call(), FIRST_BACKOFF_S
                continue
            except Exception as error:  # noqa: BLE001 - the task runs again after any failure
                self.supervisor.report(self.name, error)
            self.stopped.wait(backoff_s)  # outside the handler, whose traceback refers to the owner
            pause_s, backoff_s = 0.0, min(2 * backoff_s, LONGEST_BACKOFF_S)

    def _is_due_after(self, pause_s: float | None) -> bool:
        if pause_s:
            self._woken.wait(pause_s)
        self._woken.clear()
        with self._lock:
            if self._thread is not threading.current_thread():  # Ctrl-C has interrupted `start`.
                return False
            if self.stopped.is_set() or (pause_s is None and not self._is_wanted):
                self._thread = None
            self._is_wanted = False
            return self._thread is not None

    def _call(self) -> float | None:
        return None if (method := self._method()) is None else method()
