"""Checks parameter values against the placeholders and converts them to the required types."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any

from exdbsql.engine.query.semantics.context import ASSIGN, COMPARE, Slot
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, Error, ProgrammingError
from exdbsql.schema.memory.size_limits import SMALL
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.threads.cancellation import BUSY, executing
from exdbsql.schema.types.sql_types import DOUBLE, NUMERIC, SqlType
from exdbsql.schema.values.adaptation import adapt_all, no_sequence
from exdbsql.schema.values.special_numbers import special

type Parameters = Sequence[Any] | Mapping[str, Any]
type Converter = Callable[[Any], Any]


def converter(slot: Slot) -> Converter | None:
    """The function that a value of this slot goes through; None where every value may stay."""
    t = slot.type
    if t is None:
        return None
    if t.is_json or t.is_composite or t.element is not None or (t.definition and not isinstance(t.size, int)):
        return _structured(t.coerce)
    if slot.mode == ASSIGN or not t.is_numeric:
        return t.coerce
    return _comparable_number(t) if slot.mode == COMPARE else _exact_number(t)


def _structured(coerce: Converter) -> Converter:
    """A long text can become a far larger value. Its conversion therefore obeys the statement's limits."""

    def convert(value: Any) -> Any:
        if type(value) is str and len(value) > SMALL and (running := executing.get()) and running.thread == BUSY:
            try:
                running.allow()
                return coerce(value)
            finally:
                running.shield()
        return coerce(value)

    return convert


def _comparable_number(t: SqlType) -> Converter:
    is_float, is_integer = t.is_float, t.is_integer

    def convert(value: Any) -> Any:
        if is_float:
            return t.coerce(value) if isinstance(value, str) else DOUBLE.coerce(value)
        if type(value) is int:
            return value if value.bit_length() <= 64 else NUMERIC.coerce(value)
        if isinstance(value, float):
            return value if is_integer and math.isfinite(value) else special(Decimal(repr(float(value))))
        return NUMERIC.coerce(value) if isinstance(value, Decimal) else t.coerce(value)

    return convert


def _exact_number(t: SqlType) -> Converter:
    def convert(value: Any) -> Any:
        if t.is_integer and isinstance(value, (float, Decimal)) and not _is_whole(value):
            raise DataError(
                f"{value!r} is not of type {t}, which the statement requires",
                sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION,
                hint="cast the placeholder, e.g. CAST(? AS numeric)",
            )
        return t.coerce(value)

    return convert


def _is_whole(value: float | Decimal) -> bool:
    if isinstance(value, Decimal):
        return value.is_finite() and value == value.to_integral_value()
    return value.is_integer()


def bind_values(
    placeholders: Placeholders, converters: Sequence[Converter | None], given: Parameters | None
) -> tuple[Any, ...]:
    """The user's values in order, converted.

    Raises ProgrammingError where their number or names are wrong, DataError where one does not fit its type.
    """
    values = in_order(placeholders, given)
    out = []
    for number, (value, convert) in enumerate(zip(values, converters, strict=True)):
        if value is not None and convert is not None:
            try:
                value = convert(value)
            except Error as error:
                if error.detail is None:
                    error.detail = f"It is parameter {_label(placeholders, number)}."
                raise
        out.append(value)
    return tuple(out)


def _label(placeholders: Placeholders, number: int) -> str:
    return f":{placeholders.names[number]}" if placeholders.style == "named" else str(number + 1)


def in_order(placeholders: Placeholders, given: Parameters | None) -> Sequence[Any]:
    if isinstance(given, Mapping):
        if placeholders.style != "named":
            if not given and not placeholders.count:
                return ()
            raise _wrong("parameters were given by name, but the statement has no named placeholders")
        missing = [name for name in placeholders.names if name not in given]
        if missing:
            raise _wrong(f"no value for the parameter :{missing[0]}")
        return adapt_all([given[name] for name in placeholders.names])
    values = () if given is None else given
    if isinstance(values, (str, bytes, set, frozenset)) or not hasattr(values, "__len__"):
        raise no_sequence(values)
    if placeholders.style == "named" and len(values):
        raise _wrong("the statement has named placeholders: give a mapping", "e.g. {'name': value}")
    if len(values) != placeholders.count:
        raise _wrong(
            f"the statement has {_counted(placeholders.count, 'placeholder')}, "
            f"but {_counted(len(values), 'value')} {'was' if len(values) == 1 else 'were'} given"
        )
    return adapt_all(values)


def _counted(count: int, what: str) -> str:
    return f"{count or 'no'} {what}{'' if count == 1 else 's'}"


def _wrong(message: str, hint: str | None = None) -> ProgrammingError:
    return ProgrammingError(message, sqlstate="07001", hint=hint)
