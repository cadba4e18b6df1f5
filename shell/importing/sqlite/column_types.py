"""Chooses the types of columns.

SQLite stores any value in any column. A declaration therefore gives a list of candidates, and the first one that holds
every stored value becomes the type.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.sqlite.database import Database
from exdbsql.shell.importing.sqlite.syntax import quoted


class Candidate(NamedTuple):
    """A type, and SQLite's condition for a value `@` that it holds unchanged."""

    type: str
    condition: str
    remark: str = ""  # how it changes values all the same

    @property
    def verdict(self) -> Verdict:
        """What is lost if a column gets this type in place of its declared one."""
        return Finding.CONVERTED_VALUES if self.remark else Finding.WIDER_TYPE


def _matching(pattern: str) -> str:
    return f"typeof(@) = 'text' AND matches('{pattern}', CAST(@ AS BLOB))"


def _moment(name: str, pattern: str, remark: str = "") -> Candidate:
    return Candidate(name, f"typeof(@) = 'text' AND is_moment('{pattern}', CAST(@ AS BLOB))", remark)


_DAY: Final = r"\d{4}-\d\d-\d\d"
_CLOCK: Final = r"([01]\d|2[0-3]):[0-5]\d(:[0-5]\d(\.\d{1,6}0*)?)?"
_FINE_CLOCK: Final = _CLOCK.replace("{1,6}0*", "+")
_ZONE: Final = r"( ?(Z|[+-](0\d|1[0-5])(:?\d\d)?))?"
_ROUNDED: Final = "its times are rounded to microseconds"

_BIGINT: Final = Candidate("bigint", "typeof(@) = 'integer'")
_DOUBLE: Final = Candidate("double precision", "typeof(@) = 'real'")
_NUMERIC: Final = Candidate("numeric", "typeof(@) IN ('integer', 'real')")
_TEXT: Final = Candidate("text", "typeof(@) <> 'blob' AND is_text(CAST(@ AS BLOB))")
_BYTEA: Final = Candidate("bytea", "1")
_BOOLEAN: Final = Candidate("boolean", "typeof(@) <> 'blob' AND lower(@) IN ('0', '1', 't', 'f', 'true', 'false')")
_JSON: Final = Candidate("json", f"{_TEXT.condition} AND json_valid(@)")
_JSONB: Final = Candidate("jsonb", rf"{_JSON.condition} AND NOT instr(@, '\u0000')")
_UUID: Final = Candidate("uuid", _matching("(?i)[0-9a-f]{8}(-?[0-9a-f]{4}){4}[0-9a-f]{8}"))
_DATE: Final = Candidate("date", "date(julianday(@)) IS @ COLLATE BINARY AND @ > '0001-'")
_TIMESTAMPS: Final = (
    _moment("timestamp", f"{_DAY}([ T]{_CLOCK})?"),
    _moment("timestamptz", f"{_DAY}([ T]{_CLOCK}{_ZONE})?"),
    _moment("timestamp", f"{_DAY}([ T]{_FINE_CLOCK})?", _ROUNDED),
    _moment("timestamptz", f"{_DAY}([ T]{_FINE_CLOCK}{_ZONE})?", _ROUNDED),
)
_ZONED: Final = _TIMESTAMPS[1::2]
_BY_VALUES: Final = (
    Candidate("text", f"typeof(@) = 'text' AND {_TEXT.condition}"),
    _BIGINT,
    _DOUBLE,
    _NUMERIC,
    _TEXT._replace(remark="it mixes numbers and text"),
    Candidate("bytea", "typeof(@) = 'blob'"),
    _BYTEA._replace(remark="it has blobs, NUL characters or text that is not UTF-8 (see --encoding)"),
)
_BY_DECLARATION: Final[Mapping[str, Sequence[Candidate]]] = {
    r"^bool": [_BOOLEAN],
    r"^timestamp(tz|.* with time zone)": _ZONED,
    r"^(datetime|timestamp)": _TIMESTAMPS,
    r"^date$": [_DATE, *_TIMESTAMPS],
    r"^time\b": [Candidate("time", _matching(_CLOCK))],
    r"^jsonb$": [_JSONB],
    r"^json$": [_JSON],
    r"^uuid$": [_UUID],
    r"(?<!po)int(?!erval)|serial": [_BIGINT],
    r"char|clob|text": [_TEXT],
    r"blob|binary|bytea": [_BYTEA],
    r"real|floa|doub": [_DOUBLE],
    r"^(dec|num|money)": [_NUMERIC],
}
# Django declares these types on SQLite, and needs the others on PostgreSQL.
_BY_DJANGO_DECLARATION: Final[Mapping[str, Sequence[Candidate]]] = {
    "datetime": _ZONED,
    "char(32)": [_UUID],
    "char(39)": [Candidate("inet", _matching(r"\d+(\.\d+){3}|[0-9a-f]*:[0-9a-f:.]+"))],
}


