"""Encodes results as RowDescription and DataRow messages."""

from collections.abc import Callable, Sequence
from struct import Struct
from typing import Any, Final

from exdbsql.common.binary_values import INT16, INT32, NULL, binary_codec
from exdbsql.common.result import ColumnInfo, Row
from exdbsql.engine.query.catalog.oids import type_modifier, type_oid
from exdbsql.pgwire import backend
from exdbsql.pgwire.frontend import binary_flags
from exdbsql.pgwire.row_batches import batch_encoder
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import rows_fit

CHUNK_BYTES: Final = 256 * 1024
"""The output that is produced before the client has to read."""

_COPIES: Final = 3
"""A row is in memory so many times on its way to the socket."""

_FEW_ROWS: Final = 12
_BATCH_ROWS: Final = 1000
_BATCH_BYTES: Final = 4 * CHUNK_BYTES
_FIELD: Final = Struct("!IhIhih")
_ROW_HEADER: Final = Struct("!cih")


class RowFormat:
    """The encoding of a result's columns.

    Args:
        formats: the packed format codes of Bind.
        check_room: raises an error if the node cannot spare so many bytes.

    Attributes:
        description: the RowDescription message.
    """

    def __init__(
        self, columns: Sequence[ColumnInfo], formats: bytes, encoding: str, check_room: Callable[[int], None]
    ) -> None:
        self._check_room = check_room
        self._encoders: list[Callable[[Any], bytes]] = []
        self._text_types: list[SqlType | None] = []
        fields = [INT16.pack(len(columns))]
        for column, is_binary in zip(columns, binary_flags(formats, len(columns), "columns"), strict=True):
            kind = column.sql_type or SqlType(column.type_name)
            oid = kind.oid if isinstance(kind, CatalogType) else type_oid(kind)
            fields.append(backend.string(column.name, encoding))
            fields.append(_FIELD.pack(*(column.origin or (0, 0)), oid, _width(kind), type_modifier(kind), is_binary))
            self._encoders.append(binary_codec(kind, encoding).encode if is_binary else _text_encoder(kind, encoding))
            self._text_types.append(None if is_binary else kind)
        self.description = backend.message(b"T", b"".join(fields))

    def write(self, out: bytearray, rows: Sequence[Row], start: int, end: int) -> int:
        """Append rows until `end`, or until `out` holds a chunk. Return the position of the next row."""
        while end - start > _FEW_ROWS and self._encoders:
            batch = rows[start : min(end, start + _BATCH_ROWS)]
            if not rows_fit(batch, _BATCH_BYTES):
                break
            out += batch_encoder(self._text_types, self._encoders)(batch)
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
                    if (size := len(data)) > CHUNK_BYTES:
                        self._check_room(_COPIES * (len(body) + size))
                    body += length(size)
                    body += data
            out += header(b"D", len(body) + 6, count)
            out += body
            if len(out) >= CHUNK_BYTES:
                return position + 1
        return end


def _width(kind: SqlType) -> int:
    """``pg_type.typlen``."""
    definition = TYPES.by_oid(kind.oid) if isinstance(kind, CatalogType) else kind.definition
    return -1 if definition is None or kind.is_array else definition.length


def _text_encoder(kind: SqlType, encoding: str) -> Callable[[Any], bytes]:
    if kind.is_integer:
        return b"%d".__mod__
    text = str if kind.is_text else kind.format
    return lambda value: text(value).encode(encoding)
