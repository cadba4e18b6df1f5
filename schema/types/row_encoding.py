"""Encodes the rows of tables on disk, exactly: a number keeps its scale, and a zero its sign.

A row is a msgpack array. Each column has a *form*, which says how the usual values of its type are stored:

========================= ========================================================================
form                      stored value
========================= ========================================================================
plain                     the integer, boolean, string or bytes
float                     the number
numeric                   its text
date                      days since 1970
timestamp, timestamptz    microseconds since 1970
uuid                      16 bytes
jsonb                     bytes: the document in msgpack
[enum, labels]            the position
[array, form]             bytes: an array of the stored elements, if the lower bound is 1
[composite, type, forms]  bytes: the row of the fields
any                       an integer
========================= ========================================================================

NULL is nil. Every other value, such as NaN or an interval, is *escaped*: it is an array of one element, which has the
bytes of :mod:`.codec`. Nested values are bytes, so that a reader skips them cheaply. The meaning of a form must not
change. The forms alone decode a row, whatever has happened to its types since.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from functools import partial
from itertools import repeat
from types import NoneType
from typing import Any, Final, NamedTuple
from uuid import UUID

from msgpack import unpackb

from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types.codec import pack, restore, unpack_tuples
from exdbsql.schema.types.column_decoding import EPOCH, EPOCH_UTC, timestamps_of
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.nested_types import structure_from_wire, structure_to_wire
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.record import Record
from exdbsql.schema.values.special_numbers import ordered_float

Row = tuple[Any, ...]
ColumnDecoder = Callable[[Sequence[Any]], Iterable[Any]]
"""Converts the stored values of one column."""

_PLAIN: Final = "plain"
_UNUSUAL: Final = frozenset({NoneType, tuple})
_MICROSECOND: Final = timedelta.resolution
_EPOCH_DAY: Final = EPOCH.toordinal()
_FEWEST_BY_COLUMN: Final = 4
"""Fewer rows are decoded faster one by one."""


class RowCodec:
    """Converts the rows of one layout to bytes and back. It is immutable, so threads can share it.

    Args:
        types: the type of each column, or None for a column of any SQL values or tuples of them.
    """

    __slots__ = ("_decoders", "_encoders", "_forms", "_wire", "column_decoders")

    def __init__(self, types: Iterable[SqlType | None]) -> None:
        self._use(list(map(_form_of, types)))

    def _use(self, wire: Sequence[Any]) -> None:
        self._wire = pack(wire)
        self._forms = tuple(map(_form_from_wire, wire))
        self.column_decoders: list[ColumnDecoder] = [partial(_decode_column, form) for form in self._forms]
        self._encoders = tuple((at, form.usual, form.encode) for at, form in enumerate(self._forms) if form)
        self._decoders = tuple((at, form.decode) for at, form in enumerate(self._forms) if form)

    def to_wire(self) -> bytes:
        """Return the forms of the columns. Codecs with equal results read each other's rows."""
        return self._wire

    @classmethod
    def from_wire(cls, wire: bytes) -> RowCodec:
        """The inverse of `to_wire`. Raises ProtocolError for an unknown form."""
        codec = cls.__new__(cls)
        codec._use(unpack_tuples(wire))
        return codec

    def encode(self, row: Sequence[Any]) -> bytes:
        """Encode one row. The result is never empty."""
        if not self._encoders:
            return pack(row)
        values = list(row)
        for at, usual, encode in self._encoders:
            value = values[at]
            if type(value) is usual:
                values[at] = encode(value)
            elif value is not None:
                values[at] = _escaped(value)
        return pack(values)

    def decode(self, data: bytes) -> Row:
        """The inverse of `encode`."""
        stored: Row = unpackb(data, use_list=False, ext_hook=restore, unicode_errors="surrogatepass")
        if not self._decoders:
            return stored
        values = list(stored)
        for at, decode in self._decoders:
            value = values[at]
            if value is not None:
                values[at] = unpack_tuples(value[0]) if type(value) is tuple else decode(value)
        return tuple(values)

    def encode_many(self, rows: Iterable[Sequence[Any]]) -> list[bytes]:
        """Encode each row."""
        return list(map(self.encode if self._encoders else pack, rows))

    def decode_many(self, datas: Collection[bytes], columns: frozenset[int] | None = None) -> list[Row]:
        """Decode each row. If `columns` is given, the values at other positions may be None."""
        if len(datas) < _FEWEST_BY_COLUMN:
            return list(map(self.decode, datas))
        if columns is not None and not columns:
            return [(None,) * len(self._forms)] * len(datas)
        rows = stored_rows(datas)
        if not self._decoders:
            return list(rows)
        decoded = [
            _decode_column(form, stored) if columns is None or at in columns else repeat(None, len(rows))
            for at, (form, stored) in enumerate(zip(self._forms, zip(*rows, strict=True), strict=True))
        ]
        return list(zip(*decoded, strict=True))


