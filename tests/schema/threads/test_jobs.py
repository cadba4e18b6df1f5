"""The scheduler's rules on a simulated clock, and the life of a job."""

from itertools import repeat

import pytest

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.threads.jobs import BUSY_S, LOW, NORMAL, SLICE_S, Scheduler
from exdbsql.schema.threads.steps import BLOCKED
from job_patches import replace_clock
from waiting import eventually


class Clock:
    worked = slept = 0.0

    def sleep(self, seconds):
        self.slept += seconds

    def steps(self, count, step_s=1.01 * SLICE_S):
        for _ in range(count):
            self.worked += step_s
            yield 1


@pytest.fixture
def clock(monkeypatch):
    made = Clock()
    replace_clock(monkeypatch, "sleep", made.sleep)
    replace_clock(monkeypatch, "thread_time", lambda: made.worked)
    replace_clock(monkeypatch, "monotonic", lambda: made.worked + made.slept)
    return made


@pytest.mark.parametrize(("priority", "last_commit", "rest"), [(NORMAL, int, 0), (NORMAL, object, 0.5), (LOW, int, 10)])
@pytest.mark.parametrize("in_turns", [False, True])
def test_the_share_of_rest(clock, priority, last_commit, rest, in_turns):
    job, steps = Scheduler(last_commit=last_commit).job("test", priority), clock.steps(400, SLICE_S / 3.9)
    while in_turns and job.turn(steps):
        clock.sleep(job.rest_s)
    job.run(steps)
    assert clock.slept / clock.worked == pytest.approx(rest, abs=0.02)


def test_jobs_rest_together_until_the_commits_end(clock):
    commits = []
    scheduler = Scheduler(last_commit=commits.__len__)
    one, other = scheduler.job("one"), scheduler.job("other")
    commits.append(1)
    one.turn(clock.steps(1, 100))
    assert scheduler.is_contended and one.rest_s == other.rest_s == pytest.approx(NORMAL.longest_s)
    clock.sleep(BUSY_S)
    one.turn(clock.steps(1))
    assert not scheduler.is_contended and one.rest_s == other.rest_s == 0


def test_a_blocked_job_does_not_spin(clock):
    job = Scheduler().job("test")
    job.run(BLOCKED for _ in range(3))
    assert clock.slept == pytest.approx(3 * NORMAL.blocked_s)
    assert job.turn(repeat(BLOCKED)) and job.rest_s == pytest.approx(NORMAL.blocked_s)


def test_a_job_is_listed_while_it_runs():
    scheduler = Scheduler()
    job = scheduler.job("test")

    def steps():
        job.report("reading", total=9)
        yield from (2, BLOCKED, 3)
        return [one.progress for one in scheduler.running()]

    assert job.run(steps()) == [("reading", 5, 9)]
    scheduler.job("forgotten").report("reading")
    assert not scheduler.running()


def test_a_cancellation_ends_one_run_of_a_job_that_allows_it():
    scheduler = Scheduler()
    job, kept = scheduler.job("test", is_cancellable=True), scheduler.job("kept")
    with pytest.raises(OperationalError, match="canceling job"):
        job.run(job.cancel() for _ in range(2))
    job.run(1 for _ in range(2))
    kept.run(kept.cancel() for _ in range(2))
    assert not kept.cancel() and not scheduler.running()


def test_closing_ends_a_background_job():
    scheduler, ended = Scheduler(), []

    def steps():
        try:
            yield from repeat(BLOCKED)
        finally:
            ended.append(True)

    scheduler.job("test", is_cancellable=True).start(steps())
    assert len(scheduler.running()) == 1
    scheduler.close()
    eventually(lambda: not scheduler.running())
    assert ended
