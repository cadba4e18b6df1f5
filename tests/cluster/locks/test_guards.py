"""Guards tell optimistic commits which rows need a lock."""

import random

import pytest

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import GUARD_S, MAX_KEY_GUARDS, LockRequest, LockTable, is_guarded
from exdbsql.schema.isolation.lock_modes import COMMIT, EXCLUSIVE, PRIORITY, SHARED
from exdbsql.schema.types import codec

ROWS = ("row", 1)


def test_a_reservation_guards_only_its_rows():
    table = LockTable()
    table.acquire([LockRequest((0, 1), ROWS, {(7, "a")}, PRIORITY)])
    guards = frozenset(codec.unpack_tuples(codec.pack(tuple(table.guarded))))
    for others in ([], [(8, "a"), (9, "a")]):
        assert is_guarded(guards, ROWS, {(7, "a"), *others})
        assert not is_guarded(guards, ROWS, {(7, "b"), *others})
        assert not is_guarded(guards, ("row", 2), {(7, "a"), *others})


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(10))
def test_every_locked_row_is_guarded_until_its_release(seed):
    rng, table = random.Random(seed), LockTable()
    for _ in range(300):
        owner = (0, rng.randrange(6))
        table.release(owner)
        keys = {ALL} if rng.random() < 0.02 else set(rng.sample(range(200), rng.choice([1, 1, 3, 40])))
        table.acquire([LockRequest(owner, ROWS, keys, rng.choice([PRIORITY] * 20 + [COMMIT, SHARED, EXCLUSIVE]))])
        table.now += rng.random() ** 4
        table.expire()
        assert len(table.guarded) <= MAX_KEY_GUARDS + 1
        assert all(is_guarded(table.guarded, ROWS, [lock.key]) for lock in table.listing() if lock.mode != COMMIT)
    with table.replacing_node(0):
        pass
    table.now += GUARD_S
    table.expire()
    assert not table.guarded
