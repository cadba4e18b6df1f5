"""Date, time and interval functions (PostgreSQL's manual, section 9.9)."""

from __future__ import annotations

import datetime
import math
from collections.abc import Callable
from decimal import ROUND_HALF_EVEN, Decimal
from typing import Any, Final

from exdbsql.engine.query.runtime.datetimes import DAY_UNITS, ZONE_FIELDS, truncated_in_zone, unit_name
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError, invalid_argument
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.threads.decimal_context import EXACT
from exdbsql.schema.values import date_style
from exdbsql.schema.values import interval_arithmetic as arithmetic
from exdbsql.schema.values.infinity import INFINITE_TIMESTAMPTZ, Infinite, midnight
from exdbsql.schema.values.interval import MICROSECONDS_PER_DAY, Interval, interval_out_of_range
from exdbsql.schema.values.interval_arithmetic import truncated_divmod
from exdbsql.schema.values.interval_units import unit_named
from exdbsql.schema.values.session_zone import (
    EPOCH,
    WallClock,
    in_session_zone,
    local_time,
    moment_of,
    with_zone,
    without_zone,
)
from exdbsql.schema.values.time_zones import iana_name, named_zone, offset_zone

UTC: Final = datetime.UTC
_MOST_DAYS: Final = 8192
_FIRST_DAY: Final = datetime.date(11, 1, 1).toordinal()
"""The decade of an earlier day may be out of range."""
_MONTHS_IN: Final = {"month": 1, "quarter": 3, "year": 12, "decade": 120, "century": 1200, "millennium": 12000}
_OVERFLOW: Final = sqlstate.DATETIME_FIELD_OVERFLOW


def interval_part(field: str, value: Interval) -> Decimal:
    """EXTRACT from an interval."""
    field = unit_name(field)
    years, months = truncated_divmod(value.months, 12)
    microseconds = value.microseconds
    minutes, seconds = truncated_divmod(microseconds, 60_000_000)
    match field:
        case "microsecond":
            return Decimal(seconds)
        case "millisecond":
            return Decimal(seconds).scaleb(-3, EXACT)
        case "second":
            return Decimal(seconds).scaleb(-6, EXACT)
        case "minute":
            return Decimal(truncated_divmod(minutes, 60)[1])
        case "hour":
            return Decimal(truncated_divmod(microseconds, 3_600_000_000)[0])
        case "day":
            return Decimal(value.days)
        case "month":
            return Decimal(months)
        case "quarter":
            return Decimal(truncated_divmod(months, 3)[0] + 1)
        case "year" | "decade" | "century" | "millennium":
            return Decimal(truncated_divmod(value.months, _MONTHS_IN[field])[0])
        case "epoch":
            # a year counts 365.25 days here, a month beyond years 30
            whole_seconds = years * 31_557_600 + (months * 30 + value.days) * 86400
            return Decimal(whole_seconds * 1_000_000 + microseconds).scaleb(-6, EXACT)
    if field in _FIELDS_OF_MOMENTS:
        raise NotSupportedError(f'unit "{field}" is not supported for type interval')
    raise invalid_argument(f'unit "{field}" not recognized for type interval')


_FIELDS_OF_MOMENTS: Final = frozenset({"dow", "doy", "isodow", "isoyear", "julian", "week", *ZONE_FIELDS})


def trunc_interval(unit: str, value: Interval) -> Interval:
    """``date_trunc`` of an interval."""
    unit = unit_name(unit)
    if (named := unit_named(unit)) and (size := named.microseconds):
        return Interval(value.months, value.days, truncated_divmod(value.microseconds, size)[0] * size)
    if unit == "day":
        return Interval(value.months, value.days)
    if unit in _MONTHS_IN:
        return Interval(truncated_divmod(value.months, _MONTHS_IN[unit])[0] * _MONTHS_IN[unit])
    if unit == "week" or unit in ZONE_FIELDS:
        raise NotSupportedError(f'unit "{unit}" is not supported for type interval')
    raise invalid_argument(f'unit "{unit}" not recognized for type interval')


def make_interval(
    years: int = 0, months: int = 0, weeks: int = 0, days: int = 0, hours: int = 0, mins: int = 0, secs: float = 0.0
) -> Interval:
    """``make_interval``."""
    if not math.isfinite(secs * 1_000_000):
        raise interval_out_of_range()
    microseconds = (hours * 60 + mins) * 60_000_000 + round(secs * 1_000_000)
    return Interval(years * 12 + months, weeks * 7 + days, microseconds)


