"""The variance with PostgreSQL's digits, for plain aggregates and for windows."""

from collections.abc import Iterable, Iterator
from decimal import Decimal
from math import isfinite

from exdbsql.engine.query.runtime.arithmetic import WIDE_CONTEXT, check_float, numeric_divide, rounded_root, scale_of
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.special_numbers import DECIMAL_NAN, NAN


def variance_of_sums(count: int, total: Decimal, squares: Decimal, *, population: bool, root: bool) -> Decimal | None:
    """The variance of `count` exact numbers from their sum and the sum of their squares.

    With `root`, the result is the standard deviation, which has the scale of the variance.
    """
    if count < (1 if population else 2):
        return None
    if not total.is_finite():
        return DECIMAL_NAN
    spread = WIDE_CONTEXT.subtract(WIDE_CONTEXT.multiply(count, squares), WIDE_CONTEXT.multiply(total, total))
    if not spread:
        return Decimal(0)
    variance = numeric_divide(spread, count * (count if population else count - 1))
    return rounded_root(variance, scale_of(variance)) if root else variance


def running_spreads(
    values: Iterable[float], added: int = 0, total: float = 0.0, spread: float = 0.0
) -> Iterator[float]:
    """Yield the sum of the squared deviations after each value, by the method of Youngs and Cramer.

    It is NaN from the first value that is not finite. The other arguments describe earlier values.

    Raises:
        DataError: 22003, finite values overflow the sum.
    """
    for count, value in enumerate(yielding(values), added + 1):
        before, total = total, total + value
        deviation = value * count - total
        spread += deviation * deviation / (count * (count - 1) or 1)
        if not isfinite(spread):
            check_float(total, before, value)
            check_float(spread, before, value)
            spread = NAN
        yield spread