def declared_candidates(declaration: str, *, django: bool) -> Sequence[Candidate]:
    """Returns the types that a declaration stands for. An unknown declaration has none."""
    declaration = declaration.lower()
    if django and declaration in _BY_DJANGO_DECLARATION:
        return _BY_DJANGO_DECLARATION[declaration]
    if match := re.search(r"char.*\(\s*([1-9]\d{0,6})\s*\)", declaration):
        return [Candidate(f"varchar({match[1]})", f"length(@) <= {match[1]} AND {_TEXT.condition}")]
    if match := re.match(r"(?:dec|num)\w*\s*\(\s*([1-9]\d?)\s*(?:,\s*(\d\d?)\s*)?\)", declaration):
        precision, scale = int(match[1]), int(match[2] or 0)
        unit = f"1e{min(scale, 22)}"  # Higher powers of ten are not exact.
        fits = f"{_NUMERIC.condition} AND abs(@ + 0.0) < 1e{precision - scale}"
        fits += f" AND (typeof(@) = 'integer' OR round(@ * {unit}) / {unit} = @)"
        return [Candidate(f"numeric({precision},{scale})", fits)]
    return next((found for pattern, found in _BY_DECLARATION.items() if re.search(pattern, declaration)), ())


def choose_types(database: Database, table: str, declared: Mapping[str, Sequence[Candidate]]) -> dict[str, Candidate]:
    """Returns the type of each column. A table whose values match its declarations is scanned once."""
    remaining = {}
    for column, candidates in declared.items():
        exact = [_NUMERIC] if candidates and candidates[0].type.startswith("numeric(") else []
        remaining[column] = [*candidates, *exact, *_BY_VALUES]
    while remaining:
        cases = (
            f"WHEN {quoted(column)} NOT NULL AND NOT ({first.condition.replace('@', quoted(column))}) THEN {number}"
            for number, (column, (first, *_)) in enumerate(remaining.items())
        )
        misfits = f"SELECT CASE {' '.join(cases)} END AS misfit FROM {quoted(table)} NOT INDEXED"
        misfit = database.value(f"SELECT misfit FROM ({misfits}) WHERE misfit NOT NULL LIMIT 1")
        if misfit is None:
            break
        del list(remaining.values())[misfit][0]
    return {column: candidates[0] for column, candidates in remaining.items()}


def define_conditions(database: Database, encoding: str) -> None:
    """Defines the functions that the candidates call. They take bytes, because stored text can be invalid."""

    def is_text(data: bytes) -> bool:
        try:
            return "\0" not in data.decode(encoding)
        except UnicodeError:
            return False

    def matches(pattern: str, data: bytes) -> bool:
        return data.isascii() and re.fullmatch(pattern, data.decode(encoding, "replace")) is not None

    def is_moment(pattern: str, data: bytes) -> bool:
        try:
            return matches(pattern, data) and bool(datetime.fromisoformat(data.decode(encoding)[:10]))
        except ValueError:
            return False

    for function in (is_text, matches, is_moment):
        database.connection.create_function(function.__name__, -1, function)
