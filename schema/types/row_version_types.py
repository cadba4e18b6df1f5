"""The types ``tid`` and ``xid`` of the system columns, and ``xid8`` of transaction IDs. Values are integers."""

import re
from struct import Struct
from typing import Any, Final

from exdbsql.schema.types.number_types import integer_conversions
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.types.value_size import INTEGER_BYTES
from exdbsql.schema.values.conversion import Conversions, mismatch, out_of_range, unreadable

_UINT32: Final = Struct("!I")
_UINT64: Final = Struct("!Q")
_XID8_TEXT: Final = re.compile(r"\s*[+-]?\d{1,40}\s*", re.ASCII)
_OFFSETS: Final = 2**16
_TID_BYTES: Final = 6
_TID_TEXT: Final = re.compile(r"\s*\(\s*(\d{1,40})\s*,\s*(\d{1,5})\s*\)\s*", re.ASCII)


def _tid(t: Modifiers) -> Conversions:
    """The text is ``(block,offset)``. Unlike in PostgreSQL, a block number can exceed 32 bits."""

    def parse(text: str) -> int:
        found = _TID_TEXT.fullmatch(text)
        if found is None or int(found[2]) >= _OFFSETS:
            raise unreadable("tid", text)
        return int(found[1]) * _OFFSETS + int(found[2])

    def coerce(value: Any) -> int | None:
        if isinstance(value, str):
            return parse(value)
        if value is None or (type(value) is int and 0 <= value < 10**44):
            return value
        raise mismatch("tid", value)

    def text(value: int | str) -> str:
        """A field of a record may already have its output form."""
        return value if isinstance(value, str) else f"({value // _OFFSETS},{value % _OFFSETS})"

    return Conversions(None, None, coerce, parse, text)


def _tid_bytes(value: int) -> bytes:
    if value >> 8 * _TID_BYTES:
        error = out_of_range("tid")
        error.hint = "The binary format has only 48 bits. Cast the value to text."
        raise error
    return value.to_bytes(_TID_BYTES)


def _tid_of_bytes(data: bytes) -> int:
    if len(data) != _TID_BYTES:
        raise ValueError(data)
    return int.from_bytes(data)


def _xid(t: Modifiers) -> Conversions:
    bigint = integer_conversions("bigint")

    def coerce(value: Any) -> int | None:
        number: int | None = bigint.coerce(value)
        return number and number % 2**32

    return Conversions(None, None, coerce, coerce, str)


def _xid8(t: Modifiers) -> Conversions:
    def coerce(value: Any) -> int | None:
        if value is None:
            return None
        if isinstance(value, str):
            if not _XID8_TEXT.fullmatch(value):
                raise unreadable("xid8", value)
        elif type(value) is not int:
            raise mismatch("xid8", value)
        if abs(number := int(value)) >= 2**64:
            raise out_of_range("xid8")
        return number % 2**64

    return Conversions(None, None, coerce, coerce, str)


TYPES: Final = (
    TypeDefinition("tid", "tid", 27, 1010, 6, "Usp", INTEGER_BYTES, _tid, ("tid",), None,
                   BinaryForm(_tid_bytes, _tid_of_bytes)),
    TypeDefinition(
        "xid", "xid", 28, 1011, 4, "Uip", INTEGER_BYTES, _xid, ("xid",), "bigint",
        BinaryForm(_UINT32.pack, lambda data: _UINT32.unpack(data)[0]),
    ),
    TypeDefinition(
        "xid8", "xid8", 5069, 271, 8, "Udp", INTEGER_BYTES, _xid8, ("xid8",), accepts=(int,),
        binary=BinaryForm(_UINT64.pack, lambda data: _UINT64.unpack(data)[0]),
    ),
)  # fmt: skip
