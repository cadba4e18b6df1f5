"""Encodes results as RowDescription and DataRow messages."""

from collections.abc import Callable, Mapping, Sequence
from struct import Struct
from typing import Any, Final

from exdbsql.common.binary_values import INT16, INT32, NULL, binary_codec
from exdbsql.common.result import ColumnInfo, Row
from exdbsql.engine.query.catalog.catalog_types import CatalogType
from exdbsql.engine.query.catalog.oids import type_modifier, type_oid
from exdbsql.pgwire import backend
from exdbsql.pgwire.frontend import binary_flags
from exdbsql.schema.types.sql_types import SqlType, array_of

CHUNK_BYTES: Final = 256 * 1024
"""The output that is produced before the client has to read."""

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
        types: the user-defined types.

    Attributes:
        description: the RowDescription message.
    """

    def __init__(
        self, columns: Sequence[ColumnInfo], formats: bytes, encoding: str, types: Mapping[str, SqlType]
    ) -> None:
        self._encoders: list[Callable[[Any], bytes]] = []
        fields = [INT16.pack(len(columns))]
        for column, is_binary in zip(columns, binary_flags(formats, len(columns), "columns"), strict=True):
            kind = column.sql_type or _type_of(column, types)
            oid = kind.oid if isinstance(kind, CatalogType) else type_oid(kind)
            fields.append(backend.string(column.name, encoding))
            fields.append(_FIELD.pack(0, 0, oid, _WIDTHS.get(oid, -1), type_modifier(kind), is_binary))
            self._encoders.append(binary_codec(kind, encoding).encode if is_binary else _text_encoder(kind, encoding))
        self.description = backend.message(b"T", b"".join(fields))

    def write(self, out: bytearray, rows: Sequence[Row], start: int, end: int) -> int:
        """Append rows until `end`, or until `out` holds a chunk. Return the position of the next row."""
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


def _type_of(column: ColumnInfo, types: Mapping[str, SqlType]) -> SqlType:
    name = column.type_name
    if name in types:
        return types[name]
    if name.endswith("[]"):
        return array_of(_type_of(ColumnInfo("", name[:-2]), types))
    if name.startswith("interval "):
        return SqlType("interval", precision=column.precision, fields=name.removeprefix("interval "))
    return SqlType(name, column.size, column.precision, column.scale)


def _text_encoder(kind: SqlType, encoding: str) -> Callable[[Any], bytes]:
    if kind.is_integer:
        return b"%d".__mod__
    text = str if kind.is_text else kind.format
    return lambda value: text(value).encode(encoding)
