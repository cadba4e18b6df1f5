"""Streams the rows of a table, converted to the types of the target's columns."""

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from operator import call
from typing import Final

from exdbsql.shell.importing.copy_text import encode_lines, escape, field
from exdbsql.shell.importing.sqlite.database import Database, reporting
from exdbsql.shell.importing.sqlite.syntax import quoted
from exdbsql.shell.importing.steps import Chunk

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_JULIAN_DAY: Final = 2440587.5
_FIRST_JULIAN_DAY, _LAST_JULIAN_DAY = 1721425.5, 5373484.5  # the years 1 to 9999
_LEAST_MILLISECONDS: Final = 10**11  # the year 1973, or 5138 if it were seconds


def read_rows(database: Database, table: str, columns: Sequence[str], types: Sequence[str]) -> Iterator[Chunk]:
    """Yields the rows in the order of their storage."""
    encoders = [_encoder(name) for name in types]
    with reporting(f'{database.path}, table "{table}"'):
        rows = database.connection.execute(f"SELECT {', '.join(map(quoted, columns))} FROM {quoted(table)} NOT INDEXED")
        yield from encode_lines("\t".join(map(call, encoders, row)) for row in rows)


def _encoder(type_name: str) -> Callable[[object], str]:
    if type_name.startswith("timestamp") or type_name == "date":
        return _moment
    if type_name in ("smallint", "integer", "bigint", "boolean"):
        return _integer
    return {"bytea": _bytes, "interval": _interval}.get(type_name, _text)


def _text(value: object) -> str:
    if isinstance(value, str):
        return escape(value)
    return field(value.decode(errors="surrogateescape") if isinstance(value, bytes) else value)


def _integer(value: object) -> str:
    if isinstance(value, int):
        return str(value)
    return field(int(value) if isinstance(value, float) and value.is_integer() else value)


def _bytes(value: object) -> str:
    return field(value if value is None or isinstance(value, bytes) else str(value).encode(errors="surrogateescape"))


def _interval(value: object) -> str:
    """Django stores a duration as microseconds."""
    return f"{value} microseconds" if isinstance(value, int) else field(value)


def _moment(value: object) -> str:
    """A number is a Julian day, or Unix time in seconds or milliseconds. SQLite can store noon as an integer."""
    if not isinstance(value, int | float):
        return _text(value)
    if _FIRST_JULIAN_DAY <= value < _LAST_JULIAN_DAY:
        return str(_EPOCH + timedelta(milliseconds=round((value - _EPOCH_JULIAN_DAY) * 86_400_000)))
    try:
        elapsed = timedelta(seconds=value) if abs(value) < _LEAST_MILLISECONDS else timedelta(milliseconds=value)
        return str(_EPOCH + elapsed)
    except OverflowError:
        return f"{value} (Unix time)"  # The target refuses this, and names the row and the column.
