"""Conversions for date, time, timestamp and timestamptz.

This module parses ISO 8601, which is independent of DateStyle. `values.datetime_text` parses the other formats.
Python's limits apply to finite values: years 1 to 9999 and no time ``24:00``.
"""

import re
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta, timezone
from functools import lru_cache
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.types.number_types import has_invalid_padding
from exdbsql.schema.values import date_style
from exdbsql.schema.values.conversion import Conversions, mismatch, shortened
from exdbsql.schema.values.datetime_text import MONTHS, WEEKDAYS, BadSpelling, microseconds, read_moment, read_time
from exdbsql.schema.values.infinity import INFINITE_TIMESTAMP, Infinite, midnight
from exdbsql.schema.values.session_zone import (
    displayed,
    offset_text,
    with_zone,
    without_zone,
)
from exdbsql.schema.versioning.overrides import overridable

MAX_SECOND_DIGITS = 6
DATE_HINT = "Write dates as YYYY-MM-DD, e.g. '1999-01-08'."
TIME_HINT = "Write times as HH:MM:SS, e.g. '04:05:06.789'."
TIMESTAMP_HINT = "Write timestamps as YYYY-MM-DD HH:MM:SS with an optional offset, e.g. '1999-01-08 04:05:06+02'."
ISO_ONLY_HINT = (
    "ALTER TABLE, indexes and arrays in definitions read only ISO 8601. Use to_date or to_timestamp with a template, "
    "or convert the text first: UPDATE t SET c = c::date."
)
_RELATIVE_HINT = "Use CURRENT_DATE or CURRENT_TIMESTAMP, e.g. CURRENT_DATE + 1 for tomorrow."
_RELATIVE = re.compile(r"\b(now|today|tomorrow|yesterday)\b", re.IGNORECASE)
_INFINITIES = {"infinity": 1, "+infinity": 1, "-infinity": -1}
_ANY_DAY = datetime(2000, 1, 1)

_DATE = r"(?:(\d{4})-(\d{1,2})-(\d{1,2})|(\d{4})(\d{2})(\d{2}))"
_TIME = r"(\d{1,2}):(\d{1,2})(?::(\d{1,2})(\.\d*)?)?"
_ZONE = r"(?:(Z|UTC|GMT)|([+-])(\d{1,2})(?::?(\d{2}))?(?::(\d{2}))?)"
_TIMESTAMP_TEXT = re.compile(rf"\s*{_DATE}(?:(?:\s+|\s*[Tt]\s*){_TIME}\s*{_ZONE}?)?\s*", re.IGNORECASE | re.ASCII)
_CANONICAL_TEXT = re.compile(
    r"\d{4}-\d\d-\d\d(?:[ T](?!24)\d\d:\d\d:\d\d(?:\.\d{1,6})?(?:Z|[+-]\d\d(?::[0-5]\d)?)?)?", re.ASCII
)
_TIME_TEXT = re.compile(rf"\s*{_TIME}\s*{_ZONE}?\s*", re.IGNORECASE | re.ASCII)


def _bad_format(name: str, text: str, hint: str) -> DataError:
    message = f'invalid input syntax for type {name}: "{shortened(text)}"'
    return DataError(message, sqlstate=sqlstate.INVALID_DATETIME_FORMAT, hint=hint)


def _field_overflow(text: object, hint: str | None = None) -> DataError:
    message = f'date/time field value out of range: "{shortened(str(text))}"'
    return DataError(message, sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW, hint=hint)


def _zone(fields: tuple[str | None, ...]) -> timezone | None:
    name, sign, hours, minutes, seconds = fields
    if name:
        return UTC
    if sign is None:
        return None
    offset = timedelta(hours=int(hours or 0), minutes=int(minutes or 0), seconds=int(seconds or 0))
    return timezone(-offset if sign == "-" else offset)


def _clock(hour: str, minute: str, second: str | None, fraction: str | None) -> timedelta:
    """Time since midnight; ValueError where a field is out of range."""
    plain = time(int(hour), int(minute), int(second or 0))
    elapsed = timedelta(hours=plain.hour, minutes=plain.minute, seconds=plain.second)
    return elapsed + timedelta(microseconds=microseconds(fraction))


def _parse_moment(name: str, text: str, hint: str) -> datetime:
    """Date, time and zone as written; naive where no zone is written."""
    if _CANONICAL_TEXT.fullmatch(text):
        try:
            return datetime.fromisoformat(text)
        except ValueError:
            pass  # a leap second is valid
    found = _TIMESTAMP_TEXT.fullmatch(text)
    if found is not None:
        fields = found.groups()
        try:
            day = datetime(*(int(part) for part in (fields[:3] if fields[0] else fields[3:6])))  # type: ignore[arg-type]  # three numbers
            if fields[6] is None:
                return day
            return (day + _clock(*fields[6:10])).replace(tzinfo=_zone(fields[10:15]))
        except ValueError, OverflowError:
            pass  # 24:00 and leap seconds are valid
    return parse_in_style(name, text, hint)


