"""Input of dates and times in spellings other than ISO 8601 (PostgreSQL's manual, section 8.5.1 and appendix B).

The text is split into fields. Each field sets some parts of the value, and no part may be set twice. The meaning of a
bare number depends on its length, on the parts that are already set, and on the order that DateStyle gives.
"""

import re
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Final

from exdbsql.schema.values import input_clock
from exdbsql.schema.values.session_zone import in_session_zone
from exdbsql.schema.values.time_zones import find_zone, localized, named_zone, offset_zone

MONTHS: Final = (
    *("January", "February", "March", "April", "May", "June"),
    *("July", "August", "September", "October", "November", "December"),
)
WEEKDAYS: Final = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
JULIAN_DAY_OF_ORDINAL_ZERO: Final = 1721425

_MONTH_NUMBERS: Final = {name.lower()[:n]: i for i, name in enumerate(MONTHS, 1) for n in (3, None)} | {"sept": 9}
_WEEKDAY_WORDS: Final = {name.lower()[:n] for name in WEEKDAYS for n in (3, None)} | {"tues", "weds", "thur", "thurs"}
_JULIAN_WORDS: Final = ("j", "jd", "julian")
_DAYS_AHEAD: Final = {"today": 0, "tomorrow": 1, "yesterday": -1}
_KEYWORDS: Final = "|".join([*_MONTH_NUMBERS, *_WEEKDAY_WORDS, *_JULIAN_WORDS, *_DAYS_AHEAD, "t|am|pm|ad|bc|at|on"])
_FIELD: Final = re.compile(
    rf"""
      (?P<clock> \d+:[\d:.]* )
    | (?P<date> \d+(?P<mark>[-/.]) (?: \d+(?P=mark)(?:\d|(?P=mark))* | (?!\d)(?:[a-z\d]|(?P=mark))* ) | \d+[-/]\d+
        | (?!(?:{_KEYWORDS})[+\d]) [a-z]+[-/.+\d][-+/_.:a-z\d]* )
    | (?P<number> \d+(?:\.\d+)? )
    | (?P<word> [a-z]+ )
    | (?P<offset> [+-]\s*\d[-\d:.]* )
    | (?P<separator> [\s!-*,/:-@\[-`{{-~] )
    | .
    """,
    re.VERBOSE | re.ASCII | re.DOTALL,
)
_CLOCK: Final = re.compile(r"(\d+):(\d*)(?::(\d*))?(\.\d*)?")
_LONGEST_TEXT: Final = 200
_DAY: Final = timedelta(days=1)


class BadSpelling(Exception):
    """The text is not a date or time. A field out of range raises ValueError or OverflowError instead."""


def read_moment(text: str, order: str, *, date_only: bool) -> datetime:
    """The date and time in `text`, with an offset if it names a zone."""
    parts = _Parts(order, time_only=False)
    parts.read(text)
    elapsed, day = parts.time_of_day(), parts.midnight()
    if date_only:
        return day
    return day + elapsed if parts.zone is None else localized(day + elapsed, parts.zone)


def read_time(text: str, order: str) -> timedelta:
    """The time since midnight in `text`. A date or a zone is checked and ignored."""
    return read_zoned_time(text, order)[0]


def read_zoned_time(text: str, order: str) -> tuple[timedelta, datetime | None, tzinfo | None]:
    """The time since midnight in `text`, with the date and the zone if it has them."""
    parts = _Parts(order, time_only=True)
    parts.read(text)
    if "hour" not in parts.known:
        raise BadSpelling
    needs_date = parts.date_parts or (parts.zone is not None and parts.zone.utcoffset(None) is None)
    day = parts.midnight() if needs_date else None
    return parts.time_of_day(), day, parts.zone


def microseconds(fraction: str | None) -> int:
    """Microseconds in ``.123``; more than six digits round, halves to even."""
    return round(float(fraction) * 1_000_000) if fraction and len(fraction) > 1 else 0


