"""`ConflictSet` and the locks that use it, against the definitions of the operators."""

from random import Random
from typing import NamedTuple

import pytest

from exdbsql.cluster.locks.table import BUSY, GRANTED, LockRequest, LockTable
from exdbsql.schema.isolation.lock_modes import EXCLUSION, EXCLUSIVE
from exdbsql.schema.values import spans
from exdbsql.schema.values.spans import Comparison, ConflictSet


class Points(NamedTuple):
    low: int
    high: int

    def span(self):
        return ((1, self.low, 0), (1, self.high, 0)) if self.low < self.high else None


DEFINITIONS = {
    "=": lambda a, b: a == b,
    "<>": lambda a, b: a != b,
    "&&": lambda a, b: bool(set(range(*a)) & set(range(*b))),
    "-|-": lambda a, b: a.low < a.high and b.low < b.high and (a.low == b.high or b.low == a.high),
}
CONSTRAINTS = [("=", "&&"), ("&&", "&&", "<>"), ("=", "<>"), ("-|-", "="), ("-|-", "&&"), ("=", "=")]


def random_value(rng, operators):
    parts = [Points(low := rng.randrange(30), low + rng.choice((0, 1, 1, 2, 5, 20))) for _ in operators]
    parts = [rng.randrange(2) if sign in ("=", "<>") else part for sign, part in zip(operators, parts, strict=True)]
    return tuple(None if rng.random() < 0.03 else part for part in parts)


def conflict(operators, left, right):
    triples = zip(operators, left, right, strict=True)
    return all(a is not None and b is not None and DEFINITIONS[sign](a, b) for sign, a, b in triples)


@pytest.mark.parametrize("operators", CONSTRAINTS, ids=" ".join)
def test_a_set_finds_exactly_the_conflicting_values(monkeypatch, operators):
    monkeypatch.setattr(spans, "_BLOCK_ENTRIES", 2)
    rng, values, present = Random(1), ConflictSet(Comparison(operators)), []
    for step in range(300):
        value = random_value(rng, operators)
        assert sorted(values.conflicting(value)) == sorted(one for one in present if conflict(operators, value, one))
        if present and rng.random() < step / 400:
            values.discard(present.pop(rng.randrange(len(present))))
        elif value not in present:
            present.append(value)
            values.add(value)
    for value in present:
        values.discard(value)
    assert values.containers() == [{}]


@pytest.mark.parametrize("operators", CONSTRAINTS, ids=" ".join)
def test_a_lock_is_busy_exactly_if_a_value_conflicts(operators):
    rng, table, held = Random(2), LockTable(), {number: set() for number in range(3)}
    for _ in range(150):
        number, keys = rng.randrange(3), {random_value(rng, operators) for _ in range(rng.randrange(1, 4))}
        others = [key for other in held if other != number for key in held[other]]
        is_busy = any(conflict(operators, key, other) for key in keys for other in others)
        request = LockRequest((0, number), (EXCLUSION, 1, operators), keys, EXCLUSIVE, waits=False)
        assert table.acquire([request]) == (BUSY if is_busy else GRANTED)
        held[number] |= set() if is_busy else keys
        if rng.random() < 0.4:
            table.unlock(request)
            held[number] -= keys
        elif rng.random() < 0.2:
            table.release((0, number))
            held[number] = set()