@overridable
def parse_in_style(name: str, text: str, hint: str, *, time_only: bool = False) -> datetime:
    """Read a spelling that is not plain ISO 8601, under the DateStyle in force."""
    style = date_style.current.get()
    if has_invalid_padding(text):
        raise _bad_format(name, text, hint)
    if not time_only and (sign := _INFINITIES.get(text.strip().lower())):
        if not style.reads_infinity:
            raise _bad_format(name, text, ISO_ONLY_HINT)
        return INFINITE_TIMESTAMP[sign]
    order = style.order or "MDY"
    try:
        moment = _ANY_DAY + read_time(text, order) if time_only else read_moment(text, order, date_only=name == "date")
    except BadSpelling:
        raise _bad_format(name, text, _RELATIVE_HINT if _RELATIVE.search(text) else hint) from None
    except ValueError, OverflowError:
        if not re.match(r"\s*\d\d?[-/. ]", text):
            raise _field_overflow(text) from None
        advice = f"DateStyle has the order {order}. To change it: SET DateStyle = {'MDY' if order == 'DMY' else 'DMY'}."
        raise _field_overflow(text, advice if style.order else ISO_ONLY_HINT) from None
    if time_only and moment.date() != _ANY_DAY.date():
        raise _field_overflow(text)
    if style.order is None:
        raise _bad_format(name, text, ISO_ONLY_HINT)
    if style.on_date is not None and not time_only:
        style.on_date(text, order)
    if style.spellings is not None:
        style.spellings[text] = str(moment.time() if time_only else moment.date() if name == "date" else moment)
    return moment


def _parse_date(text: str) -> date:
    return _parse_moment("date", text, DATE_HINT).date()


def _to_utc(moment: datetime) -> datetime:
    """`moment` in UTC; a naive one is a local time in the session's zone."""
    if moment.tzinfo is None:
        return with_zone(moment)
    try:
        return moment.astimezone(UTC)
    except OverflowError:
        raise _field_overflow(moment) from None
    except Exception as error:  # tzinfo is the program's own class
        raise invalid_argument(f"the time zone of a value cannot be used: {type(error).__name__}: {error}") from error


def _to_naive(moment: datetime) -> datetime:
    return moment if moment.tzinfo is None else without_zone(_to_utc(moment))


def _plain_datetime(moment: datetime) -> datetime:
    """`moment` as an exact datetime without a fold, whatever subclass it was (pandas has one)."""
    if (type(moment) is datetime and not moment.fold) or isinstance(moment, Infinite):
        return moment
    m = _to_utc(moment) if moment.fold and moment.tzinfo else moment
    return datetime(m.year, m.month, m.day, m.hour, m.minute, m.second, m.microsecond, tzinfo=m.tzinfo)


def _rounder(precision: int | None) -> Callable[[datetime], datetime] | None:
    """Rounds to `precision` digits of a second, halves up; None where nothing is to be done."""
    if precision is None or precision >= MAX_SECOND_DIGITS:
        return None
    unit = 10 ** (MAX_SECOND_DIGITS - precision)

    def rounded(moment: datetime) -> datetime:
        excess = moment.microsecond % unit
        if not excess:
            return moment
        try:
            return moment + timedelta(microseconds=unit - excess if excess * 2 >= unit else -excess)
        except OverflowError:
            raise _field_overflow(moment) from None

    return rounded


def date_conversions() -> Conversions:
    """Behaviour of date."""

    def coerce(value: Any) -> date | None:
        if type(value) is date or value is None:
            return value
        if isinstance(value, str):
            return _parse_date(value)
        if isinstance(value, datetime):
            return _to_naive(value).date()
        if isinstance(value, date):
            return midnight(value).date()
        raise mismatch("date", value)

    return Conversions(date, "type({v}) is date", coerce, _parse_date, format_date)


