"""``to_char`` of dates, times and intervals (PostgreSQL's manual, section 9.8). `number_patterns` formats numbers."""

from __future__ import annotations

import datetime
import re
from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.library.date_templates import ROMAN_MONTHS, template_pieces
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.datetime_text import MONTHS, WEEKDAYS
from exdbsql.schema.values.infinity import Infinite, midnight
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.session_zone import in_session_zone, offset_text

_CALENDAR_FIELDS: Final = frozenset(
    {"MONTH", "MON", "DAY", "DY", "D", "ID", "AD", "BC", "A.D.", "B.C.", "TZ", "TZH", "TZM", "OF"}
)
_NUMBER_FIELDS: Final[dict[str, tuple[Callable[[datetime.datetime], int], int]]] = {
    "HH24": (lambda m: m.hour, 2),
    "HH12": (lambda m: (m.hour - 1) % 12 + 1, 2),
    "HH": (lambda m: (m.hour - 1) % 12 + 1, 2),
    "MI": (lambda m: m.minute, 2),
    "SS": (lambda m: m.second, 2),
    "SSSS": (lambda m: (m.hour * 60 + m.minute) * 60 + m.second, 0),
    "SSSSS": (lambda m: (m.hour * 60 + m.minute) * 60 + m.second, 0),
    "MS": (lambda m: m.microsecond // 1000, 3),
    "US": (lambda m: m.microsecond, 6),
    "YYYY": (lambda m: m.year, 4),
    "YYY": (lambda m: m.year % 1000, 3),
    "YY": (lambda m: m.year % 100, 2),
    "Y": (lambda m: m.year % 10, 1),
    "IYYY": (lambda m: m.isocalendar().year, 4),
    "IYY": (lambda m: m.isocalendar().year % 1000, 3),
    "IY": (lambda m: m.isocalendar().year % 100, 2),
    "I": (lambda m: m.isocalendar().year % 10, 1),
    "MM": (lambda m: m.month, 2),
    "DDD": (lambda m: m.timetuple().tm_yday, 3),
    "DD": (lambda m: m.day, 2),
    "D": (lambda m: m.isoweekday() % 7 + 1, 1),
    "IDDD": (lambda m: (m.isocalendar().week - 1) * 7 + m.isoweekday(), 3),
    "ID": (lambda m: m.isoweekday(), 1),
    "IW": (lambda m: m.isocalendar().week, 2),
    "WW": (lambda m: (m.timetuple().tm_yday - 1) // 7 + 1, 2),
    "W": (lambda m: (m.day - 1) // 7 + 1, 1),
    "CC": (lambda m: (m.year + 99) // 100, 2),
    "J": (lambda m: m.toordinal() + 1721425, 0),
    "Q": (lambda m: (m.month + 2) // 3, 1),
}
"""The value and the width of each numeric field of a timestamp."""
_FRACTIONS: Final = ("MS", "US")
"""The numeric fields that keep their leading zeros after FM."""


def moment_to_char(value: Any, template: str) -> str | None:
    """``to_char(timestamp, template)``."""
    if isinstance(value, Infinite) or not template:
        return None
    moment = in_session_zone(value) if isinstance(value, datetime.datetime) else midnight(value)
    out = []
    for kind, text, fill, suffix in yielding(template_pieces(template)):
        if kind == "text":
            out.append(text)
        elif text != "FX":
            shown = date_field(text, moment, fill and text not in _FRACTIONS)
            has_suffix = suffix and shown[:1].isdigit()
            out.append(shown + ordinal(shown, suffix) if has_suffix else shown)
    return "".join(out)


def ordinal(shown: str, suffix: str) -> str:
    number = int(re.sub(r"\D", "", shown) or 0)
    ending = "th" if 10 < number % 100 < 20 else {1: "st", 2: "nd", 3: "rd"}.get(number % 10, "th")
    return ending.upper() if suffix == "TH" else ending


def date_field(field: str, m: datetime.datetime, fill: bool) -> str:
    if field in _NUMBER_FIELDS:
        read, width = _NUMBER_FIELDS[field]
        return str(read(m)) if fill else str(read(m)).zfill(width)
    if field.startswith("FF"):
        return f"{m.microsecond:06}"[: int(field[2])]
    return _word_field(field, m, fill)


def _word_field(field: str, m: datetime.datetime, fill: bool) -> str:
    lower = field.lower()
    if lower in ("month", "day"):
        name = MONTHS[m.month - 1] if lower == "month" else WEEKDAYS[m.weekday()]
        return _cased(name, field) if fill else _cased(name, field).ljust(9)
    if lower in ("mon", "dy"):
        return _cased((MONTHS[m.month - 1] if lower == "mon" else WEEKDAYS[m.weekday()])[:3], field)
    if lower in ("am", "pm", "a.m.", "p.m."):
        half = "am" if m.hour < 12 else "pm"
        half = f"{half[0]}.{half[1]}." if "." in field else half
        return half.upper() if field.isupper() else half
    if lower in ("ad", "bc", "a.d.", "b.c."):
        era = "a.d." if "." in field else "ad"
        return era.upper() if field.isupper() else era
    if lower == "rm":
        roman = ROMAN_MONTHS[m.month - 1]
        roman = roman if field == "RM" else roman.lower()
        return roman if fill else roman.ljust(4)
    if field == "Y,YYY":
        return f"{m.year // 1000},{m.year % 1000:03}"
    name, offset = m.tzname() or "", offset_text(m.utcoffset(), with_minutes=True)[:6]
    if fill and field == "OF":
        offset = offset[0] + offset[1:].removeprefix("0")
    zone = {"TZ": name, "tz": name.lower(), "OF": offset.removesuffix(":00"), "TZH": offset[:3], "TZM": offset[4:]}
    return zone[field]


def _cased(name: str, field: str) -> str:
    return name.upper() if field.isupper() else name.lower() if field.islower() else name


def interval_to_char(value: Interval, template: str) -> str | None:
    """``to_char(interval, template)``."""
    if not template:
        return None
    numbers = interval_numbers(value)
    out = []
    for kind, text, fill, suffix in yielding(template_pieces(template)):
        if kind == "text":
            out.append(text)
            continue
        if text in numbers:
            number, width = numbers[text]
            shown = str(number).zfill(0 if fill and text not in _FRACTIONS else width)
            out.append(shown + ordinal(shown, suffix) if suffix else shown)
        else:
            out.append(_interval_word(text, value, fill))
    return "".join(out)


def interval_numbers(value: Interval) -> dict[str, tuple[int, int]]:
    """The number and the width of each numeric field. The width of most fields leaves room for a minus sign."""
    sign = -1 if value.microseconds < 0 else 1
    seconds, microsecond = divmod(abs(value.microseconds), 1_000_000)
    month_sign = -1 if value.months < 0 else 1
    years, months = divmod(abs(value.months), 12)
    hour = sign * (seconds // 3600 % 12) or 12
    days = value.months * 30 + value.days
    signed = {
        "HH24": (sign * (seconds // 3600), 2),
        "MI": (sign * (seconds // 60 % 60), 2),
        "SS": (sign * (seconds % 60), 2),
        "MM": (month_sign * months, 2),
        "YYYY": (month_sign * years, 4),
        **{"Y" * digits: (month_sign * (years % 10**digits), digits) for digits in (1, 2, 3)},
        **dict.fromkeys(("HH12", "HH"), (hour, 2 + (sign < 0 < hour and seconds >= 3600))),
    }
    return {
        **{field: (number, width + (number < 0)) for field, (number, width) in signed.items()},
        **{f"FF{digits}": (sign * (microsecond // 10 ** (6 - digits)), digits) for digits in range(1, 7)},
        **dict.fromkeys(("SSSS", "SSSSS"), (sign * seconds, 0)),
        "MS": (sign * (microsecond // 1000), 3),
        "US": (sign * microsecond, 6),
        "DD": (value.days, 2),
        "DDD": (days, 3),
        "W": (int((value.days - 1) / 7) + 1, 1),
        "WW": (int((days - 1) / 7) + 1, 2),
        "CC": (month_sign * (years // 100), 2 + (value.months <= -1200)),
    }


def _interval_word(field: str, value: Interval, fill: bool) -> str:
    month = abs(value.months) % 12 * (-1 if value.months < 0 else 1)
    match field.upper():
        case "FX":
            return ""
        case "Q":
            return str(int((month - 1) / 3) + 1) if month else ""
        case "RM":
            index = month - (month > 0) if month else -(value.months > 0)
            roman = ROMAN_MONTHS[index].ljust(0 if fill else 4) if value.months else ""
            return roman if field == "RM" else roman.lower()
        case "AM" | "PM" | "A.M." | "P.M.":
            hour = max(value.microseconds, 0) // 3_600_000_000 % 24
            return _word_field(field, datetime.datetime.min.replace(hour=hour), fill)
        case name if name in _CALENDAR_FIELDS:
            message = f'the field "{field}" is invalid for an interval, which has no calendar date'
            raise DataError(message, sqlstate=sqlstate.INVALID_DATETIME_FORMAT)
    raise NotSupportedError(f'the field "{field}" in a template for an interval is not supported')
