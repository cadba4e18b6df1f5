"""Encodes keys as bytes that sort as the values do. Tables on disk store these bytes, so the format must not change.

1. Equal values have equal bytes, also across the classes of numbers. A key therefore cannot be decoded.
2. No encoding is a prefix of another, so a concatenation sorts by its first part, then by its second, and so on.
3. The first byte is from 0x02 to 0xFD, except for NULL. Callers use the other bytes as bounds.

======== ============================ ===========================================================================
tag      values                       what follows the tag
======== ============================ ===========================================================================
10       tuple, list                  the parts, and a zero byte
20, 21   str, bytes                   UTF-8 or the bytes, with 0 as ``1 1`` and 1 as ``1 2``, and a zero byte
22       UUID                         16 bytes
23       time                         5 bytes: microseconds since midnight
30, 34   infinite dates, timestamps   nothing
31       date                         3 bytes: the ordinal
32, 33   datetime, naive or aware     8 bytes: microseconds since 1970, plus 2 ** 63
6D to 7F negative numbers             the inverted encoding of the absolute value, including its tag
80 to 90 numbers below 10 ** 38       0 to 16 bytes: twice the integer part, plus 1 if digits of a fraction follow
91       larger numbers               4 bytes: the number of digits before the point; then all digits
92, 93   Infinity, NaN                nothing
FE       NULL                         nothing
======== ============================ ===========================================================================

Integers are big-endian. A digit is stored plus one in half a byte, and a half of zero ends the digits. A value of any
other class is encoded as its ``sort_key()``, which consists of such values. A collation needs no support here, because
a query replaces collated text by its sort key.
"""

from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

from exdbsql.schema.errors import InternalError
from exdbsql.schema.types.column_decoding import EPOCH, EPOCH_UTC
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.numbers import integer_to_numeric

NULL_KEY: Final = b"\xfe"

_SHORT_DIGITS: Final = 38
_SHORT_LIMIT: Final = 10**_SHORT_DIGITS
_TAG_AND_SIZE: Final[tuple[tuple[int, int], ...]] = tuple(
    ((0x80 + size) << 8 * size, size + 1) for size in ((bits + 7) // 8 for bits in range(129))
)
"""By the bit length of what follows a number's tag: the shifted tag, and the size of both."""
_INVERTED: Final = bytes(reversed(range(256)))
_PLUS_ONE: Final = bytes.maketrans(b"0123456789", b"123456789a")
_MICROSECOND: Final = timedelta.resolution


def encode_key(value: Any) -> bytes:
    """Encode a SQL value or a tuple of them. Raises InternalError for any other class."""
    if type(value) is int and 0 <= value < _SHORT_LIMIT:  # the most common key needs no second call
        doubled: int = value + value
        tag, size = _TAG_AND_SIZE[doubled.bit_length()]
        return (tag + doubled).to_bytes(size)
    return _ENCODERS[type(value)](value)


def leading_integer(encoded: bytes) -> int | None:
    """Return the integer part of the first value, or None unless that is a number from 0 to below 10 ** 38."""
    if not b"\x80" <= encoded < b"\x91":
        return None
    return int.from_bytes(encoded[1 : encoded[0] - 0x7F]) // 2


def _integer(value: int) -> bytes:
    if abs(value) >= _SHORT_LIMIT:
        return _decimal(integer_to_numeric(value))
    return encode_key(-value).translate(_INVERTED) if value < 0 else encode_key(int(value))


def _float(value: float) -> bytes:
    return encode_key(int(value)) if value.is_integer() else _decimal(Decimal.from_float(value))


def _decimal(value: Decimal) -> bytes:
    if value.is_nan():
        return b"\x93"
    magnitude = _magnitude(f"{value.copy_abs():f}") if value.is_finite() else b"\x92"
    return magnitude.translate(_INVERTED) if value.is_signed() and not value.is_zero() else magnitude


def _magnitude(text: str) -> bytes:
    whole, _, fraction = text.partition(".")
    if len(whole) > _SHORT_DIGITS:
        return b"\x91" + len(whole).to_bytes(4) + _digits((whole + fraction).rstrip("0"))
    if not (fraction := fraction.rstrip("0")):
        return encode_key(int(whole))
    marked = 2 * int(whole) + 1
    tag, size = _TAG_AND_SIZE[marked.bit_length()]
    return (tag + marked).to_bytes(size) + _digits(fraction)


def _digits(digits: str) -> bytes:
    return bytes.fromhex(digits.encode().translate(_PLUS_ONE).decode() + ("0" if len(digits) % 2 else "00"))


def _text(value: str) -> bytes:
    if "\0" in value or "\1" in value:
        value = value.replace("\1", "\1\2").replace("\0", "\1\1")
    return ("\x20" + value + "\0").encode("utf-8", "surrogatepass")


def _bytes(value: bytes) -> bytes:
    return b"\x21" + value.replace(b"\1", b"\1\2").replace(b"\0", b"\1\1") + b"\0"


def _sequence(parts: Sequence[Any]) -> bytes:
    return b"\x10" + b"".join(map(encode_key, parts)) + b"\0"


def _timestamp(value: datetime) -> bytes:
    if value.tzinfo is None:
        return ((value - EPOCH) // _MICROSECOND + 0x32_8000_0000_0000_0000).to_bytes(9)
    return ((value - EPOCH_UTC) // _MICROSECOND + 0x33_8000_0000_0000_0000).to_bytes(9)


def _time(value: time) -> bytes:
    seconds = (value.hour * 60 + value.minute) * 60 + value.second
    return b"\x23" + (seconds * 1_000_000 + value.microsecond).to_bytes(5)


def _by_sort_key(value: Any) -> bytes:
    return encode_key(value.sort_key())


class _Encoders(dict[type, Callable[[Any], bytes]]):
    """Encoders by class. A subclass gets the encoder of its nearest base."""

    def __missing__(self, kind: type) -> Callable[[Any], bytes]:
        found = _by_sort_key if hasattr(kind, "sort_key") else next(filter(None, map(self.get, kind.__mro__)), None)
        if found is None:
            raise InternalError(f"a value of the Python class {kind.__name__} cannot be a key")
        self[kind] = found
        return found


_ENCODERS: Final = _Encoders(
    {
        type(None): lambda _: NULL_KEY,
        int: _integer,
        bool: (encode_key(0), encode_key(1)).__getitem__,
        float: _float,
        Decimal: _decimal,
        str: _text,
        bytes: _bytes,
        tuple: _sequence,
        list: _sequence,
        UUID: lambda value: b"\x22" + value.int.to_bytes(16),
        time: _time,
        date: lambda value: b"\x31" + value.toordinal().to_bytes(3),
        datetime: _timestamp,
        Infinite: lambda value: b"\x34" if value.sign > 0 else b"\x30",
    }
)
