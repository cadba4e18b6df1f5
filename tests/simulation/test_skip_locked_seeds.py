"""Requests for the first free keys in the simulator, and faults that its checks must detect."""

import pytest

from exdbsim.checks import Violation
from exdbsim.skip_world import EscalatingSkipWorld, SkipWorld
from exdbsql.cluster.host.lock_host import NodeLockHost
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.server import ReleasedKeys
from exdbsql.cluster.locks.table import ALL_BUSY, BUSY, DEADLOCK, LockTable


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(4, 100))])
def test_seed(seed):
    SkipWorld(seed).run()


def grants_all_free_keys(self, request, narrow=LockTable._narrow):
    request.most = len(request.order)
    narrow(self, request)


def starts_at_the_end(self, request, narrow=LockTable._narrow):
    request.order = request.order[::-1]
    narrow(self, request)


def does_not_look_for_free_keys(self, request):
    request.keys = set(request.order[: request.most])


def ignores_the_position(self, request, omit_from=ReleasedKeys.omit_from):
    request.after = 1
    return omit_from(self, request)


def does_not_reclaim_them(self, requests, remember=LockClient._remember):
    remember(self, [request for request in requests if not request.most])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "method", "broken", "symptom"),
    [
        (LockTable, "_narrow", grants_all_free_keys, "too many keys"),
        (LockTable, "_narrow", starts_at_the_end, "skipped the free key"),
        (LockTable, "_narrow", does_not_look_for_free_keys, "skipped the free key"),
        (ReleasedKeys, "omit_from", ignores_the_position, "skipped the free key"),
        (LockClient, "_remember", does_not_reclaim_them, "both hold|lost a conflict"),
    ],
)
def test_a_broken_rule_is_detected(monkeypatch, target, method, broken, symptom):
    monkeypatch.setattr(target, method, broken)
    with pytest.raises(Violation, match=symptom):
        [SkipWorld(seed).run() for seed in range(50)]


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 100), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.timeout(900)
def test_seeds_with_locks_on_all_keys(seeds):
    failures = set()
    for world in map(EscalatingSkipWorld, seeds):
        world.run()
        failures |= world.failures
    assert failures == {ALL_BUSY, DEADLOCK}


@pytest.mark.parametrize(
    ("target", "method", "result", "symptom"),
    [
        (LockTable, "_refusal", BUSY, "skipped the free key"),
        (LockTable, "_refusal", ALL_BUSY, "without a lock on all keys"),
        (NodeLockHost, "knows_all_busy", True, "not for its release"),
        (NodeLockHost, "knows_all_busy", False, "not for its release"),
    ],
)
def test_a_wrong_refusal_is_detected(monkeypatch, target, method, result, symptom):
    monkeypatch.setattr(target, method, lambda *_: result)
    with pytest.raises(Violation, match=symptom):
        test_seeds_with_locks_on_all_keys(range(4))
