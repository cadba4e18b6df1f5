"""Repeats a node's background job, such as a backup, at a fixed interval."""

import threading
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic
from typing import Final

RETRY_S: Final = 60.0
START_S: Final = 10.0
"""The delay of an overdue run, in which the other nodes can start."""
_STOP_S: Final = 5.0


class Schedule(ABC):
    """A job with its own thread, so its runs never overlap. A run that outlasts the interval delays the next one.

    Attributes:
        stopped: set when the job must end.
    """

    def __init__(self, thread_name: str, interval_s: float) -> None:
        self.interval_s = interval_s
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self._run, name=thread_name, daemon=True)

    @abstractmethod
    def run_once(self) -> bool:
        """Run the job, and return whether it succeeded. It must report its failures instead of raising them."""

    def retry(self) -> bool:
        """Repeat what the last run failed to do."""
        return self.run_once()

    def pause_s(self) -> float:
        """The least time until the next run, at the start and after a retry. The interval limits it."""
        return 0.0

    def stop(self) -> None:
        """Ask the job to end, without waiting. Any thread may call this, also repeatedly."""
        self.stopped.set()

    def _run(self) -> None:
        due = monotonic() + min(max(self.pause_s(), START_S), self.interval_s)
        while not self.stopped.wait(due - monotonic()):
            due = monotonic() + self.interval_s
            succeeded = self.run_once()
            while not succeeded and monotonic() + RETRY_S < due and not self.stopped.wait(RETRY_S):
                succeeded = self.retry()
                due = max(due, monotonic() + min(self.pause_s(), self.interval_s))


@contextmanager
def running(*schedules: Schedule) -> Iterator[None]:
    """Run the schedules during the block. Its end cancels their jobs, and waits for them for a limited time."""
    try:
        for schedule in schedules:
            schedule.thread.start()
        yield
    finally:
        deadline = monotonic() + _STOP_S
        while (alive := [one for one in schedules if one.thread.is_alive()]) and monotonic() < deadline:
            for schedule in alive:
                schedule.stop()  # repeated, because a job may begin to wait just after a cancellation
            alive[0].thread.join(0.05)
