"""The lock protocol in the simulator, and faults that its checks must detect."""

import pytest

from exdbsim.checks import Violation
from exdbsim.lock_world import AdvisoryWorld, LockWorld
from exdbsql.cluster.locks.channel import Channel
from exdbsql.cluster.locks.server import LockServer
from exdbsql.cluster.locks.table import LockTable


@pytest.mark.parametrize("seed", [*range(10), 109, 127])
def test_seed(seed):
    LockWorld(seed).run()


@pytest.mark.soak
@pytest.mark.parametrize("first", range(100, 1100, 100))
def test_many_seeds(first):
    for seed in range(first, first + 100):
        LockWorld(seed).run()


@pytest.mark.parametrize(
    ("target", "method", "result", "symptom"),
    [
        (LockServer, "_note_applied", None, "lost a conflict"),
        (LockTable, "held", (), "both hold|lost a conflict"),
        (LockTable, "release_node", None, "wait for ever|locks remain"),
        (LockTable, "_resolve_cycles", None, "wait for ever"),
        (Channel, "tick", None, "wait for ever|locks remain"),
    ],
    ids=["stale grant", "no reclaim", "dead node keeps locks", "no deadlock detection", "no retransmission"],
)
def test_a_broken_rule_is_detected(monkeypatch, target, method, result, symptom):
    monkeypatch.setattr(target, method, lambda *_: result)
    with pytest.raises(Violation, match=symptom):
        [LockWorld(seed).run() for seed in range(100)]


@pytest.mark.parametrize("seeds", [range(6), pytest.param(range(6, 100), marks=pytest.mark.soak)], ids=["few", "many"])
def test_advisory_seeds(seeds):
    for seed in seeds:
        AdvisoryWorld(seed).run()


def test_an_advisory_lock_that_is_reclaimed_too_late_is_detected(monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.locks.server.OBJECT_LOCKS", 0)
    monkeypatch.setattr("exdbsql.cluster.locks.server.LINGER_S", 0.001)  # it outlasts the faults of these seeds
    with pytest.raises(Violation, match="did not notice"):
        [AdvisoryWorld(seed).run() for seed in range(100)]
