"""Reads and assigns the parts of values: fields, elements, slices and the members of documents."""

from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.library.array_assignment import OMITTED, assigned_element, assigned_slice, splice
from exdbsql.engine.query.library.array_values import (
    array_append,
    array_length,
    array_lower,
    array_upper,
    cardinality,
    element_at,
)
from exdbsql.engine.query.library.jsonb_subscripts import assigned_member
from exdbsql.engine.routines.casts import Casts, Typed, declared_fields
from exdbsql.engine.routines.errors import fail
from exdbsql.engine.routines.inputs import unassigned
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.plpgsql.nodes import Variable
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import INTEGER, JSONB, SqlType, record_of
from exdbsql.schema.types.value_size import checked_array
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Record

_MAX_INTEGER: Final = 2**31 - 1
_PADDING: Final = (None,) * 16


class Bounds(NamedTuple):
    """The values of a subscript."""

    lower: Typed | None
    upper: Typed | None
    is_slice: bool


class Buffer(list[Any]):
    """The elements of a one-dimensional array that a variable changes in place. No other code gets this object.

    Attributes:
        array: the same elements as an immutable value, if that has been needed since the last change.
        lower: the lower bound.
        first: the subscript of the first item. NULLs before `lower` let the array grow downwards in constant time.
    """

    __slots__ = ("array", "first", "lower")
    array: Array | None
    first: int
    lower: int


def _buffer(array: Array) -> Buffer:
    buffer = Buffer(array.elements)
    buffer.first = buffer.lower = array.lower
    buffer.array = array
    if array.lower > 1:  # It is likely to be filled downwards.
        buffer[:0], buffer.first = _PADDING, array.lower - len(_PADDING)
    return buffer


def whole(held: Buffer | Array | None) -> Array | None:
    """The value of an array variable."""
    if not isinstance(held, Buffer):
        return held
    if held.array is None:
        held.array = checked_array(tuple(held)[held.lower - held.first :], held.lower)
    return held.array


def element(held: Any, index: int | None) -> Any:
    """``variable[index]``, unless generated code has found an item of a `Buffer` itself."""
    if type(held) is not Array or index is None or not 0 <= (at := index - held.lower) < len(elements := held.elements):
        return None
    return None if type(found := elements[at]) is Array else found


def with_element(held: Any, index: int | None, value: Any) -> Buffer:
    """``variable[index] := value``, unless generated code has replaced an item of a `Buffer` itself."""
    if type(held) is not Buffer or index is None:
        return _buffer(assigned_element(whole(held), value, index))
    if held.first + len(held) == index < _MAX_INTEGER:
        held.append(value)
    elif index < held.first:
        held.first = splice(held, held.first, max(index - len(held), -_MAX_INTEGER - 1), ())
        held[index - held.first], held.lower = value, index
    else:
        splice(held, held.first, index, (value,))
    held.array = None
    return held


def appended(held: Any, value: Any) -> Buffer:
    """``variable := variable || value``, unless generated code has appended to a `Buffer` itself."""
    if type(held) is Buffer:
        return with_element(held, held.first + len(held), value)
    return _buffer(array_append(held, value))


_LENGTH: Final = "{0}.first - {0}.lower + len({0})"  # A buffer is never empty.
_OF_DIMENSION: Final = (
    "(%s if (at := {1}) == 1 and type({0}) is Buffer else None if type({0}) is Buffer else read({0}, at))"
)
_HAS_ITEM: Final = "type({0}) is Buffer and (item_at := at - {0}.first) >= 0 and item_at < len({0})"

READERS: Final[dict[str, tuple[str, Callable[..., Any]]]] = {
    "subscript": ("({0}[item_at] if (at := {1}) is not None and " + _HAS_ITEM + " else read({0}, at))", element),
    "array_length": (_OF_DIMENSION % _LENGTH, array_length),
    "array_lower": (_OF_DIMENSION % "{0}.lower", array_lower),
    "array_upper": (_OF_DIMENSION % "{0}.first - 1 + len({0})", array_upper),
    "cardinality": (f"({_LENGTH} if type({{0}}) is Buffer else read({{0}}))", cardinality),
}
"""By the name of a call: the template that reads an array variable without copying it, and its function ``read``."""


