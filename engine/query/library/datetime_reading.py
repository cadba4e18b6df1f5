"""Parses text by a template for ``to_date`` and ``to_timestamp`` (PostgreSQL's manual, section 9.8)."""

import re
from collections.abc import Sequence
from datetime import UTC, date, datetime, time, timedelta, timezone
from typing import Final

from exdbsql.engine.query.library.date_templates import ROMAN_MONTHS, template_pieces
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import TIMESTAMPTZ, SqlType
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.datetime_text import JULIAN_DAY_OF_ORDINAL_ZERO, MONTHS, WEEKDAYS
from exdbsql.schema.values.session_zone import (
    with_zone,
)

_NUMBERS: Final = {
    **{field: ("year", len(field)) for field in ("YYYY", "YYY", "YY", "Y", "IYYY", "IYY", "IY", "I")},
    **{f"FF{digits}": ("microsecond", digits) for digits in range(1, 7)},
    **dict.fromkeys(("HH24", "HH12", "HH"), ("hour", 2)),
    **dict.fromkeys(("DDD", "IDDD"), ("day of year", 3)),
    **dict.fromkeys(("WW", "IW"), ("week", 2)),
    "CC": ("century", 2),
    "Q": ("quarter", 1),
    "MM": ("month", 2),
    "W": ("week of month", 1),
    "DD": ("day", 2),
    "D": ("day of week", 1),
    "ID": ("weekday", 1),
    "J": ("julian day", 7),
    "MI": ("minute", 2),
    "SS": ("second", 2),
    **dict.fromkeys(("SSSS", "SSSSS"), ("second of day", 5)),
    "MS": ("millisecond", 3),
    "US": ("microsecond", 6),
    "TZH": ("zone hour", 2),
    "TZM": ("zone minute", 2),
}
"""For each numeric field, the part that it sets and its width."""
DIGIT_FIELDS: Final = frozenset({*_NUMBERS, "Y,YYY"} - {"TZH"})
"""The fields that begin with a digit. A number directly before one has a fixed width."""
_WORDS: Final[dict[str, tuple[str, Sequence[str]]]] = {
    "MONTH": ("month", MONTHS),
    "MON": ("month", [name[:3] for name in MONTHS]),
    "RM": ("month", ROMAN_MONTHS),
    "DAY": ("weekday", WEEKDAYS),
    "DY": ("weekday", [name[:3] for name in WEEKDAYS]),
    **{field: ("half", pair) for pair in (("AM", "PM"), ("A.M.", "P.M.")) for field in pair},
    **{field: ("era", pair) for pair in (("AD", "BC"), ("A.D.", "B.C.")) for field in pair},
}
"""For each field that is a word, the part that it sets and its words, which count from 1."""
_ISO_WEEK_FIELDS: Final = frozenset({"IYYY", "IYY", "IY", "I", "IW", "ID", "IDDD"})
_GREGORIAN_FIELDS: Final = frozenset(
    {"Y,YYY", "YYYY", "YYY", "YY", "Y", "MM", "MONTH", "MON", "RM", "DD", "DDD", "D", "W", "WW"}
)
_TIME_PARTS: Final = frozenset({"hour", "half", "minute", "second", "second of day", "millisecond", "microsecond"})
_ZONE_PARTS: Final = frozenset({"zone hour", "zone minute"})
_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,18}")
_YEAR_WITH_COMMA: Final = re.compile(r"([0-9]{1,9}),([0-9]{1,3})")


class MissingYear(DataError):
    """The text has no year. PostgreSQL then takes 1 BC, which is out of range."""


def to_date(text: str, template: str, default_year: int = 0, digit_fields: frozenset[str] = DIGIT_FIELDS) -> date:
    """``to_date``."""
    return _read(text, template, default_year, digit_fields, in_utc=False).date()


def to_timestamp(
    text: str, template: str, default_year: int = 0, digit_fields: frozenset[str] = DIGIT_FIELDS
) -> datetime:
    """``to_timestamp(text, template)``."""
    moment = _read(text, template, default_year, digit_fields, in_utc=True)
    for kind, piece, _, _ in template_pieces(template):
        if kind == "field" and piece.startswith("FF"):
            moment = SqlType(TIMESTAMPTZ.name, precision=int(piece[2])).coerce(moment)
    return moment


