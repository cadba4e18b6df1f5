"""`Interval`, the Python class of interval values.

As in PostgreSQL, months, days and microseconds are stored separately, because months and days vary in length.
Comparisons count a month as 30 days and a day as 24 hours. Thus ``Interval(months=1) == Interval(days=30)``, although
their text and :func:`repr` differ.

A `datetime.timedelta` is accepted wherever an interval is expected. `Interval.as_timedelta` converts back if that is
lossless. See also :mod:`exdbsql.schema.values.interval_arithmetic` and :mod:`exdbsql.schema.values.interval_text`.
"""

import math
from dataclasses import dataclass, fields
from datetime import timedelta
from decimal import Decimal
from functools import total_ordering
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.values import date_style

MONTHS_PER_YEAR: Final = 12
DAYS_PER_MONTH: Final = 30
MICROSECONDS_PER_SECOND: Final = 1_000_000
MICROSECONDS_PER_DAY: Final = 86_400 * MICROSECONDS_PER_SECOND
_SECONDS_PER_DAY: Final = 86_400
_INT32: Final = range(-(1 << 31), 1 << 31)
_INT64: Final = range(-(1 << 63), 1 << 63)


def interval_out_of_range() -> DataError:
    """The error for an interval beyond PostgreSQL's bounds (22008)."""
    return DataError("interval out of range", sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)


@total_ordering
@dataclass(frozen=True, slots=True, eq=False, init=False)
class Interval:
    """A span of time; immutable, hashable, ordered.

    Attributes:
        months: 32 bits; years are twelve of them.
        days: 32 bits.
        microseconds: 64 bits.

    Raises DataError 22008 where a number does not fit.
    """

    months: int = 0
    days: int = 0
    microseconds: int = 0

    def __init__(self, months: int = 0, days: int = 0, microseconds: int = 0) -> None:
        if not (months in _INT32 and days in _INT32 and microseconds in _INT64):
            raise interval_out_of_range()
        _set_months(self, months)
        _set_days(self, days)
        _set_microseconds(self, microseconds)

    @classmethod
    def from_timedelta(cls, span: timedelta) -> Interval:
        """The interval with the same days and microseconds."""
        return cls(0, span.days, span.seconds * MICROSECONDS_PER_SECOND + span.microseconds)

    def as_timedelta(self) -> timedelta:
        """The equal timedelta. Raises DataError if the interval has months or is too long."""
        if self.months:
            message = f"the interval {self} has months, which a timedelta cannot hold"
            raise DataError(message, sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)
        try:
            return timedelta(days=self.days, microseconds=self.microseconds)
        except OverflowError:
            raise interval_out_of_range() from None

    @property
    def span(self) -> int:
        """The length in microseconds, with 30-day months and 24-hour days. Comparisons and the hash use it."""
        return (self.months * DAYS_PER_MONTH + self.days) * MICROSECONDS_PER_DAY + self.microseconds

    def sort_key(self) -> int:
        """A number that compares as this value does."""
        return self.span

    def __eq__(self, other: object) -> bool:
        return self.span == other.span if isinstance(other, Interval) else NotImplemented

    def __lt__(self, other: object) -> bool:
        return self.span < other.span if isinstance(other, Interval) else NotImplemented

    def __hash__(self) -> int:
        return hash(self.span)

    def __bool__(self) -> bool:
        return bool(self.months or self.days or self.microseconds)

    def __neg__(self) -> Interval:
        return Interval(-self.months, -self.days, -self.microseconds)

    def __add__(self, other: object) -> Interval:
        added = _as_interval(other)
        if added is None:
            return NotImplemented
        return Interval(self.months + added.months, self.days + added.days, self.microseconds + added.microseconds)

    __radd__ = __add__

    def __sub__(self, other: object) -> Interval:
        subtracted = _as_interval(other)
        return NotImplemented if subtracted is None else self + -subtracted

    def __mul__(self, factor: object) -> Interval:
        number = factor if type(factor) is float else _as_number(factor)
        if number is None:
            return NotImplemented
        if number.is_integer() and -1e15 < number < 1e15:  # no fraction passes down
            whole = int(number)
            return Interval(self.months * whole, self.days * whole, round(self.microseconds * number))
        months, days, microseconds = self.months * number, self.days * number, self.microseconds * number
        return _cascaded(months, days, microseconds)

    __rmul__ = __mul__

    def __truediv__(self, divisor: object) -> Interval:
        number = _as_number(divisor)
        if number is None:
            return NotImplemented
        if number == 0:
            raise DataError("division by zero", sqlstate=sqlstate.DIVISION_BY_ZERO)
        return _cascaded(self.months / number, self.days / number, self.microseconds / number)

    def __str__(self) -> str:
        """PostgreSQL's text, e.g. ``1 year 2 mons -3 days +04:05:06.789``."""
        return format_interval(self)


