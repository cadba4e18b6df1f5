"""Aggregates over lists of values that are not NULL; an empty list gives NULL, except for counts.

These rules of PostgreSQL also hold for running and window aggregates:

1. min and max keep an earlier value only if it is strictly better. Of 1.0 and 1.00, they return the last.
2. A sum of floats starts at -0, which changes no value. An average starts at 0.
3. Floats are added with `+`, because Python's `sum` compensates for rounding. Wide frames add them in another order.
"""

import math
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal, getcontext, localcontext
from functools import reduce
from operator import add, mul, ne
from typing import Any, AnyStr, Final

from exdbsql.engine.query.runtime.arithmetic import (
    INT_LIMITS,
    NUMERIC_CONTEXT,
    WIDE_CONTEXT,
    check_float,
    numeric_divide,
    out_of_range,
)
from exdbsql.engine.query.runtime.ordering import sorted_in_runs
from exdbsql.engine.query.runtime.variances import running_spreads, variance_of_sums
from exdbsql.schema.memory.size_limits import check_size, check_width
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.special_numbers import ordered_float, special

NO_SUM: Final = Decimal(0)
BATCH_ROWS: Final = 2**17
_ROWS_PER_GROUP: Final = 32


def grouped_batches(fill: Callable[..., None], *columns: list[Any]) -> Iterator[tuple[Any, list[Any]]]:
    """Yield (key, values) for all rows of some columns. A key recurs, so that few values per group are held at a time.

    `fill` gets the lists by key and a slice of each column, and appends the values of these rows.
    """
    lists: dict[Any, list[Any]] = defaultdict(list)
    first_held = 0
    for start in range(0, len(columns[0]), BATCH_ROWS):
        if start - first_held >= _ROWS_PER_GROUP * len(lists):
            yield from lists.items()
            lists, first_held = defaultdict(list), start
        fill(lists, *[one[start : start + BATCH_ROWS] if len(one) > BATCH_ROWS else one for one in columns])
    yield from lists.items()


def sum_bigint(values: Sequence[int]) -> int | None:
    """Sum of smallint or integer values: a bigint."""
    if not values:
        return None
    total = sum(values)
    if not -INT_LIMITS["bigint"] - 1 <= total <= INT_LIMITS["bigint"]:
        out_of_range("bigint")
    return total


def sum_numeric(values: Sequence[int | Decimal]) -> Decimal | None:
    """Exact sum of bigint or numeric values."""
    return _exact_sum(values) if values else None


def sum_of_group(values: Sequence[int | Decimal]) -> Decimal:
    """Exact sum of some bigint or numeric values, in the context of a statement's function."""
    return exact_sum(sum(values, NO_SUM))


def exact_sum(total: int | Decimal) -> Decimal:
    """A sum that was made by adding, as a numeric."""
    return total if type(total) is Decimal else special(Decimal(total))


def _exact_sum(values: Sequence[int | Decimal]) -> Decimal:
    if getcontext().prec == NUMERIC_CONTEXT.prec:  # that of the statement's function, most often
        return exact_sum(sum(values, NO_SUM))
    with localcontext(NUMERIC_CONTEXT):
        return exact_sum(sum(values, NO_SUM))


def sum_float(values: Sequence[float], start: float = -0.0) -> float | None:
    """Sum of floats, added to `start`."""
    if not values:
        return None
    total = reduce(add, values, start)
    return total if math.isfinite(total) else check_float(total, start, *values)


def avg_numeric(values: Sequence[int | Decimal]) -> Decimal | None:
    """Mean of exact numbers."""
    return numeric_divide(_exact_sum(values), len(values)) if values else None


def avg_float(values: Sequence[float]) -> float | None:
    """Mean of floats."""
    total = sum_float(values, 0.0)
    return None if total is None else total / len(values)


def sum_interval(values: Sequence[Interval]) -> Interval | None:
    """Sum of intervals."""
    return sum(yielding(values), Interval()) if values else None


