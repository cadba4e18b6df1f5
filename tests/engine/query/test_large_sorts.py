"""A large sort, which works in runs, gives the order of a small one."""

import random
from decimal import Decimal

import pytest

from exdbsql.engine.query.runtime import ordering

VALUES = {
    "unique": range(1000),
    "ties": range(4),
    "equal": [1],
    "rare nulls": [None, *range(60)],
    "floats": [float("nan"), None, 0.0, -0.0, 1.5, float("inf")],
    "numerics": [Decimal("NaN"), *map(Decimal, range(60))],
}


@pytest.mark.parametrize("values", VALUES.values(), ids=VALUES)
@pytest.mark.parametrize("descending", [False, True])
def test_runs_give_the_same_stable_order(monkeypatch, values, descending):
    for seed in range(30):
        draw = random.Random(seed)
        rows = [(draw.choice(values), number) for number in range(draw.randrange(20, 150))]
        keys = [(0, descending, bool(seed % 2))]
        expected = ordering.sorted_rows(rows, keys)
        with monkeypatch.context() as patch:
            patch.setattr(ordering, "is_scheduled", lambda: True)
            patch.setattr(ordering, "_RUN", draw.randrange(1, 12))
            assert ordering.sorted_rows(rows, keys) == expected
