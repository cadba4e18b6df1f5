"""The arithmetic, casts and functions of money."""

from decimal import Decimal
from math import isfinite
from typing import Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.runtime.arithmetic import division_by_zero, float_divide
from exdbsql.extensions.money.types import NAME, Money, money, of_number
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BIGINT, DOUBLE, INTEGER, NUMERIC, REAL, SMALLINT, TEXT, SqlType
from exdbsql.schema.values.conversion import out_of_range

MONEY: Final = SqlType(NAME)

_FACTORS: Final = (DOUBLE, REAL, BIGINT, INTEGER, SMALLINT)
_UNITS: Final = (
    *("zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve"),
    *("thirteen", "fourteen", "fifteen", "sixteen", "seventeen", "eighteen", "nineteen"),
)
_TENS: Final = ("twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety")
_SCALES: Final = ("", " thousand ", " million ", " billion ", " trillion ", " quadrillion ")


def _rounded(cents: float) -> Money:
    if not isfinite(cents):
        raise out_of_range(NAME)
    return money(round(cents))


def _times(amount: Money, factor: float) -> Money:
    return _rounded(amount.cents * factor)


def _divided(amount: Money, divisor: float) -> Money:
    """Division by an integer truncates, and division by a float rounds."""
    if divisor == 0:
        division_by_zero()
    if isinstance(divisor, float):
        return _rounded(amount.cents / divisor)
    return money(abs(amount.cents) // abs(divisor) * (1 if (amount.cents < 0) == (divisor < 0) else -1))


def _sum(amounts: list[Money]) -> Money | None:
    return money(sum(one.cents for one in yielding(amounts))) if amounts else None


def _spelled(number: int) -> str:
    """A number below 1,000."""
    if number < 20:
        return _UNITS[number]
    if number < 100:
        return _TENS[number // 10 - 2] + f" {_UNITS[number % 10]}" * (number % 10 > 0)
    rest = number % 100
    return f"{_UNITS[number // 100]} hundred" + f"{' and' * (rest < 20)} {_spelled(rest)}" * (rest > 0)


def _words(amount: Money) -> str:
    dollars, cents = divmod(abs(amount.cents), 100)
    groups = [_spelled(group) + scale for at, scale in enumerate(_SCALES) if (group := dollars // 1000**at % 1000)]
    whole = f"{''.join(reversed(groups)) or 'zero'} dollar{'s' * (dollars != 1)}"
    return f"{'minus ' * (amount.cents < 0)}{whole} and {_spelled(cents)} cent{'s' * (cents != 1)}".capitalize()


MODULE: Final = Module(
    functions=[
        Function.by("cash_words", (MONEY,), TEXT, _words),
        Function.by("cashlarger", (MONEY, MONEY), MONEY, max),
        Function.by("cashsmaller", (MONEY, MONEY), MONEY, min),
    ],
    operators=[
        Function.by("+", (MONEY, MONEY), MONEY, lambda a, b: money(a.cents + b.cents)),
        Function.by("-", (MONEY, MONEY), MONEY, lambda a, b: money(a.cents - b.cents)),
        Function.by("/", (MONEY, MONEY), DOUBLE, lambda a, b: float_divide(float(a.cents), float(b.cents))),
        *(Function.by("*", (MONEY, t), MONEY, _times) for t in _FACTORS),
        *(Function.by("*", (t, MONEY), MONEY, lambda factor, amount: _times(amount, factor)) for t in _FACTORS),
        *(Function.by("/", (MONEY, t), MONEY, _divided) for t in _FACTORS),
    ],
    casts=[
        *(Cast.by(t, MONEY, CastContext.ASSIGNMENT, "to_money", of_number) for t in (INTEGER, BIGINT, NUMERIC)),
        Cast.by(MONEY, NUMERIC, CastContext.ASSIGNMENT, "of_money", lambda amount: Decimal(f"{amount.cents}e-2")),
    ],
    aggregates=[Function.by("sum", (MONEY,), MONEY, _sum)],
)
