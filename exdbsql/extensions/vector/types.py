"""The types vector, halfvec and sparsevec: their text input and their conversions from other values."""

import re
from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from functools import partial
from math import inf, isinf
from typing import Any, Final

from exdbsql.extensions.vector.values import (
    MAX_ELEMENTS,
    AnyVector,
    Dense,
    HalfVector,
    SparseVector,
    Vector,
    doubles,
    reals,
)
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, beyond_range
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.registry import ArrowForm, BinaryForm, LengthModifier, Modifiers, TypeDefinition
from exdbsql.schema.types.value_size import (
    slots_size,
)
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.conversion import Conversions, mismatch, shortened, unreadable
from exdbsql.schema.values.float_digits import double_for_real

_SPACE: Final = " \t\n\r\v\f"
_PLAIN: Final = re.compile(r"[-+0-9.e, ]*")
_NUMBER: Final = re.compile(
    r"[-+]?(?:(?P<word>inf|infinity|nan)|0x(?P<hex>[0-9a-f]++\.?[0-9a-f]*+|\.[0-9a-f]++)(?:p[-+]?\d++)?"
    r"|(?P<digits>\d++\.?\d*+|\.\d++)(?:e[-+]?\d++)?)",
    re.ASCII | re.IGNORECASE,
)
_SPARSE: Final = re.compile(r"\{([^}]*+)\}\s*+/([^/]*+)", re.ASCII)
_INTEGER: Final = re.compile(r"\s*+([-+]?)(?=\d)0*+(\d*+)\s*+", re.ASCII)
_HALF_OVERFLOW: Final = 65520


def _element(kind: type[AnyVector], item: str, text: str) -> float:
    """One number, as C's strtof reads it."""
    item = item.strip(_SPACE)
    found = _NUMBER.fullmatch(item)
    if found is None:
        raise unreadable(kind.NAME, text)
    try:
        (number,) = reals([float.fromhex(item) if found["hex"] else double_for_real(item)])
    except OverflowError:
        number = inf
    if found["word"]:
        kind.check_finite([number])
    is_lost = kind is SparseVector and not number and (found["hex"] or found["digits"]).strip("0.")
    if is_lost or abs(number) >= (_HALF_OVERFLOW if kind is HalfVector else inf):
        raise beyond_range(f'"{shortened(item)}" is out of range for type {kind.NAME}')
    return number


def _parse_dense(kind: type[AnyVector], text: str) -> AnyVector:
    body = text.strip(_SPACE)
    if not (body.startswith("[") and body.endswith("]")):
        raise unreadable(kind.NAME, text, hint="Write the elements in brackets, as in [1,2,3].")
    body = body[1:-1].strip(_SPACE)
    items = body.split(",", MAX_ELEMENTS) if body else []
    kind.check_dimensions(len(items))
    if _PLAIN.fullmatch(body):
        with suppress(ValueError, DataError):  # The loop below names the cause.
            return kind.of(doubles(items))
    return kind.of([_element(kind, item, text) for item in yielding(items)])


def _integer(item: str, text: str) -> int:
    """An index or a dimension. Digits beyond the eleventh do not matter, because it is out of range then."""
    found = _INTEGER.fullmatch(item)
    if found is None:
        raise unreadable("sparsevec", text)
    return int(f"{found[1]}0{found[2][:11]}")


def _parse_sparse(text: str) -> SparseVector:
    SparseVector.check_count(text.count(",") + 1)
    found = _SPARSE.fullmatch(text.strip(_SPACE))
    if found is None:
        raise unreadable("sparsevec", text, hint="Write the elements and the dimensions, as in {1:1.5,3:2}/5.")
    items = [item.partition(":") for item in yielding(found[1].split(","))] if found[1].strip(_SPACE) else []
    entries = sorted((_integer(index, text) - 1, _element(SparseVector, number, text)) for index, _, number in items)
    entries = [entry for entry in entries if entry[1]]
    return SparseVector.of_entries(_integer(found[2], text), [at for at, _ in entries], [x for _, x in entries])


def from_array[V: AnyVector](kind: type[V], elements: Sequence[Any]) -> V:
    """The vector of an array of numbers."""
    classes = set(map(type, elements))
    if classes & {Array, list, tuple}:
        raise DataError("array must be 1-D")
    if type(None) in classes:
        raise DataError("array must not contain nulls", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
    if classes == {float}:
        return kind.of(elements)
    try:
        if classes & {str, bytes, bool}:
            raise TypeError
        numbers = doubles([one if isinstance(one, int | Decimal) else float(one) for one in elements])
    except TypeError, ValueError:
        raise mismatch(kind.NAME, elements) from None
    except OverflowError:
        raise beyond_range(f"an element is out of range for type {kind.NAME}") from None
    for element, number in zip(elements, reals(numbers), strict=True) if Decimal in classes else ():
        if isinstance(element, Decimal) and element.is_finite() and element and (isinf(number) or not number):
            raise beyond_range(f'"{shortened(str(element))}" is out of range for type real')
    return kind.of(numbers)


def converted[V: AnyVector](kind: type[V], value: AnyVector) -> V:
    """A vector as one of another type."""
    if isinstance(value, kind):
        return value
    if not isinstance(value, SparseVector):
        return kind.of(value.numbers)
    kind.check_dimensions(value.dimensions)
    entries = value.entries()
    return kind.of([entries.get(at, 0.0) for at in range(value.dimensions)])


def _conversions(kind: type[AnyVector], t: Modifiers) -> Conversions:
    length = t.length

    def fitted(value: AnyVector) -> AnyVector:
        if length is not None and value.dimensions != length:
            raise DataError(f"expected {length} dimensions, not {value.dimensions}")
        return value

    def parse(text: str) -> AnyVector:
        return fitted(_parse_sparse(text) if kind is SparseVector else _parse_dense(kind, text))

    def coerce(value: Any) -> AnyVector | None:
        if value is None:
            return None
        if isinstance(value, AnyVector):
            return fitted(converted(kind, value))
        if isinstance(value, str):
            return parse(value)
        if isinstance(value, (Array, list, tuple)):
            return fitted(from_array(kind, value))
        raise mismatch(kind.NAME, value)

    return Conversions(None, None, coerce, parse, str)


def _definition(kind: type[Dense | SparseVector], oid: int) -> TypeDefinition:
    size = slots_size("data", "index_data") if kind is SparseVector else slots_size("data")
    return TypeDefinition(
        kind.NAME, kind.NAME, oid, oid + 1, -1, "Uie", size, partial(_conversions, kind), (kind.NAME,),
        binary=BinaryForm(kind.to_bytes, kind.from_bytes), io_prefix=f"{kind.NAME}_",
        modifier=LengthModifier(kind.MAX_DIMENSIONS), accepts=(list, tuple, Array),
        arrow=None if kind is SparseVector else ArrowForm(lambda arrow: arrow.list_(arrow.float32()), list),
    )  # fmt: skip


TYPES: Final = (_definition(Vector, 15020), _definition(HalfVector, 15022), _definition(SparseVector, 15024))
