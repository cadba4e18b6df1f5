"""Arithmetic as PostgreSQL does it: range-checked integers, exact numerics, IEEE floats without silent infinities.

Numerics are `decimal.Decimal`. Python's operators on them round to the thread's context, so generated functions that
use them run under `NUMERIC_CONTEXT`; division has a scale of its own, by the rule of PostgreSQL's ``select_div_scale``.
Unlike Decimal, numeric has no negative zero. A unary plus removes that sign.
"""

import math
import struct
from collections.abc import Callable
from decimal import ROUND_CEILING, ROUND_DOWN, ROUND_FLOOR, ROUND_HALF_UP, Decimal, localcontext
from typing import Any, Final, NoReturn

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError, beyond_range
from exdbsql.schema.threads.decimal_context import EXACT, new_context
from exdbsql.schema.values.float_digits import double_for_real
from exdbsql.schema.values.numbers import NUMERIC_MAX_EXPONENT, NUMERIC_MIN_EXPONENT, without_exponent
from exdbsql.schema.values.special_numbers import DECIMAL_NAN, NAN, special
from exdbsql.schema.versioning.overrides import overridable

NUMERIC_CONTEXT: Final = new_context(
    prec=NUMERIC_MAX_EXPONENT + 1 - NUMERIC_MIN_EXPONENT, Emax=NUMERIC_MAX_EXPONENT, Emin=-200_000
)
"""Holds every digit of a numeric, so sums and products are exact. A bare division would compute all those digits."""

WIDE_CONTEXT: Final = new_context(prec=600_000, Emax=600_000, Emin=-600_000)
"""For exact intermediate results beyond the range of numeric."""

_MAX_INTEGER_DIGITS: Final = 30
_STEPS: Final = {digits: Decimal((0, (1,), -digits)) for digits in range(33)}
_ZERO: Final = Decimal(0)
_SHORT: Final = new_context(prec=38, rounding=ROUND_DOWN, Emax=600_000, Emin=-600_000)
"""A quotient that is cut to these digits rounds to fewer as the exact one does."""

INT_LIMITS: Final = {"smallint": 2**15 - 1, "integer": 2**31 - 1, "bigint": 2**63 - 1}
MAX_SCALE: Final = 1000


def out_of_range(type_name: str) -> NoReturn:
    """Raise 22003 for an integer type."""
    raise beyond_range(f"{type_name} out of range")


def check_float(value: float, *operands: float) -> float:
    """`value`, unless it is infinite though no operand is; NaN as the one that has an order."""
    if value != value:  # noqa: PLR0124  NaN alone
        return NAN
    if math.isinf(value) and not any(math.isinf(x) for x in operands):
        raise beyond_range("value out of range: overflow")
    return value


def as_double(function: Callable[..., float | None]) -> Callable[..., float | None]:
    """The function with SQL's NaN in its result."""
    return lambda *args: None if (found := function(*args)) is None else check_float(found, math.inf)


def division_by_zero() -> NoReturn:
    """Raise 22012."""
    raise DataError("division by zero", sqlstate=sqlstate.DIVISION_BY_ZERO)


def int_divide(a: int, b: int) -> int:
    """Quotient cut towards zero."""
    if b == 0:
        division_by_zero()
    return a // b if (a >= 0) == (b > 0) else -(-a // b)


def int_modulo(a: int, b: int) -> int:
    """Remainder with the sign of the dividend."""
    if b == 0:
        division_by_zero()
    rest = abs(a) % abs(b)
    return rest if a >= 0 else -rest


def float_divide(a: float, b: float) -> float:
    """Quotient of floats."""
    if b == 0:
        if math.isnan(a):
            return NAN
        division_by_zero()
    return check_float(a / b, a, b)


def numeric(value: int | Decimal) -> Decimal:
    """`value` as Decimal."""
    if isinstance(value, Decimal):  # NaN must keep its class
        return value
    return Decimal(value)


def _weight(x: Decimal) -> tuple[int, int]:
    """Weight and first digit of `x` in base 10000, as PostgreSQL stores it."""
    if not x:
        return 0, 0
    weight = x.adjusted() // 4
    return weight, abs(int(x.scaleb(-weight * 4, EXACT) if weight else x))


def scale_of(x: Decimal) -> int:
    """Digits after the decimal point."""
    if not x.is_finite():
        return 0
    exponent = WIDE_CONTEXT.subtract(x, x).adjusted()  # much faster than `as_tuple`
    return -exponent if exponent < 0 else 0


