"""Arithmetic on dates, times and intervals: ``+``, ``-``, ``age`` and the ``justify_`` functions.

The rules are PostgreSQL's (manual, section 9.9; timestamp.c). Addition applies months, then days, then time. The day is
clamped to the end of the month: January 31 + 1 month is February 28. Months and days count in local time. A
result outside the years 1 to 9999 raises DataError 22008.
"""

from calendar import monthrange
from datetime import date, datetime, time, timedelta
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.values import date_style
from exdbsql.schema.values.infinity import Infinite, midnight
from exdbsql.schema.values.interval import (
    DAYS_PER_MONTH,
    MICROSECONDS_PER_DAY,
    MICROSECONDS_PER_SECOND,
    MONTHS_PER_YEAR,
    Interval,
)
from exdbsql.schema.values.session_zone import (
    with_zone,
    without_zone,
)

_MICROSECOND: Final = timedelta(microseconds=1)


def add_interval(moment: date | datetime, interval: Interval, sign: int = 1) -> datetime:
    """``moment + sign * interval``: a timestamp, aware where `moment` is; a date counts as its midnight."""
    if type(moment) is not datetime:
        moment = moment if isinstance(moment, datetime) else midnight(moment)
        if isinstance(moment, Infinite):
            return moment
    months, days = sign * interval.months, sign * interval.days
    try:
        if not (months or days):
            return moment + _MICROSECOND * (sign * interval.microseconds)
        if moment.tzinfo is not None and date_style.current.get().zone is not None:
            moment, days = _add_in_session_zone(moment, months, days), 0
        elif months:
            moment = _add_months(moment, months)
        return moment + timedelta(days, 0, sign * interval.microseconds)
    except ValueError, OverflowError:
        raise DataError("timestamp out of range", sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW) from None


def _add_in_session_zone(moment: datetime, months: int, days: int) -> datetime:
    if months:
        moment = with_zone(_add_months(without_zone(moment), months))
    return with_zone(without_zone(moment) + timedelta(days)) if days else moment


def subtract_interval(moment: date | datetime, interval: Interval) -> datetime:
    """``moment - interval``."""
    return add_interval(moment, interval, -1)


def add_multiple(moment: date | datetime, interval: Interval, factor: float, sign: int) -> datetime:
    """``moment + sign * (interval * factor)``. A whole product that is exact and in range needs no `Interval`."""
    units = abs(interval.months) + abs(interval.days)
    if factor % 1 == 0 and -2e9 < units * factor < 2e9 and -9e15 < interval.microseconds * factor < 9e15:
        return add_interval(moment, interval, sign * int(factor))
    return add_interval(moment, interval * factor, sign)


def _add_months(moment: datetime, months: int) -> datetime:
    years, month = divmod(moment.year * MONTHS_PER_YEAR + moment.month - 1 + months, MONTHS_PER_YEAR)
    return moment.replace(year=years, month=month + 1, day=min(moment.day, monthrange(years, month + 1)[1]))


def add_interval_to_time(clock: time, interval: Interval) -> time:
    """``time + interval``: around the clock; months and days do not matter."""
    return _clock(_since_midnight(clock) + interval.microseconds)


def subtract_interval_from_time(clock: time, interval: Interval) -> time:
    """``time - interval``."""
    return _clock(_since_midnight(clock) - interval.microseconds)


def time_difference(left: time, right: time) -> Interval:
    """``time - time``."""
    return Interval(microseconds=_since_midnight(left) - _since_midnight(right))


def time_to_interval(clock: time) -> Interval:
    """``CAST(time AS interval)``: the time since midnight."""
    return Interval(microseconds=_since_midnight(clock))


def interval_to_time(interval: Interval) -> time:
    """``CAST(interval AS time)``: its time, around the clock."""
    return _clock(interval.microseconds)


def _since_midnight(clock: time) -> int:
    seconds = (clock.hour * 60 + clock.minute) * 60 + clock.second
    return seconds * MICROSECONDS_PER_SECOND + clock.microsecond


def _clock(microseconds: int) -> time:
    seconds, microsecond = divmod(microseconds % MICROSECONDS_PER_DAY, MICROSECONDS_PER_SECOND)
    minutes, second = divmod(seconds, 60)
    return time(minutes // 60, minutes % 60, second, microsecond)


def moment_difference(left: datetime, right: datetime) -> Interval:
    """``timestamp - timestamp``: days and a time, no months. Both naive, or both aware."""
    return justify_hours(Interval(microseconds=(left - right) // _MICROSECOND))


def justify_hours(interval: Interval) -> Interval:
    """``justify_hours``: each 24 hours become a day; day and time get the same sign."""
    days, microseconds = truncated_divmod(interval.microseconds, MICROSECONDS_PER_DAY)
    return Interval(interval.months, *_same_sign(interval.days + days, microseconds, MICROSECONDS_PER_DAY))


def justify_days(interval: Interval) -> Interval:
    """``justify_days``: each 30 days become a month; month and day get the same sign."""
    months, days = truncated_divmod(interval.days, DAYS_PER_MONTH)
    return Interval(*_same_sign(interval.months + months, days, DAYS_PER_MONTH), interval.microseconds)


def justify_interval(interval: Interval) -> Interval:
    """``justify_interval``: both of the above, all three with one sign."""
    extra, microseconds = truncated_divmod(interval.microseconds, MICROSECONDS_PER_DAY)
    extra_months, days = truncated_divmod(interval.days + extra, DAYS_PER_MONTH)
    months = interval.months + extra_months
    if months * (days or microseconds) < 0:
        sign = 1 if months > 0 else -1
        months, days = months - sign, days + sign * DAYS_PER_MONTH
    return Interval(months, *_same_sign(days, microseconds, MICROSECONDS_PER_DAY))


def truncated_divmod(number: int, unit: int) -> tuple[int, int]:
    """Quotient rounded towards zero, and the remainder with the sign of `number`."""
    quotient = abs(number) // unit * (-1 if number < 0 else 1)
    return quotient, number - quotient * unit


def _same_sign(larger: int, smaller: int, unit: int) -> tuple[int, int]:
    """One `unit` moved from the larger field to the smaller where their signs differ."""
    if larger > 0 > smaller:
        return larger - 1, smaller + unit
    if larger < 0 < smaller:
        return larger + 1, smaller - unit
    return larger, smaller


def age(left: datetime, right: datetime) -> Interval:
    """``age(left, right)``: the difference in years, months and days of the calendar, as people count."""
    if isinstance(left, Infinite) or isinstance(right, Infinite):
        raise DataError("timestamp out of range", sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW)
    left, right = without_zone(left), without_zone(right)
    return -_elapsed(right, left) if left < right else _elapsed(left, right)


def _elapsed(later: datetime, earlier: datetime) -> Interval:
    """From `earlier` to `later`; days that are missing are borrowed from the earlier month (timestamp_age)."""
    months = (later.year - earlier.year) * MONTHS_PER_YEAR + later.month - earlier.month
    days = later.day - earlier.day
    microseconds = _since_midnight(later.time()) - _since_midnight(earlier.time())
    if microseconds < 0:
        microseconds += MICROSECONDS_PER_DAY
        days -= 1
    while days < 0:
        days += monthrange(earlier.year, earlier.month)[1]
        months -= 1
    return Interval(months, days, microseconds)
