"""The shortest decimal text of a finite float, with the digits that PostgreSQL prints, and the way back to a real.

A number exactly halfway between two floats reads back as the even one. Python's `repr` may choose such a number;
PostgreSQL does not. The two differ only for floats so large that they are integers.
"""

import struct
from decimal import Decimal
from math import frexp, inf, ldexp, nextafter
from typing import Final

from exdbsql.schema.versioning.overrides import overridable

_pack: Final = struct.Struct("<f").pack
_REAL: Final = struct.Struct("f")
_EXACT_INTEGERS: Final = 2.0**53
_SMALLEST_NORMAL_REAL: Final = 2.0**-126


def as_real(number: float) -> float:
    """The nearest value of type real."""
    rounded: float = _REAL.unpack(_REAL.pack(number))[0]
    return rounded


def double_digits(value: float) -> str:
    """The text of a double precision value, in Python's notation."""
    text = repr(value)
    if abs(value) < _EXACT_INTEGERS or not is_halfway(text, value, 53):
        return text
    text = f"{value:.16g}"
    return text if float(text) == value and not is_halfway(text, value, 53) else f"{value:.17g}"


def double_for_real(exact: str | float | Decimal) -> float:
    """A double that rounds to the real nearest to `exact`. The nearest double may lie halfway between two reals."""
    number = float(exact)
    fraction, exponent = frexp(number)
    if ldexp(fraction, min(25, exponent + 150)) % 2 != 1:
        return number
    wanted, found = (
        Decimal.from_float(exact) if isinstance(exact, float) else Decimal(exact),
        Decimal.from_float(number),
    )
    return number if wanted == found else nextafter(number, inf if wanted > found else -inf)


def real_digits(value: float) -> str:
    """The text of a real, in Python's notation."""
    for digits in range(6 if abs(value) >= _SMALLEST_NORMAL_REAL else 1, 9):
        text = f"{value:.{digits}g}"
        try:
            packed = _pack(value)
            if _pack(double_for_real(text)) == packed and not is_halfway(text, struct.unpack("<f", packed)[0], 24):
                return text
        except OverflowError:
            continue
    return f"{value:.9g}"


@overridable
def is_halfway(text: str, value: float, bits: int) -> bool:
    spacing = frexp(value)[1] - bits
    return spacing > 0 and abs(int(Decimal(text)) - int(value)) == 1 << (spacing - 1)
