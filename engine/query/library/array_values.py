"""Array subscripting, searching, construction and unnesting (PostgreSQL's manual, sections 8.15 and 9.19).

An element that is NULL is None.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import zip_longest
from math import prod
from typing import Any, Final

from exdbsql.engine.query.runtime.relations import quantified
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, subscript_error
from exdbsql.schema.memory.size_limits import (
    OBJECT_BYTES,
    SMALL,
    check_elements,
    check_size,
    checked_join,
)
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.text_types import value_to_text
from exdbsql.schema.types.value_size import checked_array, serialized_size
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.array_text import format_bounds
from exdbsql.schema.values.bytes_text import format_bytes

_DEFAULT_BOUNDS: Final = Array()

map_array: Final = Array.map


def elements_of(array: Array | None) -> Sequence[Any]:
    """The elements of an array of any dimensions; none of NULL."""
    return () if array is None else tuple(array.flat())


def array_of(*elements: Any) -> Array:
    """``ARRAY[...]``; arrays among the elements make one of more dimensions."""
    if any(e is None for e in yielding(elements)) and any(isinstance(e, Array) for e in elements):
        raise subscript_error("multidimensional arrays must have array expressions with matching dimensions")
    return checked_array(elements)


def array_of_arrays(*inner: Array | None) -> Array:
    """``ARRAY[...]`` of arrays. A NULL counts as an empty array."""
    return array_of(*inner) if any(inner) else Array()


def array_of_rows(rows: Sequence[tuple[Any, ...]]) -> Array:
    """``ARRAY(SELECT ...)``."""
    return checked_array(tuple([row[0] for row in rows]))


def element_at(array: Array, *indexes: int | None) -> Any:
    """``array[i][j]``; NULL outside, and where the dimensions differ."""
    found: Any = array
    for index in indexes:
        if (
            type(found) is not Array
            or index is None
            or not 0 <= (at := index - found.lower) < len(elements := found.elements)
        ):
            return None
        found = elements[at]
    return None if type(found) is Array else found


def sliced(array: Array, *bounds: tuple[int | None, int | None] | None) -> Array | None:
    """``array[a:b][c:d]``; None in `bounds` for NULL. All lower bounds of the result are 1."""
    if array is None or None in bounds:
        return None
    if len(bounds) > len(array.dimensions):
        return Array()
    return _sliced(array, list(bounds))  # type: ignore[arg-type]  # nor a bound


def _sliced(array: Array, bounds: list[tuple[int | None, int | None]]) -> Array:
    low, high = bounds[0]
    start = 0 if low is None else max(0, low - array.lower)
    stop = len(array) if high is None else max(0, min(high - array.lower + 1, len(array)))
    found = array.elements[start:stop] if start < stop else ()
    if len(bounds) > 1:
        found = tuple(_sliced(inner, bounds[1:]) for inner in yielding(found))
    return _from_one(found)


def _from_one(elements: tuple[Any, ...]) -> Array:
    if not elements or type(elements[0]) is not Array:
        return Array.of_scalars(elements)
    made = Array.of_elements(elements)
    return made.with_bounds() if made.explicit_bounds else made


def bounds(low: int | None, high: int | None) -> tuple[int | None, int | None] | None:
    """The bounds of a slice that are given; None where one is NULL."""
    return None if low is None or high is None else (low, high)


def open_bounds(low: int | None, high: int | None) -> tuple[int | None, int | None] | None:
    """The bounds of a slice that omits one. None if the other is NULL."""
    return None if low is None and high is None else (low, high)


def array_contains(left: Array, right: Array) -> bool:
    """``left @> right``: NULL is in nothing."""
    return set(right.flat()) <= set(left.flat()) - {None}


def array_overlaps(left: Array, right: Array) -> bool:
    """``left && right``."""
    return bool((set(left.flat()) - {None}) & set(right.flat()))


def array_cat(left: Array | None, right: Array | None) -> Array | None:
    """``left || right``; a NULL is an empty array."""
    if left is None or right is None:
        return right if left is None else left
    a, b = left.dimensions, right.dimensions
    if not a or not b:
        return right if not a else left
    check_elements(prod(a) + prod(b))
    if len(a) == len(b) + 1:
        return checked_array((*left.elements, right), left.lower)
    if len(b) == len(a) + 1:
        return checked_array((left, *right.elements), right.lower)
    if len(a) != len(b):
        raise subscript_error("cannot concatenate incompatible arrays")
    return checked_array((*left.elements, *right.elements), left.lower)


def array_append(array: Array | None, element: Any) -> Array:
    """``array_append``."""
    return checked_array((element,)) if array is None else checked_array((*_one_dimension(array), element), array.lower)


def array_prepend(element: Any, array: Array | None) -> Array:
    """``array_prepend``."""
    return checked_array((element,)) if array is None else checked_array((element, *_one_dimension(array)), array.lower)


def _one_dimension(array: Array) -> tuple[Any, ...]:
    if len(array.dimensions) > 1:
        raise DataError("argument must be empty or one-dimensional array")
    return array.elements


def array_length(array: Array, dimension: int) -> int | None:
    """``array_length``."""
    dimensions = array.dimensions
    return dimensions[dimension - 1] if 1 <= dimension <= len(dimensions) else None


def array_lower(array: Array, dimension: int) -> int | None:
    """``array_lower``."""
    return span.start if (span := _subscripts(array, dimension)) else None


def array_upper(array: Array, dimension: int) -> int | None:
    """``array_upper``."""
    if dimension == 1 and (elements := array.elements):
        return array.lower + len(elements) - 1
    return span.stop - 1 if (span := _subscripts(array, dimension)) else None


def _subscripts(array: Array, dimension: int) -> range:
    spans = array.subscripts
    return spans[dimension - 1] if 1 <= dimension <= len(spans) else range(0)


def array_ndims(array: Array) -> int | None:
    """``array_ndims``."""
    return len(array.dimensions) or None


def array_dims(array: Array) -> str | None:
    """``array_dims``."""
    return format_bounds(array) or None


def cardinality(array: Array) -> int:
    """``cardinality``."""
    return prod(array.dimensions or (0,))


def array_position(array: Array | None, element: Any, start: int | None = -(2**31)) -> int | None:
    """``array_position``."""
    if array is None:
        return None
    if start is None:
        raise DataError("initial position must not be null", sqlstate="22004")
    elements = _searchable(array)
    for i in yielding(range(max(0, start - array.lower), len(elements))):
        if elements[i] == element and (elements[i] is None) == (element is None):
            return i + array.lower
    return None


def array_positions(array: Array | None, element: Any) -> Array | None:
    """``array_positions``."""
    if array is None:
        return None
    return Array.of_elements(tuple(i for i, e in enumerate(yielding(_searchable(array)), array.lower) if e == element))


def _searchable(array: Array) -> tuple[Any, ...]:
    if len(array.dimensions) > 1:
        raise DataError(
            "searching for elements in multidimensional arrays is not supported",
            sqlstate=sqlstate.FEATURE_NOT_SUPPORTED,
        )
    return array.elements


def array_remove(array: Array | None, element: Any) -> Array | None:
    """``array_remove``."""
    if array is None:
        return None
    return Array.of_elements(tuple(e for e in yielding(_searchable(array)) if e != element), array.lower)


def array_replace(array: Array | None, old: Any, new: Any) -> Array | None:
    """``array_replace``."""
    if array is None:
        return None
    elements = [array_replace(e, old, new) if isinstance(e, Array) else new if e == old else e for e in yielding(array)]
    return checked_array(tuple(elements), array.lower)


def array_fill(value: Any, lengths: Array | None, bounds: Array | None = _DEFAULT_BOUNDS) -> Array:
    """``array_fill``."""
    if lengths is None or bounds is None:
        raise DataError("dimension array or low bound array cannot be null", sqlstate="22004")
    if len(lengths.dimensions) > 1 or len(bounds.dimensions) > 1:
        detail = "Dimension array must be one dimensional."
        raise subscript_error("wrong number of array subscripts", detail=detail)
    if bounds is not _DEFAULT_BOUNDS:
        if len(bounds) != len(lengths):
            message = "wrong number of array subscripts"
            detail = "Low bound array has different size than dimensions array."
            raise subscript_error(message, detail=detail)
        if any(n is None for n in bounds):
            raise DataError("dimension values cannot be null", sqlstate="22004")
    if any(n is None for n in lengths):
        raise DataError("dimension values cannot be null", sqlstate="22004")
    made: Any = value
    total = 1
    for n, lower in reversed(list(zip_longest(lengths, bounds, fillvalue=1))):
        total *= n
        check_elements(n)
        check_elements(total)
        check_size(total * serialized_size(value))
        made = Array.of_elements((made,) * n, lower)
    return made if isinstance(made, Array) else Array()


def trim_array(array: Array, count: int) -> Array:
    """``trim_array``: without the last elements."""
    if not 0 <= count <= len(array):
        raise subscript_error(f"number of elements to trim must be between 0 and {len(array)}")
    return _from_one(array.elements[: len(array) - count])


def array_to_string(array: Array | None, separator: str | None, null: str | None = None) -> str | None:
    """``array_to_string``."""
    if array is None or separator is None:
        return None
    shown = (
        null if e is None else "t" if e is True else "f" if e is False else _text(e) for e in yielding(array.flat())
    )
    return checked_join(separator, (e for e in shown if e is not None))


def _text(value: Any) -> str:
    return format_bytes(value) if isinstance(value, bytes) else value_to_text(value)


def string_to_array(text: str | None, separator: str | None, null: str | None = None) -> Array | None:
    """``string_to_array``: a separator of NULL parts the characters."""
    if text is None:
        return None
    if not text:
        return Array()
    if len(text) > SMALL and separator != "":
        check_elements(len(text) if separator is None else text.count(separator) + 1, OBJECT_BYTES)
    parts: list[str] = list(text) if separator is None else [text] if not separator else text.split(separator)
    return Array.of_elements(
        tuple(None if p == null else p for p in yielding(parts)) if null is not None else tuple(parts)
    )


def string_to_table(text: str | None, separator: str | None, null: str | None = None) -> list[tuple[str | None]]:
    """``string_to_table``."""
    return [(part,) for part in yielding(string_to_array(text, separator, null) or ())]


def unnest(array: Array) -> list[tuple[Any]]:
    """``unnest(array)``."""
    return [(element,) for element in yielding(array.flat())]


def generate_subscripts(array: Array, dimension: int, reverse: bool = False) -> list[tuple[int]]:
    """``generate_subscripts``."""
    rows = [(i,) for i in yielding(_subscripts(array, dimension))]
    return rows[::-1] if reverse else rows


def with_ordinality(rows: Sequence[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
    """Rows with their numbers, from 1."""
    return [(*row, i) for i, row in enumerate(yielding(rows), 1)]


def array_agg(values: Sequence[Any]) -> Array | None:
    """``array_agg``."""
    return array_of(*values) if values else None


def quantified_array(value: Any, array: Array | None, compare: Any, every: bool) -> bool | None:
    """Three-valued ``value op ANY (array)`` or ALL."""
    return None if array is None else quantified(value, array.flat(), compare, every)