# The generated constructor of a frozen dataclass takes twice as long as these descriptors.
_set_months, _set_days, _set_microseconds = (vars(Interval)[field.name].__set__ for field in fields(Interval))


def _as_interval(value: object) -> Interval | None:
    if isinstance(value, Interval):
        return value
    return Interval.from_timedelta(value) if isinstance(value, timedelta) else None


def _as_number(value: object) -> float | None:
    if isinstance(value, (int, float, Decimal)) and not isinstance(value, bool):
        return float(value)
    return None


def _cascaded(months: float, days: float, microseconds: float) -> Interval:
    """Fractions of months and days pass down to days and microseconds (PostgreSQL's interval_mul and interval_div)."""
    if not (-(2**31) - 1 < months < 2**31 and -(2**31) - 1 < days < 2**31):
        raise interval_out_of_range()
    whole_months, whole_days = int(months), int(days)
    days_of_month = months and _to_microsecond((months - whole_months) * DAYS_PER_MONTH)
    seconds = (days - whole_days + days_of_month - int(days_of_month)) * _SECONDS_PER_DAY
    seconds = _to_microsecond(seconds)
    if abs(seconds) >= _SECONDS_PER_DAY:
        extra = int(seconds / _SECONDS_PER_DAY)
        whole_days += extra
        seconds -= extra * _SECONDS_PER_DAY
    total = microseconds + seconds * MICROSECONDS_PER_SECOND
    if not math.isfinite(total):
        raise interval_out_of_range()
    return Interval(whole_months, whole_days + int(days_of_month), round(total))


def _to_microsecond(seconds: float) -> float:
    return round(seconds * MICROSECONDS_PER_SECOND) / MICROSECONDS_PER_SECOND


def _format_iso(interval: Interval) -> str:
    years, months = divmod(abs(interval.months), MONTHS_PER_YEAR)
    minutes, microseconds = divmod(abs(interval.microseconds), 60_000_000)
    seconds = f"{microseconds / 1_000_000:f}".rstrip("0").rstrip(".") if microseconds else 0

    def fields(total: int, **amounts: int | str) -> str:
        return "".join(f"{'-' if total < 0 else ''}{amount}{unit}" for unit, amount in amounts.items() if amount)

    days = fields(interval.months, Y=years, M=months) + fields(interval.days, D=abs(interval.days))
    clock = fields(interval.microseconds, H=minutes // 60, M=minutes % 60, S=seconds)
    return f"P{days}" if days and not clock else f"P{days}T{clock or '0S'}"


def format_interval(interval: Interval) -> str:
    """PostgreSQL's output in the IntervalStyle in force, by default ``1 year 2 mons -3 days +04:05:06.789``."""
    if date_style.current.get().iso_intervals:
        return _format_iso(interval)
    years = abs(interval.months) // MONTHS_PER_YEAR * (-1 if interval.months < 0 else 1)
    parts: list[str] = []
    after_negative = False
    for number, name in ((years, "year"), (interval.months - years * MONTHS_PER_YEAR, "mon"), (interval.days, "day")):
        if number:
            sign = "+" if after_negative and number > 0 else ""
            parts.append(f"{sign}{number} {name}{'' if number == 1 else 's'}")
            after_negative = number < 0
    if interval.microseconds or not parts:
        sign = "-" if interval.microseconds < 0 else "+" if after_negative else ""
        parts.append(sign + _format_time(abs(interval.microseconds)))
    return " ".join(parts)


def _format_time(microseconds: int) -> str:
    seconds, fraction = divmod(microseconds, MICROSECONDS_PER_SECOND)
    minutes, second = divmod(seconds, 60)
    text = f"{minutes // 60:02d}:{minutes % 60:02d}:{second:02d}"
    return text + f".{fraction:06d}".rstrip("0") if fraction else text
