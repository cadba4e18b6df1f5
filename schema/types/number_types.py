"""Conversions for smallint, integer, bigint, numeric, real and double precision.

Rounding is PostgreSQL's: numeric to integer rounds halves away from zero, double precision to integer rounds halves to
even (it uses the C library's rint), and double precision to numeric keeps 15 significant digits. Text output of floats
is the shortest that reads back the same (manual, section 8.1.3), with PostgreSQL's choice of when to use an exponent.

A numeric keeps its scale, as PostgreSQL's does: ``Decimal('1.50')`` prints as 1.50.
"""

import math
import operator
import re
import struct
from collections.abc import Callable
from contextvars import ContextVar
from decimal import ROUND_HALF_UP, Decimal, InvalidOperation
from string import whitespace
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, beyond_range
from exdbsql.schema.threads.decimal_context import new_context
from exdbsql.schema.values.conversion import Conversions, mismatch, out_of_range, unreadable
from exdbsql.schema.values.float_digits import double_for_real
from exdbsql.schema.values.numbers import (
    NUMERIC_MAX_EXPONENT,
    NUMERIC_MIN_EXPONENT,
    bounded_numeric,
    format_double,
    format_numeric,
    format_real,
    integer_to_numeric,
    numeric_overflow,
    parse_json_number,
    without_exponent,
)
from exdbsql.schema.values.special_numbers import DECIMAL_NAN, NAN, special
from exdbsql.schema.versioning.overrides import has_current_rules, overridable

INTEGER_BITS = {"smallint": 16, "integer": 32, "bigint": 64}
NUMERIC_MAX_PRECISION = 1000
NUMERIC_MAX_SCALE = 1000


_reads_any_digits = ContextVar("reads_any_digits", default=False)

_INTEGER_TEXT = re.compile(
    r"\s*([+-]?)(?:(\d+(?:_\d++)*+)|(0[xX](?:_?[0-9a-fA-F])++|0[oO](?:_?[0-7])++|0[bB](?:_?[01])++))\s*"
)
_DECIMAL_TEXT = re.compile(r"\s*[+-]?(?:\d+(?:_\d++)*+(?:\.(?:\d+(?:_\d++)*+)?)?|\.\d+(?:_\d++)*+)(?:[eE][+-]?\d+)?\s*")
# "<f" raises for what overflows, where "f" gives infinity.
_single = struct.Struct("<f")
_SPECIAL_TEXT = re.compile(r"\s*(?:(nan)|([+-]?)inf(?:inity)?)\s*", re.IGNORECASE)


def integer_range(name: str) -> tuple[int, int]:
    """Lowest and highest value of smallint, integer or bigint."""
    bits = INTEGER_BITS[name]
    return -(1 << (bits - 1)), (1 << (bits - 1)) - 1


def integer_conversions(name: str) -> Conversions:
    """Behaviour of smallint, integer and bigint."""
    low, high = integer_range(name)

    def coerce(value: Any) -> int | None:
        if type(value) is int:
            if low <= value <= high:
                return value
            raise out_of_range(name)
        if value is None:
            return None
        return parse(value) if isinstance(value, str) else coerce(_to_integer(name, value))

    def parse(text: str) -> int:
        value = _parse_integer(name, text)
        if low <= value <= high:
            return value
        raise out_of_range(name, text)

    return Conversions(int, f"type({{v}}) is int and {low} <= {{v}} <= {high}", coerce, parse, str)


def _to_integer(name: str, value: Any) -> int:
    """`value`, not an exact int and not text, as an int; ProgrammingError 42804 for classes that are no numbers."""
    if isinstance(value, bool):
        raise mismatch(name, value)
    if isinstance(value, Decimal):
        if not value.is_finite() or value.adjusted() > 30:
            raise out_of_range(name)
        return int(value.to_integral_value(ROUND_HALF_UP))
    if isinstance(value, float):
        if not math.isfinite(value):
            raise out_of_range(name)
        return round(value)
    try:
        return int(operator.index(value))
    except TypeError:
        raise mismatch(name, value) from None


