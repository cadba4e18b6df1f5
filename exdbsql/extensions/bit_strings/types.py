"""The values of bit and bit varying, and their text and binary formats."""

import re
from dataclasses import dataclass
from struct import Struct
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, value_too_large
from exdbsql.schema.types.registry import BinaryForm, LengthModifier, Modifiers, TypeDefinition
from exdbsql.schema.types.value_size import (
    slots_size,
)
from exdbsql.schema.values.conversion import Conversions, mismatch
from exdbsql.schema.values.typed_value import TypedValue

MAX_BITS: Final = 83_886_080
"""The longest value, which is PostgreSQL's longest declared length."""
LENGTH_MISMATCH: Final = "22026"

_COUNT: Final = Struct("!i")
_NOT_BINARY: Final = re.compile("[^01]")
_NOT_HEXADECIMAL: Final = re.compile("[^0-9a-fA-F]")


@dataclass(frozen=True, slots=True, order=True)
class Bits(TypedValue):
    """A value of either type. `digits` has one character, 0 or 1, for each bit."""

    digits: str

    type_name = "bit varying"

    @classmethod
    def of_number(cls, number: int, length: int) -> Bits:
        """The lowest `length` bits of a number in two's complement."""
        return cls(format(number & ((1 << length) - 1), f"0{length}b") if length else "")

    @property
    def number(self) -> int:
        """The bits as an unsigned number."""
        return int(self.digits or "0", 2)

    def sort_key(self) -> str:
        return self.digits

    def __str__(self) -> str:
        return self.digits

    def __and__(self, other: Bits) -> Bits:
        return Bits.of_number(self.number & other.number, self._common_length("AND", other))

    def __or__(self, other: Bits) -> Bits:
        return Bits.of_number(self.number | other.number, self._common_length("OR", other))

    def __xor__(self, other: Bits) -> Bits:
        return Bits.of_number(self.number ^ other.number, self._common_length("XOR", other))

    def _common_length(self, operation: str, other: Bits) -> int:
        if len(self.digits) != len(other.digits):
            raise DataError(f"cannot {operation} bit strings of different sizes", sqlstate=LENGTH_MISMATCH)
        return len(self.digits)


def check_length(length: int) -> None:
    """Raises DataError 54000 for more than `MAX_BITS`."""
    if length > MAX_BITS:
        raise value_too_large(f"bit string length exceeds the maximum allowed ({MAX_BITS})")


def _read(text: str) -> Bits:
    is_hexadecimal = text.startswith(("x", "X"))
    digits = text[1:] if text.startswith(("b", "B", "x", "X")) else text
    check_length(len(digits) * (4 if is_hexadecimal else 1))
    if wrong := (_NOT_HEXADECIMAL if is_hexadecimal else _NOT_BINARY).search(digits):
        message = f'"{wrong[0]}" is not a valid {"hexadecimal" if is_hexadecimal else "binary"} digit'
        raise DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION)
    return Bits.of_number(int(digits or "0", 16), 4 * len(digits)) if is_hexadecimal else Bits(digits)


def _encode(value: Bits) -> bytes:
    length = len(value.digits)
    return _COUNT.pack(length) + (value.number << -length % 8).to_bytes((length + 7) // 8)


def _decode(data: bytes) -> Bits:
    (length,) = _COUNT.unpack_from(data)
    if not 0 <= length <= MAX_BITS or len(data) != _COUNT.size + (length + 7) // 8:
        raise ValueError("invalid length of a bit string")
    return Bits.of_number(int.from_bytes(data[_COUNT.size :]) >> -length % 8, length)


def _conversions(t: Modifiers) -> Conversions:
    name, length = t.name, t.length

    def coerce(value: Any) -> Any:
        if value is None:
            return None
        bits = _read(value) if isinstance(value, str) else value
        if not isinstance(bits, Bits):
            raise mismatch(name, value)
        if length is None or len(bits.digits) == length:
            return bits
        if name == "bit":
            message = f"bit string length {len(bits.digits)} does not match type bit({length})"
            raise DataError(message, sqlstate=LENGTH_MISMATCH)
        if len(bits.digits) > length:
            message = f"bit string too long for type bit varying({length})"
            raise DataError(message, sqlstate=sqlstate.STRING_DATA_RIGHT_TRUNCATION)
        return bits

    return Conversions(None, None, coerce, coerce, str)


_BINARY: Final = BinaryForm(_encode, _decode)
TYPES: Final = (
    TypeDefinition(
        "bit", "bit", 1560, 1561, -1, "Vix", slots_size("digits"), _conversions, ("bit",), binary=_BINARY,
        io_prefix="bit_",
        modifier=LengthModifier(MAX_BITS, 1, lambda value, length: Bits(value.digits[:length].ljust(length, "0"))),
    ),
    TypeDefinition(
        "bit varying", "varbit", 1562, 1563, -1, "Vix", slots_size("digits"), _conversions, ("varbit",), binary=_BINARY,
        io_prefix="varbit_",
        modifier=LengthModifier(MAX_BITS, None, lambda value, length: Bits(value.digits[:length])), is_preferred=True,
    ),
)  # fmt: skip