def numeric_divide(left: int | Decimal, right: int | Decimal) -> Decimal:
    """Quotient with at least 16 significant digits, and no fewer decimals than the operands have."""
    a = left if isinstance(left, Decimal) else Decimal(left)
    b = right if isinstance(right, Decimal) else Decimal(right)
    if not b and not a.is_nan():
        division_by_zero()
    if not a.is_finite() or not b.is_finite():
        return special_quotient(a, b)
    (weight_a, first_a), (weight_b, first_b) = _weight(a), _weight(b)
    wide = WIDE_CONTEXT
    weight = weight_a - weight_b
    scale = 16 - (weight - (first_a <= first_b)) * 4
    least_scale = -_SHORT.fma(a, _ZERO, _SHORT.multiply(b, _ZERO)).adjusted()  # A zero keeps its exponent.
    if least_scale <= scale and scale in _STEPS:  # The quotient has at most 24 digits up to this scale.
        quotient = _SHORT.divide(a, b).quantize(_STEPS[scale], ROUND_HALF_UP, _SHORT)
    else:
        scale = min(max(scale, least_scale, 0), MAX_SCALE)
        tenths = wide.divide_int(a.scaleb(scale + 1, wide), b)
        quotient = tenths.scaleb(-1, wide).to_integral_value(ROUND_HALF_UP, wide).scaleb(-scale, NUMERIC_CONTEXT)
    return quotient or quotient.copy_abs()


@overridable
def special_quotient(a: Decimal, b: Decimal) -> Decimal:
    """The quotient of numerics of which at least one is NaN or infinite."""
    return special(a) / special(b) or Decimal(0)


def numeric_modulo(left: int | Decimal, right: int | Decimal) -> Decimal:
    """Remainder with the sign of the dividend."""
    a, b = numeric(left), numeric(right)
    if a.is_nan() or b.is_nan():
        return DECIMAL_NAN
    if not b:
        division_by_zero()
    if not a.is_finite():
        return DECIMAL_NAN
    if not b.is_finite():
        return a
    with localcontext(NUMERIC_CONTEXT):
        return +(a % b)


def numeric_round(x: int | Decimal, digits: int = 0) -> Decimal:
    """`x` rounded half away from zero to `digits` decimals."""
    return _quantized(x, digits, ROUND_HALF_UP)


def numeric_truncate(x: int | Decimal, digits: int = 0) -> Decimal:
    """`x` cut to `digits` decimals."""
    return _quantized(x, digits, ROUND_DOWN)


def numeric_floor(x: int | Decimal) -> Decimal:
    """The largest integer not above `x`."""
    return _quantized(x, 0, ROUND_FLOOR)


def numeric_ceil(x: int | Decimal) -> Decimal:
    """The smallest integer not below `x`."""
    return _quantized(x, 0, ROUND_CEILING)


def _quantized(x: int | Decimal, digits: int, rounding: str) -> Decimal:
    value = x if isinstance(x, Decimal) else Decimal(x)
    if not value.is_finite():
        return value
    if digits in _STEPS:
        return NUMERIC_CONTEXT.plus(value.quantize(_STEPS[digits], rounding, WIDE_CONTEXT))
    digits = max(-NUMERIC_MAX_EXPONENT - 2, min(digits, -NUMERIC_MIN_EXPONENT))
    with localcontext(WIDE_CONTEXT):
        cut = value.quantize(Decimal(1).scaleb(-digits), rounding)
        return NUMERIC_CONTEXT.plus(cut if digits >= 0 else cut.quantize(Decimal(1)))


def float_floor(x: float) -> float:
    """The largest whole number not above `x`."""
    return (float(math.floor(x)) or _zero_of(x)) if math.isfinite(x) else x


def float_ceil(x: float) -> float:
    """The smallest whole number not below `x`."""
    return (float(math.ceil(x)) or _zero_of(x)) if math.isfinite(x) else x


def float_truncate(x: float) -> float:
    """`x` without its fraction."""
    return (float(math.trunc(x)) or _zero_of(x)) if math.isfinite(x) else x


def float_round(x: float) -> float:
    """`x` rounded half to even."""
    return (float(round(x)) or _zero_of(x)) if math.isfinite(x) else x


def _zero_of(x: float) -> float:
    """Zero with the sign of `x`."""
    return math.copysign(0.0, x)


def float_to_int(x: float) -> int:
    """`x` rounded half to even, as an integer; its range is checked by the cast."""
    if not math.isfinite(x):
        out_of_range("integer")
    return round(x)


def numeric_to_int(x: Decimal) -> int:
    """`x` rounded half away from zero, as an integer; its range is checked by the cast."""
    if not x.is_finite():
        what = "NaN" if x.is_nan() else "infinity"
        raise NotSupportedError(f"cannot convert {what} to integer")
    if x.adjusted() > _MAX_INTEGER_DIGITS and x:
        return INT_LIMITS["bigint"] + 1  # fails the range check of every type; the conversion takes quadratic time
    return int(x.to_integral_value(ROUND_HALF_UP))


