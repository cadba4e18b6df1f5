"""The methods of jsonpath that convert one scalar to another."""

import math
from datetime import date, time
from decimal import ROUND_CEILING, ROUND_FLOOR, Decimal
from typing import Any, Final

from exdbsql.engine.query.library import jsonpath_datetimes as moments
from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.threads.decimal_context import negated
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, INTEGER, NUMERIC, numeric
from exdbsql.schema.values.json_text import whole_number, write
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.numbers import format_numeric

_NON_NUMERIC: Final = "22036"
_MAX_PRECISION: Final = 1000
_TYPES: Final = {"bigint": BIGINT, "integer": INTEGER, "number": NUMERIC, "decimal": NUMERIC}


def is_number(item: Any) -> bool:
    """Whether an item is a number."""
    return isinstance(item, (int, Decimal)) and not isinstance(item, bool)


def apply_method(name: str, args: tuple[Any, ...], item: Any, uses_zone: bool) -> Any:
    """The result of ``item.name(args)``."""
    match name:
        case "abs" | "floor" | "ceiling":
            return _rounded(item, name)
        case "double":
            return _double(item)
        case "bigint" | "integer" | "number" | "decimal":
            return _number(item, name, args)
        case "boolean":
            return _boolean(item)
        case "string":
            return _string(item)
        case "datetime":
            return moments.read_moment(item, *args)
    return moments.read_as(name, item, *args, uses_zone=uses_zone)


def _not_applicable(name: str, kinds: str) -> DataError:
    return DataError(f"jsonpath item method .{name}() can only be applied to a {kinds} value", sqlstate=_NON_NUMERIC)


def _invalid(item: Any, name: str, target: str) -> DataError:
    message = f'argument "{item}" of jsonpath item method .{name}() is invalid for type {target}'
    return DataError(message, sqlstate=_NON_NUMERIC)


def _double(item: Any) -> Any:
    if is_number(item):
        return Jsonb(float(Decimal(item))).root
    if not isinstance(item, str):
        raise _not_applicable("double", "string or numeric")
    try:
        number = float(item.encode("ascii"))
    except ValueError:
        number = math.nan
    if not math.isfinite(number):
        raise _invalid(item, "double", "double precision")
    return Jsonb(number).root


def _rounded(item: Any, name: str) -> Any:
    if not is_number(item):
        raise _not_applicable(name, "numeric")
    if name == "abs":
        return negated(item) if item < 0 else item
    rounding = ROUND_FLOOR if name == "floor" else ROUND_CEILING
    return item if isinstance(item, int) else whole_number(format_numeric(item.to_integral_value(rounding)))


def _number(item: Any, name: str, modifiers: tuple[int, ...]) -> Any:
    if not (is_number(item) or isinstance(item, str)):
        raise _not_applicable(name, "string or numeric")
    if modifiers and not (modifiers[0] >= 1 and max(map(abs, modifiers)) <= _MAX_PRECISION):
        raise invalid_argument("precision or scale of .decimal() is out of range")
    target = numeric(*modifiers) if modifiers else _TYPES[name]
    try:
        return Jsonb(target.parse(item) if isinstance(item, str) else target.coerce(item)).root
    except DataError:
        raise _invalid(item, name, target.name) from None


def _boolean(item: Any) -> bool:
    if not isinstance(item, (int, Decimal, str)):
        raise _not_applicable("boolean", "boolean, string, or numeric")
    try:
        return bool(INTEGER.parse(write(item)) if is_number(item) else BOOLEAN.parse(str(item)))
    except DataError:
        raise _invalid(item, "boolean", "boolean") from None


def _string(item: Any) -> str:
    if item is None or isinstance(item, (list, dict)):
        raise _not_applicable("string", "boolean, string, numeric, or datetime")
    return item if isinstance(item, str) else moments.as_string(item) if isinstance(item, (date, time)) else write(item)
