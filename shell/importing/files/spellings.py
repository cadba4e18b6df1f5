"""The spellings of numbers, dates and other values in text files, as regular expressions.

A pattern matches only values that its type stores exactly. So 007, +4930123 and 2023-02-29 match none.
"""

import re
from dataclasses import dataclass
from functools import cached_property
from typing import Final


@dataclass(frozen=True, eq=False)
class Spelling:
    """One way to write the values of a type."""

    sql_type: str  # empty if the spelling only gives evidence about another one
    pattern: str
    # The decimal mark or the date order. None means that COPY reads the spelling in every session.
    convention: str | None = None
    # A spelling whose values all match this one too.
    includes: Spelling | None = None

    @cached_property
    def misfits(self) -> re.Pattern[str]:
        """Finds the lines with another spelling, in a text that starts and ends with a line feed."""
        return re.compile(rf"\n(?! *+(?:{self.pattern}) *+\n)([^\n]+)", re.ASCII)

    def matches(self, field: str) -> bool:
        """Whether a field that is not empty has this spelling."""
        return not self.misfits.match(f"\n{field}\n")


TRUE_WORDS: Final = ("true", "wahr", "vrai", "verdadero", "vero", "waar")
FALSE_WORDS: Final = ("false", "falsch", "faux", "falso", "onwaar")
GROUP_MARKS: Final = "'\u2019\u00a0\u202f"
MINUS: Final = "\u2212"
_WHOLE: Final = r"(?:[1-9]\d{0,999}+|0)"


def _plain_number(mark: str) -> str:
    """An exponent needs a sign or a fraction, because 12E3 is more often a code."""
    fraction = rf"[{mark}]\d{{1,999}}+(?:[eE][-+]?\d{{1,3}}|)"
    return rf"-?(?:{_WHOLE}(?:{fraction}||[eE][-+]\d{{1,3}})|{fraction}|inf|Infinity)"


def _grouped_number(mark: str, group: str) -> str:
    """Groups with plain spaces need a fraction, because 123 456 789 is more often a phone number."""
    groups = rf"(?:[{group}{GROUP_MARKS}]\d{{3}})+(?:[{mark}]\d+)?|(?: \d{{3}})+[{mark}]\d+"
    return rf"(?:{MINUS}(?!-)|){_plain_number(mark)}|[-{MINUS}]?[1-9]\d{{0,2}}(?:{groups})"


BOOLEAN: Final = Spelling("boolean", "(?i:true|false)")
LOCAL_BOOLEAN: Final = Spelling("boolean", f"(?i:{'|'.join(TRUE_WORDS + FALSE_WORDS)})", includes=BOOLEAN)
INTEGER: Final = Spelling("bigint", r"-?[1-9]\d{0,17}+|0|-?(?:[1-8]\d|9[01])\d{17}")
# UNMARKED and SPACED have neither a point nor a comma. SPACED groups digits with `GROUP_MARKS`.
UNMARKED: Final = Spelling("numeric", rf"-?(?:{_WHOLE}(?:[eE][-+]\d{{1,3}})?|inf|Infinity)", includes=INTEGER)
SPACED: Final = Spelling("numeric", rf"[-{MINUS}]?(?:{_WHOLE}|[1-9]\d{{0,2}}(?:[{GROUP_MARKS}]\d{{3}})+)", ".", INTEGER)
DECIMAL: Final = Spelling("numeric", _plain_number("."), ".", UNMARKED)
GROUPED: Final = {
    ".": Spelling("numeric", _grouped_number(".", ","), ".", DECIMAL),
    ",": Spelling("numeric", _grouped_number(",", "."), ",", UNMARKED),
}
# 101,102 can be a list, and 1.200.300 a code. A fraction, or a zero at the start of a group, shows a number.
LIST: Final = Spelling("", r"0|-?[1-9]\d*+(?:(?:,[1-9]\d\d)*|(?:\.[1-9]\d\d)*)", includes=INTEGER)
LONG_YEAR: Final = Spelling("", r"\d\d?[-/.]\d\d?[-/.]\d{4}.*")
# 192.168.100.200 is not a number with thousands separators.
_ADDRESS: Final = Spelling("text", r"[12]?\d?\d(?:\.[12]?\d?\d){3}")

