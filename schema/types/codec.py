"""Serializes values as msgpack with extension types.

Log entries, protocol frames and snapshots use this encoding. It covers every value that a table can hold, including
integers beyond 64 bits and strings with lone surrogates.

========= ===================== =====================================================================
extension Python class          bytes
========= ===================== =====================================================================
1         decimal.Decimal       its text in ASCII (keeps the scale)
2         datetime.date         4, unsigned: proleptic Gregorian ordinal
3         datetime.time         8, unsigned: microseconds since midnight; in a parameter, also 4, signed: seconds east
4         datetime, naive       8, signed: microseconds since 1970-01-01 00:00
5         datetime, aware       8, signed: microseconds since 1970-01-01 00:00 UTC; comes back in UTC
6         uuid.UUID             16
7         int beyond 64 bits    two's complement, big-endian
8         Interval              4, 4, 8, signed: months, days, microseconds
9         Jsonb                 its text in UTF-8
10        Array                 its elements as a msgpack array
11        EnumValue             position and label as a msgpack array
12        Inet                  PostgreSQL's binary format
13        Infinite              ``infinity``, then 1, 1, signed: the extension of the type, the sign
14        Record                field names and values as a msgpack array; only in results
15        Record                its composite type, packed, and its values as a msgpack array
16        TypedValue            the type's short name, a zero byte, PostgreSQL's binary format
17        Array                 4, signed: a lower bound other than 1; then as 10
========= ===================== =====================================================================

Multi-byte integers are big-endian. Extension numbers are never reused, because different versions share the format. A
container cannot declare more elements than the input has bytes, and `max_bytes` limits the input.
"""

import struct
import uuid
from collections.abc import Iterable, Sequence
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal, InvalidOperation
from functools import lru_cache
from typing import Any, Final

import msgpack

from exdbsql.schema.errors import DatabaseError, DataError, InternalError, ProtocolError
from exdbsql.schema.memory.packers import Packers
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.nested_types import structure_from_wire, structure_to_wire
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.values.adaptation import NATIVE_CLASSES, adapt
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.inet import ADDRESS_CLASSES, Inet
from exdbsql.schema.values.infinity import INFINITE_DATE, INFINITE_TIMESTAMP, INFINITE_TIMESTAMPTZ, Infinite
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.record import Record, Shape
from exdbsql.schema.values.special_numbers import ordered_float, special
from exdbsql.schema.values.typed_value import TypedValue

DECIMAL: Final = 1
DATE: Final = 2
TIME: Final = 3
TIMESTAMP: Final = 4
TIMESTAMPTZ: Final = 5
UUID: Final = 6
BIG_INTEGER: Final = 7
INTERVAL: Final = 8
JSONB: Final = 9
ARRAY: Final = 10
ENUM_VALUE: Final = 11
INET: Final = 12
INFINITE: Final = 13
RECORD: Final = 14
COMPOSITE: Final = 15
TYPED_VALUE: Final = 16
SHIFTED_ARRAY: Final = 17

_TEXT_TYPES: Final = frozenset(
    ("box", "circle", "cube", "line", "lseg", "macaddr", "macaddr8", "money", "path", "point", "polygon", "xml")
)
"""A client gets their text, which the driver returns anyway."""

_INFINITE_VALUES: Final[dict[int, Any]] = {
    DATE: INFINITE_DATE,
    TIMESTAMP: INFINITE_TIMESTAMP,
    TIMESTAMPTZ: INFINITE_TIMESTAMPTZ,
}
_infinite: Final = struct.Struct("8sbb")

_EPOCH: Final = datetime(1970, 1, 1)
_EPOCH_UTC: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_BIG_INTEGER_MAX_BYTES: Final = 65_536
NAN_BYTES: Final = b"\xcb\x7f\xf8\0\0\0\0\0\0"
"""NaN as msgpack writes it."""
_PACKABLE_INTEGERS: Final = range(-(2**63), 2**64)
_ONLY_TUPLES: Final = frozenset({tuple})
_ExtType: Final = msgpack.ExtType
_unpackb: Final = msgpack.unpackb
_STEP_BYTES: Final = 64 * 1024
_new_tuple: Final[Any] = tuple.__new__
_uint32: Final = struct.Struct(">I")
_int32: Final = struct.Struct(">i")
_uint64: Final = struct.Struct(">Q")
_int64: Final = struct.Struct(">q")
_interval: Final = struct.Struct(">iiq")


def pack(obj: object) -> bytes:
    """`obj` (None, numbers, text, bytes, dates, UUIDs, and lists, tuples and dicts of these) as bytes.

    Raises InternalError for any other class: the caller let something through that is no SQL value.
    """
    try:
        return _packers.pack(obj)
    except (TypeError, ValueError, OverflowError, BufferError) as problem:
        raise InternalError(f"cannot pack this value: {problem}") from problem