def age_today(today: datetime.datetime, value: datetime.datetime) -> Interval:
    """``age(value)``: from today's midnight."""
    return arithmetic.age(midnight(without_zone(today)), value)


def make_time(hour: int, minute: int, second: float) -> datetime.time:
    """``make_time``."""
    elapsed = _time_of_day(hour, minute, second)
    if elapsed.days:
        raise DataError("the time 24:00:00 is out of range", sqlstate=_OVERFLOW)
    return (datetime.datetime.min + elapsed).time()


def _time_of_day(hour: int, minute: int, second: float) -> datetime.timedelta:
    """The time since midnight. Second 60 and 24:00:00 are valid."""
    if 0 <= hour <= 24 and 0 <= minute < 60 and -1 < second < 61:
        whole = int(second)
        fraction = round((second - whole) * 1_000_000)
        elapsed = datetime.timedelta(hours=hour, minutes=minute, seconds=whole, microseconds=fraction)
        if hour < 24 and whole < 60 and 0 <= fraction < 1_000_000:
            return elapsed
        if 0 <= second <= 60 and elapsed <= datetime.timedelta(days=1):
            return elapsed
    raise DataError(f"time field value out of range: {hour}:{minute:02}:{second}", sqlstate=_OVERFLOW)


def shifted(moment: datetime.datetime, microseconds: int) -> datetime.datetime:
    return arithmetic.add_interval(moment, Interval(microseconds=microseconds))


def make_timestamp(year: int, month: int, day: int, hour: int, minute: int, second: float) -> datetime.datetime:
    """``make_timestamp``."""
    try:
        return datetime.datetime(year, month, day) + _time_of_day(hour, minute, second)
    except ValueError, OverflowError:
        raise DataError(f"date field value out of range: {year}-{month}-{day}", sqlstate=_OVERFLOW) from None


def make_timestamptz(*parts: Any) -> datetime.datetime:
    """``make_timestamptz``, with an optional time zone."""
    made = make_timestamp(*parts[:6])
    if len(parts) == 6:
        return with_zone(made)
    name = parts[6]
    if name[:1].isdigit():
        raise invalid_argument(f'numeric time zone "{name}" must begin with "+" or "-"')
    return moment_of(made, offset_zone(name) or named_zone(name))


def to_timestamp(seconds: float) -> datetime.datetime:
    """``to_timestamp(seconds since 1970)``."""
    if math.isinf(seconds) and date_style.current.get().reads_infinity:
        return INFINITE_TIMESTAMPTZ[1 if seconds > 0 else -1]
    try:
        microseconds = int(Decimal(repr(float(seconds))).scaleb(6, EXACT).to_integral_value(ROUND_HALF_EVEN))
        return datetime.datetime(1970, 1, 1, tzinfo=UTC) + datetime.timedelta(microseconds=microseconds)
    except ValueError, ArithmeticError:
        raise DataError("timestamp out of range", sqlstate=_OVERFLOW) from None


