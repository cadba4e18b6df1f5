"""A job on demand has one thread, and loses no request."""

from math import inf
from unittest.mock import Mock

import pytest

from exdbsql.schema.threads import on_demand
from exdbsql.schema.threads.jobs import NORMAL, Priority, Scheduler, Slice
from exdbsql.schema.threads.on_demand import OnDemand, run_if_due


def new_job(work=bool):
    """The job, and the mock that stands for the start of its thread."""

    def steps():
        work()
        yield 1

    supervisor = Mock()
    return OnDemand(Scheduler(supervisor), "test", NORMAL, steps), supervisor.start_bare


def test_a_request_during_a_run_causes_one_more():
    job, start = new_job(lambda: start.call_count == 1 and [job.request(), job.request()])
    job.request()
    job.request()
    for expected in (1, 2):
        assert start.call_count == expected
        _, run, steps = start.call_args.args
        run(steps)
    assert start.call_count == 2


def test_a_thread_starts_after_failed_starts_and_after_a_fork(monkeypatch):
    job, start = new_job()
    start.side_effect = [RuntimeError, KeyboardInterrupt, None, None]
    job.request()
    with pytest.raises(KeyboardInterrupt):
        job.request()
    job.request()
    monkeypatch.setattr(on_demand, "os", Mock())
    job.request()
    assert start.call_count == 4


def test_work_is_skipped_while_its_job_rests():
    def work():
        used = Slice()
        while not used.used_s:
            pass

    job = Scheduler().job("test", Priority(inf, inf))
    assert [run_if_due(job, work), run_if_due(job, pytest.fail)] == [True, False]
