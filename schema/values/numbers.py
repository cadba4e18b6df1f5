"""The range of numeric values and the text format of numbers. The number types and JSON share them."""

import math
from decimal import ROUND_HALF_EVEN, Decimal, InvalidOperation

from exdbsql.schema.errors import DataError, beyond_range
from exdbsql.schema.threads.decimal_context import EXACT, new_context
from exdbsql.schema.values.float_digits import double_digits, real_digits
from exdbsql.schema.values.special_numbers import special
from exdbsql.schema.versioning.overrides import overridable

# PostgreSQL: up to 131072 digits before the decimal point, up to 16383 after it.
NUMERIC_MAX_EXPONENT = 131_071
NUMERIC_MIN_EXPONENT = -16_383
_NUMERIC_MAX_BITS = math.ceil((NUMERIC_MAX_EXPONENT + 1) * math.log2(10))

_CONTEXT = new_context()
_ONE = Decimal(1)


def bounded_numeric(value: Decimal) -> Decimal:
    """`value` in its stored form. Raises DataError 22003 beyond the limits of numeric."""
    if not value.is_finite():
        return special(value)
    if not value:
        if value.adjusted() < NUMERIC_MIN_EXPONENT:
            return Decimal((0, (0,), NUMERIC_MIN_EXPONENT))
        return value.copy_abs() if value.adjusted() <= 0 else Decimal(0)
    if NUMERIC_MIN_EXPONENT <= value.adjusted() <= NUMERIC_MAX_EXPONENT:
        return value
    raise numeric_overflow()


@overridable
def without_exponent(value: Decimal) -> Decimal:
    """A finite value such as 1E+3 as 1000. A positive exponent would reduce the scale of a product."""
    if value.to_integral_value().same_quantum(value) and not value.same_quantum(_ONE):
        return value.quantize(_ONE, context=EXACT)
    return value


def numeric_overflow() -> DataError:
    """The error for a number with more digits than numeric holds."""
    return beyond_range("value overflows numeric format")


def integer_to_numeric(value: int) -> Decimal:
    """`value` as a numeric. The size is checked first, because the conversion takes quadratic time."""
    if value.bit_length() > _NUMERIC_MAX_BITS:
        raise numeric_overflow()
    return bounded_numeric(Decimal(value))


def format_numeric(value: Decimal) -> str:
    """Digits without an exponent; NaN, Infinity, -Infinity as PostgreSQL writes them."""
    if value.is_finite():
        return format(value if value else value.copy_abs(), "f")
    return "NaN" if value.is_nan() else str(value)


def format_double(value: float) -> str:
    """Shortest text that reads back as the same double."""
    if 1e-4 <= abs(value) < 1e15:  # Python's notation has no exponent either
        return repr(value).removesuffix(".0")
    return _format_float(value, double_digits(value), 15)


class PrintedReal(float):
    """A real as the argument of a function that prints values of any type. It needs `format_real`."""

    __slots__ = ()


def format_real(value: float) -> str:
    """Shortest text that reads back as the same 4-byte float."""
    if not math.isfinite(value):
        return _format_float(value, "", 6)
    return _format_float(value, real_digits(value), 6)


def _format_float(value: float, shortest: str, plain_digits: int) -> str:
    """`shortest` in PostgreSQL's notation: an exponent from 10^`plain_digits` on and below 10^-4."""
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    if value == 0:
        return "-0" if math.copysign(1, value) < 0 else "0"
    number = Decimal(shortest).normalize(new_context(prec=20, rounding=ROUND_HALF_EVEN))
    exponent = number.adjusted()
    if -4 <= exponent < plain_digits:
        return format(number, "f")
    sign, digits, _ = number.as_tuple()
    text = "".join(map(str, digits))
    fraction = f".{text[1:]}" if len(text) > 1 else ""
    return f"{'-' if sign else ''}{text[0]}{fraction}e{'-' if exponent < 0 else '+'}{abs(exponent):02d}"


def parse_json_number(text: str) -> Decimal:
    """A number as JSON writes it, within the bounds of numeric; DataError 22003 beyond them."""
    try:
        return bounded_numeric(Decimal(text, _CONTEXT))
    except InvalidOperation:
        raise numeric_overflow() from None
