"""Casts, operators, functions and aggregates of bit strings."""

from collections.abc import Callable, Sequence
from functools import partial, reduce
from operator import and_, or_, xor
from typing import Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.runtime.text import substring
from exdbsql.extensions.bit_strings.types import Bits, check_length
from exdbsql.schema.errors import invalid_argument, subscript_error
from exdbsql.schema.types.sql_types import BIGINT, INTEGER, SqlType
from exdbsql.schema.values.conversion import out_of_range

BIT: Final = SqlType("bit")
VARBIT: Final = SqlType("bit varying")

_BITWISE: Final = (("&", "bit_and", and_), ("|", "bit_or", or_), ("#", "bit_xor", xor))


def _combined(operation: Callable[[Bits, Bits], Bits], values: Sequence[Bits]) -> Bits | None:
    return reduce(operation, values) if values else None


def _concatenate(*parts: Bits) -> Bits:
    check_length(sum(len(part.digits) for part in parts))
    return Bits("".join(part.digits for part in parts))


def _shift_left(value: Bits, count: int) -> Bits:
    length = len(value.digits)
    return Bits(value.digits[count:].ljust(length, "0") if count >= 0 else value.digits[:count].rjust(length, "0"))


def _substring(value: Bits, start: int, count: int | None = None) -> Bits:
    return Bits(substring(value.digits, start, count))


def _overlay(value: Bits, placed: Bits, start: int, count: int | None = None) -> Bits:
    head = _substring(value, 1, start - 1)
    end = INTEGER.coerce(start + (len(placed.digits) if count is None else count))
    return _concatenate(head, placed, _substring(value, end))


def _position(value: Bits, sought: Bits) -> int:
    return value.digits.find(sought.digits) + 1 if value.digits else 0


def _get_bit(value: Bits, index: int) -> int:
    if not 0 <= index < len(value.digits):
        raise subscript_error(f"bit index {index} out of valid range (0..{len(value.digits) - 1})")
    return int(value.digits[index])


def _set_bit(value: Bits, index: int, bit: int) -> Bits:
    _get_bit(value, index)
    if bit not in (0, 1):
        raise invalid_argument("new bit must be 0 or 1")
    return Bits(f"{value.digits[:index]}{bit}{value.digits[index + 1 :]}")


def _to_integer(name: str, width: int, value: Bits) -> int:
    if len(value.digits) > width:
        raise out_of_range(name)
    return int.from_bytes(value.number.to_bytes(width // 8), signed=True)


_OF_NUMBER: Final = (("bits_of_number", Bits.of_number),)
MODULE: Final = Module(
    functions=[
        *(Function(name, (BIT,), INTEGER, "len({0}.digits)") for name in ("length", "bit_length")),
        Function("octet_length", (BIT,), INTEGER, "((len({0}.digits) + 7) // 8)"),
        Function("bit_count", (BIT,), BIGINT, "{0}.digits.count('1')"),
        Function.by("substring", (BIT, INTEGER), BIT, _substring),
        Function.by("substring", (BIT, INTEGER, INTEGER), BIT, _substring),
        Function.by("overlay", (BIT, BIT, INTEGER), BIT, _overlay),
        Function.by("overlay", (BIT, BIT, INTEGER, INTEGER), BIT, _overlay),
        Function.by("strpos", (BIT, BIT), INTEGER, _position),
        Function.by("get_bit", (BIT, INTEGER), INTEGER, _get_bit),
        Function.by("set_bit", (BIT, INTEGER, INTEGER), BIT, _set_bit),
    ],
    operators=[
        Function.by("||", (VARBIT, VARBIT), VARBIT, _concatenate),
        *(Function.by(symbol, (BIT, BIT), BIT, operation) for symbol, _, operation in _BITWISE),
        Function.by("~", (BIT,), BIT, lambda value: Bits.of_number(~value.number, len(value.digits))),
        Function.by("<<", (BIT, INTEGER), BIT, _shift_left),
        Function.by(">>", (BIT, INTEGER), BIT, lambda value, count: _shift_left(value, -count)),
    ],
    casts=[
        Cast(BIT, VARBIT, CastContext.IMPLICIT),
        Cast(VARBIT, BIT, CastContext.IMPLICIT),
        *(
            Cast(t, BIT, CastContext.EXPLICIT, "bits_of_number({0}, {length} or 1)", names=_OF_NUMBER)
            for t in (INTEGER, BIGINT)
        ),
        Cast.by(BIT, INTEGER, CastContext.EXPLICIT, "bits_to_integer", partial(_to_integer, "integer", 32)),
        Cast.by(BIT, BIGINT, CastContext.EXPLICIT, "bits_to_bigint", partial(_to_integer, "bigint", 64)),
    ],
    aggregates=[
        Function.by(name, (t,), BIT, partial(_combined, operation))
        for _, name, operation in _BITWISE
        for t in (BIT, VARBIT)
    ],
)
