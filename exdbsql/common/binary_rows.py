"""Encodes a batch of rows column by column, as a field count and fields with length prefixes.

DataRow messages and COPY (FORMAT binary) share this layout.
"""

from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime
from functools import partial
from itertools import repeat
from operator import sub
from struct import Struct
from typing import Any, Final

from exdbsql.common.binary_values import INT16, INT32, NULL, binary_codec
from exdbsql.common.result import Row
from exdbsql.common.text_columns import around_nulls, text_column
from exdbsql.schema.types.sql_types import CHAR, SqlType

FieldEncoder = Callable[[Sequence[Any]], Sequence[bytes]]
"""Converts values that are not NULL to fields."""

_FIXED_WIDTH: Final = {
    name: Struct(f"!i{code}")
    for name, code in {"boolean": "?", "smallint": "h", "integer": "i", "bigint": "q", "double precision": "d"}.items()
}
_EPOCHS: Final = {
    "timestamp without time zone": datetime(2000, 1, 1),
    "timestamp with time zone": datetime(2000, 1, 1, tzinfo=UTC),
}
_EPOCH_DAY: Final = date(2000, 1, 1).toordinal()
_PREFIXES: Final = [INT32.pack(length) for length in range(256)]


def encode_rows(encoders: Sequence[FieldEncoder], rows: Sequence[Row]) -> list[bytes]:
    """One or more rows, each as bytes."""
    columns = map(around_nulls, encoders, zip(*rows, strict=True), repeat(NULL))
    return list(map(b"".join, zip(repeat(INT16.pack(len(encoders)), len(rows)), *columns, strict=True)))


def field_encoder(kind: SqlType, encoding: str, *, is_binary: bool) -> FieldEncoder:
    """The encoder of a column. Raises ProgrammingError if the type lacks a binary format."""
    if not is_binary and kind.is_integer:
        return lambda values: _prefixed((b"%d " * len(values) % tuple(values)).split())
    if not is_binary or (kind.is_text and kind != CHAR):
        return lambda values: _prefixed([text.encode(encoding) for text in text_column(kind, values)])
    name = "" if kind.definition is None or kind.definition.binary else kind.name
    if name in _FIXED_WIDTH:
        return partial(_packed, name)
    if name == "uuid":
        return lambda values: [_PREFIXES[16] + value.int.to_bytes(16) for value in values]
    if name == "jsonb":
        return lambda values: _prefixed([b"\1" + text.encode(encoding) for text in text_column(kind, values)])
    return partial(_binary_fields, name, binary_codec(kind, encoding).encode)


def _binary_fields(name: str, encode: Callable[[Any], bytes], values: Sequence[Any]) -> list[bytes]:
    if name == "date" and set(map(type, values)) == {date}:  # Infinite values have other classes.
        return _packed("integer", [value.toordinal() - _EPOCH_DAY for value in values])
    if name in _EPOCHS and set(map(type, values)) == {datetime}:
        spans = map(sub, values, repeat(_EPOCHS[name]))
        return _packed("bigint", [(one.days * 86_400 + one.seconds) * 1_000_000 + one.microseconds for one in spans])
    return _prefixed(list(map(encode, values)))


def _packed(name: str, values: Sequence[Any]) -> list[bytes]:
    layout = _FIXED_WIDTH[name]
    return list(map(layout.pack, repeat(layout.size - INT32.size), values))


def _prefixed(fields: list[bytes]) -> list[bytes]:
    try:
        return [_PREFIXES[len(field)] + field for field in fields]
    except IndexError:
        return [INT32.pack(len(field)) + field for field in fields]
