"""Repeats a node's background job, such as a backup, at a fixed interval."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic, sleep
from typing import Final

from exdbsql.schema.threads.supervisor import PROCESS, Supervisor, Task

RETRY_S: Final = 60.0
START_S: Final = 10.0
"""The delay of an overdue run, in which the other nodes can start."""
_STOP_S: Final = 5.0


class Schedule(ABC):
    """A job whose runs never overlap. A run that outlasts the interval delays the next one.

    Attributes:
        stopped: set when the job must end.
    """

    def __init__(self, name: str, interval_s: float) -> None:
        self.interval_s = interval_s
        self.task = Task(name, self._step)
        self.stopped = self.task.stopped
        self._due: float | None = None
        self._is_retry = False

    @abstractmethod
    def run_once(self) -> bool:
        """Run the job, and return whether it succeeded."""

    def pause_s(self) -> float:
        """The least time until the next run, at the start and after a retry. The interval limits it."""
        return 0.0

    @property
    def is_running(self) -> bool:
        """Whether the job has a thread."""
        return self.task.is_running

    def stop(self) -> None:
        """Ask the job to end, without waiting. Any thread may call this, also repeatedly."""
        self.task.stop(0)

    def _step(self) -> float:
        if self._due is None:
            self._due = 0.0
            return min(max(self.pause_s(), START_S), self.interval_s)
        began, succeeded = monotonic(), self.run_once()
        if self._is_retry:
            self._due = max(self._due, monotonic() + min(self.pause_s(), self.interval_s))
        else:
            self._due = began + self.interval_s
        self._is_retry = not succeeded and monotonic() + RETRY_S < self._due
        return RETRY_S if self._is_retry else self._due - monotonic()


@contextmanager
def running(*schedules: Schedule, supervisor: Supervisor = PROCESS) -> Iterator[None]:
    """Run the schedules during the block. Its end cancels their jobs, and waits for them for a limited time."""
    try:
        for schedule in schedules:
            schedule.task.supervisor = supervisor
            schedule.task.start()
        yield
    finally:
        deadline = monotonic() + _STOP_S
        while (alive := [one for one in schedules if one.is_running]) and monotonic() < deadline:
            for schedule in alive:
                schedule.stop()  # repeated, because a job may begin to wait just after a cancellation
            sleep(0.01)
