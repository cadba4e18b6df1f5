"""Assigns to parts of multidimensional arrays. Such an array cannot grow, but an empty one takes the part's shape."""

from collections.abc import Iterator, Sequence
from math import prod
from typing import Any, Final

from exdbsql.engine.query.library.array_values import array_fill, cardinality
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.value_size import checked_array
from exdbsql.schema.values.array import Array

_OMITTED: Final = -1


def assigned_cell(array: Array | None, value: Any, *indexes: int | None) -> Array | None:
    """The result of ``SET a[i][j] = value``."""
    if array and len(indexes) != len(array.dimensions):
        raise _subscript_error("wrong number of array subscripts")
    bounds = (index and max(index, 0) for index in indexes for _ in range(2))
    return assigned_block(array, Array.of_scalars((value,)), *bounds)


def assigned_block(array: Array | None, values: Array | None, *bounds: Any) -> Array | None:
    """The result of ``SET a[i:j][k:l] = values``. `bounds` has two for each dimension, with -1 for an omitted one."""
    if None in bounds:
        raise DataError("array subscript in assignment must not be null", sqlstate="22004")
    if values is None:
        return array
    if not array:
        if set(bounds[::2]) != {1} or min(bounds) < 1:
            raise _subscript_error("the subscripts of an empty array must be given, and must start at 1")
        array = array_fill(None, Array(bounds[1::2]))
    if len(bounds) > 2 * len(array.dimensions):
        raise _subscript_error("wrong number of array subscripts")
    given = iter(bounds)
    spans = [_span(next(given, _OMITTED), next(given, _OMITTED), length) for length in array.dimensions]
    if prod(map(len, spans)) > cardinality(values):
        raise _subscript_error("source array too small")
    return checked_array(_replaced(array, spans, values.flat()).elements)


def _span(low: int, high: int, length: int) -> range:
    low, high = 1 if low == _OMITTED else low, length if high == _OMITTED else high
    if not 1 <= low <= high <= length:
        raise _subscript_error("array subscript out of range")
    return range(low - 1, high)


def _replaced(array: Array, spans: Sequence[range], values: Iterator[Any]) -> Array:
    elements = list(array.elements)
    for at in yielding(spans[0]):
        elements[at] = _replaced(elements[at], spans[1:], values) if spans[1:] else next(values)
    return Array.of_elements(tuple(elements))


def _subscript_error(message: str) -> DataError:
    return DataError(message, sqlstate=sqlstate.ARRAY_SUBSCRIPT_ERROR)
