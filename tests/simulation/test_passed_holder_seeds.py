"""Owners lock rows in any mode. One that holds all rows in a mode releases its single locks, and still relies on them."""

from random import Random

import pytest

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import GRANTED, LockRequest, LockTable
from exdbsql.schema.isolation.lock_modes import CONFLICTS, FOR_UPDATE, KEY_SHARE, REPLACED, SHARED, UPDATED


def run_seed(seed):
    rng, table, held = Random(seed), LockTable(), set()
    for _ in range(40):
        owner, key = (0, rng.randrange(3)), rng.choice([ALL, 1, 2, 3])
        mode = rng.choice([KEY_SHARE, SHARED, UPDATED, FOR_UPDATE, REPLACED])
        if table.acquire([request := LockRequest(owner, ("rows", 1), {key}, mode, False)]) != GRANTED:
            assert key is ALL or (owner, key, FOR_UPDATE) not in held or (owner, ALL, FOR_UPDATE) in held
            continue
        assert not any(other != owner and row == key and CONFLICTS[mode] & how for other, row, how in held)
        if key is not ALL and (owner, ALL, mode) in held:
            table.unlock(request)
        held.add((owner, key, mode))


def test_seeds():
    for seed in range(500):
        run_seed(seed)


@pytest.mark.parametrize("answer", [False, True])
def test_a_broken_rule_is_found(monkeypatch, answer):
    monkeypatch.setattr(LockTable, "_was_passed", lambda *_: answer)
    with pytest.raises(AssertionError):
        test_seeds()
