"""Encodes results as RowDescription and DataRow messages."""

from collections.abc import Callable, Sequence
from functools import partial
from struct import Struct
from typing import Any, Final

from exdbsql.common.binary_rows import encode_rows, field_encoder
from exdbsql.common.binary_values import INT16, INT32, NULL, binary_codec, type_oid
from exdbsql.common.result import ColumnInfo, Row
from exdbsql.engine.query.catalog.oids import type_modifier
from exdbsql.pgwire import backend
from exdbsql.pgwire.frontend import binary_flags
from exdbsql.pgwire.row_batches import MANY_ROWS, Writer, row_writer
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import rows_fit
from exdbsql.schema.values import object_names
from exdbsql.schema.values.date_style import DEFAULT, DateStyle

CHUNK_BYTES: Final = 256 * 1024
"""The output that is produced before the client has to read."""

_COPIES: Final = 3
"""A row is in memory so many times on its way to the socket."""

_INTERPRETED_ROWS: Final = 50
"""A format generates its encoder after so many rows. Most statements are too rare or too small to repay that."""

_BATCH_ROWS: Final = 400
_MAX_GENERATED_COLUMNS: Final = 200
_FIELD: Final = Struct("!IhIhih")
_ROW_HEADER: Final = Struct("!cih")


class RowFormat:
    """The encoding of a result's columns.

    Args:
        formats: the packed format codes of Bind.
        check_room: raises an error if the node cannot spare so many bytes.

    Attributes:
        description: the RowDescription message.
        write: ``write(out, rows, start, end, limit_bytes)`` appends rows until `end`, or until `out` has reached the
            limit. It returns the position of the next row.
    """

    def __init__(
        self,
        columns: Sequence[ColumnInfo],
        formats: bytes,
        encoding: str,
        style: DateStyle,
        check_room: Callable[[int], None],
    ) -> None:
        self._style, self._check_room, self._encoding = style, check_room, encoding
        self._kinds: list[SqlType] = []
        self._encoders: list[Callable[[Any], bytes]] = []
        self._text_types: list[SqlType | None] = []
        self._names: object_names.ResolverSource = None
        fields = [INT16.pack(len(columns))]
        for column, is_binary in zip(columns, binary_flags(formats, len(columns), "columns"), strict=True):
            kind = column.sql_type or SqlType(column.type_name)
            oid = type_oid(kind)
            fields.append(backend.string(column.name, encoding))
            fields.append(_FIELD.pack(*(column.origin or (0, 0)), oid, _width(kind), type_modifier(kind), is_binary))
            self._encoders.append(binary_codec(kind, encoding).encode if is_binary else _text_encoder(kind, encoding))
            if is_binary and (kind.is_oid_alias or kind.is_record or kind.is_array):
                self._names = object_names.current.get()
            self._kinds.append(kind)
            self._text_types.append(None if is_binary else kind)
        self.description = backend.message(b"T", b"".join(fields))
        self.write: Writer = self._in_style(self._interpret)
        self._written = 0

    def _in_style(self, write: Writer) -> Writer:
        if self._names is not None:
            write = partial(object_names.with_names, self._names, write)
        return write if self._style is DEFAULT else partial(self._style.run, write)

    def _check_size(self, size: int) -> None:
        if size > CHUNK_BYTES:
            self._check_room(_COPIES * size)

    def _write_batches(self, out: bytearray, rows: Sequence[Row], start: int, end: int, limit_bytes: int) -> int:
        """Like `write`, column by column. It stops before wide rows and before the last few."""
        pairs = zip(self._kinds, self._text_types, strict=True)
        encoders = [field_encoder(kind, self._encoding, is_binary=text is None) for kind, text in pairs]
        while end - start >= MANY_ROWS and len(out) < limit_bytes:
            batch = rows[start : min(end, start + _BATCH_ROWS)]
            if not rows_fit(batch, CHUNK_BYTES):
                break
            out += backend.messages(b"D", encode_rows(encoders, batch))
            start += len(batch)
        return start

    def _interpret(self, out: bytearray, rows: Sequence[Row], start: int, end: int, limit_bytes: int) -> int:
        self._written += end - start
        if self._written > _INTERPRETED_ROWS and 0 < len(self._encoders) <= _MAX_GENERATED_COLUMNS:
            self.write = self._in_style(
                row_writer(self._text_types, self._encoders, self._check_size, self._write_batches)
            )
            return self.write(out, rows, start, end, limit_bytes)
        encoders, length, header, count = self._encoders, INT32.pack, _ROW_HEADER.pack, len(self._encoders)
        for position in range(start, end):
            body = bytearray()
            for encode, value in zip(encoders, rows[position]):  # noqa: B905 - the keyword slows every row
                if value is None:
                    body += NULL
                else:
                    data = encode(value)
                    if (size := len(data)) > CHUNK_BYTES:
                        self._check_size(len(body) + size)
                    body += length(size)
                    body += data
            out += header(b"D", len(body) + 6, count)
            out += body
            if len(out) >= limit_bytes:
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
