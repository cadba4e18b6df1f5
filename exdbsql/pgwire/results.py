"""Encodes results as RowDescription and DataRow messages.

`_row_writer` generates the function that encodes rows as DataRow messages. The function builds a string in which each
character stands for one byte, so ASCII values need no encoding call. Its source depends only on the category of each
column.
"""

from collections.abc import Callable, Sequence
from functools import partial
from struct import Struct
from typing import Any, Final
from uuid import UUID

from exdbsql.common.binary_rows import encode_rows, field_encoder
from exdbsql.common.binary_values import INT16, INT32, NULL, binary_codec, type_oid
from exdbsql.common.result import ColumnInfo, Row
from exdbsql.engine.mvcc.base.generated_code import define
from exdbsql.engine.query.catalog.oids import type_modifier
from exdbsql.pgwire import backend
from exdbsql.pgwire.frontend import binary_flags
from exdbsql.schema.memory.caches import text_cache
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

Writer = Callable[[bytearray, Sequence[Row], int, int, int], int]

MANY_ROWS: Final = 128
_BYTES: Final = "latin-1"
_GENERAL: Final = "{v} = {encode}({v}).decode(BYTES)"
_INTEGER: Final = "{v} = repr({v})"
_TEXT: Final = "if type({v}) is not str or not {v}.isascii(): " + _GENERAL
_NUMERIC: Final = "{v} = text if {v} and EXPONENT not in (text := str({v})) else {encode}({v}).decode(BYTES)"
_ASCII: Final = "{v} = {format}({v})"
_ASCII_TYPES: Final = frozenset(
    {"boolean", "double precision", "date", "timestamp without time zone", "timestamp with time zone"}
)
_UUID: Final = "{v} = uuid_text({v})"
_SHORT: Final = 1024


def _uuid_text(value: UUID) -> str:
    text = value.int.to_bytes(16).hex()
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


_NAMES: Final = {
    "uuid_text": _uuid_text,
    "BYTES": _BYTES,
    "EMPTY": "",
    "EXPONENT": "E",
    "TAG": "D",
    "NULL": NULL.decode(_BYTES),
    "PREFIXES": [INT32.pack(length).decode(_BYTES) for length in range(_SHORT)],
    "pack": INT32.pack,
}


def _row_writer(
    text_types: Sequence[SqlType | None],
    encoders: Sequence[Callable[[Any], bytes]],
    check_size: Callable[[int], None],
    write_batches: Writer,
) -> Writer:
    """The `RowFormat.write` for rows of one or more columns.

    Args:
        text_types: the type of each column, or None for a column in binary format.
        check_size: is called with the bytes that a row has so far, after each long value.
        write_batches: writes what it can of `MANY_ROWS` or more.
    """
    formats = [kind and kind.format for kind in text_types]
    return _generate(tuple(map(_conversion, text_types)))(check_size, write_batches, *encoders, *formats)


def _conversion(kind: SqlType | None) -> str:
    if kind is None:
        return _GENERAL
    if kind.is_integer:
        return _INTEGER
    if kind.is_text:
        return _TEXT
    if kind.name in _ASCII_TYPES:
        return _ASCII
    return {"numeric": _NUMERIC, "uuid": _UUID}.get(kind.name, _GENERAL)


@text_cache(256)
def _generate(conversions: tuple[str, ...]) -> Callable[..., Writer]:
    numbers = range(len(conversions))

    def each(pattern: str) -> str:
        return "".join(pattern.format(n) + ", " for n in numbers)

    lines = [
        f"def make(check_size, write_batches, {each('encode{}')}{each('format{}')}):",
        " def write(out, rows, start, end, limit_bytes):",
        f"  if end - start >= {MANY_ROWS}: start = write_batches(out, rows, start, end, limit_bytes)",
        "  parts = []; room = limit_bytes - len(out)",
        "  for at in range(start, end):",
        f"   {each('v{}')} = rows[at]; total = {4 * len(numbers) + 6}",
    ]
    for n, conversion in enumerate(conversions):
        lines += [
            f"   if v{n} is None: p{n} = NULL; v{n} = EMPTY",
            "   else:",
            "    " + conversion.format(v=f"v{n}", encode=f"encode{n}", format=f"format{n}"),
            f"    size = len(v{n}); total += size",
            f"    if size < {_SHORT}: p{n} = PREFIXES[size]",
            f"    else: check_size(total); p{n} = pack(size).decode(BYTES)",
        ]
    lines += [
        f"   size = PREFIXES[total] if total < {_SHORT} else pack(total).decode(BYTES)",
        f"   parts += (TAG, size, COUNT, {each('p{0}, v{0}')})",
        "   room -= total",
        "   if room <= 0: end = at + 1; break",
        "  out += EMPTY.join(parts).encode(BYTES)",
        "  return end",
        " return write",
    ]
    return define("make", lines, {**_NAMES, "COUNT": INT16.pack(len(numbers)).decode(_BYTES)})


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
                _row_writer(self._text_types, self._encoders, self._check_size, self._write_batches)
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
