"""The results that the functions of dates and times had at level 1."""

from contextlib import suppress
from datetime import UTC, datetime, timedelta, tzinfo
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final

from exdbsql.engine.query.functions import missing_years
from exdbsql.engine.query.library import date_templates, datetime_reading, datetime_values, formatting
from exdbsql.engine.query.runtime import datetimes
from exdbsql.engine.upgrade.level_1 import templates
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.errors import DataError
from exdbsql.schema.values import time_zones
from exdbsql.schema.values.infinity import Infinite, midnight
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.session_zone import in_session_zone

_INTERVAL_FIELDS: Final = ("HH24", "HH12", "HH", "MI", "SS", "SSSS", "MS", "US", "YYYY", "MM", "DD", "DDD")


@LEVEL_1.replaces(date_templates.template_pieces)
def _template_pieces(_: AnyFunction, template: str) -> tuple[date_templates.Piece, ...]:
    return templates.template_pieces(template)


@LEVEL_1.replaces(formatting.moment_to_char)
def _moment_to_char(_: AnyFunction, value: Any, template: str) -> str | None:
    if isinstance(value, Infinite):
        return None
    moment = in_session_zone(value) if isinstance(value, datetime) else midnight(value)
    out = []
    for kind, text, fill, suffix in templates.template_pieces(template):
        if kind == "text":
            out.append(text)
        elif text != "FX":
            shown = formatting.date_field(text, moment, fill and text != "OF")
            out.append(shown + formatting.ordinal(shown, suffix) if suffix else shown)
    return "".join(out)


@LEVEL_1.replaces(formatting.interval_to_char)
def _interval_to_char(_: AnyFunction, value: Interval, template: str) -> str:
    numbers = formatting.interval_numbers(value)
    if value.microseconds < 0 and numbers["HH"][0] == 12:
        numbers |= dict.fromkeys(("HH", "HH12"), (-12, 3))
    numbers |= {field: (numbers[field][0], width + (numbers[field][0] < 0)) for field, width in (("MS", 3), ("US", 6))}
    numbers["DDD"] = value.days, 3
    out = []
    for kind, text, fill, _suffix in templates.template_pieces(template):
        if kind != "text" and text not in _INTERVAL_FIELDS:
            LEVEL_1.refuse(f"the field {text} in a template for an interval")
        out.append(text if kind == "text" else str(numbers[text][0]).zfill(0 if fill else numbers[text][1]))
    return "".join(out)


@LEVEL_1.replaces(datetime_reading.to_date, datetime_reading.to_timestamp)
def _read_moment(current: AnyFunction, text: str, template: str) -> Any:
    if any(piece[:2] == ("field", "Y,YYY") for piece in templates.template_pieces(template)):
        LEVEL_1.refuse("reading the field Y,YYY")
    return current(text, template, 0, datetime_reading.DIGIT_FIELDS | {"TZH"})


@LEVEL_1.replaces(missing_years.without_year)
def _with_year(
    _: AnyFunction, consume: AnyFunction, read: AnyFunction, shows_year: Any, text: str, template: str, operand: str
) -> Any:
    return consume(read(text, template), operand)


def check_time_of_day(hour: int, minute: int, second: float) -> None:
    """Level 1 has neither second 60 nor 24:00:00."""
    if hour == 24 or second >= 60 or (second > 0 and round(second % 1 * 1_000_000) == 1_000_000):
        raise DataError(f"time field value out of range: {hour}:{minute:02}:{second}", sqlstate="22008")


@LEVEL_1.replaces(datetime_values.make_time)
def _make_time(current: AnyFunction, *parts: Any) -> Any:
    check_time_of_day(*parts)
    return current(*parts)


@LEVEL_1.replaces(datetime_values.make_timestamp, datetime_values.make_timestamptz)
def _make_timestamp(current: AnyFunction, *parts: Any) -> Any:
    check_time_of_day(*parts[3:6])
    return current(*parts)


@LEVEL_1.replaces(datetime_values.at_offset)
def _at_offset(current: AnyFunction, offset: Interval, value: datetime) -> Any:
    """Days and months of the offset are ignored, and its fraction of a second counts."""
    if isinstance(value, Infinite):
        return current(offset, value)
    if value.tzinfo is None:
        return datetime_values.shifted(value, -offset.microseconds).replace(tzinfo=UTC)
    return datetime_values.shifted(value, offset.microseconds).replace(tzinfo=None)


@LEVEL_1.replaces(datetimes.date_trunc, datetime_values.trunc_in_zone)
def truncated(current: AnyFunction, unit: str, value: datetime, *zone: str) -> Any:
    """The first decade begins with the year 1."""
    if datetimes.unit_name(unit) == "decade" and not isinstance(value, Infinite) and value.year <= 10:
        with suppress(DataError):
            return current(unit, value, *zone)
        unit = "century"
    return current(unit, value, *zone)


@LEVEL_1.replaces(datetime_values.interval_part)
def _interval_part(current: AnyFunction, field: str, value: Interval) -> Any:
    """The quarter of negative months rounds down."""
    if datetimes.unit_name(field) == "quarter":
        return Decimal(int(current("month", value)) // 3 + 1)
    return current(field, value)


@LEVEL_1.replaces(datetimes.date_part)
def _date_part(current: AnyFunction, field: str, value: Any) -> Any:
    """A Julian date has 20 decimal places, and none at midnight."""
    if datetimes.unit_name(field) != "julian" or isinstance(value, Infinite) or not isinstance(value, datetime):
        return current(field, value)
    clock = in_session_zone(value) if value.tzinfo else value
    elapsed = ((clock.hour * 60 + clock.minute) * 60 + clock.second) * 1_000_000 + clock.microsecond
    day, fraction = current(field, clock.date()), round(Fraction(elapsed * 10**20, 86_400_000_000))
    return Decimal(f"{day}.{fraction:020}") if elapsed else day


@LEVEL_1.replaces(datetimes.float_date_part)
def _float_date_part(_: AnyFunction, field: str, value: Any) -> float | None:
    part = _date_part(datetimes.date_part, field, value)
    return None if part is None else float(part)


class _StandardTime(tzinfo):
    """Takes the standard offset of the wall-clock time, which is wrong in the hours around a change."""

    def __init__(self, zone: time_zones.StandardTime) -> None:
        self._zone = zone

    def utcoffset(self, moment: datetime | None) -> timedelta:
        return self._zone.standard_offset(moment or datetime.max)

    def dst(self, moment: datetime | None) -> timedelta:
        return timedelta()

    def tzname(self, moment: datetime | None) -> None:
        return None


@LEVEL_1.replaces(time_zones.find_zone)
def _find_zone(current: AnyFunction, name: str) -> tzinfo | None:
    zone: tzinfo | None = current(name)
    return _StandardTime(zone) if isinstance(zone, time_zones.StandardTime) else zone
