"""The order of a schedule's runs, on a simulated clock."""

import pytest

from exdbsql.common import schedule


class Job(schedule.Schedule):
    """Each run takes the next (seconds, outcome). The job is also its own clock."""

    def __init__(self, interval_s, script):
        super().__init__("job", interval_s)
        self.now, self.script, self.calls = 0, script, []

    def run_once(self):
        self.calls.append(("retry" if self._is_retry else "run", self.now))
        seconds, outcome = self.script.pop(0)
        self.now += seconds
        return outcome


@pytest.mark.parametrize(
    ("interval_s", "script", "calls"),
    [
        (5, [(1, True), (1, False), (12, True), (0, True)], [("run", 5), ("run", 10), ("run", 15), ("run", 27)]),
        (
            900,
            [(0, False), (0, False), (0, True), (0, True)],
            [("run", 10), ("retry", 70), ("retry", 130), ("run", 910)],
        ),
        (100, [(0, False)] * 3, [("run", 10), ("retry", 70), ("run", 110)]),
    ],
)
def test_runs_keep_their_interval_and_never_overlap(monkeypatch, interval_s, script, calls):
    job = Job(interval_s, list(script))
    monkeypatch.setattr(schedule, "monotonic", lambda: job.now)
    while job.script:
        pause_s = job._step()
        job.now += max(pause_s, 0)
    assert job.calls == calls
