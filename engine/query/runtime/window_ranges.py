"""Computes aggregates over arbitrary ranges of a list without scanning each range.

Counts and exact sums use prefix sums. Aggregates without an inverse (min, max, float sums) use a tree of partial
results, or a queue if the bounds only advance.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from decimal import Decimal, localcontext
from fractions import Fraction
from functools import partial
from itertools import accumulate
from math import inf, isfinite, isinf
from operator import add
from sys import float_info
from typing import Any, Final

from exdbsql.engine.query.runtime.arithmetic import (
    INT_LIMITS,
    NUMERIC_CONTEXT,
    WIDE_CONTEXT,
    check_float,
    numeric_divide,
    out_of_range,
)
from exdbsql.engine.query.runtime.real_sums import sum_real
from exdbsql.engine.query.runtime.variances import variance_of_sums
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.special_numbers import SpecialNumeric


class Skipped:
    """Marks a row that FILTER excluded."""


SKIPPED: Final = Skipped()

Reader = Callable[[list[tuple[int, int]]], Any]
"""Gives the aggregate of the values in some ranges."""


def of_list(mine: Sequence[Any], function: Callable[[Sequence[Any]], Any], keeps_nulls: bool) -> Any:
    """The aggregate of a list, without what does not count."""
    return function([v for v in mine if v is not SKIPPED and (keeps_nulls or v is not None)])


def sliding_extremes(mine: Sequence[Any], frames: Any, largest: bool) -> list[Any] | None:
    """The smallest or largest value of frames whose ends only move forward; None where they do not."""
    results = []
    candidates: deque[int] = deque()
    taken = last_low = 0
    for low, high in yielding(frames):
        if low < last_low or high < taken:
            return None
        last_low = low
        while taken < high:
            value = mine[taken]
            if value is not None and value is not SKIPPED:
                while candidates and not (mine[candidates[-1]] > value if largest else mine[candidates[-1]] < value):
                    candidates.pop()
                candidates.append(taken)
            taken += 1
        while candidates and candidates[0] < low:
            candidates.popleft()
        results.append(mine[candidates[0]] if candidates and candidates[0] < high else None)
    return results


def slices(mine: Sequence[Any], function: Callable[[Sequence[Any]], Any], keeps_nulls: bool) -> Reader:
    """Reads ranges one by one."""
    return lambda ranges: of_list([v for a, b in ranges for v in mine[a:b]], function, keeps_nulls)


def all_finite(mine: Sequence[Any]) -> bool:
    """Whether no value is NaN or infinite. A prefix sum cannot lose such a value again."""
    return all(isfinite(v) for v in mine if isinstance(v, (SpecialNumeric, float)))


def counts_of(mine: Sequence[Any]) -> list[int]:
    """How many of the first 0, 1, 2, ... values count."""
    return list(accumulate([v is not None and v is not SKIPPED for v in mine], initial=0))


def _difference(prefix: Sequence[Any], ranges: list[tuple[int, int]]) -> Any:
    total = prefix[0]
    for a, b in ranges:
        if a < b:
            total += prefix[b] - prefix[a]
    return total


def prefix_sums(mine: Sequence[Any], zero: Any, change: Callable[[Any], Any] = lambda v: v) -> list[Any]:
    """The sums of the first 0, 1, 2, ... values."""
    return list(accumulate([zero if v is None or v is SKIPPED else change(v) for v in mine], initial=zero))


def _count_reader(mine: Sequence[Any]) -> Reader:
    counts = counts_of(mine)
    return lambda ranges: int(_difference(counts, ranges))


def _sum_reader(kind: str, mine: Sequence[Any]) -> Reader:
    counts = counts_of(mine)
    with localcontext(NUMERIC_CONTEXT):
        sums = prefix_sums(mine, 0 if kind == "sum_bigint" else Decimal(0))

    def read(ranges: list[tuple[int, int]]) -> Any:
        count = _difference(counts, ranges)
        if not count:
            return None
        with localcontext(NUMERIC_CONTEXT):
            total = _difference(sums, ranges)
            return _finished(kind, total, count)

    return read


def _finished(kind: str, total: Any, count: int) -> Any:
    if kind == "avg_numeric":
        return numeric_divide(total, count)
    if kind == "sum_bigint" and not -INT_LIMITS["bigint"] - 1 <= total <= INT_LIMITS["bigint"]:
        out_of_range("bigint")
    return total


def _tree_reader(combine: Callable[[Any, Any], Any], finish: Callable[[Any, int], Any], mine: Sequence[Any]) -> Reader:
    """Any range by partial results of the ranges of a binary tree."""
    counts = counts_of(mine)
    size = len(mine)
    tree: list[Any] = [None] * size + [None if v is SKIPPED else v for v in mine]

    def joined(a: Any, b: Any) -> Any:
        return b if a is None else a if b is None else combine(a, b)

    for node in yielding(range(size - 1, 0, -1)):
        tree[node] = joined(tree[2 * node], tree[2 * node + 1])

    def read(ranges: list[tuple[int, int]]) -> Any:
        found = None
        for a, b in yielding(ranges):
            left, right = None, None
            a, b = a + size, b + size
            while a < b:
                if a & 1:
                    left = joined(left, tree[a])
                    a += 1
                if b & 1:
                    b -= 1
                    right = joined(tree[b], right)
                a, b = a >> 1, b >> 1
            found = joined(found, joined(left, right))
        return None if found is None else finish(found, _difference(counts, ranges))

    return read


def _float_sum_reader(mine: Sequence[Any], *, is_mean: bool) -> Reader:
    infinite = next((v for v in yielding(mine) if type(v) is float and isinf(v)), 0.0)
    return _tree_reader(add, lambda total, n: check_float((total or 0.0) / n if is_mean else total, infinite), mine)


def _spread_reader(mine: Sequence[Any], *, root: bool, population: bool, exact: bool) -> Reader:
    """Variance and standard deviation, from exact sums of the values and of their squares."""
    counts = counts_of(mine)
    kind: Any = Decimal if exact else Fraction
    with localcontext(WIDE_CONTEXT):
        sums = prefix_sums(mine, kind(0), kind)
        squares = prefix_sums(mine, kind(0), lambda v: kind(v) ** 2)

    def read(ranges: list[tuple[int, int]]) -> Any:
        n = _difference(counts, ranges)
        if n < (1 if population else 2):
            return None
        with localcontext(WIDE_CONTEXT):
            total, total_of_squares = _difference(sums, ranges), _difference(squares, ranges)
        if exact:
            return variance_of_sums(n, total, total_of_squares, population=population, root=root)
        variance = (n * total_of_squares - total**2) / (n * (n if population else n - 1))
        return check_float(float(variance) if variance <= float_info.max else inf) ** (0.5 if root else 1)

    return read


def smaller(a: Any, b: Any) -> Any:
    """The smaller value, or the second of equal ones."""
    return min(b, a)


def larger(a: Any, b: Any) -> Any:
    """The larger value, or the second of equal ones."""
    return max(b, a)


SPREADS: Final[dict[str, dict[str, Any]]] = {
    f"{name}_{kind}{suffix}": {"root": name == "stddev", "population": bool(suffix), "exact": kind == "numeric"}
    for name in ("stddev", "variance")
    for kind in ("numeric", "float")
    for suffix in ("", "_population")
}
"""The options of each kind of variance and standard deviation."""
OVER_RANGES: Final[dict[str, Callable[[Sequence[Any]], Reader]]] = {
    "count": _count_reader,
    "sum_bigint": partial(_sum_reader, "sum_bigint"),
    "sum_numeric": partial(_sum_reader, "sum_numeric"),
    "avg_numeric": partial(_sum_reader, "avg_numeric"),
    "sum_real": partial(_tree_reader, add, lambda total, n: sum_real([total])),
    "sum_float": partial(_float_sum_reader, is_mean=False),
    "avg_float": partial(_float_sum_reader, is_mean=True),
    "min_value": partial(_tree_reader, smaller, lambda found, n: found),
    "max_value": partial(_tree_reader, larger, lambda found, n: found),
    "bool_and": partial(_tree_reader, lambda a, b: a and b, lambda found, n: found),
    "bool_or": partial(_tree_reader, lambda a, b: a or b, lambda found, n: found),
    **{name: partial(_spread_reader, **options) for name, options in SPREADS.items()},
}
