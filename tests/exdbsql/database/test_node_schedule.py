"""The timing of a schedule's runs for several nodes."""

from collections import Counter

import pytest

from exdbsql.common.schedule import running
from exdbsql.database import exchange_schedule
from waiting import eventually


class Job(exchange_schedule.NodeSchedule):
    def __init__(self, interval_s, outcome):
        super().__init__("job", interval_s)
        self.outcome, self.runs, self.online = outcome, Counter(), {1, 2}

    def targets(self):
        return [(1,), (2,)]

    def reachable(self):
        return set(self.online)

    def run_with(self, nodes):
        self.runs[nodes[0]] += 1
        return self.outcome(nodes[0])


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    for name in ("START_S", "POLL_S", "HEAD_START_S", "FIRST_RETRY_S"):
        monkeypatch.setattr(exchange_schedule, name, 0.005)


def test_a_stalled_node_delays_no_other_and_gets_no_second_run():
    job = Job(0.01, lambda node: node == 2 or job.stopped.wait())
    with running(job):
        eventually(lambda: job.runs[2] > 3)
        assert job.runs[1] == 1


def test_a_node_that_reconnects_is_tried_until_a_run_succeeds():
    job = Job(3600, lambda node: node == 2 or job.runs[1] == 4)
    job.online.remove(1)
    with running(job):
        eventually(lambda: job.runs == {1: 1, 2: 1})
        job.online.add(1)
        eventually(lambda: job.runs == {1: 4, 2: 1})
