"""Failures of background threads, and the life of a repeated task."""

import threading
import weakref

import advisory_failures
import pytest

from exdbsql.schema.threads import supervisor
from exdbsql.schema.threads.supervisor import Supervisor, Task
from waiting import DEADLINE_S, eventually


class Job:
    """Each call runs the next step."""

    def __init__(self, *steps):
        self.steps, self.task = list(steps), Task("job", self.step, Supervisor())

    def step(self):
        return self.steps.pop(0)()

    def finish(self):
        self.task.start()
        self.task.join(DEADLINE_S)
        assert not self.steps and not self.task.is_running


def fail():
    raise ValueError("a defect")


def rest():
    return None


def test_a_failing_task_backs_off_and_is_logged_once():
    job, pauses = Job(*[fail] * 8, float, fail, rest), []
    job.task.stopped.wait = pauses.append
    job.finish()
    assert pauses == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5, 5, 0.1]
    assert job.task.supervisor.failures["job"][::2] == (9, "ValueError: a defect")
    assert advisory_failures.take().count('background task "job" failed') == 1


@pytest.mark.parametrize("start", [Supervisor.start, Supervisor.start_bare])
def test_a_thread_that_dies_is_reported(start):
    start(tasks := Supervisor(), "once", fail)
    eventually(lambda: "once" in tasks.failures)
    assert "a defect" in advisory_failures.take()


def test_a_thread_that_cannot_start_is_reported_and_tried_at_the_next_request(monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    job = Job(rest)
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        job.task.start()
    assert "can't start new thread" in advisory_failures.take()
    job.finish()


def test_a_request_during_the_last_call_is_not_lost():
    job = Job(lambda: job.task.start(), rest)
    job.finish()


def test_wake_and_stop_end_a_pause():
    job = Job(lambda: 3600, fail)
    job.task.start(3600)
    job.task.wake()
    eventually(lambda: job.steps == [fail])
    job.task.stop()
    job.task.start()
    assert job.steps == [fail] and not job.task.is_running


def test_a_failing_task_does_not_keep_its_owner(monkeypatch):
    monkeypatch.setattr(supervisor.log, "disabled", True)  # pytest keeps the records, with their tracebacks.
    job = Job(fail)
    task, owner = job.task, weakref.ref(job)
    task.start()
    eventually(lambda: task.supervisor.failures)
    del job
    eventually(lambda: owner() is None and not task.is_running)
