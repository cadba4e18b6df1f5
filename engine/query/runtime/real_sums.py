"""Sums of reals. As in PostgreSQL, every partial sum is rounded to four bytes."""

from array import array
from collections.abc import Sequence
from math import isfinite

from exdbsql.engine.query.runtime.arithmetic import check_float
from exdbsql.schema.threads.preemption import yielding


def sum_real(values: Sequence[float]) -> float | None:
    """Sum of reals."""
    if not values:
        return None
    total = array("f", [-0.0])
    for value in yielding(values):
        total[0] += value
    return total[0] if isfinite(total[0]) else check_float(total[0], *values)


def running_reals(values: Sequence[float]) -> list[float]:
    """The sums of the first 1, 2, 3, ... values, not checked for overflow."""
    sums = array("f", values)
    for i in yielding(range(1, len(sums))):
        sums[i] += sums[i - 1]
    return sums.tolist()