def _read(text: str, template: str, default_year: int, digit_fields: frozenset[str], *, in_utc: bool) -> datetime:
    reader = _Reader(text)
    reader.read(template, digit_fields)
    if not reader.has_year and default_year:
        reader.parts["year"] = default_year
    try:
        clock = reader.time_of_day()
        moment = datetime.combine(reader.day(), clock, UTC)
        if in_utc and "zone hour" not in reader.parts and "zone minute" not in reader.parts:
            return with_zone(moment.replace(tzinfo=None))
        return moment - reader.offset() if in_utc else moment
    except ValueError, OverflowError:
        raise _out_of_range(text, has_year=reader.has_year) from None


def read_exactly(text: str, template: str) -> date | time:
    """Read a text that matches the template in full. The fields of the template decide the type of the result."""
    reader = _Reader(text, is_strict=True)
    reader.read(template)
    if text[reader.at :].strip():
        raise _invalid("trailing characters remain in the text")
    parts = reader.parts.keys()
    has_date, has_time = parts - _TIME_PARTS - _ZONE_PARTS, parts & _TIME_PARTS
    if not has_time and (parts & _ZONE_PARTS or not has_date):
        raise _invalid("the template needs a time, or a date without a zone")
    try:
        clock = reader.time_of_day().replace(tzinfo=timezone(reader.offset()) if parts & _ZONE_PARTS else None)
        return clock if not has_date else datetime.combine(reader.day(), clock) if has_time else reader.day()
    except ValueError, OverflowError:
        raise _out_of_range(text, has_year=reader.has_year or not has_date) from None


def _out_of_range(text: str, *, has_year: bool) -> DataError:
    return (DataError if has_year else MissingYear)(
        f'date/time field value out of range: "{shortened(text)}"',
        sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW,
        hint=None if has_year else "A year from 1 to 9999 is required.",
    )


def _invalid(message: str, hint: str = "the text must follow the template") -> DataError:
    return DataError(message, sqlstate=sqlstate.INVALID_DATETIME_FORMAT, hint=hint)


