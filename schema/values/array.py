"""`Array`, the immutable Python class of array values.

Rows store and return the same object, so it is immutable and hashable. It behaves like a tuple and equals a list or
tuple of the same elements. ``list(a)`` makes a mutable copy. A NULL element is None. A multidimensional array contains
arrays of one shape. An empty array has no dimensions.

Arrays compare as in PostgreSQL (array_cmp): by elements with NULL last, then by length, then by the number of
dimensions, their lengths and their lower bounds.

Each inner array holds the lower bound of its dimension. Python's indexes and comparisons with lists ignore the bounds.
An array with a bound other than 1 has its own hash, so it equals no tuple.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import total_ordering
from itertools import chain
from typing import Any, Final, overload

from exdbsql.schema.errors import DataError, subscript_error, value_too_large
from exdbsql.schema.threads.preemption import yielding

MAX_DIMENSIONS: Final = 6


@total_ordering
class Array(Sequence[Any]):
    """An immutable array of SQL values; ``Array(elements)`` wraps lists and tuples among the elements too.

    Raises DataError 2202E where inner arrays differ in shape, 54000 beyond six dimensions.

    Attributes:
        lower: the subscript that the first element has in SQL, or 1 if there is none. It must not be assigned.
    """

    __slots__ = ("_elements", "lower")

    def __init__(self, elements: Iterable[Any] = ()) -> None:
        inner = tuple(Array(e) if isinstance(e, (list, tuple)) else e for e in elements)
        self._elements: tuple[Any, ...] = _checked(inner)
        self.lower = 1

    @classmethod
    def of_elements(cls, elements: tuple[Any, ...], lower: int = 1) -> Array:
        """Build an array from stored values, which must not be lists or tuples. The shape is checked."""
        made = cls.__new__(cls)
        made._elements = _checked(elements)
        made.lower = 1
        if lower != 1 and made._elements:
            check_bounds(lower, len(elements))
            made.lower = lower
        return made

    @classmethod
    def of_scalars(cls, elements: tuple[Any, ...]) -> Array:
        """Build a one-dimensional array from stored scalar values."""
        made = cls.__new__(cls)
        made._elements = elements
        made.lower = 1
        return made

    def with_bounds(self, *lower_bounds: int) -> Array:
        """The same elements with other lower bounds. Those that are not given become 1."""
        elements = self._elements
        if elements and type(elements[0]) is Array:
            elements = tuple([inner.with_bounds(*lower_bounds[1:]) for inner in yielding(elements)])
        return Array.of_elements(elements, *lower_bounds[:1])

    def map(self, convert: Callable[[Any], Any]) -> Array:
        """An array with the same bounds, whose scalar elements are converted unless they are NULL."""
        elements = yielding(self._elements)
        converted = [e.map(convert) if type(e) is Array else None if e is None else convert(e) for e in elements]
        return Array.of_elements(tuple(converted), self.lower)

    @property
    def elements(self) -> tuple[Any, ...]:
        """The elements. Those of a multidimensional array are arrays."""
        return self._elements

    @property
    def dimensions(self) -> tuple[int, ...]:
        """Length along each dimension; () for an empty array."""
        if not self._elements:
            return ()
        first = self._elements[0]
        return (len(self._elements), *(first.dimensions if type(first) is Array else ()))

    @property
    def subscripts(self) -> tuple[range, ...]:
        """The subscripts that each dimension has in SQL."""
        if not self._elements:
            return ()
        first, own = self._elements[0], range(self.lower, self.lower + len(self._elements))
        return (own, *first.subscripts) if type(first) is Array else (own,)

    @property
    def explicit_bounds(self) -> tuple[int, ...]:
        """The lower bound of each dimension; () if they are all 1."""
        inner = self
        while inner.lower == 1:
            if not inner._elements or type(inner := inner._elements[0]) is not Array:
                return ()
        return tuple([span.start for span in self.subscripts])

    def flat(self) -> Iterator[Any]:
        """All scalar elements in row-major order."""
        elements = self._elements
        return (
            chain.from_iterable(map(Array.flat, elements))
            if elements and type(elements[0]) is Array
            else iter(elements)
        )

    @overload
    def __getitem__(self, index: int) -> Any: ...
    @overload
    def __getitem__(self, index: slice) -> Array: ...
    def __getitem__(self, index: int | slice) -> Any:
        found = self._elements[index]
        return Array.of_elements(found) if isinstance(index, slice) else found

    def __len__(self) -> int:
        return len(self._elements)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._elements)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Array):
            return self._elements == other._elements and self.lower == other.lower
        if isinstance(other, (list, tuple)):
            return self._elements == tuple(other) and (self.lower == 1 or isinstance(other, list))
        return NotImplemented

    def __lt__(self, other: object) -> bool:
        return self.sort_key() < other.sort_key() if isinstance(other, Array) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._elements if self.lower == 1 else (self._elements, self.lower))

    def sort_key(self) -> tuple[Any, ...]:
        """Plain values that compare as this value does."""
        elements, dimensions = tuple(map(element_order, yielding(self.flat()))), self.dimensions
        if not (bounds := self.explicit_bounds):
            return elements, len(dimensions), dimensions
        # Tables on disk store the key above. A key without the last length, which is implied, sorts just before it.
        return elements, len(dimensions), dimensions[:-1] if bounds < (1,) * len(bounds) else dimensions, bounds

    def __repr__(self) -> str:
        text, bounds = f"Array({list(self._elements)!r})", self.explicit_bounds
        return f"{text}.with_bounds({', '.join(map(str, bounds))})" if bounds else text

    def __reduce__(self) -> tuple[object, ...]:
        return Array.of_elements, (self._elements,) if self.lower == 1 else (self._elements, self.lower)


def check_bounds(lower: int, length: int) -> None:
    """Raise DataError 54000 unless the subscripts of a dimension, and the one after them, are integers."""
    if not -(2**31) <= lower < 2**31 - length:
        raise value_too_large(f"array lower bound is too large: {lower}")


def element_order(element: Any) -> tuple[Any, ...]:
    """The sort key of an element or a field."""
    if element is None:
        return (2,)
    is_nan = element != element  # noqa: PLR0124 - the only value that differs from itself; the greatest number
    return (1,) if is_nan else (0, element)


def _checked(elements: tuple[Any, ...]) -> tuple[Any, ...]:
    """The elements, if they are all values, or all arrays of the same shape."""
    if Array not in map(type, yielding(elements)):
        return elements
    shapes = {element.subscripts if isinstance(element, Array) else None for element in elements}
    if len(shapes) > 1 or None in shapes:
        raise subscript_error("multidimensional arrays must have sub-arrays with matching dimensions")
    (shape,) = shapes
    if not shape:
        return ()
    if len(shape) >= MAX_DIMENSIONS:
        raise too_many_dimensions(len(shape) + 1)
    return elements


def too_many_dimensions(count: int) -> DataError:
    """The error for an array of more dimensions than PostgreSQL has."""
    return value_too_large(f"number of array dimensions ({count}) exceeds the maximum allowed ({MAX_DIMENSIONS})")
