"""Jobs, and the scheduler that decides when their steps run.

A *job* is long work that is divided into steps (:mod:`.steps`). It holds no lock between two steps. It reports its
progress, which ``exdb_jobs`` shows, and it ends between two steps if it is cancelled.

A commit releases the GIL many times, and each time waits for a computing thread to give it back. The scheduler
therefore makes jobs rest:

1. A job takes steps for one slice of `SLICE_S`.
2. It then rests in proportion to the processor time that it has used. Its `Priority` gives the proportion.
3. A job that somebody awaits rests only while the database is busy, which means that others commit. All such jobs
   then rest together, so the commits keep their share however many jobs run.
4. Every slice ends with a very short sleep. Locks are not fair, so a waiter for the commit lock might otherwise starve.

Jobs have no queue and no common thread, so a slow step delays no other job. Steps run in one of three places:

- `Job.run` takes them in the calling thread. Work that is no generator calls `Job.pause` between its steps.
- `Job.start` gives them a thread.
- `Job.turn` takes one slice for a caller that cannot rest, such as the event loop. The next is due in `rest_s`.

To add a job, write its steps as a generator. Each takes a few milliseconds, and yields the units that it has done, or
`BLOCKED` if it waits for other work. It neither sleeps nor reads a clock. A cancellation closes the generator::

    job = engine.jobs.job("row count", is_cancellable=True)
    job.report("counting", total=len(engine.stores()))
    job.start(count_rows(engine))

Work that nobody awaits takes the priority `LOW` or `IDLE`. To start a job from SQL, add a method with a check of
privileges to exdbsql/session/system/job_views.py, and list it in engine/query/functions/monitoring_functions.py.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import count
from math import inf
from time import monotonic, sleep, thread_time, time
from typing import Final, NamedTuple, Self, cast
from weakref import ref

from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.sqlstate import QUERY_CANCELED
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.threads.steps import BLOCKED, Steps
from exdbsql.schema.threads.supervisor import PROCESS, Supervisor

SLICE_S: Final = 0.005
BUSY_S: Final = 0.5
"""The database counts as busy for this long after a commit."""
HAND_OVER_S: Final = 0.00005
"""The sleep of rule 4."""
_CANCEL_POLL_S: Final = 0.25

STEP_S: Final = 0.002
FIRST_STEP_ITEMS: Final = 8
MOST_STEP_ITEMS: Final = 4096


class Priority(NamedTuple):
    """How a job rests.

    Attributes:
        rest_per_work: the seconds of rest for each second of work, within `shortest_s` and `longest_s`.
        blocked_s: the rest after a BLOCKED step.
        is_awaited: whether somebody waits for the result (rule 3).
    """

    rest_per_work: float
    longest_s: float
    shortest_s: float = 0.0
    blocked_s: float = 0.002
    is_awaited: bool = False


NORMAL: Final = Priority(0.5, 0.1, is_awaited=True)
LOW: Final = Priority(10, inf)
"""Housekeeping whose steps stop all threads."""
IDLE: Final = Priority(50, 10.0)
"""Work that is repeated for ever."""


class Scheduler:
    """The jobs of one database. Thread-safe. It has no lock, because finalizers and forked children use it.

    Args:
        supervisor: starts the threads.
        last_commit: returns a value that changes with each commit.
    """

    def __init__(self, supervisor: Supervisor = PROCESS, last_commit: Callable[[], object] = bool) -> None:
        self.supervisor, self.last_commit = supervisor, last_commit
        self._running: dict[int, ref[Job]] = {}
        self._busy_until = self._rest_until = -inf
        self._is_closed = False

    def job(self, kind: str, priority: Priority = NORMAL, *, is_cancellable: bool = False) -> Job:
        """Make a job. It runs from its first `report` until its `end`, or during a ``with`` block."""
        return Job(self, kind, priority, is_cancellable)

    def running(self) -> list[Job]:
        """The jobs that have begun and not ended, oldest first."""
        return [job for one in self._running.copy().values() if (job := one()) is not None]

    @property
    def is_contended(self) -> bool:
        """Whether an awaited job has lately run beside commits."""
        return monotonic() < self._busy_until

    def close(self) -> None:
        """Cancel the present and later jobs that allow it. This does not wait for their steps."""
        self._is_closed = True

    def _charge(self, job: Job, worked_s: float) -> None:
        """Apply rules 2 and 3 after a slice."""
        priority, now = job.priority, monotonic()
        rest_s = min(max(worked_s * priority.rest_per_work, priority.shortest_s), priority.longest_s)
        if not priority.is_awaited:
            job._rest_until = now + rest_s
            return
        if job._last_commit != (latest := self.last_commit()):
            job._last_commit, self._busy_until = latest, now + BUSY_S
        if now < self._busy_until:
            self._rest_until = min(max(self._rest_until, now) + rest_s, now + priority.longest_s)


PROCESS_JOBS: Final = Scheduler()
"""The jobs that belong to no database."""

_ids: Final = count(1)


class Job:
    """One piece of long work. One thread at a time takes its steps, and any thread may read or cancel it.

    The object can run again after its end. Each run has its own `id`.

    Attributes:
        progress: the phase, the units done, and their total or 0. None while the job does not run.
        started_at: the Unix time of the first report.
        owner: identifies the session whose statement does the work, or is None.
    """

    def __init__(self, scheduler: Scheduler, kind: str, priority: Priority, is_cancellable: bool) -> None:
        self.scheduler, self.kind, self.priority, self.is_cancellable = scheduler, kind, priority, is_cancellable
        self.progress: tuple[str, int, int] | None = None
        self.owner: object = None
        self.id, self._cancelled_id = 0, -1
        self.started_at, self._rest_until = 0.0, -inf
        self._last_commit, self._slice = scheduler.last_commit(), Slice()

    # Progress

    def report(self, phase: str, done: int = 0, total: int = 0) -> None:
        """Show the progress."""
        if self.progress is None:
            running, self.started_at = self.scheduler._running, time()
            self._last_commit, self._slice = self.scheduler.last_commit(), Slice()
            running.pop(self.id, None)
            number = self.id = next(_ids)
            running[number] = ref(self, lambda _: running.pop(number, None))
        self.progress = phase, done, total

    def advance(self, units: int) -> None:
        """Add to the units done in the present phase."""
        if (progress := self.progress) is not None:
            self.progress = progress[0], progress[1] + units, progress[2]

    def end(self) -> None:
        """Remove the job from the running ones."""
        self.scheduler._running.pop(self.id, None)
        self.progress = None

    def __enter__(self) -> Self:
        self.report(*self.progress or (self.kind, 0, 0))
        return self

    def __exit__(self, *exception: object) -> None:
        self.end()

    # Cancellation

    def cancel(self) -> bool:
        """Have this run end before its next step. Return False if the job does not allow that."""
        self._cancelled_id = self.id
        return self.is_cancellable

    @property
    def is_cancelled(self) -> bool:
        """Whether the job must take no further step."""
        return self.is_cancellable and (self._cancelled_id == self.id or self.scheduler._is_closed)

    def check(self) -> None:
        """Raise OperationalError 57014 if the job is cancelled."""
        if self.is_cancelled:
            raise OperationalError(f"canceling job {self.id} ({self.kind})", sqlstate=QUERY_CANCELED)

    # Steps

    def pause(self, cost: int = 0) -> None:
        """End a step that has yielded `cost`, and rest if that is due. The caller holds no lock.

        This is also a yield point of the calling statement. Raises the error of `check`.
        """
        give_way()
        if self._slice.is_used:
            self.scheduler._charge(self, self._slice.used_s)
            sleep(HAND_OVER_S)
            self._slice = Slice()
        rest_s = max(self.rest_s, self.priority.blocked_s * (cost == BLOCKED))
        while rest_s > 0 and not self.is_cancelled:
            sleep(min(rest_s, _CANCEL_POLL_S))
            rest_s -= _CANCEL_POLL_S
        self.check()

    def run[T](self, steps: Steps[T]) -> T:
        """Take all steps in this thread, end the job, and return the result. The steps' costs count as units done."""
        with self, closing(steps):
            while True:
                try:
                    cost = next(steps)
                except StopIteration as end:
                    return cast(T, end.value)
                self.advance(max(cost, 0))
                self.pause(cost)

    def start(self, steps: Steps[object]) -> None:
        """Like `run`, in a new thread. The supervisor reports a failure. This is safe in a finalizer.

        Raises:
            RuntimeError: the thread cannot start.
        """
        self.__enter__()
        try:
            self.scheduler.supervisor.start_bare(self.kind, self._run_in_thread, steps)
        except RuntimeError:
            self.end()
            raise

    def _run_in_thread(self, steps: Steps[object]) -> None:
        self._slice = Slice()
        try:
            self.run(steps)
        except Error:  # A closing database also fails the step that is running.
            if not self.is_cancelled:
                raise

    def turn(self, steps: Iterator[int]) -> bool:
        """Take steps for one slice, and set `rest_s`. Return False if none is left, or the job is cancelled.

        Waits for the disk count towards this slice, because the caller has other work. An awaited job does not rest
        after less than a slice.
        """
        used, ends_at = Slice(), monotonic() + SLICE_S
        cost: int | None
        while (cost := None if self.is_cancelled else next(steps, None)) is not None and cost != BLOCKED:
            self.advance(cost)
            if monotonic() >= ends_at:
                sleep(HAND_OVER_S)
                break
        if not self.priority.is_awaited or monotonic() >= ends_at:
            self.scheduler._charge(self, used.used_s)
        if cost == BLOCKED:
            self._rest_until = max(self._rest_until, monotonic() + self.priority.blocked_s)
        return cost is not None

    @property
    def rest_s(self) -> float:
        """The seconds until the next step is due."""
        common = self.scheduler._rest_until if self.priority.is_awaited else -inf
        return max(max(self._rest_until, common) - monotonic(), 0.0)


class Slice:
    """Measures the processor time of the thread that has made it."""

    __slots__ = ("_began",)

    def __init__(self) -> None:
        self._began = thread_time()

    @property
    def used_s(self) -> float:
        """The time so far."""
        return thread_time() - self._began

    @property
    def is_used(self) -> bool:
        """Whether that amounts to a whole slice."""
        return self.used_s >= SLICE_S


def step_ranges(total: int) -> Iterator[slice]:
    """Divide `total` items into ranges that each take the caller about `STEP_S` of processor time.

    A call into C, such as a sort, keeps the GIL until it returns, so the size of a step limits the delay of others.
    """
    start, size = 0, FIRST_STEP_ITEMS
    while start < total:
        give_way()
        began = thread_time()
        yield slice(start, min(start + size, total))
        start += size
        seconds = thread_time() - began
        if seconds < STEP_S / 2:
            size = min(size * 2, MOST_STEP_ITEMS)
        elif seconds > STEP_S * 2:
            size = max(size // 2, 1)