class _Reader:
    """The position in a text, the template fields that were read, and the parts that they gave.

    With `is_exact` (the modifier FX), spaces are significant. With `is_strict`, literal text must match as well.
    """

    def __init__(self, text: str, *, is_strict: bool = False) -> None:
        self.text = text
        self.at = 0
        self.fields: set[str] = set()
        self.parts: dict[str, int] = {}
        self.is_west = False
        self.is_strict = self.is_exact = is_strict

    @property
    def has_year(self) -> bool:
        return any(map(self.parts.get, ("year", "century", "julian day")))

    def read(self, template: str, digit_fields: frozenset[str] = DIGIT_FIELDS) -> None:
        pieces, text = template_pieces(template), self.text
        self.is_exact |= any(piece[:2] == ("field", "FX") for piece in pieces[:1])
        spare = self._skip_spaces()  # characters skipped, less the separators of the template
        for i, (kind, piece, fill, suffix) in enumerate(yielding(pieces)):
            if self.at >= len(text):
                if self.is_strict:
                    raise _invalid("the text is too short for the template")
                break
            if kind == "text":
                spare = self._skip_literal(piece, spare)
                continue
            spare += self._skip_spaces()
            field = piece.upper()
            self.fields.add(field)
            if field == "FX":
                self.is_exact = True
                continue
            if field == "TZH":
                self._zone_sign(after_spare_separator=spare > 0)
            if field in _WORDS:
                self._word(field)
            elif field == "Y,YYY":
                self._year_with_comma()
                self.at += len(suffix)
            elif field in _NUMBERS:
                before_digits = any(p[1] in digit_fields or "0" <= p[1][:1] <= "9" for p in pieces[i + 1 : i + 2])
                self._number(field, fixed_width=before_digits and not (fill or suffix))
                self.at += len(suffix)
            else:
                raise NotSupportedError(f'reading the field "{piece}" is not supported')
            spare = self._skip_spaces()
        if self.fields & _ISO_WEEK_FIELDS and self.fields & _GREGORIAN_FIELDS:
            raise _invalid("invalid combination of date conventions", "Use IYYY with IW, ID and IDDD; else use YYYY.")

    def _skip_spaces(self) -> int:
        start = self.at
        while self.text[self.at : self.at + 1].isspace() and not self.is_exact:
            self.at += 1
        return self.at - start

    def _skip_literal(self, literal: str, spare: int) -> int:
        if self.is_strict and not self.text.startswith(literal, self.at):
            raise self._bad_value(literal)
        if self.is_exact:
            self.at += len(literal)
            return spare
        if len(literal) == 1 and literal.isascii() and not literal.isalnum():
            if self.text[self.at].isalnum():
                return spare - 1
            self.at += 1
            return spare
        skipped = min(max(spare, 0), len(literal))
        self.at += len(literal) - skipped
        return spare - skipped

    def _zone_sign(self, *, after_spare_separator: bool) -> None:
        while self.text.startswith(" ", self.at) and self.is_exact:
            self.at += 1
        if self.text.startswith(("+", "-"), self.at):
            self.is_west = self.text[self.at] == "-"
            self.at += 1
        else:  # a separator of the template may have consumed the sign
            self.is_west = after_spare_separator and self.text[self.at - 1] == "-"

    def _set(self, field: str, part: str, value: int) -> None:
        if self.parts.get(part, 0) not in (0, value):
            raise _invalid(f'conflicting values for "{field}" field in formatting string')
        self.parts[part] = value

    def _bad_value(self, field: str) -> DataError:
        return _invalid(f'invalid value "{self.text[self.at : self.at + 20]}" for "{field}"')

    def _word(self, field: str) -> None:
        part, words = _WORDS[field]
        found = [word for word in words if self.text[self.at : self.at + len(word)].lower() == word.lower()]
        if not found:
            raise self._bad_value(field)
        word = max(found, key=len)
        self._set(field, part, words.index(word) + 1)
        self.at += len(word)

    def _number(self, field: str, *, fixed_width: bool) -> None:
        part, width = _NUMBERS[field]
        while self.text[self.at : self.at + 1].isspace() and self.is_exact:
            self.at += 1
        found = _INTEGER.match(self.text, self.at, self.at + width if fixed_width else len(self.text))
        if found is None or (fixed_width and len(found[0]) < width):
            raise self._bad_value(field)
        number, digits = int(found[0]), len(found[0])
        if part == "year" and width < 4 and digits < 4:  # the year nearest to 2020
            number += 2000 if number < 70 else 1900 if number < 100 else 2000 if number < 520 else 1000
        elif part in ("millisecond", "microsecond"):
            number *= 10 ** max(0, (3 if field == "MS" else 6) - digits)
        self._set(field, part, number)
        self.at = found.end()

    def _year_with_comma(self) -> None:
        found = _YEAR_WITH_COMMA.match(self.text, self.at)
        if found is None:
            raise self._bad_value("Y,YYY")
        self._set("Y,YYY", "year", int(found[1]) * 1000 + int(found[2]))
        self.at = found.end()

    def _year(self) -> int:
        year, century = self.parts.get("year", 0), self.parts.get("century")
        if self.parts.get("era") == 2:
            raise ValueError
        if century and not self.fields & {"Y,YYY", "YYYY", "YYY", "IYYY", "IYY"}:
            return (century - 1) * 100 + ((year % 100 or 100) if year else 1)
        return year

    def day(self) -> date:
        get = self.parts.get
        if "J" in self.fields:
            return date.fromordinal(get("julian day", 0) - JULIAN_DAY_OF_ORDINAL_ZERO)
        year, week, day_of_year = self._year(), get("week"), get("day of year", 0)
        if self.fields & _ISO_WEEK_FIELDS and (week or day_of_year):
            days = (week - 1) * 7 + (get("weekday") or 1) if week else day_of_year
            return date.fromisocalendar(year, 1, 1) + timedelta(days=days - 1)
        if week:
            day_of_year = (week - 1) * 7 + 1
        month, day = get("month") or 1, get("day") or 1
        if week_of_month := get("week of month"):
            day = (week_of_month - 1) * 7 + 1
        if day_of_year and 1 in (month, day):
            counted = date(year, 1, 1) + timedelta(days=day_of_year - 1)
            if counted.year != year:
                raise ValueError
            month, day = counted.month if month == 1 else month, counted.day if day == 1 else day
        return date(year, month, day)

    def time_of_day(self) -> time:
        get = self.parts.get
        seconds = get("second of day", 0)
        hour = get("hour") or seconds // 3600
        if "half" in self.parts or self.fields & {"HH", "HH12"}:
            if not 1 <= hour <= 12:
                raise _invalid(f'hour "{hour}" is invalid for the 12-hour clock', "Use HH24 for the 24-hour clock.")
            hour = hour % 12 + (12 if get("half") == 2 else 0)
        microsecond = get("millisecond", 0) * 1000 + get("microsecond", 0)
        return time(hour, get("minute") or seconds // 60 % 60, get("second") or seconds % 60, microsecond)

    def offset(self) -> timedelta:
        hours, minutes = self.parts.get("zone hour", 0), self.parts.get("zone minute", 0)
        if not (0 <= hours <= 15 and 0 <= minutes <= 59):
            raise DataError(f'time zone displacement out of range: "{shortened(self.text)}"', sqlstate="22009")
        return timedelta(hours=hours, minutes=minutes) * (-1 if self.is_west else 1)
