"""Streams the rows of a table, converted to the types of the target's columns."""

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from operator import call, getitem
from types import NoneType
from typing import Any, Final

from exdbsql.shell.importing.copy_text import encode_lines, escape, field
from exdbsql.shell.importing.sqlite.database import Database, reporting
from exdbsql.shell.importing.sqlite.syntax import quoted
from exdbsql.shell.importing.steps import Chunk
from exdbsql.shell.importing.translation.values import duration, integer

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_JULIAN_DAY: Final = 2440587.5
_FIRST_JULIAN_DAY, _LAST_JULIAN_DAY = 1721425.5, 5373484.5  # the years 1 to 9999
_LEAST_MILLISECONDS: Final = 10**11  # the year 1973, or 5138 if it were seconds


def read_rows(database: Database, table: str, columns: Sequence[str], types: Sequence[str]) -> Iterator[Chunk]:
    """Yields the rows in the order of their storage."""
    encoders = [_encoders(name) for name in types]
    with reporting(f'{database.path}, table "{table}"'):
        rows = database.connection.execute(f"SELECT {', '.join(map(quoted, columns))} FROM {quoted(table)} NOT INDEXED")
        yield from encode_lines("\t".join(map(call, map(getitem, encoders, map(type, row)), row)) for row in rows)


def _encoders(type_name: str) -> dict[type, Callable[[Any], str]]:
    """Returns the encoder of each storage class for a column of this type."""
    encoders: dict[type, Callable[[Any], str]] = {NoneType: field, int: repr, float: repr, str: escape, bytes: _text}
    if type_name.startswith("timestamp") or type_name == "date":
        encoders.update({int: _moment, float: _moment})
    elif type_name in ("smallint", "integer", "bigint", "boolean"):
        encoders.update({float: integer, bytes: field})
    elif type_name == "bytea":
        encoders.update({int: _bytes, float: _bytes, str: _bytes, bytes: field})
    elif type_name.startswith("interval"):
        encoders[int] = duration
    return encoders


def _text(value: bytes) -> str:
    return escape(value.decode(errors="surrogateescape"))


def _bytes(value: str | float) -> str:
    return field(str(value).encode(errors="surrogateescape"))


def _moment(value: float) -> str:
    """A number is a Julian day, or Unix time in seconds or milliseconds. SQLite can store noon as an integer."""
    if _FIRST_JULIAN_DAY <= value < _LAST_JULIAN_DAY:
        return str(_EPOCH + timedelta(milliseconds=round((value - _EPOCH_JULIAN_DAY) * 86_400_000)))
    try:
        elapsed = timedelta(seconds=value) if abs(value) < _LEAST_MILLISECONDS else timedelta(milliseconds=value)
        return str(_EPOCH + elapsed)
    except OverflowError:
        return f"{value} (Unix time)"  # The target refuses this, and names the row and the column.
