"""The types of parameters, which follow their Python values as they do with psycopg.

A statement is first planned without its values, and each parameter takes the type that its context suggests. This
*generic plan* serves strings, None, and every value whose own type would give the same result. Any other value raises
`NeedsTypedPlan` when it is bound. The statement then runs with a *typed plan*, which is cached by the values' types.
"""

from collections.abc import Iterator, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from exdbsql.engine.query.functions.conversions import can_convert_implicitly, common_type, promoted
from exdbsql.engine.query.semantics.context import ASSIGN, COMPARE, OPERAND, Slot
from exdbsql.engine.query.semantics.parameters import Converter, converter
from exdbsql.schema.types.sql_types import (
    BIGINT,
    DOUBLE,
    INTEGER,
    INTERVAL,
    NUMERIC,
    REAL,
    TEXT,
    TIMESTAMP,
    TIMESTAMPTZ,
    SqlType,
    array_of,
    type_of_value,
)
from exdbsql.schema.values.array import Array

type ParameterTypes = tuple[SqlType | None, ...]
"""A type for each parameter. None leaves the type to the context."""

_DOUBLE_DIGITS: Final = 15
_EXACT_IN_DOUBLE: Final = 2**53
_EXACT_IN_REAL: Final = 2**24
_SEQUENCES: Final = (list, tuple, Array)
_BY_CLASS: Final[dict[type, SqlType]] = {float: DOUBLE, Decimal: NUMERIC, timedelta: INTERVAL}
_MOST_TRIED_SINGLY: Final = 16


class NeedsTypedPlan(Exception):
    """The generic plan does not serve a parameter's value."""


def own_type(value: Any) -> SqlType | None:
    """The type that a value gives its parameter; None if the context decides."""
    if type(value) is int:
        return INTEGER if -(2**31) <= value < 2**31 else BIGINT if -(2**63) <= value < 2**63 else NUMERIC
    if value is None or isinstance(value, str):
        return None
    if not isinstance(value, _SEQUENCES):
        return _BY_CLASS.get(type(value)) or type_of_value(value)
    try:
        element = common_type(map(type_of_value, _samples(value)))
    except TypeError:
        return None
    return None if element is None else array_of(element)


def _samples(value: Any) -> Iterator[Any]:
    """The elements that decide an array's type: one of each class, and the extreme integers."""
    if not isinstance(value, _SEQUENCES):
        yield value
        return
    by_class = dict(zip(map(type, value), value, strict=True))
    if any(issubclass(kind, _SEQUENCES) for kind in by_class):
        for element in value:
            yield from _samples(element)
        return
    if by_class.pop(int, None) is not None:
        integers = [element for element in value if type(element) is int] if by_class else value
        yield from (min(integers), max(integers))
    yield from by_class.values()


def _fits(slot: Slot, value: Any) -> bool:
    """Whether the slot's type gives the same result as the value's own type."""
    t = slot.type
    if t is None:
        return own_type(value) is None
    if slot.mode == ASSIGN or (t.element or t).is_json or (t.element or t).is_composite:
        return True
    if t.element is not None and isinstance(value, _SEQUENCES):
        return all(_fits(Slot(t.element), element) for element in _samples(value))
    own = own_type(value)
    if own is None or own.name == t.name or ((definition := t.definition) and isinstance(value, definition.accepts)):
        return True
    if t.is_numeric and own.is_numeric:
        return _number_fits(slot, t, own, value)
    return slot.mode == COMPARE and (can_convert_implicitly(own, t) or (own, t) == (TIMESTAMPTZ, TIMESTAMP))


def _number_fits(slot: Slot, t: SqlType, own: SqlType, value: Any) -> bool:
    if slot.mode != COMPARE:
        limits = t.integer_range
        if limits is not None:
            return own.is_integer and limits[0] <= value <= limits[1]
        return slot.mode == OPERAND and promoted(t, own) == t
    if t == REAL:
        return own == DOUBLE or (own.is_integer and abs(value) <= _EXACT_IN_REAL)
    if t == DOUBLE or own != DOUBLE:
        return True
    if t.is_integer:
        return bool(abs(value) < _EXACT_IN_DOUBLE)
    # Such numerics stay distinct as floats, so the float can be converted instead and an index remains usable.
    return slot.precision is not None and slot.precision <= _DOUBLE_DIGITS