def pack_for_client(obj: object) -> bytes:
    """Like `pack`, but a composite value is a plain record, and a value of `_TEXT_TYPES` is text."""
    try:
        return _client_packers.pack(obj)
    except (TypeError, ValueError, OverflowError, BufferError) as problem:
        raise InternalError(f"cannot pack this value: {problem}") from problem


def unpack_tuples(data: bytes | bytearray | memoryview, *, max_bytes: int | None = None) -> Any:
    """As `unpack`, but lists and tuples come back as tuples."""
    return unpack(data, max_bytes, use_list=False)


def pack_rows(rows: Iterable[Sequence[Any]]) -> bytes:
    """Rows (tuples of stored values) as bytes."""
    return pack(rows if isinstance(rows, (list, tuple)) else list(rows))


def unpack_rows(
    data: bytes | bytearray | memoryview, *, max_bytes: int | None = None, in_steps: bool = False
) -> list[tuple[Any, ...]]:
    """The rows that `pack_rows` made `data` from, each a tuple. Raises ProtocolError as `unpack` does."""
    rows = unpack(data, max_bytes, False, in_steps)
    if type(rows) is not tuple or not _ONLY_TUPLES.issuperset(map(type, rows)):
        raise ProtocolError("malformed row data")
    return list(rows)


def first_elements(start: bytes, count: int) -> list[Any]:
    """The first elements of a packed list, from some of its bytes. Raises ProtocolError if these lack them."""
    unpacker = msgpack.Unpacker(max_buffer_size=len(start), read_size=len(start))
    try:
        unpacker.feed(start)
        unpacker.read_array_header()
        return [unpacker.unpack() for _ in range(count)]
    except (ValueError, msgpack.OutOfData) as problem:
        raise ProtocolError("cannot unpack the start of a list") from problem


def is_identical(left: tuple[Any, ...] | None, right: tuple[Any, ...] | None) -> bool:
    """Whether two rows are stored alike. Equal values can differ, as 1.0 and 1.00 do."""
    return left is right or (left == right and pack(left) == pack(right))


def unpack(
    data: bytes | bytearray | memoryview, max_bytes: int | None = None, use_list: bool = True, in_steps: bool = False
) -> Any:
    """The value that `pack` made `data` from. Lists and tuples come back as lists, or without `use_list` as tuples.

    Raises ProtocolError where `data` is no such value, has trailing bytes, or is longer than `max_bytes`.
    With `in_steps`, a statement can be cancelled meanwhile, for example because it takes too much memory.
    """
    if max_bytes is not None and len(data) > max_bytes:
        raise ProtocolError(f"a message of {len(data)} bytes is longer than the {max_bytes} allowed")
    try:
        found = (_unpack_in_steps if in_steps and len(data) > _STEP_BYTES else _unpackb)(
            data,
            ext_hook=restore,
            use_list=use_list,
            strict_map_key=False,
            unicode_errors="surrogatepass",
        )
        plain: Any = bytes(data) if type(data) is memoryview else data
        return _with_ordered_floats(found) if plain.find(NAN_BYTES) >= 0 else found  # `in` is slower
    except ProtocolError:
        raise
    except (ValueError, TypeError, OverflowError, RecursionError, struct.error, InvalidOperation, DataError) as problem:
        # msgpack raises its own errors as subclasses of ValueError; an unhashable key of a map is a TypeError.
        raise ProtocolError(f"cannot unpack {len(data)} bytes: {problem or type(problem).__name__}") from problem


def _unpack_in_steps(data: bytes | bytearray | memoryview, **options: Any) -> Any:
    """Like `msgpack.unpackb`, with yield points. The objects can take fifty times the memory of their bytes."""
    unpacker = msgpack.Unpacker(max_buffer_size=len(data), read_size=_STEP_BYTES, **options)
    for start in range(0, len(data), _STEP_BYTES):
        give_way()
        unpacker.feed(data[start : start + _STEP_BYTES])
        for found in unpacker:
            if unpacker.tell() < len(data):
                raise ValueError("extra data")
            return found
    raise ValueError("incomplete input")


def _with_ordered_floats(value: Any) -> Any:
    """`value` with the NaNs in it made those that have an order; msgpack has no hook for floats."""
    if isinstance(value, float):
        return ordered_float(value)
    if isinstance(value, (list, tuple)):
        return type(value)(_with_ordered_floats(v) for v in value)
    if isinstance(value, dict):
        return {key: _with_ordered_floats(v) for key, v in value.items()}
    return value


def _extension(kind: int, data: bytes) -> Any:
    """An ExtType, without the slow argument checks of its constructor."""
    return _new_tuple(msgpack.ExtType, (kind, data))


def _array_extension(elements: bytes, lower: int) -> Any:
    return _new_tuple(_ExtType, (ARRAY, elements) if lower == 1 else (SHIFTED_ARRAY, _int32.pack(lower) + elements))


