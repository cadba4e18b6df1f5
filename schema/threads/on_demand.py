"""Runs a job (:mod:`.jobs`) again whenever there is work for it."""

import os
import sys
from collections.abc import Callable
from contextlib import suppress

from exdbsql.schema.threads.jobs import PROCESS_JOBS, Job, Priority, Scheduler
from exdbsql.schema.threads.steps import Steps


class OnDemand:
    """A job that has one thread at most, and only while it has work. It takes no lock, so a finalizer may use it."""

    def __init__(self, scheduler: Scheduler, kind: str, priority: Priority, steps: Callable[[], Steps[None]]) -> None:
        self._scheduler, self._kind, self._priority, self._steps = scheduler, kind, priority, steps
        self._is_requested = False
        # Under gevent, a finalizer may run in a thread that never switches to a new greenlet.
        self._is_native = scheduler is PROCESS_JOBS
        self._running: dict[int, Job] = {}  # by process ID, because a forked child lacks the thread

    def request(self) -> None:
        """Have the steps run once more. If no thread can start, the next request tries again."""
        if sys.is_finalizing():
            return
        self._is_requested = True
        job, process = self._scheduler.job(self._kind, self._priority), os.getpid()
        with suppress(RuntimeError):
            try:
                if self._running.setdefault(process, job) is job:
                    self._scheduler.supervisor.start_bare(
                        self._kind, job.run, self._run(process), is_native=self._is_native
                    )
            except BaseException:
                if self._running.get(process) is job:
                    self._running.pop(process, None)
                raise

    def take_request(self) -> bool:
        """In a step, return whether a new request has come. The present run then serves it."""
        if is_requested := self._is_requested:
            self._is_requested = False
        return is_requested

    def _run(self, process: int) -> Steps[None]:
        try:
            self._is_requested = False
            yield from self._steps()
        finally:
            self._running.pop(process, None)
        if self._is_requested:
            self.request()


def run_if_due(job: Job, work: Callable[[], object]) -> bool:
    """Call `work` in this thread as the job's only step. Return False instead while the job rests."""

    def steps() -> Steps[None]:
        work()
        yield 1

    if job.rest_s:
        return False
    with job:
        job.turn(steps())
    return True
