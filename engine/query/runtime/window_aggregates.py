"""Computes aggregates over the frames of a partition. Common frames use C loops, and others use `window_ranges`.

A list holds the partition's values in window order, with None or `SKIPPED` for ignored rows. It is *full* if it
contains neither.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal, localcontext
from functools import partial
from itertools import accumulate, count, islice, repeat
from math import isfinite, isinf, sqrt
from operator import add, mul, sub, truediv
from typing import Any, Final, NamedTuple, Protocol

from exdbsql.engine.query.runtime.arithmetic import (
    INT_LIMITS,
    NUMERIC_CONTEXT,
    WIDE_CONTEXT,
    check_float,
    numeric_divide,
    out_of_range,
)
from exdbsql.engine.query.runtime.real_sums import running_reals
from exdbsql.engine.query.runtime.variances import running_spreads, variance_of_sums
from exdbsql.engine.query.runtime.window_frames import Frames, places_of
from exdbsql.engine.query.runtime.window_ranges import (
    OVER_RANGES,
    SKIPPED,
    SPREADS,
    all_finite,
    counts_of,
    larger,
    of_list,
    prefix_sums,
    slices,
    sliding_extremes,
    smaller,
)
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.special_numbers import ordered_float

_NARROW: Final = 24
"""Up to how many rows on average a frame is read directly, which is quicker than any other way, and sums floats in order."""


class MovingAggregate(Protocol):
    """An aggregate that is updated incrementally between frames."""

    def over(
        self, mine: Sequence[Any], frames: Any, function: Callable[[Sequence[Any]], Any], keeps_nulls: bool
    ) -> list[Any] | None:
        """The aggregate of each contiguous frame, or None if the frames do not allow incremental evaluation."""


class Aggregation(NamedTuple):
    """A window aggregate.

    Attributes:
        kind: selects a specialized implementation, such as ``count``, ``sum_bigint`` or ``min_value``.
        function: computes the aggregate of a list.
        keeps_nulls: whether NULLs are included.
        has_holes: whether rows may be NULL or excluded by FILTER.
        moving: the incremental evaluator, if there is one.
    """

    kind: str
    function: Callable[[Sequence[Any]], Any]
    keeps_nulls: bool = False
    has_holes: bool = True
    moving: MovingAggregate | None = None

    def is_full(self, mine: Sequence[Any]) -> bool:
        """Whether every value counts."""
        return not self.has_holes or (SKIPPED not in mine and (self.keeps_nulls or None not in mine))

    def of(self, mine: Sequence[Any]) -> Any:
        """The aggregate of a list."""
        return of_list(mine, self.function, self.keeps_nulls) if self.has_holes else self.function(list(mine))


# from the start to the current row


def running(mine: Sequence[Any], aggregation: Aggregation) -> list[Any] | None:
    """The aggregate of the first 1, 2, 3, ... values; None where there is no quick way."""
    make = _RUNNING.get(aggregation.kind)
    if make is None:
        return None
    if aggregation.is_full(mine):
        return make(mine)
    counts = counts_of(mine)
    found = make([v for v in mine if v is not None and v is not SKIPPED])
    none = 0 if aggregation.kind == "count" else None
    return [found[n - 1] if n else none for n in islice(counts, 1, None)]


def _in_range(sums: list[Any]) -> list[Any]:
    limit = INT_LIMITS["bigint"]
    found = [s for s in sums if s is not None] if None in sums else sums
    if found and not (-limit - 1 <= min(found) and max(found) <= limit):
        out_of_range("bigint")
    return sums


def checked_floats(sums: list[Any], mine: Sequence[float]) -> list[Any]:
    """Sums or means of floats, unless one is infinite though no value is."""
    if isfinite(sum(sums)):
        return sums
    infinite = next((v for v in mine if isinf(v)), 0.0)
    return [check_float(s, infinite) for s in sums]


def _running_numerics(mine: Sequence[Any]) -> list[Any]:
    with localcontext(NUMERIC_CONTEXT):
        return prefix_sums(mine, _ZERO)[1:]


def _running_means(mine: Sequence[float]) -> list[Any]:
    return checked_floats(list(map(truediv, islice(accumulate(yielding(mine), initial=0.0), 1, None), count(1))), mine)


def _running_numeric_means(mine: Sequence[Any]) -> list[Any]:
    with localcontext(NUMERIC_CONTEXT):
        return list(map(numeric_divide, accumulate(yielding(mine)), count(1)))


def _running_variances(mine: Sequence[Any], *, root: bool, population: bool, exact: bool) -> list[Any]:
    """Variances or their roots. Exact numbers use growing sums, and floats Youngs and Cramer's method, as in PostgreSQL."""
    if exact:
        with localcontext(WIDE_CONTEXT):
            totals, squares = accumulate(mine, initial=_ZERO), accumulate(map(mul, yielding(mine), mine), initial=_ZERO)
            return list(map(partial(variance_of_sums, population=population, root=root), count(), totals, squares))[1:]
    spreads = enumerate(running_spreads(mine), 1 if population else 0)
    variances = [spread / divisor if divisor else None for divisor, spread in yielding(spreads)]
    return [variance and ordered_float(sqrt(variance)) for variance in variances] if root else variances


# a fixed number of rows around the current one


