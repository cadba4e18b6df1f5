"""Rewrites local spellings of numbers, dates and booleans for the types of the target.

A column's decimal mark or date order comes from the option, else from its own values, else from the file's other
columns. Fields that need no rewriting go to COPY unchanged, and COPY reports those that are invalid.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from functools import lru_cache, partial
from typing import Final

from exdbsql.commands.copy.text_format import unescaped
from exdbsql.schema.errors import DataError
from exdbsql.schema.values.conversion import shortened
from exdbsql.shell.importing.copy_text import NULL
from exdbsql.shell.importing.files import spellings
from exdbsql.shell.importing.files.inference import Example, Profile
from exdbsql.shell.importing.files.text_file import bad_file
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Omission, Options

Convert = Callable[[list[str]], list[str]]

_NUMBERS: Final = ("bigint", "numeric")
_DATES: Final = ("date", "timestamp", "timestamptz")
_FAMILIES: Final = {
    r"(small|big)?(int|serial)[248]?|integer|numeric|decimal|real|float[48]?|double|money": _NUMBERS,
    r"date|timestamp(tz)?": _DATES,
    r"bool(ean)?": ("boolean",),
    r"time(tz)?|uuid|interval|jsonb?": ("time", "uuid"),
}
_NEVER_EMPTY: Final = re.compile(r"(?i).*\]|inet|cidr|(int[48]|num|ts|tstz|date)(multi)?range")
"""The types without a family for which an empty text is invalid."""
_DATE: Final = re.compile(r" *(\d\d?)[-/.] ?(\d\d?)[-/.] ?(\d\d?|\d{4})\b", re.ASCII)
_ZERO_FRACTION: Final = re.compile(r"(?<=\d)\.0+$", re.MULTILINE)
_TRUTH: Final = dict.fromkeys(spellings.TRUE_WORDS, "t") | dict.fromkeys(spellings.FALSE_WORDS, "f")
_AMBIGUOUS_POINT: Final = re.compile(r" *[-+]?0*[1-9]\d{0,2}\.\d{3} *")
_AMBIGUOUS_MARK: Final = "can have a thousands separator or a decimal mark"
_ORDER_HINT: Final = "Set --date-order to dmy, mdy or ymd."
_MARK_HINT: Final = "Name the decimal mark with --decimal . or --decimal ,"
_FIRST_SHORT_YEAR: Final = 1970  # as in PostgreSQL


class _BadField(Exception):
    """The arguments are the field, its problem and a hint."""


class Columns:
    """The profiled columns of a file. With `prefers_point`, 1.234 is a fraction unless the file shows otherwise."""

    def __init__(
        self,
        names: Sequence[str],
        profiles: Sequence[Profile],
        options: Options,
        locate: Callable[[int], str],
        *,
        prefers_point: bool = True,
    ) -> None:
        self._names, self._profiles, self._locate = names, profiles, locate
        self._prefers_point, self._is_new = prefers_point, not options.append
        self._chosen: dict[tuple[str, ...], str | None] = {_NUMBERS: options.decimal, _DATES: options.date_order}
        self._shown = {family: _shown_conventions(profiles, family) for family in self._chosen}

    def inferred_types(self) -> list[str]:
        """The types that hold all values."""
        return ["text" if self._possible_list(at) else profile.sql_type for at, profile in enumerate(self._profiles)]

    def converters(self, types: Sequence[str]) -> list[tuple[int, Convert]]:
        """The conversions, each with the index of its column. Raises DataError if a column is ambiguous."""
        return [(at, convert) for at, sql_type in enumerate(types) for convert in self._converters(at, sql_type)]

    def convert(self, converters: Sequence[tuple[int, Convert]], columns: list[list[str]], rows_before: int) -> None:
        """Applies the conversions to a batch, in place."""
        for at, convert in converters:
            try:
                columns[at] = convert(columns[at])
            except _BadField as error:
                field, problem, hint = error.args
                place = self.place(at, rows_before + columns[at].index(field) + 1)
                raise bad_file(place, f'"{shortened(field)}" {problem}', hint) from None

    def notes(self, types: Sequence[str], never: Sequence[str] = ()) -> Iterator[Omission]:
        """Reports guessed conventions, and odd values that keep a column from a type other than those in `never`."""
        for at, (profile, sql_type) in enumerate(zip(self._profiles, types, strict=True)):
            family = type_family(sql_type)
            if sql_type == "text" and (odd := profile.odd_value()) and odd[0] not in never:
                wanted, (row, text) = odd
                reason = f'the column is text, not {wanted}, because of "{unescaped(text)}"; see --null and --type'
                yield Omission(self.place(at, row), reason, Finding.WIDER_TYPE)
            elif sql_type == "text" and self._is_new and "numeric" not in never and (item := self._possible_list(at)):
                reason = f'the column is text, because "{item.text}" can be a list or a number; see --decimal'
                yield Omission(self.place(at, item.row), reason, Finding.WIDER_TYPE)
            elif (
                self._is_new
                and sql_type == profile.sql_type == "boolean"
                and (word := profile.first_misfit(spellings.BOOLEAN))
                and not word.text.isupper()  # Spreadsheets write their booleans in capitals.
            ):
                yield Omission(
                    self.place(at, word.row),
                    f'"{word.text}" is read as a boolean; see --type',
                    Finding.GUESSED_SPELLING,
                )
            elif profile.first and family in self._chosen and (guess := self._guess(at, family)):
                yield Omission(self.place(at, profile.first.row), guess, Finding.GUESSED_SPELLING)

    def _possible_list(self, at: int) -> Example | None:
        """The first value with a separator, if the column would be whole numbers that can also be lists or codes."""
        profile, item = self._profiles[at], self._doubtful_group(at)
        if not item or self._chosen[_NUMBERS] or profile.sql_type != "numeric":
            return None
        mark = self._convention(at, _NUMBERS)
        is_only_fit = len(_conventions(profile, _NUMBERS)) == 1
        return item if mark and mark not in item.text and (mark == "." or is_only_fit) else None

    def _doubtful_group(self, at: int) -> Example | None:
        """The first value with a point or a comma, if all values can be lists of numbers."""
        profile = self._profiles[at]
        return None if profile.first_misfit(spellings.LIST) else profile.first_misfit(spellings.UNMARKED)

    def _guess(self, at: int, family: tuple[str, ...]) -> str | None:
        profile, convention = self._profiles[at], self._convention(at, family)
        own = _conventions(profile, family)
        if not (own and convention and profile.first) or self._chosen[family]:
            return None
        if family == _NUMBERS:
            is_open = len(own) > 1 and self._shown[family] != {convention}
            if is_open and (example := profile.first_misfit(spellings.SPACED)):
                return f'the point in "{example.text}" is read as the decimal mark; see --decimal'
            if (item := self._doubtful_group(at)) and (
                number := _numbers(convention, [item.text])[0]
            ) != item.text.strip():
                return f'"{item.text}" is read as {number}; see --decimal and --type'
            is_odd = convention == "," and self._prefers_point
            return "a comma is read as the decimal mark; see --decimal and --type" if is_odd else None
        found = _DATE.match(profile.first.text.replace("T", " "))
        if short := profile.first_misfit(spellings.LONG_YEAR):
            found = _DATE.match(short.text.replace("T", " ")) or found
        if found and (len(own) > 1 or len(found[3]) < 4):
            return f'"{found[0]}" is read as {_iso_date(convention, *found.groups())}; see --date-order'
        return None

    def _converters(self, at: int, sql_type: str) -> Iterator[Convert]:
        profile, family = self._profiles[at], type_family(sql_type)
        fits = profile.best_fits(family) if profile.sql_type in family else []
        if (family or _NEVER_EMPTY.fullmatch(sql_type)) and (profile.has_empty_strings or not fits):
            yield _empty_to_null
        if family == ("boolean",) and spellings.BOOLEAN not in fits:
            yield _booleans
        if family not in self._chosen or any(spelling.convention is None for spelling in fits):
            return
        convention = self._convention(at, family)
        if convention is None and fits:
            raise self._ambiguous(at, family)
        if family == _DATES:
            yield partial(_dates, convention)
            return
        if convention is None and (not self._prefers_point or "," in self._shown[family]):
            yield _refuse_ambiguous_points
        if not any(spelling.convention == convention for spelling in fits):
            yield partial(_doubtful_numbers, convention)
        elif convention == "," or spellings.DECIMAL not in fits:
            yield partial(_numbers, convention)
        if is_integer(sql_type):
            yield without_zero_fraction

    def _convention(self, at: int, family: tuple[str, ...]) -> str | None:
        own = _conventions(self._profiles[at], family)
        shown = self._shown[family] & (own or self._shown[family])
        if self._chosen[family]:
            return self._chosen[family]
        if len(own) == 1:
            return min(own)
        fits = self._profiles[at].best_fits(family)
        if own and spellings.SPACED in fits:  # both marks give the same values
            return "."
        if self._prefers_point and spellings.DECIMAL in fits:
            return None if shown == {","} else "."
        return min(shown) if len(shown) == 1 else None

    def _ambiguous(self, at: int, family: tuple[str, ...]) -> DataError:
        first = self._profiles[at].first_misfit(spellings.UNMARKED)
        assert first is not None
        place = self.place(at, first.row)
        if family == _DATES:
            return bad_file(place, f'dates such as "{first.text}" are ambiguous', _ORDER_HINT)
        return bad_file(place, f'"{first.text}" {_AMBIGUOUS_MARK}', _MARK_HINT)

    def place(self, at: int, row: int) -> str:
        """Names a field for a message."""
        name = self._names[at]
        return f"{self._locate(row)}, column " + (f'"{name}"' if name else str(at + 1))


def type_family(sql_type: str) -> tuple[str, ...]:
    """The inferred types whose spellings suit a SQL type. It is empty for text and unknown types."""
    families = (family for names, family in _FAMILIES.items() if re.fullmatch(rf"(?i)({names})\b[^\[]*", sql_type))
    return next(families, ())


def is_integer(sql_type: str) -> bool:
    """Whether a SQL type is one of the integer types."""
    return type_family(sql_type) == _NUMBERS and "int" in sql_type.lower()


def _conventions(profile: Profile, family: tuple[str, ...]) -> set[str]:
    """The conventions that fit a column. It is empty if the column needs none."""
    found = {spelling.convention or "" for spelling in profile.best_fits(family)}
    return set() if "" in found else found


def _shown_conventions(profiles: Sequence[Profile], family: tuple[str, ...]) -> set[str]:
    """The conventions that are the only fit for some column."""
    each = (_conventions(profile, family) for profile in profiles if profile.sql_type in family)
    return {min(found) for found in each if len(found) == 1}


def _empty_to_null(fields: list[str]) -> list[str]:
    return [field if field.strip(" ") else NULL for field in fields]


def _booleans(fields: list[str]) -> list[str]:
    return [_TRUTH.get(field.strip().lower(), field) for field in fields]


def without_zero_fraction(fields: list[str]) -> list[str]:
    """pandas writes 1.0 in an integer column that has missing values."""
    return _ZERO_FRACTION.sub("", "\n".join(fields)).split("\n")


def _numbers(mark: str | None, fields: list[str]) -> list[str]:
    text = "\n".join(fields).replace(spellings.MINUS, "-")
    for group in spellings.GROUP_MARKS + (" ." if mark == "," else " ,"):
        text = text.replace(group, "")
    return text.replace(",", ".").split("\n")


def _refuse_ambiguous_points(fields: list[str]) -> list[str]:
    if field := next(filter(_AMBIGUOUS_POINT.fullmatch, fields), None):
        raise _BadField(field, _AMBIGUOUS_MARK, _MARK_HINT)
    return fields


def _doubtful_numbers(mark: str | None, fields: list[str]) -> list[str]:
    """Converts a column in which the first pass found fields that do not fit `mark`."""
    return [_doubtful_number(mark, field) for field in fields]


def _doubtful_number(mark: str | None, field: str) -> str:
    """In a column that must be a number, a plus sign and leading zeros are valid."""
    if mark and spellings.GROUPED[mark].matches(re.sub(r"^ *[-+]?0*(?=\d)", "", field)):
        return _numbers(mark, [field])[0]
    if "," in field or (mark == "," and "." in field):
        raise _BadField(field, f'is not a number with the decimal mark "{mark or "."}"', _MARK_HINT)
    return field


def _dates(order: str | None, fields: list[str]) -> list[str]:
    converted = {field: _date(order, field) for field in dict.fromkeys(fields)}
    return [converted[field] for field in fields]


def _date(order: str | None, field: str) -> str:
    found = _DATE.match(field.replace("T", " "))
    if found is None:
        return field
    if order is None:
        raise _BadField(field, "is in a column with no clear order of day and month", _ORDER_HINT)
    day = _iso_date(order, *found.groups())
    if day is None:
        raise _BadField(field, f"is not a date in the order {order}", _ORDER_HINT)
    return day + field[found.end() :]


@lru_cache(maxsize=1 << 14)
def _iso_date(order: str, *parts: str) -> str | None:
    year, month, day = (parts[order.index(part)] for part in "ymd")
    full_year = int(year) if len(year) == 4 else _FIRST_SHORT_YEAR + (int(year) - _FIRST_SHORT_YEAR) % 100
    try:
        return date(full_year, int(month), int(day)).isoformat()
    except ValueError:
        return None
