"""Caches numeric(p, s) columns as scaled integers, whose arithmetic is exact and faster than that of decimals.

Conversion costs a few additions per row, so a cached column (:mod:`.memory.scan_cache`) is converted on its
second use. The integers are dropped with that column and count towards the memory limit.
"""

from array import array
from collections.abc import Callable, Sequence
from decimal import Decimal, localcontext
from fractions import Fraction
from math import ceil, floor, inf
from operator import itemgetter
from typing import Final

from exdbsql.schema.threads.decimal_context import new_context

MOST_DIGITS: Final = 18
"""Of a column that is made integers: these take one or two digits of Python's."""

LEAST_ROWS: Final = 256
BYTES: Final = 40
"""What an integer of such a list takes, with its place in the list."""

_CONTEXT: Final = new_context(prec=4 * MOST_DIGITS)


def as_integers(values: Sequence[Decimal], scale: int) -> list[int] | None:
    """Decimals as integers; None if one is NULL, NaN, or of another scale."""
    try:
        if not all(map(Decimal(1).scaleb(-scale).same_quantum, values)):
            return None
    except TypeError:  # a NULL
        return None
    with localcontext(_CONTEXT):
        return array("q", map(int, map(Decimal(10**scale).__mul__, values))).tolist()


def decimal_of(number: int, scale: int) -> Decimal:
    """Convert a scaled integer to a decimal."""
    return Decimal(number).scaleb(-scale)


def places_in(places: Sequence[int]) -> Callable[[Sequence[int]], Sequence[int]]:
    """Return a function that selects one or more positions of a list."""
    if len(places) > 1:
        return itemgetter(*places)
    (place,) = places
    return lambda values: (values[place],)


def bound_of(value: float | Decimal, scale: int, op: str) -> float | None:
    """Return the scaled bound that is equivalent to `value` in ``column op value``."""
    number = Decimal(value)
    if not number.is_finite():
        return inf if number.is_nan() or number > 0 else -inf  # NaN is above all numbers
    exact: Fraction = Fraction(number) * 10**scale
    if exact.denominator == 1:
        return int(exact)
    return None if op in ("==", "!=") else ceil(exact) if op in ("<", ">=") else floor(exact)