def time_conversions(name: str, precision: int | None) -> Conversions:
    """Behaviour of time (without time zone); `precision` counts digits of a second."""
    rounded = _rounder(precision)
    anchor = _ANY_DAY

    def fit(value: time) -> time:
        if rounded is None:
            return value
        moment = rounded(datetime.combine(anchor, value))
        if moment.date() != anchor.date():
            raise _field_overflow(value)
        return moment.time()

    def parse(text: str) -> time:
        found = _TIME_TEXT.fullmatch(text)
        if found is None:
            dated = _TIMESTAMP_TEXT.fullmatch(text)
            if dated and dated[7] not in (None, "24") and dated[9] != "60":
                return fit(_parse_moment(name, text, TIME_HINT).time())
            return fit(parse_in_style(name, text, TIME_HINT, time_only=True).time())
        try:
            moment = anchor + _clock(*found.groups()[:4])
        except ValueError:
            moment = parse_in_style(name, text, TIME_HINT, time_only=True)
        if moment.date() != anchor.date():
            raise _field_overflow(text)
        return fit(moment.time())

    def coerce(value: Any) -> time | None:
        if value is None:
            return None
        if isinstance(value, str):
            return parse(value)
        if isinstance(value, datetime):
            return fit(_to_naive(value).time().replace(fold=0))
        if isinstance(value, time):
            return fit(time(value.hour, value.minute, value.second, value.microsecond))
        raise mismatch(name, value)

    guard = "type({v}) is time and {v}.tzinfo is None" if rounded is None else None
    return Conversions(time if guard else None, guard, coerce, parse, format_time)


def timestamp_conversions(name: str, precision: int | None, *, zoned: bool) -> Conversions:
    """Behaviour of timestamp (naive values) and, with `zoned`, of timestamptz (values in UTC)."""
    normal = _to_utc if zoned else _to_naive
    rounded = _rounder(precision)

    def fit(moment: datetime) -> datetime:
        normalised = normal(moment)
        return normalised if rounded is None else rounded(normalised)

    def parse(text: str) -> datetime:
        moment = _parse_moment(name, text, TIMESTAMP_HINT)
        if not zoned and moment.tzinfo is None and rounded is None:
            return moment
        if zoned and moment.tzinfo is None and (style := date_style.current.get()).zone is not None:
            moment = with_zone(moment)
            if style.spellings is not None:
                style.spellings[text] = str(moment)
        # PostgreSQL ignores a zone in the text of a timestamp without time zone.
        return fit(moment if zoned else moment.replace(tzinfo=None))

    def coerce(value: Any) -> datetime | None:
        if value is None:
            return None
        if isinstance(value, datetime):
            return fit(_plain_datetime(value))
        if isinstance(value, str):
            return parse(value)
        if isinstance(value, date):
            return fit(midnight(value))
        raise mismatch(name, value)

    tzinfo = "UTC" if zoned else "None"
    guard = f"type({{v}}) is datetime and {{v}}.tzinfo is {tzinfo}" if rounded is None else None
    formatter = format_timestamptz if zoned else format_timestamp
    return Conversions(datetime if guard else None, guard, coerce, parse, formatter)


def format_time(value: time) -> str:
    """``04:05:06.789``: a fraction only where there is one, without trailing zeros."""
    text = value.isoformat()
    return text.rstrip("0") if value.microsecond else text


def format_date(value: date) -> str:
    """``1999-01-08``, or what the DateStyle in force asks for."""
    style = date_style.current.get()
    if style.output == "ISO" or isinstance(value, Infinite):
        return value.isoformat()
    day_first = style.order == "DMY" or style.output == "German"
    first, second = (value.day, value.month) if day_first else (value.month, value.day)
    mark = {"SQL": "/", "German": ".", "Postgres": "-"}[style.output]
    return f"{first:02}{mark}{second:02}{mark}{value.year:04}"


def format_timestamp(value: datetime) -> str:
    """``1999-01-08 04:05:06.789``, or what the DateStyle in force asks for."""
    if isinstance(value, Infinite):
        return value.isoformat()
    style, clock = date_style.current.get(), format_time(value.time())
    if style.output == "ISO":
        return f"{value.date().isoformat()} {clock}"
    if style.output != "Postgres":
        return f"{format_date(value.date())} {clock}"
    month = MONTHS[value.month - 1][:3]
    day = f"{value.day:02} {month}" if style.order == "DMY" else f"{month} {value.day:02}"
    return f"{WEEKDAYS[value.weekday()][:3]} {day} {clock} {value.year:04}"


def format_timestamptz(value: datetime) -> str:
    """``1999-01-08 04:05:06.789+00``, in the session's zone."""
    if isinstance(value, Infinite):
        return value.isoformat()
    style, value = date_style.current.get(), value if value.tzinfo is UTC else _to_utc(value)
    local = value if style.zone is None else displayed(value)
    if style.output != "ISO":
        return f"{format_timestamp(local)} {local.tzname()}"
    offset = "+00" if style.zone is None else _offset_text(local.utcoffset())
    return f"{local.date().isoformat()} {format_time(local.time())}{offset}"


_offset_text = lru_cache(256)(offset_text)
