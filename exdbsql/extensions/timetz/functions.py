"""Casts, operators and functions of time with time zone."""

from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.library.datetime_values import interval_part, overlaps
from exdbsql.engine.query.runtime.datetimes import unit_name
from exdbsql.extensions.timetz.types import NAME, SECOND, TimeTz
from exdbsql.schema.errors import DataError, NotSupportedError, invalid_argument
from exdbsql.schema.types.sql_types import BOOLEAN, DATE, DOUBLE, INTERVAL, NUMERIC, TEXT, TIME, TIMESTAMPTZ, SqlType
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.interval import MICROSECONDS_PER_DAY, Interval
from exdbsql.schema.values.interval_arithmetic import add_interval
from exdbsql.schema.values.time_zones import named_zone

TIMETZ: Final = SqlType(NAME)

_CLOCK_FIELDS: Final = ("microsecond", "millisecond", "second", "minute", "hour")


def _shifted(value: TimeTz, microseconds: int) -> TimeTz:
    return TimeTz((value.microseconds + microseconds) % MICROSECONDS_PER_DAY, value.seconds_east)


def _on_date(day: date, value: TimeTz) -> Any:
    if isinstance(day, Infinite):
        return TIMESTAMPTZ.coerce(day)
    start = datetime(day.year, day.month, day.day)
    return add_interval(start, Interval(microseconds=value.utc_microseconds)).replace(tzinfo=UTC)


def _at_seconds_east(seconds: int, value: TimeTz) -> TimeTz:
    return TimeTz((value.utc_microseconds + seconds * SECOND) % MICROSECONDS_PER_DAY, seconds)


def _at_zone(name: str, value: TimeTz) -> TimeTz:
    offset = datetime.now(UTC).astimezone(named_zone(name)).utcoffset() or timedelta()
    return _at_seconds_east(int(offset.total_seconds()), value)


def _at_offset(offset: Interval, value: TimeTz) -> TimeTz:
    if offset.months or offset.days:
        raise invalid_argument(f'interval time zone "{offset}" must not include months or days')
    return _at_seconds_east(int(offset.microseconds / SECOND), value)


def _extract(field: str, value: TimeTz) -> Decimal:
    unit, east = unit_name(field), value.seconds_east
    if unit in _CLOCK_FIELDS:
        return interval_part(unit, Interval(microseconds=value.microseconds))
    if unit == "epoch":
        return interval_part(unit, Interval(microseconds=value.utc_microseconds))
    if unit == "timezone":
        return Decimal(east)
    if unit in ("timezone_hour", "timezone_minute"):
        return interval_part(unit.removeprefix("timezone_"), Interval(microseconds=east * SECOND))
    try:
        interval_part(unit, Interval())
    except DataError:
        raise invalid_argument(f'unit "{unit}" not recognized for type {NAME}') from None
    except NotSupportedError:
        pass
    raise NotSupportedError(f'unit "{unit}" not supported for type {NAME}')


def _of_moment(moment: datetime) -> Any:
    return None if isinstance(moment, Infinite) else TIMETZ.coerce(moment)


MODULE: Final = Module(
    functions=[
        Function.by("extract", (TEXT, TIMETZ), NUMERIC, _extract),
        Function.by("date_part", (TEXT, TIMETZ), DOUBLE, lambda field, value: float(_extract(field, value))),
        Function.by("timezone", (TEXT, TIMETZ), TIMETZ, _at_zone, volatility="stable"),
        Function.by("timezone", (INTERVAL, TIMETZ), TIMETZ, _at_offset),
        Function.by("overlaps", (TIMETZ,) * 4, BOOLEAN, overlaps, strict=False, nullable=True),
    ],
    operators=[
        Function.by("+", (TIMETZ, INTERVAL), TIMETZ, lambda value, span: _shifted(value, span.microseconds)),
        Function.by("+", (INTERVAL, TIMETZ), TIMETZ, lambda span, value: _shifted(value, span.microseconds)),
        Function.by("-", (TIMETZ, INTERVAL), TIMETZ, lambda value, span: _shifted(value, -span.microseconds)),
        Function.by("+", (DATE, TIMETZ), TIMESTAMPTZ, _on_date),
        Function.by("+", (TIMETZ, DATE), TIMESTAMPTZ, lambda value, day: _on_date(day, value)),
    ],
    casts=[
        Cast.by(TIME, TIMETZ, CastContext.IMPLICIT, "time_to_timetz", TIMETZ.coerce),
        Cast.by(TIMETZ, TIME, CastContext.ASSIGNMENT, "timetz_to_time", TimeTz.clock),
        # `convert` knows that a template with this beginning can give NULL.
        Cast.by(TIMESTAMPTZ, TIMETZ, CastContext.ASSIGNMENT, "time_part_with_zone", _of_moment),
    ],
)
