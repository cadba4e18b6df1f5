"""A server freezes what makes a collection slow, and still frees it later."""

import subprocess
import sys
from unittest.mock import Mock

import pytest

from exdbsql.schema.memory import collector

SCRIPT = """
import gc, time, weakref
from exdbsql.schema.memory import collector

class Cycle:
    def __init__(self):
        self.me = self

def frozen_garbage():
    cycle = Cycle()
    running.collect()
    return weakref.ref(cycle)

before = gc.get_threshold()
collector.FIRST_SLOW_S = collector.POLL_S = 3600
collector.SLOW_S = collector.REST_PER_WORK = 0
early, began = Cycle(), time.monotonic()
with collector.short_collections():
    time.sleep(0.05)
    opened, late = time.monotonic(), Cycle()
    collector._running[0].collect()
    early, late = weakref.ref(early), weakref.ref(late)
    collector.collect_all(opened)
    assert late() is None and early() is not None
    collector.collect_all(began)
    assert early() is None

collector.FIRST_SLOW_S = 0
with collector.short_collections():
    (running,) = collector._running
    opened = time.monotonic()
    dead = frozen_garbage()
    gc.collect()
    assert dead() is not None
    collector.collect_all(opened)
    assert dead() is None
    dead = frozen_garbage()
    for _ in range(collector.MOST_FREEZES):
        assert dead() is not None
        running.collect()
    assert dead() is None
    for _ in range(collector.FREEZES_PER_THAW):
        dead = frozen_garbage()
    running._slow_s = 3600
    for _ in range(2):
        assert dead() is not None
        running.collect()
    assert dead() is None

collector.POLL_S, collector.FIRST_SLOW_S = 0.001, 3600
with collector.short_collections():
    cycle = Cycle()
    gc.collect(1)
    dead = weakref.ref(cycle)
    del cycle
    for _ in range(before[2] + 1):
        gc.collect(1)
    while dead() is not None:
        time.sleep(0.001)
assert gc.get_threshold() == before
"""


def test_old_and_frozen_cycles_are_freed():
    subprocess.run([sys.executable, "-c", SCRIPT], check=True, timeout=120)


@pytest.mark.parametrize(("growth", "polls"), [(1, 11), (11, 1)])
def test_a_full_collection_follows_as_many_middle_ones_as_in_python(monkeypatch, growth, polls):
    middle = []
    fake = Mock(get_threshold=lambda: (700, 10, 10), get_count=lambda: (0, 0, sum(middle)), collect=middle.clear)
    monkeypatch.setattr(collector, "gc", fake)
    monkeypatch.setattr(collector, "REST_PER_WORK", 0)
    running, collected_at = collector.Collector(), []
    for poll in range(1, 2 * polls + 1):
        middle.append(growth)
        running.poll()
        if not middle:
            collected_at.append(poll)
    assert collected_at == [polls, 2 * polls]
