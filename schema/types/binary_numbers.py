"""PostgreSQL's binary format of the types that can be the bounds of a range. A type's `coerce` completes `decode`."""

import struct
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from struct import Struct
from typing import Any, Final

from exdbsql.schema.types.registry import BinaryForm
from exdbsql.schema.values.infinity import Infinite

_INT32: Final = Struct("!i")
_INT64: Final = Struct("!q")
_EPOCH: Final = datetime(2000, 1, 1)
_MICROSECOND: Final = timedelta(microseconds=1)
_NEGATIVE: Final = 0x4000
_MAX_SCALE: Final = 0x3FFF
_SPECIAL_NUMERICS: Final = {0xC000: "NaN", 0xD000: "Infinity", 0xF000: "-Infinity"}
_NUMERIC: Final = Struct("!HhHH")


def _since_epoch(epoch: date, unit: timedelta, layout: Struct) -> BinaryForm:
    """A count of units since the year 2000. The extreme counts are the infinities."""
    limit = 1 << (8 * layout.size - 1)
    words = {limit - 1: "infinity", -limit: "-infinity"}

    def encode(value: date) -> bytes:
        if isinstance(value, Infinite):
            return layout.pack(limit - 1 if value.sign > 0 else -limit)
        return layout.pack((value - epoch) // unit)

    def decode(data: bytes) -> Any:
        (count,) = layout.unpack(data)
        return words.get(count) or epoch + count * unit

    return BinaryForm(encode, decode)


def _encode_numeric(value: Decimal) -> bytes:
    """Digit count, weight of the first digit, sign, scale, and the digits in base 10000."""
    text = format(Decimal(value), "f")
    if not text[-1].isdigit():
        return _NUMERIC.pack(0, 0, next(sign for sign, word in _SPECIAL_NUMERICS.items() if word == text), 0)
    whole, _, fraction = text.lstrip("-").partition(".")
    padded = "0" * (-len(whole) % 4) + whole + fraction + "0" * (-len(fraction) % 4)
    start, end = (len(padded) - len(padded.lstrip("0"))) // 4, len(padded.rstrip("0"))
    digits = [int(padded[at : at + 4]) for at in range(4 * start, end, 4)]
    weight = (len(whole) - 1) // 4 - start if digits else 0
    sign = _NEGATIVE if digits and text[0] == "-" else 0
    return _NUMERIC.pack(len(digits), weight, sign, len(fraction)) + struct.pack(f"!{len(digits)}H", *digits)


def _decode_numeric(data: bytes) -> str:
    count, weight, sign, scale = _NUMERIC.unpack_from(data)
    digits = struct.unpack(f"!{count}H", data[_NUMERIC.size :])
    if sign in _SPECIAL_NUMERICS:
        return _SPECIAL_NUMERICS[sign]
    if sign not in (0, _NEGATIVE) or scale > _MAX_SCALE or max(digits, default=0) > 9999:
        raise ValueError("invalid numeric")
    length = max(0, 4 * (weight + 1) + scale)
    text = "".join(f"{digit:04}" for digit in digits).ljust(length, "0")[:length].zfill(scale + 1)
    point = len(text) - scale
    return f"{'-' if sign else ''}{text[:point]}.{text[point:]}"


NUMBER_FORMS: Final = {
    "integer": BinaryForm(_INT32.pack, lambda data: _INT32.unpack(data)[0]),
    "bigint": BinaryForm(_INT64.pack, lambda data: _INT64.unpack(data)[0]),
    "numeric": BinaryForm(_encode_numeric, _decode_numeric),
    "date": _since_epoch(_EPOCH.date(), timedelta(days=1), _INT32),
    "timestamp without time zone": _since_epoch(_EPOCH, _MICROSECOND, _INT64),
    "timestamp with time zone": _since_epoch(_EPOCH.replace(tzinfo=UTC), _MICROSECOND, _INT64),
}
