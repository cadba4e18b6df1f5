"""Encodes a page of a result column by column.

msgpack calls a Python hook for each numeric, date and time value. A columnar page converts such a column in one
pass instead. It is a list of ``[conversion, values]``, where the conversion is nil for ordinary msgpack values.
Text and numeric columns without NULL are sent as one string with NUL separators.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time
from decimal import Decimal
from itertools import repeat, starmap
from types import NoneType
from typing import Any, Final

from exdbsql.common.result import Row
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types import codec

MIN_ROWS: Final = 16

_Convert = Callable[[Any], Any]
_WRITERS: Final[dict[type, tuple[str, _Convert]]] = {
    Decimal: ("numeric", Decimal.__str__),
    date: ("date", date.toordinal),
    time: ("time", time.isoformat),
    datetime: ("timestamp", datetime.isoformat),
}
_READERS: Final[dict[str, _Convert]] = {
    "numeric": Decimal,
    "date": date.fromordinal,
    "time": time.fromisoformat,
    "timestamp": datetime.fromisoformat,
}


def suits_columns(rows: Sequence[Row]) -> bool:
    """Whether a columnar page is faster than a page of rows."""
    return len(rows) >= MIN_ROWS and 0 < len(rows[0]) <= len(rows)


def pack_columns(rows: Sequence[Row], positions: Iterable[int] | None = None) -> bytes:
    """Encode all columns of at least one row, or those at `positions`."""
    positions = range(len(rows[0])) if positions is None else positions
    return codec.pack_for_client([_column([row[at] for row in rows]) for at in positions])


def _column(values: list[Any]) -> tuple[str | None, Any]:
    kind = next((type(value) for value in values if value is not None), NoneType)
    with suppress(TypeError):  # NULL, or a value of another class
        if kind is str and (text := "\0".join(values)).count("\0") == len(values) - 1:
            return "texts", text
        if kind is Decimal and "N" not in (text := "\0".join(map(Decimal.__str__, values))) and "I" not in text:
            return "numerics", text
    if kind not in _WRITERS:
        return None, values
    kinds = set(map(type, values))
    if not kinds <= {kind, NoneType}:
        return None, values
    if kind is Decimal and not all(map(Decimal.is_finite, filter(None, values))):
        return None, values
    if kind is datetime:
        zones = {value.tzinfo for value in values if value is not None}
        if not zones <= {None, UTC}:
            return None, values
        if len(zones) == 1 and NoneType not in kinds:  # formatting takes twice as long
            return "fields", [UTC in zones, *_fields(values)]
    name, write = _WRITERS[kind]
    return name, _convert(write, values, NoneType in kinds)


def _fields(values: list[datetime]) -> list[Sequence[int]]:
    return [
        [value.year for value in values],
        bytes([value.month for value in values]),
        bytes([value.day for value in values]),
        bytes([value.hour for value in values]),
        bytes([value.minute for value in values]),
        bytes([value.second for value in values]),
        [value.microsecond for value in values],
    ]


def _convert(convert: _Convert, values: Sequence[Any], has_nulls: bool) -> list[Any]:
    if has_nulls:
        return [None if value is None else convert(value) for value in values]
    return list(map(convert, values))


def _read_column(name: str | None, values: Any) -> Iterable[Any]:
    if name in ("texts", "numerics"):
        texts = str.split(values, "\0")
        return texts if name == "texts" else map(Decimal, texts)
    if name == "fields":
        is_utc, *fields = values
        return starmap(datetime, zip(*fields, repeat(UTC)) if is_utc else zip(*fields, strict=True))
    return values if name is None else _convert(_READERS[name], values, not all(values))


def unpack_columns(data: bytes) -> list[Iterable[Any]]:
    """Decode the result of `pack_columns` into its columns."""
    return [_read_column(name, values) for name, values in codec.unpack_tuples(data)]


def unpack_page(page: Any) -> list[Row]:
    """Decode a page of rows (bytes) or a columnar page (bytes in a list).

    Raises:
        ProtocolError: it is neither.
    """
    if type(page) is bytes:
        return codec.unpack_rows(page)
    try:
        (data,) = page
        return list(zip(*unpack_columns(data), strict=True))
    except (ArithmeticError, KeyError, TypeError, ValueError) as error:
        raise ProtocolError("the page cannot be read") from error
