"""Transactions that lock rows in ascending order never deadlock, whichever rows their retries have reserved."""

from random import Random

import pytest

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import DEADLOCK, WAITING, LockRequest, LockTable
from exdbsql.schema.isolation.lock_modes import PRIORITY, UPDATED

SPACE = ("row", 1)


def session(table, owner, rng):
    """Yields whenever another session may run."""
    for _ in range(5):
        reserved = rng.choice(([], [ALL], [rng.randrange(5)]))
        requests = [LockRequest(owner, SPACE, [key], PRIORITY, lease_s=1) for key in reserved]
        requests += [
            LockRequest(owner, SPACE, [key], UPDATED, rng.random() < 0.8) for key in sorted(rng.sample(range(5), 3))
        ]
        for request in requests:
            outcomes = [table.acquire([request])]
            if outcomes == [WAITING]:
                table.notify_later(owner, outcomes.append)
            yield
            while outcomes == [WAITING]:
                yield
            assert outcomes[-1] != DEADLOCK or request.mode == PRIORITY, "a false deadlock"
        table.release(owner)


def run(seed):
    table, rng = LockTable(), Random(seed)
    sessions = [session(table, (0, number), rng) for number in range(4)]
    for _ in range(5000):
        if next(chosen := rng.choice(sessions), "ended"):
            sessions.remove(chosen)
        rows = [lock.key for lock in table.listing() if lock.granted and lock.mode == UPDATED]
        assert len(rows) == len(set(rows)), "two sessions hold one row"
        if not sessions:
            return
    pytest.fail(f"the sessions of seed {seed} wait for ever")


def test_seeds():
    for seed in range(100):
        run(seed)


def test_a_reservation_that_outlasts_a_cycle_is_detected(monkeypatch):
    monkeypatch.setattr(LockTable, "_end_priority", lambda *_: False)
    with pytest.raises(AssertionError, match="a false deadlock"):
        test_seeds()