def avg_interval(values: Sequence[Interval]) -> Interval | None:
    """Mean of intervals."""
    return sum(yielding(values), Interval()) / len(values) if values else None


def has_nan(values: Sequence[Any]) -> bool:
    """Whether a NaN is among the values: Python does not compare it as SQL does, which has it above all numbers."""
    first = next((v for v in values if v is not None), None)
    if isinstance(first, float):
        try:
            if not math.isnan(sum(values)):
                return False
        except TypeError:  # a NULL
            pass
    return isinstance(first, (float, Decimal)) and any(map(ne, values, values))


def min_value(values: Sequence[Any]) -> Any:
    """The smallest."""
    if has_nan(values):
        values = [v for v in values if v == v] or values[:1]  # noqa: PLR0124  numbers, if there are any
    return min(reversed(values)) if values else None


def max_value(values: Sequence[Any]) -> Any:
    """The largest."""
    if has_nan(values):
        return next(v for v in values if v != v)  # noqa: PLR0124  NaN alone
    return max(reversed(values)) if values else None


def bool_and(values: Sequence[bool]) -> bool | None:
    """Whether all are true."""
    return all(values) if values else None


def bool_or(values: Sequence[bool]) -> bool | None:
    """Whether any is true."""
    return any(values) if values else None


def string_agg[AnyStr: (bytes, str)](pairs: Sequence[tuple[AnyStr, AnyStr | None]]) -> AnyStr | None:
    """Texts or byte strings joined, each but the first with its own separator before it."""
    if not pairs:
        return None
    empty = pairs[0][0][:0]
    parts = [empty] * (2 * len(pairs))
    parts[1::2] = [text for text, _ in pairs]
    parts[2::2] = [separator or empty for _, separator in pairs[1:]]
    check_size(length := sum(map(len, parts)))
    if isinstance(empty, str):
        check_width(length, parts)
    return empty.join(parts)


def sorted_distinct(values: Sequence[Any], reverse: bool = False, nulls_first: bool | None = None) -> list[Any]:
    """Each value once, in order; NULL is the greatest unless `nulls_first` places it."""
    found = set(yielding(values))
    nulls = [None] if None in found else []
    found.discard(None)
    ordered = sorted_in_runs(found, reverse=reverse)
    return [*nulls, *ordered] if (reverse if nulls_first is None else nulls_first) else [*ordered, *nulls]


def variance_numeric(values: Sequence[Any], population: bool = False, root: bool = False) -> Decimal | None:
    """Variance of exact numbers, or its square root."""
    with localcontext(WIDE_CONTEXT):
        total, squares = sum(values, NO_SUM), sum(map(mul, yielding(values), values), NO_SUM)
    return variance_of_sums(len(values), total, squares, population=population, root=root)


def stddev_numeric(values: Sequence[Any], population: bool = False) -> Decimal | None:
    """Standard deviation of exact numbers."""
    return variance_numeric(values, population, root=True)


def variance_float(values: Sequence[float], population: bool = False) -> float | None:
    """Variance of floats."""
    if len(values) < (1 if population else 2):
        return None
    return deque(running_spreads(values), maxlen=1)[0] / (len(values) - (0 if population else 1))


def stddev_float(values: Sequence[float], population: bool = False) -> float | None:
    """Standard deviation of floats."""
    variance = variance_float(values, population)
    return None if variance is None else ordered_float(math.sqrt(variance))


def groups_of_sets(
    sets: Sequence[Sequence[int]],
    width: int,
    groups: Callable[[list[bool]], Iterable[tuple[Any, ...]]],
    total: Callable[[], Iterable[tuple[Any, ...]]],
) -> Iterator[tuple[Any, ...]]:
    """The rows of `GroupingSets` with `width` keys. `groups` takes a flag for each key. `total` serves the empty set."""
    for places in sets:
        chosen, nulls = [False] * width, () if places else (None,) * width
        for at in places:
            chosen[at] = True
        mask = sum(1 << at for at in range(width) if not chosen[at])
        for group in yielding(groups(chosen) if places else total()):
            yield (*nulls, *group, mask)