def _parse_integer(name: str, text: str) -> int:
    if len(text) < 20 and text.isascii() and text.isdigit():
        return int(text)
    found = _INTEGER_TEXT.fullmatch(text)
    if found is None:
        raise unreadable(name, text)
    if not text.isascii():
        _check_script(name, text)
    if len(text) > 400:  # far beyond any type; also keeps Python's limit on digits out of the way
        raise out_of_range(name, text)
    sign, plain, prefixed = found.groups()
    magnitude = int(plain) if plain else int(prefixed, 0)
    return -magnitude if sign == "-" else magnitude


def numeric_conversions(precision: int | None, scale: int | None) -> Conversions:
    """Behaviour of numeric, and of numeric(precision, scale)."""
    if precision is None:
        guard = f"type({{v}}) is Decimal and {{v}}.is_finite() and {NUMERIC_MIN_EXPONENT} <= {{v}}.adjusted() <= {NUMERIC_MAX_EXPONENT}"
        return Conversions(Decimal, guard, _coerce_numeric, _parse_numeric, format_numeric)
    places = scale or 0
    digits = precision - places
    step = Decimal((0, (1,), -places))
    name = f"numeric({precision},{places})"
    context = new_context(prec=precision, rounding=ROUND_HALF_UP, traps=[InvalidOperation])
    factor = 10 ** max(places, 0)
    small = (10 ** min(precision, 12) - 1) / factor if 0 <= places <= 12 else 0.0

    def fit(value: Decimal) -> Decimal:
        try:
            rounded = value.quantize(step, None, context)
        except InvalidOperation:
            detail = (
                f"A field with precision {precision}, scale {places} must round to an absolute value "
                f"less than 10^{digits}."
            )
            shown = Decimal(format(value, "f")) if 0 < value.adjusted() < 40 else value
            raise beyond_range(f"numeric field overflow: {shown:.40g} does not fit {name}", detail=detail) from None
        if not rounded:
            rounded = rounded.copy_abs()
        return rounded if places >= 0 else Decimal(int(rounded))  # 12300, not 1.23E+4, which counts digits otherwise

    def coerce(value: Any) -> Decimal | None:
        if type(value) is Decimal and value and NUMERIC_MIN_EXPONENT <= value.adjusted() < digits:
            if places >= 0 and value.same_quantum(step):
                return value
            if value.is_finite():
                return fit(value)
        elif (type(value) is float or type(value) is int) and -small < value < small:
            scaled = value * factor
            units = round(scaled)
            if -0.49 < scaled - units < 0.49:  # rounding to 15 digits first would give the same result
                return context.multiply(units, step)
        number = _coerce_numeric(value)
        if number is None or number is DECIMAL_NAN:
            return number
        return fit(number)

    def parse(text: str) -> Decimal:
        number = _parse_numeric(text)
        return number if number is DECIMAL_NAN else fit(number)

    return Conversions(None, None, coerce, parse, format_numeric)


def _coerce_numeric(value: Any) -> Decimal | None:
    if type(value) is int:
        return Decimal(value) if value.bit_length() <= 64 else integer_to_numeric(value)
    if isinstance(value, Decimal):
        return bounded_numeric(value)
    if value is None:
        return None
    if isinstance(value, str):
        return _parse_numeric(value)
    if isinstance(value, float):
        # PostgreSQL's float8_numeric prints DBL_DIG digits: 0.1 + 0.2 becomes 0.3.
        return bounded_numeric(Decimal(f"{value:.15g}"))
    if isinstance(value, bool):
        raise mismatch("numeric", value)
    try:
        return integer_to_numeric(operator.index(value))
    except TypeError:
        raise mismatch("numeric", value) from None


@overridable
def read_numeric(text: str) -> Decimal:
    """The value of a well-formed decimal literal. Raises DataError 22003 beyond the limits of numeric.

    Python also reads the digits and spaces of other scripts. They raise DataError 22P02.
    """
    if not text.isascii():
        if not _reads_any_digits.get():
            raise unreadable("numeric", text)
        text = str(Decimal(text))
    value = parse_json_number(text)
    if value.adjusted() - len(text) < NUMERIC_MIN_EXPONENT:
        mantissa, _, exponent = text.lower().partition("e")
        if Decimal(exponent or 0) < NUMERIC_MIN_EXPONENT + len(mantissa.partition(".")[2]):
            raise numeric_overflow()
    return without_exponent(value)


