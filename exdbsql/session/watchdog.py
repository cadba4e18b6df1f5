"""A watchdog thread that enforces `statement_timeout` and `work_mem`.

Compiled statements do not check the clock. The thread starts when a session sets a limit and stops when no session has
one. Each statement already stores a new object in ``Cancellation.thread``. The watchdog recognizes a statement by that
object's identity, so limits add no work to statements.

- `statement_timeout` (milliseconds, or a value such as ``'5s'``) raises 57014 up to 10% late, and at most 50 ms late. A
  long C call, such as a sort, finishes first.
- `work_mem` (kilobytes, or a value such as ``'64MB'``) raises 53200 if the process grows by more than the limit during
  the statement. It guards against memory exhaustion and is approximate with concurrent statements. If it is 0 and the
  database has a memory limit, twice that limit applies. This bounds sorts and hash tables but still allows a load that
  fills the database.

In both cases the statement is rolled back and the database stays available.
"""

import os
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from exdbsql.common.cancellation import Cancellation, StatementCancelled
from exdbsql.engine.mvcc.atomic import copy_of
from exdbsql.schema.base.locks import new_lock
from exdbsql.schema.base.size_limits import MEMORY_CHECKS
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.sqlstate import OUT_OF_MEMORY

_LONGEST_PAUSE_S: Final = 0.05
_SHORTEST_PAUSE_S: Final = 0.001
_MEMORY_PAUSE_S: Final = 0.01
_IDLE_PAUSE_S: Final = 0.025
_STATM: Final = Path("/proc/self/statm")


class StatementTimedOut(StatementCancelled):
    """The statement ran longer than `statement_timeout`."""

    message = "the statement was cancelled because it ran longer than statement_timeout"


class StatementTooLarge(StatementCancelled):
    """The statement needed more memory than `work_mem`."""

    message = "out of memory: the statement needs more than work_mem, or twice the database's memory limit"
    sqlstate = OUT_OF_MEMORY


def default_work_memory(memory_limit: int | None) -> int | None:
    """What a statement may take where nobody has set `work_mem`; None for any number of bytes."""
    return None if memory_limit is None or not _STATM.exists() else 2 * memory_limit


@dataclass(frozen=True, slots=True)
class Limits:
    """The statement limits of one session. None means unlimited."""

    timeout_s: float | None = None
    memory_bytes: int | None = None

    def pause_s(self, runs: bool) -> float:
        """How often to look, while a statement runs and while none does."""
        pause = _LONGEST_PAUSE_S
        if self.memory_bytes is not None:
            pause = _MEMORY_PAUSE_S if runs else _IDLE_PAUSE_S
        if self.timeout_s is not None:
            pause = min(pause, self.timeout_s / 10)
        return max(pause, _SHORTEST_PAUSE_S)


@dataclass(frozen=True, slots=True)
class _Seen:
    """A statement that runs: its number, when and at which size of the process it was first seen."""

    number: int
    since: float
    resident: int


class Watchdog:
    """Enforces the statement limits of one database."""

    def __init__(self) -> None:
        self._limits: dict[Cancellation, Limits] = {}
        self._seen: dict[Cancellation, _Seen] = {}
        self._lock = new_lock()
        self._changed = threading.Event()
        self._thread: threading.Thread | None = None

    @property
    def is_running(self) -> bool:
        """Whether the thread is there."""
        return self._thread is not None

    def set(self, running: Cancellation, limits: Limits) -> None:
        """Watch a session's statements, or watch them no more.

        Raises:
            NotSupportedError: a limit on memory where the system does not tell how large a process is.
        """
        if limits.memory_bytes is not None and not _STATM.exists():
            raise NotSupportedError("work_mem is not supported on this system, which has no /proc/self/statm")
        if limits == Limits():  # without a lock: the collector may end a session in a thread that has it
            self._limits.pop(running, None)
            return
        with self._lock:
            self._limits[running] = limits
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="exdbsql statement watch", daemon=True)
                self._thread.start()
                MEMORY_CHECKS.append(self._check_allocation)
        self._changed.set()

    def _check_allocation(self, size: int) -> None:
        """Fail the calling thread's statement before it builds a value that exceeds its memory limit."""
        thread = threading.get_ident()
        for running, limits in copy_of(self._limits).items():
            is_limited = running.thread == thread and running.limits_memory
            if is_limited and limits.memory_bytes is not None and size > limits.memory_bytes:
                raise StatementTooLarge

    def _run(self) -> None:
        while True:
            self._changed.clear()
            with self._lock:
                watched = list(copy_of(self._limits).items())
                if not watched:
                    self._thread = None
                    self._seen.clear()
                    MEMORY_CHECKS.remove(self._check_allocation)
                    return
            self._look(watched)
            self._changed.wait(min(limits.pause_s(running.thread > 0) for running, limits in watched))

    def _look(self, watched: list[tuple[Cancellation, Limits]]) -> None:
        now = time.monotonic()
        resident = _resident_bytes() if any(limits.memory_bytes is not None for _, limits in watched) else 0
        before, self._seen = self._seen, {}  # without sessions that are gone
        for running, limits in watched:
            number = running.thread
            seen = before.get(running)
            if number <= 0:
                continue
            if seen is None or seen.number is not number:
                self._seen[running] = _Seen(number, now, resident)
            else:
                self._seen[running] = seen
                reason = _reason(limits, now - seen.since, resident - seen.resident if running.limits_memory else 0)
                if reason is not None:
                    running.cancel(reason, number)


def _reason(limits: Limits, seconds: float, growth: int) -> type[StatementCancelled] | None:
    if limits.timeout_s is not None and seconds >= limits.timeout_s:
        return StatementTimedOut
    if limits.memory_bytes is not None and growth > limits.memory_bytes:
        return StatementTooLarge
    return None


def _resident_bytes() -> int:
    return int(_STATM.read_bytes().split()[1]) * os.sysconf("SC_PAGE_SIZE")