def _fitting_classes(slot: Slot) -> set[type]:
    """Classes whose values all fit the slot, so that binding need not look at the value."""
    t = slot.type
    classes: set[type] = {str}
    if t is None or t.is_integer:
        return classes
    if t.exact is datetime:
        return {str, date, datetime} if slot.mode == COMPARE else classes
    if t.is_numeric:
        classes |= {type(value) for value in (2**64, 0.5, Decimal(1)) if _fits(slot, value)}
    return classes if t.exact is None else classes | {t.exact}


def rejects_floats(slot: Slot) -> bool:
    """Whether every float in this slot needs a typed plan."""
    t = slot.type
    return t is not None and t.is_numeric and not t.is_float and slot.mode not in (ASSIGN, COMPARE)


def generic_converter(slot: Slot) -> Converter | None:
    """The slot's converter in a generic plan. It raises NeedsTypedPlan for a value that the plan does not serve."""
    convert, t = converter(slot), slot.type
    if slot.mode == ASSIGN:
        return convert
    low, high = (t and t.integer_range) or (1, 0)
    if t is not None and t.is_numeric and not t.is_integer and slot.mode == COMPARE:
        low, high = -_EXACT_IN_REAL, _EXACT_IN_REAL
    usual = _fitting_classes(slot)
    unchanged = str if t == TEXT else None
    is_exact_operand = t == NUMERIC and slot.mode == OPERAND
    unfit = float if rejects_floats(slot) else None

    def checked(value: Any) -> Any:
        kind = type(value)
        if (kind is int and low <= value <= high) or kind is unchanged:
            return value
        if kind is int and is_exact_operand and value.bit_length() <= 64:
            return Decimal(value)
        if kind not in usual and (kind is unfit or not _fits(slot, value)):
            raise NeedsTypedPlan
        return value if convert is None else convert(value)

    return checked


def wanted_types(slots: Sequence[Slot], values: Sequence[Any]) -> ParameterTypes:
    """The types of the typed plan for `values`, given the slots of the generic plan."""
    return tuple([_wanted_type(slot, value) for slot, value in zip(slots, values, strict=True)])


def deciding_classes(values: Any) -> tuple[type, ...] | None:
    """The classes of positional values, if they alone determine `wanted_types`."""
    if type(values) is not tuple and type(values) is not list:
        return None
    for value in values:
        kind = type(value)
        if kind is int or kind is float:
            if not -_EXACT_IN_REAL <= value <= _EXACT_IN_REAL:
                return None
        elif not (kind is str or kind is Decimal or kind is bool or value is None):
            return None
    return tuple(map(type, values))


def _wanted_type(slot: Slot, value: Any) -> SqlType | None:
    if slot.given:
        return own_type(value) or slot.type
    return own_type(value) if keeps_own_type(slot) or not _fits(slot, value) else None


def keeps_own_type(slot: Slot) -> bool:
    """Whether a typed plan uses the type of this slot's value even if the value fits the slot."""
    return slot.given or (slot.mode not in (ASSIGN, COMPARE) and slot.type is not None and slot.type.is_numeric)


def groups_to_try(slots: Sequence[Slot], types: ParameterTypes) -> list[set[int]]:
    """The typed parameters, in the groups in which they are tried if the statement is not valid with all of them."""
    typed = [i for i, t in enumerate(types) if t is not None]
    if len(typed) <= _MOST_TRIED_SINGLY:
        return [{i} for i in typed]
    groups: dict[object, set[int]] = {}
    for i in typed:
        groups.setdefault((slots[i].type, slots[i].mode, types[i]), set()).add(i)
    return list(groups.values())
