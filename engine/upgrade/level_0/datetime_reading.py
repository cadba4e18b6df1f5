"""``to_date`` and ``to_timestamp`` of level 0."""

import datetime
import re
from datetime import UTC
from typing import Any, Final

from exdbsql.engine.upgrade.level_1.templates import template_pieces
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError
from exdbsql.schema.values.datetime_text import MONTHS, WEEKDAYS

_LENGTHS: Final = {
    "YYYY": 4,
    "YYY": 3,
    "YY": 2,
    "Y": 1,
    "MM": 2,
    "DD": 2,
    "DDD": 3,
    "HH24": 2,
    "HH12": 2,
    "HH": 2,
    "MI": 2,
    "SS": 2,
    "MS": 3,
    "US": 6,
    "SSSS": 5,
    "SSSSS": 5,
    "D": 1,
    "Q": 1,
    "J": 7,
    "FF1": 1,
    "FF2": 2,
    "FF3": 3,
    "FF4": 4,
    "FF5": 5,
    "FF6": 6,
    "IYYY": 4,
    "IW": 2,
    "ID": 1,
    "WW": 2,
    "W": 1,
    "CC": 2,
}


def _read(text: str, template: str) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    pieces = template_pieces(template)
    at = 0
    for i, (kind, piece, fill, _) in enumerate(pieces):
        if kind == "text":
            if at < len(text) and (piece[0].isspace() or not piece.isalnum()):
                if not text[at].isalnum() and text[at] not in "+-" or text[at] == piece:
                    at += 1
            else:
                at += len(piece)
            continue
        while at < len(text) and text[at].isspace():
            at += 1
        lower = piece.lower()
        if lower in ("month", "mon", "day", "dy"):
            at = _read_name(text, at, lower, fields)
            continue
        if lower in ("am", "pm", "a.m.", "p.m."):
            found = re.compile(r"([ap])\.?m\.?", re.IGNORECASE).match(text, at)
            if found is None:
                raise _bad(text[at:], piece)
            fields["pm"] = found[1].lower() == "p"
            at = found.end()
            continue
        if piece not in _LENGTHS:
            raise NotSupportedError(f'reading the field "{piece}" is not supported')
        follows_digit = i + 1 < len(pieces) and pieces[i + 1][0] == "field"
        width = _LENGTHS[piece] if follows_digit and not fill else 18
        found = re.compile(rf"[+-]?\d{{1,{width}}}").match(text, at)
        if found is None:
            if at >= len(text):
                break
            raise _bad(text[at:], piece)
        fields[piece] = (int(found.group()), len(found.group()))
        at = found.end()
    return fields


def _read_name(text: str, at: int, kind: str, fields: dict[str, Any]) -> int:
    names = MONTHS if kind in ("month", "mon") else WEEKDAYS
    for i, name in enumerate(names):
        shown = name if kind in ("month", "day") else name[:3]
        if text[at : at + len(shown)].lower() == shown.lower():
            if kind in ("month", "mon"):
                fields["MM"] = (i + 1, 2)
            return at + len(shown)
    raise _bad(text[at:], kind)


def _bad(rest: str, field: str) -> DataError:
    return DataError(
        f'invalid value "{rest[:20]}" for "{field}"',
        sqlstate=sqlstate.INVALID_DATETIME_FORMAT,
        hint="the text must follow the template",
    )


def _date_of(f: dict[str, Any], text: str) -> datetime.date:
    year = 0
    for name, _base in (("YYYY", 0), ("YYY", 1000), ("YY", 100), ("Y", 10)):
        if name in f:
            number, digits = f[name]
            year = number if name == "YYYY" or digits > len(name) else _full_year(number, digits)
    if "J" in f:
        try:
            return datetime.date.fromordinal(f["J"][0] - 1721425)
        except ValueError, OverflowError:
            raise DataError(f'date out of range: "{text}"', sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW) from None
    if "IYYY" in f:
        week, day = f.get("IW", (1, 0))[0], f.get("ID", (1, 0))[0]
        return datetime.date.fromisocalendar(f["IYYY"][0], week, day)
    if not year:
        raise DataError(
            f'date out of range: "{text}"',
            sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW,
            hint="the template has no year; the default year, 1 BC, is out of range",
        )
    if "DDD" in f:
        return datetime.date(year, 1, 1) + datetime.timedelta(days=f["DDD"][0] - 1)
    try:
        return datetime.date(year, f.get("MM", (1, 0))[0], f.get("DD", (1, 0))[0])
    except ValueError:
        raise DataError(
            f'date/time field value out of range: "{text}"', sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW
        ) from None


def _full_year(number: int, digits: int) -> int:
    """Two digits are the year nearest to 2020, three those of 1000 to 2999."""
    if digits == 3:
        return number + (1000 if number >= 520 else 2000)
    return number + (1900 if number >= 70 else 2000)


def to_date(text: str, template: str) -> datetime.date:
    """``to_date``."""
    return _date_of(_read(text, template), text)


def to_timestamp(text: str, template: str) -> datetime.datetime:
    """``to_timestamp(text, template)``."""
    f = _read(text, template)
    day = _date_of(f, text)
    hour = f.get("HH24", f.get("HH12", f.get("HH", (0, 0))))[0]
    if "pm" in f:
        if not 1 <= hour <= 12:
            raise DataError(
                f'hour "{hour}" is invalid for the 12-hour clock', sqlstate=sqlstate.INVALID_DATETIME_FORMAT
            )
        hour = hour % 12 + (12 if f["pm"] else 0)
    microsecond = 0
    for name, digits in (("MS", 3), ("US", 6), *((f"FF{n}", n) for n in range(1, 7))):
        if name in f:
            value, length = f[name]
            microsecond += value * 10 ** (6 - min(length, digits) if name != "US" else 6 - length)
    try:
        if "SSSS" in f or "SSSSS" in f:
            seconds = f["SSSS" if "SSSS" in f else "SSSSS"][0]
            return datetime.datetime(day.year, day.month, day.day, tzinfo=UTC) + datetime.timedelta(seconds=seconds)
        return datetime.datetime(
            day.year, day.month, day.day, hour, f.get("MI", (0, 0))[0], f.get("SS", (0, 0))[0], microsecond, tzinfo=UTC
        )
    except ValueError:
        raise DataError(
            f'date/time field value out of range: "{text}"', sqlstate=sqlstate.DATETIME_FIELD_OVERFLOW
        ) from None
