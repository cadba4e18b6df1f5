"""The history behind the charts."""

import json
import random
from bisect import bisect_left
from itertools import count, pairwise
from math import ceil

import pytest
from http_client import get

from exdbsql.metrics import history as module
from exdbsql.metrics.history import KEPT_S, History
from exdbsql.monitoring.statements import FINE_BOUNDS_S, duration_in
from exdbsql.session import pipeline, statement_timer
from waiting import eventually


@pytest.fixture
def history(database, monkeypatch):
    """A history that takes a reading only at `tick`."""
    now = [0.0]
    monkeypatch.setattr(module, "monotonic", lambda: now[0])
    made = History(database)
    made.close()

    def tick(seconds=1.0):
        now[0] += seconds
        made.record()

    made.tick = tick
    return made


def test_each_bucket_stands_for_its_durations():
    for bucket, (low, high) in enumerate(pairwise(FINE_BOUNDS_S), 1):
        assert high / 1.055 <= duration_in(bucket) <= low * 1.055


@pytest.mark.parametrize("seconds", [3e-6, 0.0123, 10.5, 4000])
def test_one_statement_has_its_own_duration(admin, history, monkeypatch, seconds):
    admin.execute("SELECT 1")
    history.tick()
    clock = count(1.0, seconds).__next__
    with monkeypatch.context() as patch:
        patch.setattr(pipeline, "perf_counter", clock)
        patch.setattr(statement_timer, "perf_counter", clock)
        admin.execute("SELECT 1")
    history.tick()
    history.tick()
    for values in history.report()["latency_s"].values():
        assert values[-2:] == [pytest.approx(seconds, rel=0.1), None]


def test_the_percentiles_of_each_second_and_of_all_are_within_a_tenth(database, history):
    rng, everything = random.Random(1), []

    def percentiles(durations):
        return pytest.approx({n: sorted(durations)[ceil(n * len(durations) / 100) - 1] for n in (50, 95, 99)}, rel=0.1)

    for _ in range(30):
        durations = [rng.lognormvariate(-6, 2) for _ in range(rng.choice((1, 2, 7, 300)))]
        for seconds in durations:
            database.statistics.statements.buckets[bisect_left(FINE_BOUNDS_S, seconds)] += 1
        everything += durations
        history.tick()
        assert {n: values[-1] for n, values in history.report()["latency_s"].items()} == percentiles(durations)
    assert history.report()["overall_latency_s"] == percentiles(everything)


def test_untimed_calls_have_the_duration_of_their_sample(database, history):
    usage = database.statistics.statements.usage_of(-1, "", 1, "shape")
    for seconds in (4e-6, 30e-6):
        usage.set_credit(255, seconds)
        usage.credit -= 200
        history.tick()
    assert history.report()["latency_s"][50] == pytest.approx([4e-6, 30e-6], rel=0.1)


def test_rates_follow_the_time_that_passed_and_old_readings_are_dropped(database, history):
    database.statistics.counters_of("").commits += 10
    history.tick(4)
    assert (history.report()["commits_per_s"], history.report()["age_s"]) == ([2.5], [0])
    for _ in range(KEPT_S + 50):
        history.tick()
    assert history.report()["commits_per_s"] == [0] * KEPT_S and len(history._readings) == KEPT_S + 1
    history.tick(2 * KEPT_S)
    assert history.report()["age_s"] == []


def test_the_port_records_without_a_reader(admin, request, monkeypatch):
    monkeypatch.setattr(module, "INTERVAL_S", 0.01)
    http = request.getfixturevalue("http")
    admin.execute("DELETE FROM salary")
    eventually(lambda: any(json.loads(get(http.url + "status.json").text)["history"]["commits_per_s"]))