def with_any_digits[T](function: Callable[..., T], *arguments: Any) -> T:
    """Call a function whose casts accept the digits and spaces of all scripts, as indexed rows and defaults need."""
    try:
        return function(*arguments)
    except DataError as error:
        if error.sqlstate not in (sqlstate.INVALID_TEXT_REPRESENTATION, sqlstate.INVALID_DATETIME_FORMAT):
            raise
    token = _reads_any_digits.set(True)
    try:
        return function(*arguments)
    finally:
        _reads_any_digits.reset(token)


def has_invalid_padding(text: str) -> bool:
    """Whether spaces outside ASCII surround a value. They are valid wherever `read_numeric` accepts them."""
    return text.strip() != text.strip(whitespace) and not _is_lenient()


def _is_lenient() -> bool:
    """Whether a cast accepts the further spellings that stored rows and definitions may have."""
    try:
        read_numeric("\N{NO-BREAK SPACE}0")
    except DataError:
        return False
    return True


def _check_script(name: str, text: str) -> None:
    """Raise the error of a type unless `read_numeric` accepts the characters of a well-formed number."""
    try:
        read_numeric(text.replace("_", ""))
    except DataError, InvalidOperation:
        raise unreadable(name, text) from None


def _parse_numeric(text: str) -> Decimal:
    if _DECIMAL_TEXT.fullmatch(text):
        if not text.isascii():
            _check_script("numeric", text)
        return read_numeric(text.strip().replace("_", ""))
    found_special = _SPECIAL_TEXT.fullmatch(text)
    if found_special:
        return DECIMAL_NAN if found_special[1] else special(Decimal(f"{found_special[2]}Infinity"))
    found = _INTEGER_TEXT.fullmatch(text)
    if found is None:
        raise unreadable("numeric", text)
    return bounded_numeric(Decimal(_parse_integer("numeric", text)))


def float_conversions(name: str) -> Conversions:
    """Behaviour of real and double precision."""
    single = name == "real"
    to_double: Callable[[Any], float] = double_for_real if single else float

    def fit(value: float) -> float:
        if math.isnan(value):
            return NAN
        if not single:
            return value
        try:
            rounded: float = _single.unpack(_single.pack(value))[0]
        except OverflowError:
            raise out_of_range(name, value) from None
        if rounded == 0 and value != 0:
            raise out_of_range(name, value)
        return rounded

    def coerce(value: Any) -> float | None:
        if type(value) is float:
            return fit(value)
        if value is None:
            return None
        if isinstance(value, str):
            return parse(value)
        if isinstance(value, bool):
            raise mismatch(name, value)
        try:
            number = to_double(value if isinstance(value, (float, int, Decimal)) else operator.index(value))
        except TypeError:
            raise mismatch(name, value) from None
        except OverflowError, ValueError:
            raise out_of_range(name, value) from None
        if math.isinf(number) and isinstance(value, Decimal) and value.is_finite():
            raise out_of_range(name, value)
        return fit(number)

    def parse(text: str) -> float:
        if _DECIMAL_TEXT.fullmatch(text) is None:
            found = _SPECIAL_TEXT.fullmatch(text)
            if found is None:
                raise unreadable(name, text)
            return NAN if found[1] else float(f"{found[2]}inf")
        if not text.isascii():
            _check_script(name, text)
        if "_" in text and has_current_rules() and not _is_lenient():  # It is valid only in integers and numerics.
            raise unreadable(name, text)
        number = to_double(text.strip().replace("_", ""))
        mantissa = re.split("[eE]", text)[0]
        if math.isinf(number) or (number == 0 and re.search("[1-9]", mantissa)):
            raise out_of_range(name, text.strip())
        return fit(number)

    guard = None if single else "type({v}) is float and {v} == {v}"
    return Conversions(None if single else float, guard, coerce, parse, format_real if single else format_double)