class _Parts:
    """The parts of a date and time that have been read. Year, month and day are known as ``Y``, ``M`` and ``D``."""

    def __init__(self, order: str, *, time_only: bool) -> None:
        self.order = order
        self.time_only = time_only
        self.known: dict[str, int] = {}
        self.zone: tzinfo | None = None
        self.short_year = False
        self.named_month = False
        self.prefix = self.text = ""

    @property
    def date_parts(self) -> str:
        return "".join(part for part in "YMD" if part in self.known)

    def read(self, text: str) -> None:
        self.text, text = text, text.strip()
        if len(text) > _LONGEST_TEXT:
            raise BadSpelling
        for field in _FIELD.finditer(text.lower()):
            if field.lastgroup != "separator":
                self._field(field.lastgroup, field[0])
        if self.prefix:
            raise BadSpelling

    def midnight(self) -> datetime:
        known = self.known
        if not (1 <= known.get("M", 1) <= 12 and 1 <= known.get("D", 1) <= 31) or known.get("bc"):
            raise ValueError
        if self.date_parts != "YMD":
            raise BadSpelling
        year = known["Y"]
        if self.short_year:
            year += 2000 if year < 70 else 1900
        return datetime(year, known["M"], known["D"]) + _DAY * known.get("later_days", 0)

    def time_of_day(self) -> timedelta:
        hour, minute, second, micro = (self.known.get(part, 0) for part in ("hour", "minute", "second", "micro"))
        if "pm" in self.known:
            if hour > 12:
                raise ValueError
            hour = hour % 12 + 12 * self.known["pm"]
        elapsed = timedelta(hours=hour, minutes=minute, seconds=second, microseconds=micro)
        if minute > 59 or second > 60 or elapsed > _DAY:
            raise ValueError
        return elapsed

    def _set(self, **parts: int) -> None:
        if not self.known.keys().isdisjoint(parts):
            raise BadSpelling
        self.known.update(parts)

    def _set_zone(self, zone: tzinfo | None) -> None:
        if zone is None or self.zone is not None:
            raise BadSpelling
        self.zone = zone

    def _field(self, kind: str | None, field: str) -> None:
        prefix, self.prefix = self.prefix, ""
        if prefix in _JULIAN_WORDS:
            self._julian_day(field)
        elif kind == "clock":
            self._clock(field)
        elif kind == "date":
            self._date_or_zone(field)
        elif kind == "number":
            self._number(field)
        elif kind == "word" and not prefix:
            self._word(field)
        elif kind == "offset" and not prefix:
            self._set_zone(offset_zone(field))
        else:
            raise BadSpelling

    def _julian_day(self, field: str) -> None:
        if not re.fullmatch(r"[0-9]+(\.[0-9]+)?", field):
            raise BadSpelling
        whole, point, fraction = field.partition(".")
        day = datetime.fromordinal(int(whole) - JULIAN_DAY_OF_ORDINAL_ZERO)
        self._set(Y=day.year, M=day.month, D=day.day)
        if point:
            self._set(hour=0, micro=int(float(point + fraction) * 86_400_000_000))

    def _clock(self, field: str) -> None:
        found = _CLOCK.fullmatch(field)
        if found is None:
            raise BadSpelling
        hour, minute, second = (int(part or 0) for part in found.groups()[:3])
        if found[4] and found[3] is None:  # 12:34.5 is minutes and seconds
            hour, minute, second = 0, hour, minute
        self._set(hour=hour, minute=minute, second=second, micro=microseconds(found[4]))

    def _compact_clock(self, field: str) -> None:
        digits, point, fraction = field.partition(".")
        if len(digits) not in (4, 6) or not digits.isdigit():
            raise BadSpelling
        self._clock(f"{digits[:2]}:{digits[2:4]}:{digits[4:]}{point}{fraction}")

    def _date_or_zone(self, field: str) -> None:
        is_time = self.time_only and (self.known or re.fullmatch(r"\d+-\d+", field))
        if not (is_time or self.date_parts.endswith("MD")):
            self._date(field)
        elif field[0].isdigit():
            clock, minus, offset = field.partition("-")
            self._compact_clock(clock)
            self._set_zone(offset_zone(minus + offset))
        else:
            self._set_zone(named_zone(field))

    def _date(self, field: str) -> None:
        names = re.findall("[a-z]+", field)
        for name in names:
            if name not in _MONTH_NUMBERS:
                raise BadSpelling
            self._set(M=_MONTH_NUMBERS[name])
        for digits in re.findall(r"\d+", field):
            self._date_number(digits, named_month=bool(names))
        if self.known.keys() - {"later_days"} != set("YMD"):
            raise BadSpelling

    def _number(self, field: str) -> None:
        if self.time_only or self.date_parts == "YMD":
            self._compact_clock(field)
        elif "." in field:
            (self._compact_clock if self.date_parts else self._date)(field)
        elif len(field) >= 6:
            self._set(Y=int(field[:-4]), M=int(field[-4:-2]), D=int(field[-2:]))
            self.short_year = len(field) == 6
        else:
            self._date_number(field, named_month=self.named_month)

    def _date_number(self, digits: str, *, named_month: bool) -> None:
        number, have, is_long = int(digits), self.date_parts, len(digits) > 2
        if have == "Y" and len(digits) == 3 and 1 <= number <= 366:
            self._set(M=1, D=1, later_days=number - 1)
            return
        if have == "YM" and named_month and is_long and self.short_year:  # 08-Jan-1999 in the order YMD
            self.known["D"] = self.known.pop("Y")
            part = "Y"
        elif not have:
            part = "Y" if is_long else self.order[0]
        elif have == "M" and named_month and (is_long or self.order == "YMD"):
            part = "Y"
        else:
            part = next((part for part in "MD" if part not in have), "Y")
        self._set(**{part: number})
        if part == "Y":
            self.short_year = not is_long

    def _word(self, word: str) -> None:
        if word in _MONTH_NUMBERS and not self.time_only:
            if not self.named_month and "D" not in self.known and 1 <= self.known.get("M", 0) <= 31:
                self.known["D"] = self.known.pop("M")  # 8 January
            self._set(M=_MONTH_NUMBERS[word])
            self.named_month = True
        elif word in _WEEKDAY_WORDS and not self.time_only:
            self._set(weekday=1)
        elif word in ("am", "pm"):
            self._set(pm=word == "pm")
        elif word in ("ad", "bc"):
            self._set(bc=word == "bc")
        elif word in _JULIAN_WORDS or (word == "t" and (self.time_only or self.date_parts == "YMD")):
            self.prefix = word
        elif word == "epoch" and not self.time_only:
            self._set(Y=1970, M=1, D=1, hour=0)
            self._set_zone(UTC)
        elif word == "now" or (word in _DAYS_AHEAD and not self.time_only):
            self._relative(word)
        elif word == "allballs":
            self._set(hour=0)
            self._set_zone(UTC)
        elif word not in ("at", "on"):
            self._set_zone(find_zone(word))

    def _relative(self, word: str) -> None:
        if not input_clock.is_relative(self.text) or (now := input_clock.current.get()()) is None:
            raise BadSpelling
        now = in_session_zone(now)
        self._set(Y=now.year, M=now.month, D=now.day, later_days=_DAYS_AHEAD.get(word, 0))
        if word == "now":
            self._set(hour=now.hour, minute=now.minute, second=now.second, micro=now.microsecond)
            self._set_zone(timezone(now.utcoffset() or timedelta()))
