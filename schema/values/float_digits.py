"""The shortest decimal text of a finite float, with the digits that PostgreSQL prints.

A number exactly halfway between two floats reads back as the even one. Python's `repr` may choose such a number;
PostgreSQL does not. The two differ only for floats so large that they are integers.
"""

import struct
from decimal import Decimal
from math import frexp
from typing import Final

from exdbsql.schema.base.overrides import overridable

_pack: Final = struct.Struct("<f").pack
_EXACT_INTEGERS: Final = 2.0**53
_SMALLEST_NORMAL_REAL: Final = 2.0**-126


def double_digits(value: float) -> str:
    """The text of a double precision value, in Python's notation."""
    text = repr(value)
    if abs(value) < _EXACT_INTEGERS or not is_halfway(text, value, 53):
        return text
    text = f"{value:.16g}"
    return text if float(text) == value and not is_halfway(text, value, 53) else f"{value:.17g}"


def real_digits(value: float) -> str:
    """The text of a real, in Python's notation."""
    for digits in range(6 if abs(value) >= _SMALLEST_NORMAL_REAL else 1, 9):
        text = f"{value:.{digits}g}"
        try:
            packed = _pack(value)
            if _pack(float(text)) == packed and not is_halfway(text, struct.unpack("<f", packed)[0], 24):
                return text
        except OverflowError:
            continue
    return f"{value:.9g}"


@overridable
def is_halfway(text: str, value: float, bits: int) -> bool:
    spacing = frexp(value)[1] - bits
    return spacing > 0 and abs(int(Decimal(text)) - int(value)) == 1 << (spacing - 1)