def stored_rows(datas: Collection[bytes]) -> Sequence[Row]:
    """Split each row into its stored values, which `RowCodec.column_decoders` convert."""
    rows: Sequence[Row] = unpacked(_as_array(datas))
    return rows


def _as_array(datas: Collection[bytes]) -> bytes:
    return b"".join([b"\xdd" + len(datas).to_bytes(4), *datas])


class _Form(NamedTuple):
    """Converts the values of exactly the class `usual`. `encode` may escape one. `decode_all` is faster for many."""

    usual: type
    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]
    decode_all: ColumnDecoder | None = None


def _escaped(value: Any) -> tuple[bytes]:
    return (pack(value),)


def unpacked(data: bytes) -> Any:
    """The inverse of `pack`, for stored values."""
    return unpackb(data, use_list=False, ext_hook=restore, unicode_errors="surrogatepass")


def _encode_column(form: _Form | None, values: Sequence[Any]) -> Sequence[Any]:
    if form is None:
        return values
    usual, encode = form[:2]
    return [encode(one) if type(one) is usual else None if one is None else _escaped(one) for one in values]


def _decode_column(form: _Form | None, stored: Sequence[Any]) -> Iterable[Any]:
    if form is None:
        return stored
    decode = form.decode
    if _UNUSUAL.isdisjoint(map(type, stored)):
        return form.decode_all(stored) if form.decode_all else map(decode, stored)
    return [None if one is None else unpack_tuples(one[0]) if type(one) is tuple else decode(one) for one in stored]


def _timestamp_form(epoch: datetime) -> _Form:
    zone = epoch.tzinfo
    return _Form(
        datetime,
        lambda value: (value - epoch) // _MICROSECOND if value.tzinfo is zone else _escaped(value),
        lambda microseconds: epoch + _MICROSECOND * microseconds,
        partial(timestamps_of, epoch),
    )


def _enum_form(labels: Sequence[str]) -> _Form:
    positions = {label: position for position, label in enumerate(labels)}
    return _Form(
        EnumValue,
        lambda value: value.position if positions.get(value.label) == value.position else _escaped(value),
        [EnumValue(*pair) for pair in positions.items()].__getitem__,
    )


def _array_form(element: _Form | None) -> _Form:
    return _Form(
        Array,
        lambda value: pack(_encode_column(element, value.elements)) if value.lower == 1 else _escaped(value),
        lambda data: Array.of_elements(tuple(_decode_column(element, unpacked(data)))),
    )


def _composite_form(composite: SqlType, fields: RowCodec) -> _Form:
    assert isinstance(composite, Composite)
    return _Form(
        Record,
        lambda value: fields.encode(value.values) if value.shape.composite == composite else _escaped(value),
        lambda data: Record(fields.decode(data), composite.shape),
    )


_SCALAR_FORMS: Final = {
    _PLAIN: None,
    "any": _Form(int, int, int),
    "float": _Form(float, float, ordered_float),
    "numeric": _Form(Decimal, lambda value: str(value) if value.is_finite() else _escaped(value), Decimal),
    "date": _Form(
        date,
        lambda value: value.toordinal() - _EPOCH_DAY,
        lambda days: date.fromordinal(days + _EPOCH_DAY),
        lambda column: map(date.fromordinal, map(_EPOCH_DAY.__add__, column)),
    ),
    "timestamp": _timestamp_form(EPOCH),
    "timestamptz": _timestamp_form(EPOCH_UTC),
    "uuid": _Form(UUID, lambda value: value.int.to_bytes(16), lambda data: UUID(int=int.from_bytes(data))),
    "jsonb": _Form(
        Jsonb,
        lambda value: pack(value.root),
        lambda data: Jsonb.of_root(unpackb(data, ext_hook=restore)),
        lambda column: Jsonb.of_roots(unpackb(_as_array(column), ext_hook=restore)),
    ),
}


def _form_of(kind: SqlType | None) -> Any:
    if kind is None:
        return "any"
    if kind.element is not None:
        return ["array", _form_of(kind.element)]
    if kind.labels is not None:
        return ["enum", kind.labels]
    if isinstance(kind, Composite):
        return ["composite", structure_to_wire(kind), RowCodec(kind.shape.types).to_wire()]
    if (definition := kind.definition) is None:
        return "any"
    if kind.is_integer or kind.is_text or definition.short_name in ("bool", "bytea", "json"):
        return _PLAIN
    return "float" if kind.is_float else definition.short_name if definition.short_name in _SCALAR_FORMS else "any"


def _form_from_wire(wire: Any) -> _Form | None:
    match wire:
        case str() if wire in _SCALAR_FORMS:
            return _SCALAR_FORMS[wire]
        case ["array", element]:
            return _array_form(_form_from_wire(element))
        case ["enum", labels]:
            return _enum_form(labels)
        case ["composite", structure, fields]:
            return _composite_form(structure_from_wire(structure), RowCodec.from_wire(fields))
    raise ProtocolError(f"unknown form of a stored column: {wire!r}")