def _extend(value: object) -> Any:
    """What msgpack calls for a value that it does not know."""
    if isinstance(value, Decimal):
        return _new_tuple(_ExtType, (DECIMAL, str(value).encode()))
    if type(value) is datetime and value.tzinfo is UTC:
        return _new_tuple(_ExtType, (TIMESTAMPTZ, _int64.pack((value - _EPOCH_UTC) // _MICROSECOND)))
    if type(value) is datetime and value.tzinfo is None:
        return _new_tuple(_ExtType, (TIMESTAMP, _int64.pack((value - _EPOCH) // _MICROSECOND)))
    if type(value) is uuid.UUID:
        return _new_tuple(_ExtType, (UUID, value.int.to_bytes(16)))
    if type(value) is Jsonb:
        return _new_tuple(_ExtType, (JSONB, str(value).encode()))
    return _extend_other(value)


def _extend_other(value: object) -> Any:
    if isinstance(value, TypedValue):
        definition = TYPES.by_name[value.type_name]
        assert definition.binary is not None
        return _extension(TYPED_VALUE, definition.short_name.encode() + b"\0" + definition.binary.encode(value))
    if type(value) not in NATIVE_CLASSES and (adapted := adapt(value)) is not value:
        is_packable = adapted is None or isinstance(adapted, (float, str, bytes, list, tuple, dict))
        if is_packable or (isinstance(adapted, int) and adapted in _PACKABLE_INTEGERS):
            return adapted
        return _extend(adapted)
    if isinstance(value, Infinite):
        kind = TIMESTAMPTZ if getattr(value, "tzinfo", None) else TIMESTAMP if hasattr(value, "hour") else DATE
        return _extension(INFINITE, _infinite.pack(b"infinity", kind, value.sign))
    if isinstance(value, datetime):
        if value.tzinfo is None:
            return _extension(TIMESTAMP, _int64.pack((value - _EPOCH) // _MICROSECOND))
        return _extension(TIMESTAMPTZ, _int64.pack((value - _EPOCH_UTC) // _MICROSECOND))
    if isinstance(value, date):
        return _extension(DATE, _uint32.pack(value.toordinal()))
    if isinstance(value, time) and ((offset := value.utcoffset()) is not None or value.tzinfo is None):
        seconds = (value.hour * 60 + value.minute) * 60 + value.second
        zone = b"" if offset is None else _int32.pack(int(offset.total_seconds()))
        return _extension(TIME, _uint64.pack(seconds * 1_000_000 + value.microsecond) + zone)
    if isinstance(value, uuid.UUID):
        return _extension(UUID, value.bytes)
    if isinstance(value, timedelta):  # a parameter on its way to the server: it means an interval there
        value = Interval.from_timedelta(value)
    if isinstance(value, Interval):
        return _extension(INTERVAL, _interval.pack(value.months, value.days, value.microseconds))
    if isinstance(value, Jsonb):
        return _extension(JSONB, str(value).encode())
    if isinstance(value, Array):
        return _array_extension(pack(value.elements), value.lower)
    if isinstance(value, EnumValue):
        return _extension(ENUM_VALUE, pack([value.position, value.label]))
    if isinstance(value, ADDRESS_CLASSES):
        value = Inet.of(value)
    if isinstance(value, Inet):
        return _extension(INET, value.to_bytes())
    if isinstance(value, Record):
        if value.shape.composite is not None:
            return _extension(COMPOSITE, pack([_packed_type(value.shape.composite), value.values]))
        return _extension(RECORD, pack([value.names, value.values]))
    if isinstance(value, int):
        size = value.bit_length() // 8 + 1
        if size > _BIG_INTEGER_MAX_BYTES:
            raise InternalError(f"cannot pack an integer of {size} bytes")
        return _extension(BIG_INTEGER, value.to_bytes(size, "big", signed=True))
    raise InternalError(f"cannot pack a value of the Python class {type(value).__name__}")


def _extend_for_client(value: object) -> Any:
    if isinstance(value, Decimal):
        return _new_tuple(msgpack.ExtType, (DECIMAL, str(value).encode()))
    if type(value) is Array:
        return _array_extension(pack_for_client(value.elements), value.lower)
    if type(value) is Record:
        return _extension(RECORD, pack_for_client([value.names, value.values]))
    if isinstance(value, TypedValue) and value.type_name in _TEXT_TYPES:
        return str(value)
    return _extend(value)


@lru_cache(256)
def _packed_type(composite: Composite) -> bytes:
    return pack(structure_to_wire(composite))


@lru_cache(256)
def _unpacked_shape(data: bytes) -> Shape:
    try:
        found = structure_from_wire(unpack(data))
    except DatabaseError as problem:
        raise ProtocolError(f"malformed composite type: {problem}") from problem
    if not isinstance(found, Composite):
        raise ProtocolError("malformed composite type")
    return found.shape


def _restore_composite(data: bytes) -> Record:
    packed_type, values = unpack(data, None, use_list=False)
    shape = _unpacked_shape(packed_type)
    if type(values) is not tuple or len(values) != len(shape.names):
        raise ProtocolError("malformed composite value")
    return Record(values, shape)


def _restore_typed_value(data: bytes) -> TypedValue:
    name, _, binary = data.partition(b"\0")
    definition = TYPES.by_short_name.get(name.decode())
    try:
        value = definition and definition.binary and definition.binary.decode(binary)
    except (DatabaseError, IndexError) as problem:
        raise ProtocolError(f"malformed value of type {name.decode()}: {problem}") from problem
    if not isinstance(value, TypedValue):
        raise ProtocolError(f"unknown type {name[:64]!r}")
    return value


def _restore_infinite(data: bytes) -> Any:
    _, kind, sign = _infinite.unpack(data)
    if kind not in _INFINITE_VALUES or sign not in (1, -1):
        raise ProtocolError("malformed infinite date")
    return _INFINITE_VALUES[kind][sign]


def _restore_decimal(data: bytes) -> Decimal:
    value = Decimal(data.decode("ascii"))
    return value if value.is_finite() else special(value)


def _restore_time(data: bytes) -> time:
    if len(data) == _uint64.size + _int32.size:
        zone = timezone(timedelta(seconds=_int32.unpack_from(data, _uint64.size)[0]))
        return _restore_time(data[: _uint64.size]).replace(tzinfo=zone)
    (microseconds,) = _uint64.unpack(data)
    seconds, microsecond = divmod(microseconds, 1_000_000)
    minutes, second = divmod(seconds, 60)
    hour, minute = divmod(minutes, 60)
    return time(hour, minute, second, microsecond)


def _restore_big_integer(data: bytes) -> int:
    if len(data) > _BIG_INTEGER_MAX_BYTES:
        raise ProtocolError(f"an integer of {len(data)} bytes is longer than the {_BIG_INTEGER_MAX_BYTES} allowed")
    return int.from_bytes(data, "big", signed=True)


def _restore_array(data: bytes, lower: int = 1) -> Array:
    elements = unpack(data, None, False, True)
    if type(elements) is not tuple or any(isinstance(element, (tuple, dict)) for element in elements):
        raise ProtocolError("malformed array data")
    return Array.of_elements(elements, lower)


def _restore_record(data: bytes) -> Record:
    names, values = unpack(data, None, use_list=False)
    if type(names) is not tuple or type(values) is not tuple or len(names) != len(values):
        raise ProtocolError("malformed record")
    return Record(values, Shape(tuple((str(name), None) for name in names)))


def _restore_enum_value(data: bytes) -> EnumValue:
    position, label = unpack(data, None, use_list=False)
    if type(position) is not int or type(label) is not str:
        raise ProtocolError("malformed enum value")
    return EnumValue(label, position)


_cached_enum_value: Final = lru_cache(256)(_restore_enum_value)
_CACHED_ENUM_BYTES: Final = 80


_packers: Final = Packers(default=_extend, unicode_errors="surrogatepass")
_client_packers: Final = Packers(default=_extend_for_client, unicode_errors="surrogatepass")

_RESTORERS: Final = {
    DECIMAL: _restore_decimal,
    TIMESTAMPTZ: lambda data: _EPOCH_UTC + _MICROSECOND * _int64.unpack(data)[0],
    UUID: lambda data: uuid.UUID(bytes=data),
    JSONB: lambda data: Jsonb.parse(data.decode()),
    DATE: lambda data: date.fromordinal(_uint32.unpack(data)[0]),
    TIME: _restore_time,
    TIMESTAMP: lambda data: _EPOCH + _MICROSECOND * _int64.unpack(data)[0],
    BIG_INTEGER: _restore_big_integer,
    INTERVAL: lambda data: Interval(*_interval.unpack(data)),
    ARRAY: _restore_array,
    SHIFTED_ARRAY: lambda data: _restore_array(data[_int32.size :], *_int32.unpack_from(data)),
    INET: Inet.from_bytes,
    RECORD: _restore_record,
    COMPOSITE: _restore_composite,
    INFINITE: _restore_infinite,
    ENUM_VALUE: lambda data: _restore_enum_value(data) if len(data) > _CACHED_ENUM_BYTES else _cached_enum_value(data),
    TYPED_VALUE: _restore_typed_value,
}


def restore(kind: int, data: bytes) -> Any:
    """Decode the value of an extension type."""
    restorer = _RESTORERS.get(kind)
    if restorer is None:
        raise ProtocolError(f"unknown extension type {kind}")
    return restorer(data)