def date_bin(stride: Interval, value: datetime.datetime, origin: datetime.datetime) -> datetime.datetime:
    """``date_bin``."""
    if isinstance(value, Infinite):
        return value
    if stride.months:
        raise DataError(
            "timestamps cannot be binned into intervals containing months or years",
            sqlstate=sqlstate.FEATURE_NOT_SUPPORTED,
        )
    size = stride.days * MICROSECONDS_PER_DAY + stride.microseconds
    if size <= 0:
        raise DataError("stride must be greater than zero", sqlstate=_OVERFLOW)
    try:
        return (
            origin
            if isinstance(origin, Infinite)
            else value - (value - origin) % (datetime.timedelta.resolution * size)
        )
    except OverflowError:
        return shifted(origin, (value - origin) // datetime.timedelta.resolution // size * size)


def at_zone(zone: str, value: datetime.datetime) -> datetime.datetime:
    """``timestamp AT TIME ZONE zone``: when the clocks there showed it; of two such moments the second, in standard time."""
    return moment_of(value, _zone(zone))


def in_zone(zone: str, value: datetime.datetime) -> datetime.datetime:
    """``timestamptz AT TIME ZONE zone``: what the clocks there showed."""
    clock = _clock(zone)
    if clock is None:
        return local_time(value, named_zone(zone))
    origin = clock[value.toordinal()] if value.tzinfo is UTC else None
    return local_time(value, clock.zone) if origin is None else origin + (value - EPOCH)


@text_cache(32)
def _clock(name: str) -> WallClock | None:
    """The clock for a name of the time zone database. Other names are not cached, because overrides may change them."""
    return WallClock(named_zone(name)) if iana_name(name) else None


@text_cache(16)
def period_finder(
    unit: str, zone: str, date_trunc: Callable[[str, datetime.datetime], datetime.datetime]
) -> Callable[[datetime.datetime], datetime.datetime]:
    """The function ``date_trunc(unit, value AT TIME ZONE zone)``. Only that function raises errors.

    A day in UTC touches two local days. For units of whole days, the function remembers the local midnight and the
    results before and after it. `date_trunc` comes from the generated code, where overrides may replace it.
    """
    clock = _clock(zone) if unit_name(unit) in DAY_UNITS else None
    days: dict[int, tuple[datetime.datetime, datetime.datetime, datetime.datetime]] = {}

    def compute(value: datetime.datetime) -> datetime.datetime:
        return date_trunc(unit, in_zone(zone, value))

    def find(value: datetime.datetime) -> datetime.datetime:
        known = days.get(day := value.toordinal())
        if known is not None and value.tzinfo is UTC:
            return known[1] if value < known[0] else known[2]
        if clock is not None and len(days) < _MOST_DAYS and day > _FIRST_DAY and (origin := clock[day]) is not None:
            start = datetime.datetime.fromordinal(day).replace(tzinfo=UTC)
            local = origin + (start - EPOCH)
            following = datetime.datetime.fromordinal(local.toordinal() + 1)
            days[day] = start + (following - local), date_trunc(unit, local), date_trunc(unit, following)
        return compute(value)

    return compute if clock is None else find


def _zone(name: str) -> datetime.tzinfo:
    clock = _clock(name)
    return named_zone(name) if clock is None else clock.zone


def trunc_in_zone(unit: str, value: datetime.datetime, zone: str) -> datetime.datetime:
    """``date_trunc`` in a zone."""
    if isinstance(value, Infinite):
        return value
    return truncated_in_zone(unit_name(unit), value, _zone(zone))


def at_offset(offset: Interval, value: datetime.datetime) -> datetime.datetime:
    """``AT TIME ZONE interval``, east positive."""
    east = offset.microseconds
    if not isinstance(value, Infinite):
        if offset.months or offset.days:
            raise invalid_argument(f'interval time zone "{offset}" must not include months or days')
        east = truncated_divmod(east, 1_000_000)[0] * 1_000_000
    if value.tzinfo is None:
        return shifted(value, -east).replace(tzinfo=UTC)
    return shifted(value, east).replace(tzinfo=None)


def date_plus_time(day: datetime.date, clock: datetime.time) -> datetime.datetime:
    """``date + time``."""
    return midnight(day) if isinstance(day, Infinite) else datetime.datetime.combine(day, clock)


def is_finite(value: object) -> bool:
    """``isfinite``."""
    return not isinstance(value, Infinite)


def clock_now() -> datetime.datetime:
    """``clock_timestamp()``."""
    return datetime.datetime.now(UTC)


def time_of_day() -> str:
    """``timeofday()``."""
    return in_session_zone(clock_now()).strftime("%a %b %d %H:%M:%S.%f %Y %Z")


def overlaps(a: Any, b: Any, c: Any, d: Any) -> bool | None:
    """``(a, b) OVERLAPS (c, d)``: ends may come in any order; one of a pair may be NULL."""
    first, second = _period(a, b), _period(c, d)
    if first is None or second is None:
        return None
    (a, b), (c, d) = first, second
    if a > c:
        return None if d is None else True if a < d else None if b is None else False
    if a < c:
        return None if b is None else True if c < b else None if d is None else False
    return None if b is None or d is None else True


def _period(start: Any, end: Any) -> tuple[Any, Any] | None:
    if start is None:
        return None if end is None else (end, None)
    return (end, start) if end is not None and end < start else (start, end)
