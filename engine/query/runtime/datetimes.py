"""Date and time field extraction, truncation and the statement clock."""

import datetime
from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache
from operator import attrgetter
from typing import Any, Final

from exdbsql.engine.query.runtime.arithmetic import numeric_divide
from exdbsql.schema.errors import DataError, NotSupportedError, invalid_argument
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.threads.decimal_context import EXACT
from exdbsql.schema.values import date_style
from exdbsql.schema.values.infinity import Infinite, midnight
from exdbsql.schema.values.interval_units import unit_named
from exdbsql.schema.values.session_zone import (
    in_session_zone,
    local_time,
    moment_of,
    with_zone,
    without_zone,
)
from exdbsql.schema.values.special_numbers import special

UTC: Final = datetime.UTC
_EPOCH: Final = datetime.datetime(1970, 1, 1)
_Moment: Final = datetime.datetime
_DAYS: Final = [datetime.timedelta(days) for days in range(7)]
_TRUNCATIONS: Final[dict[str, Callable[[datetime.datetime], datetime.datetime]]] = {
    "microsecond": lambda v: v,
    "millisecond": lambda v: v.replace(microsecond=v.microsecond // 1000 * 1000),
    "second": lambda v: _Moment(v.year, v.month, v.day, v.hour, v.minute, v.second, 0, v.tzinfo),
    "minute": lambda v: _Moment(v.year, v.month, v.day, v.hour, v.minute, 0, 0, v.tzinfo),
    "hour": lambda v: _Moment(v.year, v.month, v.day, v.hour, 0, 0, 0, v.tzinfo),
    "day": lambda v: _Moment(v.year, v.month, v.day, 0, 0, 0, 0, v.tzinfo),
    "week": lambda v: _Moment(v.year, v.month, v.day, 0, 0, 0, 0, v.tzinfo) - _DAYS[v.weekday()],
    "month": lambda v: _Moment(v.year, v.month, 1, 0, 0, 0, 0, v.tzinfo),
    "quarter": lambda v: _Moment(v.year, (v.month - 1) // 3 * 3 + 1, 1, 0, 0, 0, 0, v.tzinfo),
    "year": lambda v: _Moment(v.year, 1, 1, 0, 0, 0, 0, v.tzinfo),
    "decade": lambda v: _new_year(v.year // 10 * 10, v),
    "century": lambda v: _new_year((v.year - 1) // 100 * 100 + 1, v),
    "millennium": lambda v: _new_year((v.year - 1) // 1000 * 1000 + 1, v),
}
"""By unit, the truncation of a finite value. The constructor takes a third of the time of `datetime.replace`."""


def now() -> datetime.datetime:
    """The time now: when a statement, or what has no transaction, starts."""
    return datetime.datetime.now(UTC)


def date_to_timestamptz(value: datetime.date) -> datetime.datetime:
    """Midnight of a date in the session's zone."""
    if type(value) is datetime.date and date_style.current.get().zone is None:
        return _first_day("day", value.toordinal(), UTC)
    return with_zone(midnight(value))


def local_date(value: datetime.datetime) -> datetime.date:
    """The date of a timestamptz in the session's zone."""
    return (value if date_style.current.get().zone is None else without_zone(value)).date()


def time_part(value: datetime.datetime) -> datetime.time | None:
    """The local time of day; None for an infinite value."""
    return None if isinstance(value, Infinite) else (without_zone(value) if value.tzinfo else value).time()


def date_plus_days(value: datetime.date, days: int) -> datetime.date:
    """A date some days later."""
    try:
        return value + datetime.timedelta(days=days)
    except OverflowError:
        raise DataError("date out of range", sqlstate="22008") from None


@text_cache(128)
def unit_name(word: str) -> str:
    """The singular, unabbreviated name of a unit or field."""
    word = word.lower()
    unit = unit_named(word)
    return (
        unit.name if unit else {"qtr": "quarter", "quarters": "quarter", "j": "julian", "jd": "julian"}.get(word, word)
    )


def date_part(field: str, value: Any) -> Decimal | None:
    """One field of a date, time or timestamp, as EXTRACT gives it."""
    if field not in _FIELDS:
        field = unit_name(field)
    if type(value) is _Moment and field in _WHOLE_FIELDS:
        return _numeric(_WHOLE_FIELDS[field](value if value.tzinfo is None else in_session_zone(value)))
    if isinstance(value, datetime.time):
        moment, allowed = datetime.datetime.combine(_EPOCH, value), _TIME_FIELDS
    elif isinstance(value, datetime.datetime):
        moment, allowed = value, _FIELDS
    else:
        moment, allowed = midnight(value), _DATE_FIELDS
    if field not in _FIELDS:
        raise invalid_argument(f'unit "{field}" not recognized for this type')
    if field not in allowed:
        raise NotSupportedError(f'unit "{field}" is not supported for this type')
    if isinstance(value, Infinite):
        return special(Decimal(value.isoformat())) if field in _MONOTONIC_FIELDS else None
    if moment.tzinfo is not None and field != "epoch":
        moment = in_session_zone(moment)
    if field in _WHOLE_FIELDS:
        return _numeric(_WHOLE_FIELDS[field](moment))
    return _field(field, moment, allowed is not _DATE_FIELDS)


def float_date_part(field: str, value: Any) -> float | None:
    """One field, as the function ``date_part`` gives it."""
    part = date_part(field, value)
    return None if part is None else float(part)


ZONE_FIELDS: Final = ("timezone", "timezone_hour", "timezone_minute")
_MONOTONIC_FIELDS: Final = {"year", "isoyear", "decade", "century", "millennium", "julian", "epoch"}
_TIME_FIELDS: Final = {"hour", "minute", "second", "millisecond", "microsecond", "epoch"}
_DATE_FIELDS: Final = {"year", "month", "day", "dow", "isodow", "doy", "week", "quarter", "isoyear"} | {
    *("century", "decade", "millennium", "julian", *ZONE_FIELDS),
    "epoch",
}
DAY_UNITS: Final = frozenset(_TRUNCATIONS) - _TIME_FIELDS
_FIELDS: Final = _DATE_FIELDS | _TIME_FIELDS
_WHOLE_FIELDS: Final[dict[str, Callable[[datetime.datetime], int]]] = {
    **{field: attrgetter(field) for field in ("year", "month", "day", "hour", "minute")},
    "dow": lambda v: v.isoweekday() % 7,
    "isodow": _Moment.isoweekday,
    "doy": lambda v: v.timetuple().tm_yday,
    "week": lambda v: v.isocalendar().week,
    "isoyear": lambda v: v.isocalendar().year,
    "quarter": lambda v: (v.month + 2) // 3,
    "decade": lambda v: v.year // 10,
    "century": lambda v: (v.year + 99) // 100,
    "millennium": lambda v: (v.year + 999) // 1000,
}
"""The fields whose values are integers from 0 to 9999."""

_numeric: Final = lru_cache(None)(Decimal)
"""Shares these values, so that grouping computes the hash of each only once."""


def _field(field: str, moment: datetime.datetime, has_time: bool) -> Decimal:
    match field:
        case "second":
            return Decimal(moment.second * 1_000_000 + moment.microsecond).scaleb(-6, EXACT)
        case "millisecond":
            return Decimal(moment.second * 1_000_000 + moment.microsecond).scaleb(-3, EXACT)
        case "julian":
            day = moment.toordinal() + 1721425
            elapsed = ((moment.hour * 60 + moment.minute) * 60 + moment.second) * 1_000_000 + moment.microsecond
            return EXACT.add(day, numeric_divide(elapsed, 86_400_000_000)) if has_time else Decimal(day)
        case "timezone" | "timezone_hour" | "timezone_minute":
            if moment.tzinfo is None:
                raise NotSupportedError(f'unit "{field}" is not supported for this type')
            seconds = int((moment.utcoffset() or datetime.timedelta()).total_seconds())
            hours = int(seconds / 3600)
            parts = {"timezone": seconds, "timezone_hour": hours, "timezone_minute": int(seconds / 60) - 60 * hours}
            return Decimal(parts[field])
        case "epoch":
            span = (moment if moment.tzinfo is None else moment.replace(tzinfo=None)) - _EPOCH
            microseconds = (span.days * 86400 + span.seconds) * 1_000_000 + span.microseconds
            return Decimal(microseconds).scaleb(-6, EXACT) if has_time else Decimal(microseconds // 1_000_000)
    return Decimal(moment.second * 1_000_000 + moment.microsecond)


def date_trunc(unit: str, value: datetime.datetime) -> datetime.datetime:
    """A timestamp cut to a unit."""
    if unit not in _TRUNCATIONS and (unit := unit_name(unit)) not in _TRUNCATIONS:
        if unit in ZONE_FIELDS:
            raise NotSupportedError(f'unit "{unit}" is not supported for this type')
        raise invalid_argument(f'unit "{unit}" not recognized for this type')
    if type(value) is not _Moment and isinstance(value, Infinite):
        return value
    if value.tzinfo is None or (zone := date_style.current.get().zone) is None:
        return _TRUNCATIONS[unit](value) if unit in _TIME_FIELDS else _first_day(unit, value.toordinal(), value.tzinfo)
    return truncated_in_zone(unit, value, zone)


@lru_cache(8192)
def _first_day(unit: str, day: int, zone: datetime.tzinfo | None) -> datetime.datetime:
    """The start of the period of a day. The rows of a group share the object, and so its hash."""
    return _TRUNCATIONS[unit](_Moment.fromordinal(day).replace(tzinfo=zone))


def truncated_in_zone(unit: str, value: datetime.datetime, zone: datetime.tzinfo) -> datetime.datetime:
    """A finite timestamptz cut in a zone. Units below a day keep its offset, which matters in a repeated hour."""
    local = local_time(value, zone)
    truncated = date_trunc(unit, local)
    return value - (local - truncated) if unit in _TIME_FIELDS else _period_start(truncated, zone)


_period_start: Final = lru_cache(4096)(moment_of)


def _new_year(year: int, value: datetime.datetime) -> datetime.datetime:
    if year < 1:
        raise DataError("timestamp out of range", sqlstate="22008")
    return _Moment(year, 1, 1, tzinfo=value.tzinfo)


def make_date(year: int, month: int, day: int) -> datetime.date:
    """A date from its parts."""
    try:
        return datetime.date(year, month, day)
    except ValueError:
        raise DataError(f"date field value out of range: {year}-{month}-{day}", sqlstate="22008") from None