def assigned(casts: Casts, txn: Transaction, variable: Variable, old: Any, value: Typed, *path: str | Bounds) -> Any:
    """The value of a variable after an assignment to the part at `path`."""

    def replaced(old: Any, declared: SqlType, name: str, path: Sequence[str | Bounds]) -> Any:
        if not path:
            return casts.value(txn, value, declared)
        kind = base_and_domain(declared)[0]
        new = with_field(old, kind, name, path) if isinstance(path[0], str) else with_part(old, kind, name, path)
        return new if kind is declared else casts.value(txn, (new, kind), declared)

    def with_field(old: Record | None, kind: SqlType, name: str, path: Sequence[Any]) -> Record:
        if not kind.is_record:
            message = f'cannot assign to field "{path[0]}" of column "{name}" because its type {kind.name}'
            fail(sqlstate.DATATYPE_MISMATCH, f"{message} is not a composite type")
        if old is None and kind.attributes is None:
            raise unassigned(name)
        shape = shape_of(kind) if old is None else old.shape
        if path[0] not in shape.names:
            fail(sqlstate.UNDEFINED_COLUMN, f'record "{name}" has no field "{path[0]}"')
        at, fields = shape.names.index(path[0]), list((None,) * len(shape.names) if old is None else old.values)
        declared = declared_fields(shape.composite or record_of(shape.attributes))[at]
        fields[at] = replaced(fields[at], (shape.domains and shape.domains[at]) or declared, path[0], path[1:])
        return Record(tuple(fields), shape)

    def with_part(old: Any, kind: SqlType, name: str, path: Sequence[Any]) -> Any:
        subscripts = list(takewhile(lambda step: isinstance(step, Bounds), path))
        rest, has_slice = path[len(subscripts) :], any(one.is_slice for one in subscripts)
        if kind == JSONB:
            if has_slice:
                fail(sqlstate.DATATYPE_MISMATCH, "jsonb subscript does not support slices")
            return assigned_member(old, replaced(None, kind, name, rest), *map(_key, subscripts))
        if kind.definition is not None and (keyed := kind.definition.subscripts) is not None:
            if has_slice or len(subscripts) > 1:
                fail(sqlstate.FEATURE_NOT_SUPPORTED, f"{kind.name} allows only one subscript")
            key = casts.value(txn, subscripts[0].upper, SqlType(keyed.key))
            return keyed.assign(old, key, replaced(None, SqlType(keyed.element), name, rest))
        if kind.element is None:
            message = f"cannot subscript type {kind.name} because it does not support subscripting"
            fail(sqlstate.DATATYPE_MISMATCH, message)
        if has_slice:
            new = replaced(None, kind, name, rest)
            ends = [end for one in subscripts for end in (index(one.lower) if one.is_slice else 1, index(one.upper))]
            return assigned_slice(old, new, *ends)
        indexes = [index(one.upper) for one in subscripts]
        new = replaced(element_at(old, *indexes), kind.element, name, rest)
        return assigned_element(old, new, *indexes)

    def index(bound: Typed | None) -> Any:
        return OMITTED if bound is None else casts.value(txn, bound, INTEGER)

    return replaced(old, variable.declared, variable.name, path)


def _key(subscript: Bounds) -> Any:
    assert subscript.upper is not None
    key, kind = subscript.upper
    if not (kind.is_text or kind.is_integer):
        fail(sqlstate.DATATYPE_MISMATCH, f"subscript type {kind.name} is not supported")
    return key


def items(casts: Casts, txn: Transaction, typed: Typed, depth: int, declared: SqlType | None) -> list[Any]:
    """The elements or slices that FOREACH assigns to a target of the type `declared`."""
    array, kind = typed
    if array is None:
        fail(sqlstate.NULL_VALUE_NOT_ALLOWED, "FOREACH expression must not be null")
    if kind.element is None:
        fail(sqlstate.DATATYPE_MISMATCH, f"FOREACH expression must yield an array, not type {kind.name}")
    if depth > len(array.dimensions):
        message = f"slice dimension ({depth}) is out of the valid range 0..{len(array.dimensions)}"
        fail(sqlstate.ARRAY_SUBSCRIPT_ERROR, message)
    if declared is not None and base_and_domain(declared)[0].is_array != (depth > 0):
        what = "... SLICE loop variable must be" if depth else "loop variable must not be"
        fail(sqlstate.DATATYPE_MISMATCH, f"FOREACH {what} of an array type")
    values = [array] if array else []
    for _ in range(len(array.dimensions) - depth):
        values = [inner for outer in values for inner in outer.elements]
    function = casts.function(kind if depth else kind.element, declared)
    return values if function is None else [function(txn, (value,)) for value in values]
