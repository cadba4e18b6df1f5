"""Encodes results as RowDescription and DataRow messages.

Long results are encoded by column, so that the loops over their values run inside built-in functions.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import itemgetter
from struct import Struct
from typing import Any, Final

from exdbsql.common.binary_values import INT16, INT32, NULL, binary_codec
from exdbsql.common.result import ColumnInfo, Row
from exdbsql.engine.query.catalog.catalog_types import CatalogType
from exdbsql.engine.query.catalog.oids import type_modifier, type_oid
from exdbsql.pgwire import backend
from exdbsql.pgwire.frontend import binary_flags
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import rows_fit

CHUNK_BYTES: Final = 256 * 1024
"""The output that is produced before the client has to read."""

ColumnEncoder = Callable[[Sequence[Any]], list[bytes]]

_FEW_ROWS: Final = 12
_BATCH_ROWS: Final = 1000
_BATCH_BYTES: Final = 4 * CHUNK_BYTES
_LENGTHS: Final = [INT32.pack(length) for length in range(1024)]
_FIELD: Final = Struct("!IhIhih")
_ROW_HEADER: Final = Struct("!cih")
_WIDTHS: Final = {
    16: 1,
    18: 1,
    19: 64,
    21: 2,
    **dict.fromkeys((23, 26, 700, 1082), 4),
    **dict.fromkeys((20, 701, 1083, 1114, 1184), 8),
    **dict.fromkeys((1186, 2950), 16),
}
"""``pg_type.typlen`` by OID."""


class RowFormat:
    """The encoding of a result's columns.

    Args:
        formats: the packed format codes of Bind.

    Attributes:
        description: the RowDescription message.
    """

    def __init__(self, columns: Sequence[ColumnInfo], formats: bytes, encoding: str) -> None:
        self._encoders: list[Callable[[Any], bytes]] = []
        self._column_encoders: list[ColumnEncoder] = []
        fields = [INT16.pack(len(columns))]
        for column, is_binary in zip(columns, binary_flags(formats, len(columns), "columns"), strict=True):
            kind = column.sql_type or SqlType(column.type_name)
            oid = kind.oid if isinstance(kind, CatalogType) else type_oid(kind)
            fields.append(backend.string(column.name, encoding))
            fields.append(_FIELD.pack(0, 0, oid, _WIDTHS.get(oid, -1), type_modifier(kind), is_binary))
            self._encoders.append(binary_codec(kind, encoding).encode if is_binary else _text_encoder(kind, encoding))
            self._column_encoders.append(
                partial(_encode_each, self._encoders[-1]) if is_binary else partial(_encode_texts, kind, encoding)
            )
        self.description = backend.message(b"T", b"".join(fields))

    def write(self, out: bytearray, rows: Sequence[Row], start: int, end: int) -> int:
        """Append rows until `end`, or until `out` holds a chunk. Return the position of the next row."""
        while end - start > _FEW_ROWS and self._encoders:
            batch = rows[start : min(end, start + _BATCH_ROWS)]
            if not rows_fit(batch, _BATCH_BYTES):
                break
            out += self._encode_batch(batch)
            start += len(batch)
            if len(out) >= CHUNK_BYTES:
                return start
        encoders, length, header, count = self._encoders, INT32.pack, _ROW_HEADER.pack, len(self._encoders)
        for position in range(start, end):
            body = bytearray()
            for encode, value in zip(encoders, rows[position]):  # noqa: B905 - the keyword slows every row
                if value is None:
                    body += NULL
                else:
                    data = encode(value)
                    body += length(len(data))
                    body += data
            out += header(b"D", len(body) + 6, count)
            out += body
            if len(out) >= CHUNK_BYTES:
                return position + 1
        return end

    def _encode_batch(self, rows: Sequence[Row]) -> bytes:
        count = len(self._encoders)
        stride = 2 * count + 1
        parts = [b""] * (stride * len(rows))
        lengths = []
        for n, (encode, values) in enumerate(zip(self._column_encoders, zip(*rows, strict=True), strict=True)):
            sizes, parts[2 * n + 1 :: stride], parts[2 * n + 2 :: stride] = _encode_column(encode, values)
            lengths.append(sizes)
        totals = list(map(sum, zip(*lengths, strict=True)))
        headers = {total: _ROW_HEADER.pack(b"D", total + 4 * count + 6, count) for total in set(totals)}
        parts[::stride] = itemgetter(*totals)(headers)
        return b"".join(parts)


def _encode_column(encode: ColumnEncoder, values: Sequence[Any]) -> tuple[list[int], Sequence[bytes], list[bytes]]:
    """The sizes, length prefixes and data of at least two values."""
    present = [value for value in values if value is not None]
    data = encode(present)
    if has_nulls := len(present) < len(values):
        remaining = iter(data)
        data = [b"" if value is None else next(remaining) for value in values]
    sizes = list(map(len, data))
    try:
        prefixes = itemgetter(*sizes)(_LENGTHS)
    except IndexError:
        prefixes = list(map(INT32.pack, sizes))
    if has_nulls:
        prefixes = [NULL if value is None else prefix for value, prefix in zip(values, prefixes, strict=True)]
    return sizes, prefixes, data


def _encode_each(encode: Callable[[Any], bytes], values: Sequence[Any]) -> list[bytes]:
    return list(map(encode, values))


def _encode_texts(kind: SqlType, encoding: str, values: Sequence[Any]) -> list[bytes]:
    if kind.is_integer:
        return (b"%d " * len(values) % tuple(values)).split()
    if kind.name == "numeric":
        text = " ".join(map(str, values))
        if "E" not in text and ("-0" not in text or all(values)):  # neither an exponent nor a negative zero
            return text.encode().split()
    texts = map(str if kind.is_text else kind.format, values)
    return list(map(str.encode, texts)) if encoding == "utf-8" else [text.encode(encoding) for text in texts]


def _text_encoder(kind: SqlType, encoding: str) -> Callable[[Any], bytes]:
    if kind.is_integer:
        return b"%d".__mod__
    text = str if kind.is_text else kind.format
    return lambda value: text(value).encode(encoding)
