"""Tells whether each value of one type is, as it is stored, a value of another type, in the same order."""

from decimal import Decimal
from typing import Final

from exdbsql.schema.types.sql_types import SqlType

_WIDER_NUMBERS: Final = frozenset(
    {("smallint", "integer"), ("smallint", "bigint"), ("integer", "bigint"), ("real", "double precision")}
)
_DIGITS: Final = {"smallint": 5, "integer": 10, "bigint": 19}
_TIMES: Final = frozenset({"timestamp without time zone", "timestamp with time zone", "time without time zone"})


def relaxes_limit(new: SqlType, old: SqlType) -> bool:
    """Whether `new` is `old` with the same or a higher limit. Expressions keep their results."""
    if {old.name, new.name} <= {"character varying", "text"}:
        return _is_within(old.length, new.length)
    if old.name == new.name == "numeric":
        return new.precision is None or (old.scale == new.scale and _is_within(old.precision, new.precision))
    return old == new


def includes(new: SqlType, old: SqlType) -> bool:
    """Like `relaxes_limit`, but also for types with other operators, such as integer and bigint."""
    if old.element is not None and new.element is not None:
        return includes(new.element, old.element)
    if old.name == new.name and old.name in _TIMES:
        return _is_within(old.precision, new.precision)
    return (old.name, new.name) in _WIDER_NUMBERS or relaxes_limit(new, old)


def holds_integers(new: SqlType, old: SqlType) -> bool:
    """Whether `new` is a numeric type that has every value of the integer type `old`, after `as_numeric`."""
    if new.name != "numeric" or old.name not in _DIGITS:
        return False
    return new.precision is None or 0 <= (new.scale or 0) <= new.precision - _DIGITS[old.name]


def as_numeric(value: int | None, scale: int) -> Decimal | None:
    """Return an integer with so many zeros after the point."""
    return None if value is None else Decimal(f"{value}.{'0' * scale}")


def _is_within(limit: int | None, other: int | None) -> bool:
    return other is None or (limit is not None and limit <= other)
