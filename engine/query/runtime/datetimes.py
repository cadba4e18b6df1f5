"""Date and time field extraction, truncation and the statement clock."""

import datetime
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final

from exdbsql.schema.base.caches import text_cache
from exdbsql.schema.base.decimal_context import EXACT
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.values import date_style
from exdbsql.schema.values.infinity import Infinite, midnight
from exdbsql.schema.values.interval_units import unit_named
from exdbsql.schema.values.session_zone import (
    in_session_zone,
    with_zone,
    without_zone,
)
from exdbsql.schema.values.special_numbers import special

UTC: Final = datetime.UTC
_EPOCH: Final = datetime.datetime(1970, 1, 1)
_TRUNCATED: Final = {
    "second": {"microsecond": 0},
    "minute": {"second": 0, "microsecond": 0},
    "hour": {"minute": 0, "second": 0, "microsecond": 0},
    "day": {"hour": 0, "minute": 0, "second": 0, "microsecond": 0},
    "month": {"day": 1, "hour": 0, "minute": 0, "second": 0, "microsecond": 0},
    "year": {"month": 1, "day": 1, "hour": 0, "minute": 0, "second": 0, "microsecond": 0},
}


def now() -> datetime.datetime:
    """The time now: when a statement, or what has no transaction, starts."""
    return datetime.datetime.now(UTC)


def date_to_timestamptz(value: datetime.date) -> datetime.datetime:
    """Midnight of a date in the session's zone."""
    return with_zone(midnight(value))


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
    field = unit_name(field)
    if isinstance(value, datetime.time):
        moment, allowed = datetime.datetime.combine(_EPOCH, value), _TIME_FIELDS
    elif isinstance(value, datetime.datetime):
        moment, allowed = value, _DATE_FIELDS | _TIME_FIELDS
    else:
        moment, allowed = midnight(value), _DATE_FIELDS | {"epoch"}
    if field not in _DATE_FIELDS | _TIME_FIELDS:
        raise DataError(f'unit "{field}" not recognized for this type', sqlstate="22023")
    if field not in allowed:
        raise NotSupportedError(f'unit "{field}" is not supported for this type')
    if isinstance(value, Infinite):
        return special(Decimal(value.isoformat())) if field in _MONOTONIC_FIELDS else None
    if moment.tzinfo is not None and field != "epoch":
        moment = in_session_zone(moment)
    return _field(field, moment, isinstance(value, datetime.datetime | datetime.time))


def float_date_part(field: str, value: Any) -> float | None:
    """One field, as the function ``date_part`` gives it."""
    part = date_part(field, value)
    return None if part is None else float(part)


_MONOTONIC_FIELDS: Final = {"year", "isoyear", "decade", "century", "millennium", "julian", "epoch"}
_TIME_FIELDS: Final = {"hour", "minute", "second", "millisecond", "microsecond", "epoch"}
_DATE_FIELDS: Final = {"year", "month", "day", "dow", "isodow", "doy", "week", "quarter", "isoyear"} | {
    *("century", "decade", "millennium", "julian", "timezone", "timezone_hour", "timezone_minute"),
    "epoch",
}


def _field(field: str, moment: datetime.datetime, has_time: bool) -> Decimal:
    match field:
        case "second":
            return Decimal(moment.second * 1_000_000 + moment.microsecond).scaleb(-6, EXACT)
        case "millisecond":
            return Decimal(moment.second * 1_000_000 + moment.microsecond).scaleb(-3, EXACT)
        case "microsecond":
            return Decimal(moment.second * 1_000_000 + moment.microsecond)
        case "dow":
            return Decimal(moment.isoweekday() % 7)
        case "isodow":
            return Decimal(moment.isoweekday())
        case "doy":
            return Decimal(moment.timetuple().tm_yday)
        case "week":
            return Decimal(moment.isocalendar().week)
        case "isoyear":
            return Decimal(moment.isocalendar().year)
        case "quarter":
            return Decimal((moment.month + 2) // 3)
        case "millennium":
            return Decimal((moment.year + 999) // 1000)
        case "julian":
            day = moment.toordinal() + 1721425
            elapsed = ((moment.hour * 60 + moment.minute) * 60 + moment.second) * 1_000_000 + moment.microsecond
            fraction = round(Fraction(elapsed * 10**20, 86_400_000_000))
            return Decimal(f"{day}.{fraction:020}" if elapsed else day)
        case "timezone" | "timezone_hour" | "timezone_minute":
            if moment.tzinfo is None:
                raise NotSupportedError(f'unit "{field}" is not supported for this type')
            seconds = int((moment.utcoffset() or datetime.timedelta()).total_seconds())
            hours = int(seconds / 3600)
            parts = {"timezone": seconds, "timezone_hour": hours, "timezone_minute": int(seconds / 60) - 60 * hours}
            return Decimal(parts[field])
        case "century":
            return Decimal((moment.year + 99) // 100)
        case "decade":
            return Decimal(moment.year // 10)
        case "epoch":
            span = (moment if moment.tzinfo is None else moment.replace(tzinfo=None)) - _EPOCH
            microseconds = (span.days * 86400 + span.seconds) * 1_000_000 + span.microseconds
            return Decimal(microseconds).scaleb(-6, EXACT) if has_time else Decimal(microseconds // 1_000_000)
    return Decimal(int(getattr(moment, field)))


def date_trunc(unit: str, value: datetime.datetime) -> datetime.datetime:
    """A timestamp cut to a unit."""
    unit = unit_name(unit)
    if value.tzinfo is not None and date_style.current.get().zone is not None and not isinstance(value, Infinite):
        local = without_zone(value)
        truncated = date_trunc(unit, local)
        return value - (local - truncated) if unit in _TIME_FIELDS else with_zone(truncated)
    if unit == "week":
        monday = value - datetime.timedelta(days=value.weekday())
        return monday.replace(hour=0, minute=0, second=0, microsecond=0)
    spans = {"decade": (10, 0), "century": (100, 1), "millennium": (1000, 1)}
    if unit in spans:
        size, first = spans[unit]
        year = (value.year - first) // size * size + first
        if year < 1 and not isinstance(value, Infinite):
            raise DataError("timestamp out of range", sqlstate="22008")
        return date_trunc("year", value).replace(year=max(1, year))
    if unit == "quarter":
        return date_trunc("month", value).replace(month=(value.month - 1) // 3 * 3 + 1)
    if unit == "millisecond":
        return value.replace(microsecond=value.microsecond // 1000 * 1000)
    if unit == "microsecond":
        return value
    if unit not in _TRUNCATED:
        raise DataError(f'unit "{unit}" not recognized for this type', sqlstate="22023")
    changed: Any = _TRUNCATED[unit]
    return value.replace(**changed)


def make_date(year: int, month: int, day: int) -> datetime.date:
    """A date from its parts."""
    try:
        return datetime.date(year, month, day)
    except ValueError:
        raise DataError(f"date field value out of range: {year}-{month}-{day}", sqlstate="22008") from None


NAMES: Final[dict[str, object]] = {
    f.__name__: f
    for f in (
        *(now, date_to_timestamptz, with_zone, without_zone, date_plus_days, date_part),
        *(date_trunc, make_date, time_part, float_date_part),
    )
} | {"date_to_timestamp": midnight}
