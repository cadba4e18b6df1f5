"""PostgreSQL's binary format of values, which its protocol and COPY (FORMAT binary) share."""

import math
import struct
from collections.abc import Callable
from datetime import datetime, time, timedelta
from functools import lru_cache, partial
from struct import Struct
from typing import Any, Final, NamedTuple
from uuid import UUID

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.model.entries.oids import FIRST_USER_OID, Oids
from exdbsql.schema.types.binary_numbers import NUMBER_FORMS
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values import object_names
from exdbsql.schema.values.array import MAX_DIMENSIONS, Array
from exdbsql.schema.values.interval import MICROSECONDS_PER_DAY, Interval
from exdbsql.schema.values.record import Record

INT16: Final = Struct("!h")
INT32: Final = Struct("!i")
NULL: Final = INT32.pack(-1)
INVALID_BINARY: Final = "22P03"

_OID: Final = Struct("!I")
_INT64: Final = Struct("!q")
_INTERVAL: Final = Struct("!qii")
_ARRAY: Final = Struct("!iiI")
_DIMENSION: Final = Struct("!ii")
_EPOCH: Final = datetime(2000, 1, 1)
_MICROSECOND: Final = timedelta(microseconds=1)
_TEXT_OIDS: Final = frozenset({18, 19, 25, 1042, 1043})
_FIXED_WIDTH: Final = {
    "boolean": Struct("!?"),
    "smallint": INT16,
    "real": Struct("!f"),
    "double precision": Struct("!d"),
}


class Codec(NamedTuple):
    """Converts the values of one type, except NULL."""

    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]


def decode_text(data: bytes, encoding: str) -> str:
    """Decode a client's text. Raises DataError 22021."""
    try:
        if 0 not in data:
            return data.decode(encoding)
        byte = 0
    except UnicodeDecodeError as error:
        byte = data[error.start]
    name = encoding.upper().replace("UTF-8", "UTF8")
    raise DataError(f'invalid byte sequence for encoding "{name}": 0x{byte:02x}', sqlstate="22021")


def type_oid(kind: SqlType) -> int:
    """The OID of a type for the current session."""
    source = object_names.current.get() if (kind.element or kind).definition is None else None
    return Oids({}).type(kind) if source is None else source().type_oid(kind)


def binary_codec(kind: SqlType, encoding: str = "utf-8") -> Codec:
    """The codec of a type. Its `decode` returns a stored value, or raises DataError."""
    encode, read = _codec(kind, encoding)
    coerce = kind.coerce

    def decode(data: bytes) -> Any:
        try:
            return coerce(read(data))
        except OverflowError:
            raise DataError(f"{kind.name} out of range", sqlstate=states.DATETIME_FIELD_OVERFLOW) from None
        except struct.error, ValueError:
            raise DataError(f"incorrect binary data format for type {kind.name}", sqlstate=INVALID_BINARY) from None

    return Codec(encode, decode)


def _codec(kind: SqlType, encoding: str) -> Codec:
    if kind.element is not None:
        element, oid = binary_codec(kind.element, encoding), type_oid(kind.element)
        return Codec(partial(_encode_array, element, oid), partial(_decode_array, element, oid))
    if kind.is_enum or kind.name == "json" or (kind.definition and kind.definition.layout[0] == "S"):
        return Codec(lambda value: str(value).encode(encoding), partial(decode_text, encoding=encoding))
    if isinstance(kind, Composite):
        fields = [(type_oid(one.declared), binary_codec(one.type, encoding)) for one in kind.members]
        return Codec(partial(_encode_composite, fields), partial(_decode_composite, fields))
    if kind.is_record:
        return Codec(partial(_encode_record, encoding), lambda data: kind.parse(""))
    if (form := (kind.definition and kind.definition.binary) or NUMBER_FORMS.get(kind.name)) is not None:
        if form.has_text:
            return Codec(partial(form.encode, encoding=encoding), partial(form.decode, encoding=encoding))
        return Codec(form.encode, form.decode)
    if (layout := _FIXED_WIDTH.get(kind.name)) is not None:
        return Codec(layout.pack, lambda data: layout.unpack(data)[0])
    match kind.name:
        case "bytea":
            return Codec(bytes, bytes)
        case "uuid":
            return Codec(lambda value: value.bytes, lambda data: UUID(bytes=data))
        case "jsonb":
            return Codec(lambda value: b"\1" + str(value).encode(encoding), partial(_decode_jsonb, encoding))
        case "time without time zone":
            return Codec(_encode_time, _decode_time)
        case "interval":
            return Codec(
                lambda value: _INTERVAL.pack(value.microseconds, value.days, value.months),
                lambda data: Interval(*reversed(_INTERVAL.unpack(data))),
            )
    raise ProgrammingError(f"type {kind.name} has no binary format", sqlstate=states.UNDEFINED_FUNCTION)


