"""Finds how a column spells its values, because SQLite compares spellings where the target compares values.

To SQLite, '2024-01-02T03:04' differs from '2024-01-02 03:04:00', and 't' differs from 1. During translation, a column's
type therefore carries its spelling as a suffix, as in `timestamp__mixed`. The spellings are:

- STANDARD (no suffix): booleans are 0 and 1, and times are as SQLite's functions and Python's `str` write them.
- A pattern that all values share. They sort as in SQLite, and compare with other values of that pattern.
- MIXED: only the date and time functions read the values as the target does.
- OPAQUE: the values can only be selected, counted and tested for NULL.
"""

import re
from typing import Final

from exdbsql.shell.importing.sqlite.database import Database
from exdbsql.shell.importing.sqlite.syntax import quoted

STANDARD: Final = ""
MIXED: Final = "mixed"
OPAQUE: Final = "opaque"
TIMES: Final = ("date", "time", "timestamp", "timestamptz")

_KINDS: Final = {
    "boolean": "bool",
    "integer": r"(big|small)?int(eger|\d)?$",
    "real": "double|real|float",
    "decimal": "decimal|numeric",
    "text": "text|varchar|char|citext",
    "date": "date$",
    "timestamptz": "timestamp(tz|.* with time zone)",
    "timestamp": "timestamp",
    "time": "time",
    "json": "json",
    "blob": "bytea|blob",
    "uuid": "uuid",
}
# SQLite's condition for a value `@` in the standard spelling, for the kinds that have no other.
_STORAGE: Final = {
    "integer": "typeof(@) = 'integer'",
    "real": "typeof(@) = 'real'",
    "decimal": f"typeof(@) = 'real' OR typeof(@) = 'integer' AND @ BETWEEN -{2**53} AND {2**53}",
    "text": "typeof(@) = 'text'",
    "blob": "typeof(@) = 'blob'",
}
_DAY: Final = r"\d{4}-\d\d-\d\d"
_CLOCK: Final = r"([01]\d|2[0-3]):\d\d(:[0-5]\d(\.\d{1,6})?)?"
_FULL_CLOCK: Final = r"([01]\d|2[0-3]):\d\d:[0-5]\d(\.(?!0{6})\d{6})?"
_SHARED: Final = "shared"  # stands for the pattern of the value
_TIMESTAMP_SPELLINGS: Final = {
    STANDARD: f"{_DAY} {_FULL_CLOCK}",
    _SHARED: rf"{_DAY}([ T]{_CLOCK}( ?(Z|\+00:00))?)?",
    MIXED: rf"{_DAY}([ T]{_CLOCK}\d*( ?(Z|[+-]\d\d:\d\d))?)?",
}
_SPELLINGS: Final = {
    "boolean": {STANDARD: "[01]", "letter": "[tf]", "word": "true|false"},
    "date": {STANDARD: _DAY},
    "time": {STANDARD: _FULL_CLOCK, _SHARED: _CLOCK},
    "timestamp": _TIMESTAMP_SPELLINGS | {MIXED: rf"{_DAY}([ T]{_CLOCK}\d*Z?)?"},
    "timestamptz": _TIMESTAMP_SPELLINGS,
    "uuid": {
        STANDARD: "[0-9a-f]{8}(-[0-9a-f]{4}){4}[0-9a-f]{8}",
        "upper": "[0-9A-F]{8}(-[0-9A-F]{4}){4}[0-9A-F]{8}",
        "compact": "[0-9a-f]{32}",
    },
}
_AS_NAME: Final = str.maketrans("123456789 -:.+TZ", "000000000sdcfptz")


def kind_of_type(name: str) -> str:
    """Returns the family of a type."""
    name = name.lower().partition("__")[0]
    return next((found for found, pattern in _KINDS.items() if re.match(pattern, name)), "unknown")


def spellings_of(kind: str, value: str) -> list[str]:
    """Returns the spellings that a value of this kind has, the most useful first."""
    names = (name for name, pattern in _SPELLINGS.get(kind, {}).items() if re.fullmatch(pattern, value))
    return [value.translate(_AS_NAME) if name == _SHARED else name for name in names]


def operand_type(database: Database, table: str, column: str, type_name: str) -> str:
    """Scans a column, and returns its type with its spelling."""
    kind, name = kind_of_type(type_name), quoted(column)
    rows = f"FROM {quoted(table)} NOT INDEXED WHERE {name} NOT NULL"
    if kind in _STORAGE:
        differs = database.value(f"SELECT 1 {rows} AND NOT ({_STORAGE[kind].replace('@', name)}) LIMIT 1")
        spelling = OPAQUE if differs else STANDARD
    else:
        spelling = _common_spelling(database, kind, f"SELECT {name} {rows}") if kind in _SPELLINGS else OPAQUE
    return f"{kind}__{spelling}" if spelling else type_name


def _common_spelling(database: Database, kind: str, query: str) -> str:
    common = None
    for (value,) in database.connection.execute(query):
        common = [each for each in spellings_of(kind, str(value)) if common is None or each in common]
        if not common:
            return OPAQUE
    return common[0] if common else STANDARD
