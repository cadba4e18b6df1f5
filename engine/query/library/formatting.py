"""``to_char`` and ``to_number``: templates for dates and numbers (PostgreSQL's manual, section 9.8).

A template is parsed once and cached. A field that PostgreSQL interprets and exdbsql does not, such as the
locale-dependent ``TM``, is reported as unsupported. `number_patterns` formats numbers.
"""

from __future__ import annotations

import datetime
import re
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.values.datetime_text import MONTHS, WEEKDAYS
from exdbsql.schema.values.infinity import Infinite, midnight
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.session_zone import (
    in_session_zone,
    offset_text,
)

ROMAN_MONTHS: Final = ("I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII")
_FIELDS: Final = (
    *("HH24", "HH12", "HH", "MI", "SSSSS", "SSSS", "SS", "MS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6"),
    *(
        "A.M.",
        "P.M.",
        "a.m.",
        "p.m.",
        "AM",
        "PM",
        "am",
        "pm",
        "Y,YYY",
        "YYYY",
        "YYY",
        "YY",
        "Y",
        "IYYY",
        "IYY",
        "IY",
        "I",
    ),
    *("MONTH", "Month", "month", "MON", "Mon", "mon", "MM", "DAY", "Day", "day", "DY", "Dy", "dy", "DDD", "DD", "D"),
    *("IDDD", "ID", "IW", "WW", "W", "CC", "J", "Q", "RM", "rm", "TZH", "TZM", "TZ", "tz", "OF"),
    *("B.C.", "A.D.", "BC", "AD", "bc", "ad"),
)
_PIECE: Final = re.compile(
    r'"((?:[^"\\]|\\.)*)"|(FM|fm|TM|FX|fx)|('
    + "|".join(re.escape(f) for f in sorted(_FIELDS, key=len, reverse=True))
    + r")(TH|th|SP)?|([A-Za-z]+)|(.)",
    re.DOTALL,
)
_ANY_CASE: Final = {
    f.lower(): f for f in _FIELDS if f.upper() == f and f not in ("AM", "PM", "A.M.", "P.M.", "RM", "TZ")
}
_KEEPS_CASE: Final = frozenset({"month", "mon", "day", "dy", "rm", "tz"})


@lru_cache(maxsize=256)
def template_pieces(text: str) -> tuple[tuple[str, str, bool, str], ...]:
    """Pieces: (kind, text, fill mode, suffix); kind is ``field`` or ``text``."""
    pieces: list[tuple[str, str, bool, str]] = []
    fill, at = False, 0
    while at < len(text):
        found = _PIECE.match(_in_known_case(text, at), 0)
        assert found is not None
        literal, modifier, field, suffix, word, other = found.groups()
        if literal is not None:
            pieces.append(("text", literal.replace('\\"', '"'), False, ""))
        elif modifier is not None:
            if modifier.upper() != "FM":
                raise NotSupportedError(f"the modifier {modifier} in a template is not supported")
            fill = True
        elif field is not None:
            if suffix == "SP":
                raise NotSupportedError("the suffix SP in a template is not supported")
            pieces.append(("field", field, fill, suffix or ""))
            fill = False
        elif word is not None and word[0] == "T":
            pieces.append(("text", "T", False, ""))
            at += 1
            continue
        elif word is not None:
            raise NotSupportedError(f'the field "{word}" in a template is not supported')
        else:
            pieces.append(("text", other, False, ""))
        at += found.end()
    return tuple(pieces)


def _in_known_case(text: str, at: int) -> str:
    """The rest of the template, with a field of other case at its beginning spelled as the table has it."""
    rest = text[at:]
    for length in range(min(5, len(rest)), 0, -1):
        word = rest[:length]
        if word in _FIELDS:
            return rest
        if word.lower() in _ANY_CASE and word.lower() not in _KEEPS_CASE:
            return _ANY_CASE[word.lower()] + rest[length:]
    return rest


def moment_to_char(value: Any, template: str) -> str | None:
    """``to_char(timestamp, template)``."""
    if isinstance(value, Infinite):
        return None
    moment = in_session_zone(value) if isinstance(value, datetime.datetime) else midnight(value)
    out = []
    for kind, text, fill, suffix in template_pieces(template):
        if kind == "text":
            out.append(text)
        else:
            shown = _date_field(text, moment, fill)
            out.append(shown + _ordinal(shown, suffix) if suffix else shown)
    return "".join(out)


def _ordinal(shown: str, suffix: str) -> str:
    number = int(re.sub(r"\D", "", shown) or 0)
    ending = "th" if 10 < number % 100 < 20 else {1: "st", 2: "nd", 3: "rd"}.get(number % 10, "th")
    return ending.upper() if suffix == "TH" else ending


