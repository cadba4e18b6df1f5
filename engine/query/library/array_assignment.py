"""Assigns to the elements and slices of arrays (PostgreSQL's manual, section 8.15.4).

An empty or NULL array takes the bounds of the assigned part. A one-dimensional array grows at either end, with NULL in
any gap. A multidimensional array cannot grow.
"""

from collections.abc import Iterator, Sequence
from math import prod
from typing import Any, Final

from exdbsql.engine.query.library.array_values import array_fill, cardinality
from exdbsql.schema.errors import DataError, subscript_error
from exdbsql.schema.memory.size_limits import check_elements
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.value_size import checked_array
from exdbsql.schema.values.array import Array, check_bounds

OMITTED: Final = 2**31
"""Stands for the omitted bound of a slice. No integer has this value."""


def assigned_element(array: Array | None, value: Any, *indexes: Any) -> Array:
    """The result of ``a[i][j] = value``."""
    _require_subscripts(indexes)
    if not array:
        return _single(value, indexes)
    if len(indexes) != len(array.dimensions):
        raise subscript_error("wrong number of array subscripts")
    if len(indexes) > 1:
        return _replaced(array, [range(index, index + 1) for index in indexes], iter([value]))
    elements = list(array.elements)
    lower = splice(elements, array.lower, indexes[0], (value,))
    return checked_array(tuple(elements), lower)


def _single(value: Any, indexes: Sequence[int]) -> Array:
    return checked_array((_single(value, indexes[1:]) if indexes[1:] else value,), indexes[0])


def assigned_slice(array: Array | None, values: Array | None, *bounds: Any) -> Array:
    """The result of ``a[i:j][k:l] = values``. `bounds` has two for each subscript."""
    _require_subscripts(bounds)
    if values is None:
        return array or Array()
    if not array and not (array := _nulls(bounds, values)):
        return array
    spans = _spans(array, bounds)
    _require_source(values, prod(map(len, spans)))
    if len(spans) > 1:
        return _replaced(array, spans, values.flat())
    elements = list(array.elements)
    lower = splice(elements, array.lower, spans[0].start, tuple(values.flat())[: len(spans[0])])
    return checked_array(tuple(elements), lower)


def splice(elements: list[Any], lower: int, start: int, values: Sequence[Any]) -> int:
    """Write `values` from the subscript `start` on, and return the new lower bound. An error changes nothing."""
    at = start - lower
    if at < 0 or at + len(values) > len(elements):
        before, after = max(-at, 0), max(at + len(values) - len(elements), 0)
        check_elements(length := before + len(elements) + after)
        check_bounds(lower - before, length)
        if before:
            elements[:0], lower, at = [None] * before, start, 0
        elements += [None] * after
    elements[at : at + len(values)] = values
    return lower


def _require_subscripts(subscripts: Sequence[int | None]) -> None:
    if None in subscripts:
        raise DataError("array subscript in assignment must not be null", sqlstate="22004")


def _require_source(values: Array, count: int) -> None:
    check_elements(count)
    if count > cardinality(values):
        raise subscript_error("source array too small")


def _nulls(bounds: Sequence[int], values: Array) -> Array:
    """An array of NULLs with the bounds of the slice that gets `values`."""
    if OMITTED in bounds:
        detail = "An empty array has no bounds to use in place of the omitted ones."
        raise subscript_error("array slice subscript must provide both boundaries", detail=detail)
    lengths = [high - low + 1 for low, high in zip(bounds[::2], bounds[1::2], strict=True)]
    check_elements(min(lengths))
    _require_source(values, prod(lengths))
    return array_fill(None, Array(lengths), Array(bounds[::2]))


def _spans(array: Array, bounds: Sequence[int]) -> list[range]:
    """The subscripts of a slice in each dimension of the array."""
    given, spans = iter(bounds), []
    for own in array.subscripts:
        low, high = next(given, OMITTED), next(given, OMITTED)
        spans.append(range(own.start if low == OMITTED else low, own.stop if high == OMITTED else high + 1))
    if len(bounds) > 2 * len(spans):
        raise subscript_error("wrong number of array subscripts")
    if not all(spans):
        raise subscript_error("upper bound cannot be less than lower bound")
    return spans


def _replaced(array: Array, spans: Sequence[range], values: Iterator[Any]) -> Array:
    elements, start, stop = list(array.elements), spans[0].start - array.lower, spans[0].stop - array.lower
    if start < 0 or stop > len(elements):
        raise subscript_error("array subscript out of range")
    for at in yielding(range(start, stop)):
        elements[at] = _replaced(elements[at], spans[1:], values) if spans[1:] else next(values)
    return checked_array(tuple(elements), array.lower)