def float_to_numeric(x: float) -> Decimal:
    """`x` with 15 significant digits."""
    if -1e14 < x < 1e14:  # the text has no positive exponent
        return Decimal(f"{x:z.15g}")
    return without_exponent(Decimal(f"{x:.15g}")) if math.isfinite(x) else special(Decimal(str(x)))


def round_float(x: float, digits: int) -> Decimal:
    """``round(x::numeric, digits)``."""
    if 0 <= digits <= 12 and -1e12 < (scaled := x * 10**digits) < 1e12:
        units = round(scaled)
        if -0.49 < scaled - units < 0.49:  # rounding to 15 digits first would give the same result
            return _SHORT.multiply(units, _STEPS[digits])
    return numeric_round(float_to_numeric(x), digits)


def numeric_to_float(x: Decimal) -> float:
    """`x` as the nearest float."""
    value = float(x)
    if value == value and abs(value) != math.inf:  # noqa: PLR0124  NaN alone differs from itself
        return value
    if x.is_finite():
        raise beyond_range(f'"{x:.20g}" is out of range for type double precision')
    return check_float(value, value)


def real_to_numeric(x: float) -> Decimal:
    """`x`, a float of 4 bytes, with 6 significant digits."""
    return without_exponent(Decimal(f"{x:z.6g}")) if math.isfinite(x) else special(Decimal(str(x)))


def float_to_real(x: float | Decimal) -> float:
    """`x` as the nearest float of 4 bytes."""
    try:
        value: float = struct.unpack("<f", struct.pack("<f", x if type(x) is float else double_for_real(x)))[0]
    except OverflowError:
        raise beyond_range("value out of range: overflow") from None
    if value == 0 and x:
        raise beyond_range("value out of range: underflow")
    return check_float(value, value)


def sign(x: Any) -> int:
    """-1, 0 or 1."""
    return int(x > 0) - int(x < 0)


def float_sign(x: float) -> float:
    """``sign`` of a float; of NaN it is 0."""
    return 0.0 if math.isnan(x) else float(sign(x))


def numeric_sign(x: Decimal) -> Decimal:
    """``sign`` of a numeric."""
    return x if x.is_nan() else Decimal(sign(x))


def square_root(x: float) -> float:
    """Square root of a float."""
    if x < 0:
        raise DataError("cannot take square root of a negative number", sqlstate="2201F")
    return check_float(math.sqrt(x), x)


def numeric_square_root(x: Decimal) -> Decimal:
    """Square root with at least 16 significant digits."""
    if x.is_nan():
        return x
    if x < 0:
        raise DataError("cannot take square root of a negative number", sqlstate="2201F")
    if not x.is_finite():
        return x
    weight, _ = _weight(x)
    return rounded_root(x, min(max(16 - ((weight + 1) * 4 // 2 - 1), scale_of(x), 0), MAX_SCALE))


@overridable
def rounded_root(x: Decimal, scale: int) -> Decimal:
    """The square root of a finite `x` that is not negative, rounded half up to `scale` decimals."""
    digits = max(x.adjusted() // 2 + 1, 0) + scale + 10  # not more: the root of 2000 digits takes a millisecond
    with localcontext(new_context(prec=digits, Emax=400_000, Emin=-400_000)):
        unit, close = Decimal(1).scaleb(-scale), x.sqrt()
        root = close.quantize(unit, ROUND_HALF_UP)
        # `close` is rounded too, and may have reached the half from below.
        if root - close == unit / 2 and WIDE_CONTEXT.multiply(close, close) > x:
            return root - unit
        return root


def power(x: float, y: float) -> float:
    """x to the power of y."""
    if x == 0 and y < 0:
        raise DataError("zero raised to a negative power is undefined", sqlstate="2201F")
    if x < 0 and not y.is_integer() and math.isfinite(y):
        raise DataError("a negative number raised to a non-integer power yields a complex result", sqlstate="2201F")
    try:
        found = math.pow(x, y)
        if found == 0 and x and math.isfinite(x) and math.isfinite(y):
            raise beyond_range("value out of range: underflow")
        return check_float(found, x, y)
    except OverflowError:
        raise beyond_range("value out of range: overflow") from None


def exponential(x: float) -> float:
    """e to the power of x."""
    try:
        found = math.exp(x)
        if found == 0 and math.isfinite(x):
            raise beyond_range("value out of range: underflow")
        return check_float(found, x)
    except OverflowError:
        raise beyond_range("value out of range: overflow") from None


def logarithm(x: float) -> float:
    """Natural logarithm."""
    return check_float(math.log(positive(x)), x)


def logarithm10(x: float) -> float:
    """Logarithm to base 10."""
    return check_float(math.log10(positive(x)), x)


def positive(x: Any) -> Any:
    """`x`, if it has a logarithm."""
    if x <= 0:
        what = "zero" if x == 0 else "a negative number"
        raise DataError(f"cannot take logarithm of {what}", sqlstate="2201E")
    return x
