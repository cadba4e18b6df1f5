"""``generate_series`` of integers, numerics and timestamps."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import datetime
from decimal import Decimal
from typing import Any, Final

from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.interval_arithmetic import add_interval

_BATCH: Final = 250
"""Rows built by one call into C. The statement can be cancelled between calls."""


def series_of_numbers(start: int, stop: int, step: int = 1) -> list[tuple[int]]:
    """All rows of a series of integers."""
    remaining = _range(start, stop, step)
    rows: list[tuple[int]] = []
    while remaining:
        if preempted:
            give_way()
        rows += zip(remaining[:_BATCH])
        remaining = remaining[_BATCH:]
    return rows


def series_of_numerics(start: Decimal, stop: Decimal, step: Decimal = Decimal(1)) -> list[tuple[Decimal]]:
    """All rows of a series of numerics."""
    return list(_numerics(start, stop, step))


def series_of_timestamps(start: datetime, stop: datetime, step: Interval) -> list[tuple[datetime]]:
    """All rows of a series of timestamps."""
    return list(_moments(start, stop, step))


def _ascends(step: int | Decimal) -> bool:
    if step == 0:
        raise invalid_argument("step size cannot equal zero")
    return step > 0


def _range(start: int, stop: int, step: int) -> range:
    return range(start, stop + (1 if _ascends(step) else -1), step)


def _integers(start: int, stop: int, step: int = 1) -> Iterator[tuple[int]]:
    return iter(yielding(zip(_range(start, stop, step))))


def _numerics(start: Decimal, stop: Decimal, step: Decimal = Decimal(1)) -> Iterator[tuple[Decimal]]:
    for name, number in (("start value", start), ("stop value", stop), ("step size", step)):
        if not Decimal(number).is_finite():
            raise invalid_argument(f"{name} cannot be NaN or infinity")
    value, ascends = Decimal(start), _ascends(step)
    while value <= stop if ascends else value >= stop:
        if preempted:
            give_way()
        yield (value,)
        value += step


def _moments(value: datetime, stop: datetime, step: Interval) -> Iterator[tuple[datetime]]:
    ascends = _ascends(step.span)
    while value <= stop if ascends else value >= stop:
        if preempted:
            give_way()
        yield (value,)
        value = add_interval(value, step)


ITERATORS: Final[dict[str, Callable[..., Iterator[tuple[Any]]]]] = {
    series_of_numbers.__name__: _integers,
    series_of_numerics.__name__: _numerics,
    series_of_timestamps.__name__: _moments,
}
"""For each function that builds a whole series, the function that produces the same rows on demand."""