_SECONDS: Final = r":[0-5]\d(?:\.\d{1,6}+0{0,3}+|)"
_TIME: Final = rf"(?:[01]\d|2[0-3]|\d):[0-5]\d(?:{_SECONDS}|)|(?:0?[1-9]|1[0-2]):[0-5]\d(?:{_SECONDS}|) ?[AaPp][Mm]"
_ZONE: Final = r"Z| UTC| ?[-+](?:0\d|1[0-5])(?::?[0-5]\d)?"
_FOURTH: Final = "(?:0[48]|[2468][048]|[13579][26])"  # the multiples of 4 from 04 to 96
# Any year, and a leap year.
_YEARS: Final = (r"(?!0000)\d\d\d\d", rf"(?:\d\d{_FOURTH}|{_FOURTH}00)")
_SHORT_YEARS: Final = (r"\d\d", f"(?:{_FOURTH}|00)")
# Any month, one with 30 days or more, one with 31 days, and February.
_MONTHS: Final = ("(?:0?[1-9]|1[0-2])", "(?:0?[13-9]|1[0-2])", "(?:0?[13578]|1[02])", "0?2")
_LONG: Final = "jan|january|mar|march|may|jul|july|aug|august|oct|october|dec|december"
_SHORT: Final = "apr|april|jun|june|sep|september|nov|november"
_NAMES: Final = (f"(?i:{_LONG}|{_SHORT}|feb|february)", f"(?i:{_LONG}|{_SHORT})", f"(?i:{_LONG})", "(?i:feb|february)")
_DAYS: Final = (r"(?:1\d|2[0-8]|0?[1-9])", "(?:29|30)", "31", "29")


def _date(layout: str, years: tuple[str, str] = _YEARS, months: tuple[str, ...] = _MONTHS) -> str:
    cases = zip(_DAYS, months, (years[0], years[0], *years), strict=True)
    return "|".join(layout.format(d=day, m=month, y=year) for day, month, year in cases)


def _ordered_date(order: str) -> str:
    """Two-digit years exclude version numbers such as 1.2.10."""
    layout = "[-/.]".join(f"{{{part}}}" for part in order)
    years = (f"(?:{_YEARS[0]}|{_SHORT_YEARS[0]})", f"(?:{_YEARS[1]}|{_SHORT_YEARS[1]})")
    if order == "ymd":
        return rf"(?=\d\d[-/]\d\d[-/]\d\d)(?:{_date(layout, _SHORT_YEARS)})"
    return rf"(?=\d+/|\d\d.\d\d.|\d+.\d+.\d{{4}})(?:{_date(layout, years)})"


def _moments(date: str, order: str | None = None) -> tuple[Spelling, ...]:
    day = Spelling("date", date, order)
    return (
        day,
        Spelling("timestamp", f"(?:{date})(?:[ T](?:{_TIME})|)", order, day),
        Spelling("timestamptz", f"(?:{date})[ T](?:{_TIME})(?:{_ZONE})", order),
    )


# In the order of preference.
SPELLINGS: Final = (
    *(BOOLEAN, LOCAL_BOOLEAN),
    *(INTEGER, UNMARKED, SPACED, DECIMAL, _ADDRESS, *GROUPED.values()),
    *(LIST, LONG_YEAR),
    *_moments(rf"(?=\d{{4}}-\d\d-\d\d|1[89]|20)(?:{_date('{y}-{m}-{d}')})"),  # 4711-1-2 is a code
    *_moments(f"(?=1[5-9]|2[01]|9999)(?:{_date('{y}/{m}/{d}')})"),
    *(spelling for order in ("dmy", "mdy", "ymd") for spelling in _moments(_ordered_date(order), order)),
    *_moments(_date("{d} {m} {y}|{d}-{m}-{y}|{m} {d},? {y}", months=_NAMES)),
    Spelling("time", rf"(?!\d:\d\d *\n)(?:{_TIME})"),  # 1:30 may be a duration or a ratio
    Spelling("uuid", "-".join(f"[0-9a-fA-F]{{{digits}}}" for digits in (8, 4, 4, 4, 12))),
)