def _date_field(field: str, m: datetime.datetime, fill: bool) -> str:
    numbers: dict[str, tuple[int, int]] = {
        "HH24": (m.hour, 2),
        "HH12": ((m.hour - 1) % 12 + 1, 2),
        "HH": ((m.hour - 1) % 12 + 1, 2),
        "MI": (m.minute, 2),
        "SS": (m.second, 2),
        "SSSS": ((m.hour * 60 + m.minute) * 60 + m.second, 0),
        "SSSSS": ((m.hour * 60 + m.minute) * 60 + m.second, 0),
        "MS": (m.microsecond // 1000, 3),
        "US": (m.microsecond, 6),
        "YYYY": (m.year, 4),
        "YYY": (m.year % 1000, 3),
        "YY": (m.year % 100, 2),
        "Y": (m.year % 10, 1),
        "IYYY": (m.isocalendar().year, 4),
        "IYY": (m.isocalendar().year % 1000, 3),
        "IY": (m.isocalendar().year % 100, 2),
        "I": (m.isocalendar().year % 10, 1),
        "MM": (m.month, 2),
        "DDD": (m.timetuple().tm_yday, 3),
        "DD": (m.day, 2),
        "D": (m.isoweekday() % 7 + 1, 1),
        "IDDD": ((m.isocalendar().week - 1) * 7 + m.isoweekday(), 3),
        "ID": (m.isoweekday(), 1),
        "IW": (m.isocalendar().week, 2),
        "WW": ((m.timetuple().tm_yday - 1) // 7 + 1, 2),
        "W": ((m.day - 1) // 7 + 1, 1),
        "CC": ((m.year + 99) // 100, 2),
        "J": (m.toordinal() + 1721425, 0),
        "Q": ((m.month + 2) // 3, 1),
    }
    if field in numbers:
        number, width = numbers[field]
        return str(number) if fill else str(number).zfill(width)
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
    zone = {"TZ": name, "tz": name.lower(), "OF": offset.removesuffix(":00"), "TZH": offset[:3], "TZM": offset[4:]}
    return zone[field]


def _cased(name: str, field: str) -> str:
    return name.upper() if field.isupper() else name.lower() if field.islower() else name


def interval_to_char(value: Interval, template: str) -> str:
    """``to_char(interval, template)``."""
    total = value.microseconds
    sign = -1 if total < 0 else 1
    seconds, microsecond = divmod(abs(total), 1_000_000)
    years, months = divmod(abs(value.months), 12)
    month_sign = -1 if value.months < 0 else 1
    parts = {
        "HH24": (sign * (seconds // 3600), 2),
        "HH12": (sign * ((seconds // 3600 - 1) % 12 + 1), 2),
        "HH": (sign * ((seconds // 3600 - 1) % 12 + 1), 2),
        "MI": (sign * (seconds // 60 % 60), 2),
        "SS": (sign * (seconds % 60), 2),
        "SSSS": (sign * seconds, 0),
        "MS": (sign * (microsecond // 1000), 3),
        "US": (sign * microsecond, 6),
        "YYYY": (month_sign * years, 4),
        "MM": (month_sign * months, 2),
        "DD": (value.days, 2),
        "DDD": (value.days, 3),
    }
    out = []
    for kind, text, fill, _ in template_pieces(template):
        if kind == "text":
            out.append(text)
        elif text in parts:
            number, width = parts[text]
            sign_place = number < 0 and text not in ("DD", "DDD")
            out.append(str(number) if fill else str(number).zfill(width + sign_place))
        else:
            raise NotSupportedError(f'the field "{text}" in a template for an interval is not supported')
    return "".join(out)


# numbers


def to_number(text: str, template: str) -> Decimal:
    """``to_number``: the digits, sign and point of the text; the template says where groups are."""
    groups = bool(re.search("[,G]", template, re.IGNORECASE))
    shown = text.strip()
    negative = shown.startswith(("-", "<")) or (
        shown.endswith("-") and bool(re.search("MI|S", template, re.IGNORECASE))
    )
    places = len(re.findall("[09]", re.split("[.D]", template, flags=re.IGNORECASE)[0]))
    wanted = re.sub(r"[^\d.]", "", shown.replace(",", "") if groups else shown.split(",")[0])
    whole, point, fraction = wanted.partition(".")
    decimals = len(re.findall("[09]", "".join(re.split("[.D]", template, flags=re.IGNORECASE)[1:])))
    whole = whole[:places]
    if not whole and not fraction:
        raise DataError(
            f'invalid input syntax for type numeric: "{text}"', sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION
        )
    number = Decimal(f"{whole or '0'}{point and decimals and '.' or ''}{fraction[:decimals]}")
    return -number if negative else number