def sliding(mine: Sequence[Any], start: int, end: int, aggregation: Aggregation) -> list[Any] | None:
    """The aggregate of the rows from `start` to `end`, counted from each row; None where there is no quick way."""
    width, size = end - start + 1, len(mine)
    make = _SLIDING.get(aggregation.kind)
    if make is None or not (1 <= width <= _NARROW and width < size) or not aggregation.is_full(mine):
        return None
    first = max(0, -start)
    inner = size - first - max(0, end)
    if inner <= 0:
        return None
    begin = first + start
    shifted: list[Iterator[Any]] = [islice(mine, begin + k, begin + k + inner) for k in range(width)]

    def at(place: int) -> Any:
        return aggregation.function(mine[max(0, place + start) : max(0, place + end + 1)])

    found = make(shifted, width)
    if aggregation.kind in ("sum_float", "avg_float"):
        found = checked_floats(found, mine)
    return [*map(at, range(first)), *found, *map(at, range(first + inner, size))]


def _sliding_sums(shifted: list[Iterator[Any]], width: int, start: float = 0) -> list[Any]:
    totals: Iterator[Any] = repeat(start)
    for values in shifted:
        totals = map(add, totals, values)
    return list(yielding(totals))


def _sliding_means(shifted: list[Iterator[Any]], width: int) -> list[Any]:
    return list(map(truediv, _sliding_sums(shifted, width), repeat(width)))


def _sliding_by(function: Callable[..., Any]) -> Callable[[list[Iterator[Any]], int], list[Any]]:
    return lambda shifted, width: list(map(function, yielding(zip(*reversed(shifted), strict=True))))


# any frames


def over_frames(mine: Sequence[Any], frames: Frames, aggregation: Aggregation, ties: bool) -> list[Any]:
    """The aggregate over each of some frames; `ties`: they exclude the rows equal to the current one but not itself."""
    kind, function, keeps_nulls = aggregation[:3]
    mine = list(mine)
    if len(frames[0]) == 2:
        quick = _without_holes(mine, frames, aggregation)
        if quick is not None:
            return quick
    subtracts = kind.startswith(("sum_numeric", "avg_numeric", "stddev", "variance"))
    over = None if subtracts and not all_finite(mine) else OVER_RANGES.get(kind)
    reader = over(mine) if over is not None else slices(mine, function, keeps_nulls)
    results: list[Any] = []
    last_frame, last = None, None
    for place, frame in enumerate(frames):
        if preempted:
            give_way()
        if frame != last_frame or ties:
            last = reader([(r.start, r.stop) for r in places_of(frame, place, ties)])
            last_frame = frame
        results.append(last)
    return results


def _without_holes(mine: Sequence[Any], frames: Frames, aggregation: Aggregation) -> list[Any] | None:
    """The results of plain frames by a quick way; None where there is none."""
    kind, function, keeps_nulls = aggregation[:3]
    if aggregation.moving is not None:
        quick = aggregation.moving.over(mine, frames, function, keeps_nulls)
        if quick is not None:
            return quick
    lows, highs = [f[0] for f in yielding(frames)], [f[1] for f in yielding(frames)]
    if kind in ("count", "sum_bigint"):
        counts = counts_of(mine) if aggregation.has_holes else range(len(mine) + 1)
        numbers = (
            [counts[b] - counts[a] for a, b in yielding(frames)]
            if aggregation.has_holes
            else list(map(sub, highs, lows))
        )
        if kind == "count":
            return numbers
        sums = prefix_sums(mine, 0)
        return _in_range(
            [sums[b] - sums[a] if n else None for a, b, n in zip(yielding(lows), highs, numbers, strict=True)]
        )
    if sum(highs) - sum(lows) <= _NARROW * len(mine):
        if aggregation.is_full(mine):
            return [function(mine[a:b]) for a, b in yielding(frames)]
        return [of_list(mine[a:b], function, keeps_nulls) for a, b in yielding(frames)]
    if kind in ("min_value", "max_value"):
        return sliding_extremes(mine, frames, kind == "max_value")
    return None


def ends_repeated(results: Sequence[Any], groups: Sequence[int]) -> list[Any]:
    """Each row's result is that of the last row equal to it."""
    if len(groups) > len(results):  # no two rows are equal
        return list(results)
    out: list[Any] = []
    for start, end in zip(yielding(groups), islice(groups, 1, None), strict=False):
        out += repeat(results[end - 1], end - start)
    return out


_ZERO: Final = Decimal(0)
_RUNNING: Final[dict[str, Callable[[Sequence[Any]], list[Any]]]] = {
    "count": lambda mine: list(range(1, len(mine) + 1)),
    "sum_bigint": lambda mine: _in_range(list(accumulate(mine))),
    "sum_float": lambda mine: checked_floats(list(accumulate(mine)), mine),
    "sum_real": lambda mine: checked_floats(running_reals(mine), mine),
    "sum_numeric": _running_numerics,
    "avg_float": _running_means,
    "avg_numeric": _running_numeric_means,
    "min_value": lambda mine: list(accumulate(mine, smaller)),
    "max_value": lambda mine: list(accumulate(mine, larger)),
    "bool_and": lambda mine: list(accumulate(mine, min)),
    "bool_or": lambda mine: list(accumulate(mine, max)),
    **{name: partial(_running_variances, **options) for name, options in SPREADS.items()},
}
_SLIDING: Final[dict[str, Callable[[list[Iterator[Any]], int], list[Any]]]] = {
    "count": lambda shifted, width: [width for _ in shifted[0]],
    "sum_bigint": lambda shifted, width: _in_range(_sliding_sums(shifted, width)),
    "sum_float": partial(_sliding_sums, start=-0.0),
    "avg_float": _sliding_means,
    "min_value": _sliding_by(min),
    "max_value": _sliding_by(max),
}