def _encode_time(value: time) -> bytes:
    return _INT64.pack((datetime.combine(_EPOCH, value) - _EPOCH) // _MICROSECOND)


def _decode_time(data: bytes) -> time:
    (count,) = _INT64.unpack(data)
    if not 0 <= count < MICROSECONDS_PER_DAY:
        raise OverflowError
    return (_EPOCH + timedelta(microseconds=count)).time()


def _decode_jsonb(encoding: str, data: bytes) -> str:
    if data[:1] != b"\1":
        raise ValueError("unknown version")
    return decode_text(data[1:], encoding)


def _encode_array(element: Codec, oid: int, array: Array) -> bytes:
    dimensions, values = array.subscripts, list(array.flat())
    parts = [_ARRAY.pack(len(dimensions), any(value is None for value in values), oid)]
    parts += [_DIMENSION.pack(len(span), span.start) for span in dimensions]
    parts += [NULL if value is None else INT32.pack(len(data := element.encode(value))) + data for value in values]
    return b"".join(parts)


def _encode_record(encoding: str, record: Record) -> bytes:
    parts = [INT32.pack(len(record))]
    for value, (_, kind) in zip(record.values, record.attributes, strict=True):
        oid, encode = _field_encoder(kind, type_oid(kind), encoding)
        parts += [oid, NULL if value is None else INT32.pack(len(data := encode(value))) + data]
    return b"".join(parts)


def _encode_composite(fields: list[tuple[int, Codec]], record: Record) -> bytes:
    parts = [INT32.pack(len(fields))]
    for value, (oid, codec) in zip(record.values, fields, strict=True):
        parts += [_OID.pack(oid), NULL if value is None else INT32.pack(len(data := codec.encode(value))) + data]
    return b"".join(parts)


def _decode_composite(fields: list[tuple[int, Codec]], data: bytes) -> list[Any]:
    """As in PostgreSQL, only the OIDs of built-in types must match."""
    (count,), at, values = INT32.unpack_from(data), 4, []
    if count != len(fields):
        message = f"wrong number of columns: {count}, expected {len(fields)}"
        raise ProgrammingError(message, sqlstate=states.DATATYPE_MISMATCH)
    for number, (oid, codec) in enumerate(fields, 1):
        (sent,) = _OID.unpack_from(data, at)
        if sent != oid and max(sent, oid) < FIRST_USER_OID:
            message = f"binary data has type {sent} instead of expected {oid} in record column {number}"
            raise ProgrammingError(message, sqlstate=states.DATATYPE_MISMATCH)
        (field,), at = read_fields(data, at + 4, 1)
        values.append(None if field is None else codec.decode(field))
    if at != len(data):
        raise ValueError("invalid record size")
    return values


@lru_cache(256)
def _field_encoder(kind: SqlType, oid: int, encoding: str) -> tuple[bytes, Callable[[Any], bytes]]:
    return struct.pack("!I", oid), _codec(kind, encoding).encode


def _decode_array(element: Codec, oid: int, data: bytes) -> Array:
    count, _, sent = _ARRAY.unpack_from(data)
    if not 0 <= count <= MAX_DIMENSIONS or not (sent == oid or {sent, oid} <= _TEXT_OIDS):
        raise ValueError("invalid array header")
    header = struct.unpack_from(f"!{2 * count}i", data, _ARRAY.size)
    lengths, bounds = header[::2], header[1::2]
    fields, end = read_fields(data, _ARRAY.size + _DIMENSION.size * count, math.prod(lengths) if lengths else 0)
    if end != len(data) or min(lengths, default=0) < 0:
        raise ValueError("invalid array size")
    values = tuple(None if field is None else element.decode(field) for field in fields)
    for length in reversed(lengths[1:] if values else ()):
        values = tuple(Array.of_elements(values[at : at + length]) for at in range(0, len(values), length))
    array = Array.of_elements(values)
    if bounds.count(1) == count or not values:
        return array
    return array.with_bounds(*bounds)


def read_fields(data: bytes, at: int, count: int) -> tuple[list[bytes | None], int]:
    """Read values that have a length prefix, and return them with their end, which may lie beyond the data.

    Raises:
        struct.error: a length is missing.
        ValueError: a length is invalid.
    """
    fields: list[bytes | None] = []
    for _ in range(count):
        (length,) = INT32.unpack_from(data, at)
        at += 4
        if length >= 0:
            fields.append(data[at : at + length])
            at += length
        elif length == -1:
            fields.append(None)
        else:
            raise ValueError("invalid field size")
    return fields, at
