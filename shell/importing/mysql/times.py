"""Reads dates and times by MySQL's rules (its manual, "Date and Time Literals").

The target gives many of these forms another meaning. Each function returns None if the text has no certain meaning.
"""

import re
from typing import Final

_MARK: Final = r"[^\w\s]"
_ISO: Final = re.compile(r"\d{4}-\d\d-\d\d(?: \d\d:\d\d:[0-5]\d(?:\.\d+)?)?")
_DELIMITED: Final = re.compile(
    rf"(\d\d|\d{{4}}){_MARK}(\d\d?){_MARK}(\d\d?)(?:(?:T| +)(\d\d?){_MARK}(\d\d?)(?:{_MARK}([0-5]?\d)(\.\d+)?)?)?"
)
_DIGITS: Final = re.compile(r"(\d\d|\d{4})(\d\d)(\d\d)(?:(\d\d)(\d\d)([0-5]\d)(\.\d+)?)?")
_CLOCK: Final = re.compile(r"(-?)(?:(\d+) )?(\d+):([0-5]?\d)(?::([0-5]?\d)(\.\d+)?)?")
_CLOCK_DIGITS: Final = re.compile(r"(-?)(\d{1,7})(\.\d+)?")


def full_year(year: int) -> int:
    """Years below 100 mean 1970 to 2069."""
    return year if year > 99 else 1970 + (year - 70) % 100


def moment(text: str) -> str | None:
    """Returns a date or timestamp in ISO format. The year always comes first."""
    if _ISO.fullmatch(text):
        return text
    if not (found := _DELIMITED.fullmatch(text) or _DIGITS.fullmatch(text)):
        return None
    year, month, day, hour, minute, second, fraction = found.groups("")
    clock = f" {hour:0>2}:{minute:0>2}:{second:0>2}{fraction}" if hour else ""
    return f"{year if year[2:] else full_year(int(year))}-{month:0>2}-{day:0>2}{clock}"


def elapsed(text: str) -> str | None:
    """Returns a TIME as hours, minutes and seconds. Without a colon, the last digits are the seconds."""
    if found := _CLOCK_DIGITS.fullmatch(text):
        digits = found[2].zfill(6)
        text = f"{found[1]}{digits[:-4]}:{digits[-4:-2]}:{digits[-2:]}{found[3] or ''}"
    if not (found := _CLOCK.fullmatch(text)):
        return None
    sign, days, hours, minutes, seconds, fraction = found.groups("")
    return f"{sign}{24 * int(days or 0) + int(hours):02}:{minutes:0>2}:{seconds:0>2}{fraction}"
