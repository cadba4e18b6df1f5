"""The results that arithmetic and the formatting of numbers had at level 1."""

import math
from decimal import ROUND_HALF_UP, Decimal, localcontext
from typing import Any

from exdbsql.engine.query.library import number_patterns, number_reading, number_values, numeric_functions
from exdbsql.engine.query.runtime import arithmetic
from exdbsql.engine.upgrade.level_1 import templates
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.decimal_context import new_context
from exdbsql.schema.types.number_types import read_numeric, with_any_digits
from exdbsql.schema.values.numbers import without_exponent


@LEVEL_1.replaces(arithmetic.float_floor, arithmetic.float_ceil, arithmetic.float_truncate, arithmetic.float_round)
def _without_negative_zero(current: AnyFunction, x: float) -> Any:
    return current(x) or 0.0


@LEVEL_1.replaces(arithmetic.float_divide)
def _float_divide(current: AnyFunction, a: float, b: float) -> Any:
    return current(1.0 if b == 0 else a, b)


@LEVEL_1.replaces(arithmetic.power)
def _power(current: AnyFunction, x: float, y: float) -> Any:
    return current(x, 0.5 if x < 0 and not math.isfinite(y) else y)


@LEVEL_1.replaces(numeric_functions.numeric_power)
def _numeric_power(current: AnyFunction, x: Decimal, y: Decimal) -> Any:
    return Decimal(0) if x.is_infinite() and y.is_finite() and y < 0 else current(x, y)


@LEVEL_1.replaces(
    arithmetic.numeric,
    arithmetic.numeric_divide,
    arithmetic.numeric_modulo,
    arithmetic.numeric_round,
    arithmetic.numeric_truncate,
    arithmetic.numeric_floor,
    arithmetic.numeric_ceil,
)
def _of_plain_decimals(current: AnyFunction, *arguments: Any) -> Any:
    """NaN and the infinities lose the class that gives them PostgreSQL's order."""
    return current(*(Decimal(one) if isinstance(one, Decimal) else one for one in arguments))


@LEVEL_1.replaces(arithmetic.special_quotient)
def _special_quotient(_: AnyFunction, a: Decimal, b: Decimal) -> Decimal:
    return a / b


@LEVEL_1.replaces(arithmetic.rounded_root)
def _root_rounded_twice(_: AnyFunction, x: Decimal, scale: int) -> Decimal:
    with localcontext(new_context(prec=max(x.adjusted() // 2 + 1, 0) + scale + 10, Emax=400_000, Emin=-400_000)):
        return x.sqrt().quantize(Decimal(1).scaleb(-scale), ROUND_HALF_UP)


@LEVEL_1.replaces(without_exponent)
def _with_exponent(_: AnyFunction, value: Decimal) -> Decimal:
    return value


@LEVEL_1.replaces(number_values.width_bucket)
def _width_bucket(_: AnyFunction, x: Any, low: Any, high: Any, count: int) -> int:
    if count <= 0:
        raise DataError("count must be greater than zero", sqlstate="2201G")
    if low == high:
        raise DataError("lower bound cannot equal upper bound", sqlstate="2201G")
    return number_values.bucket_of(x, low, high, count)


@LEVEL_1.replaces(number_patterns.real_to_char)
def _real_to_char(_: AnyFunction, value: float, template: str) -> str:
    return number_patterns.number_to_char(value, template)


@LEVEL_1.replaces(number_patterns.significant_digits)
def _significant_digits(current: AnyFunction, value: float, after: int, digits: int) -> tuple[str, int]:
    text, decimals = current(value, after, digits)
    return text, decimals if math.isfinite(value) else after


@LEVEL_1.replaces(number_reading.to_number)
def _to_number(_: AnyFunction, text: str, template: str) -> Decimal:
    return templates.to_number(text, template)


@LEVEL_1.replaces(read_numeric)
def _read_any_script(current: AnyFunction, text: str) -> Any:
    """The digits and spaces of all scripts are accepted."""
    return with_any_digits(current, text)
