"""Distances, norms and arithmetic of vectors.

Every node must get the same result, because an index or a constraint may use it. Sums are therefore added from left to
right in double precision, which Python and NumPy do alike. They are then rounded to 4 bytes where pgvector has a float.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from itertools import islice, repeat
from math import nan, sqrt
from operator import add, mul, sub
from typing import Any, Final

from exdbsql.extensions.vector.acceleration import numpy
from exdbsql.extensions.vector.values import AnyVector, Dense, SparseVector, reals
from exdbsql.schema.errors import DataError, beyond_range
from exdbsql.schema.threads.preemption import give_way, preempted

_LEAST_FOR_NUMPY: Final = 48
"""Python is faster for fewer elements."""


def _elements(value: AnyVector) -> Any:
    """The stored elements as a tuple, or as a NumPy array of doubles."""
    if len(value.data) < _LEAST_FOR_NUMPY * value.WIDTH or (np := numpy()) is None:
        return value.numbers
    return np.frombuffer(value.data, f">{value.CODE}").astype(float)


def _each(operation: Callable[[Any, Any], Any], left: Any, right: Any) -> Any:
    return tuple(map(operation, left, right)) if isinstance(left, tuple) else operation(left, right)


def _total(terms: Any) -> float:
    return float(reduce(add, terms, 0.0) if isinstance(terms, tuple) else 0.0 + terms.cumsum()[-1])


def _real_total(terms: Any) -> float:
    return reals((_total(terms),))[0]


def _check_same(a: AnyVector, b: AnyVector) -> None:
    if a.dimensions != b.dimensions:
        raise DataError(f"different {a.NAME} dimensions {a.dimensions} and {b.dimensions}")


def _aligned(a: AnyVector, b: AnyVector) -> tuple[Any, Any]:
    """The elements of two vectors, except where both are sparse and zero."""
    _check_same(a, b)
    if not (isinstance(a, SparseVector) and isinstance(b, SparseVector)):
        return _elements(a), _elements(b)
    left, right = a.entries(), b.entries()
    indices = sorted(left | right)
    return tuple(map(left.get, indices, repeat(0.0))), tuple(map(right.get, indices, repeat(0.0)))


def squared_distance(a: AnyVector, b: AnyVector) -> float:
    """The square of the Euclidean distance."""
    differences = _each(sub, *_aligned(a, b))
    return _real_total(_each(mul, differences, differences))


def l2_distance(a: AnyVector, b: AnyVector) -> float:
    """``<->``."""
    return sqrt(squared_distance(a, b))


def l1_distance(a: AnyVector, b: AnyVector) -> float:
    """``<+>``."""
    differences = _each(sub, *_aligned(a, b))
    return _real_total(tuple(map(abs, differences)) if isinstance(differences, tuple) else abs(differences))


def inner_product(a: AnyVector, b: AnyVector) -> float:
    """The dot product."""
    return _real_total(_each(mul, *_aligned(a, b)))


def negative_inner_product(a: AnyVector, b: AnyVector) -> float:
    """``<#>``."""
    return -inner_product(a, b)


def cosine_distance(a: AnyVector, b: AnyVector) -> float:
    """``<=>``. It is NaN if a vector is zero."""
    x, y = _aligned(a, b)
    product, first, second = reals([_total(_each(mul, *pair)) for pair in ((x, y), (x, x), (y, y))])
    scale = sqrt(first * second)
    similarity = product / scale if scale else product * float("inf")
    return 1 - max(-1.0, min(1.0, similarity)) if similarity == similarity else nan  # noqa: PLR0124 - NaN


def norm(value: AnyVector) -> float:
    """The Euclidean length."""
    elements = _elements(value)
    return sqrt(_total(_each(mul, elements, elements)))


def normalize(value: AnyVector) -> AnyVector:
    """The vector of length 1 in the same direction. A zero vector stays zero."""
    length = norm(value)
    numbers = [x / length if length else 0.0 for x in value.numbers]
    if isinstance(value, SparseVector):
        return value.of_entries(value.dimensions, value.indices, numbers)
    return value.of(numbers)


def _result[D: Dense](like: D, numbers: Iterable[float]) -> D:
    try:
        return like.of(list(numbers))
    except DataError:
        raise beyond_range("value out of range: overflow") from None


def combine[D: Dense](operation: Callable[[float, float], float], a: D, b: D) -> D:
    """Add, subtract or multiply element by element."""
    _check_same(a, b)
    result = _result(a, map(operation, a, b))
    if operation is mul and any(x and y and not z for x, y, z in zip(a, b, result, strict=True)):
        raise beyond_range("value out of range: underflow")
    return result


def concatenate[D: Dense](a: D, b: D) -> D:
    """``||``."""
    a.check_dimensions(a.dimensions + b.dimensions)
    return type(a)(a.dimensions + b.dimensions, a.data + b.data)


def subvector[D: Dense](value: D, start: int, count: int) -> D:
    """The elements that exist among `count` from position `start`, which counts from 1."""
    first, end = max(start - 1, 0), min(start - 1 + count, value.dimensions)
    value.check_dimensions(end - first)
    return type(value)(end - first, value.data[first * value.WIDTH : end * value.WIDTH])


def _running_totals(values: Sequence[Dense]) -> Iterator[Any]:
    totals = None
    for value in values:
        if preempted:
            give_way()
        _check_same(values[0], value)
        totals = _elements(value) if totals is None else _each(add, totals, _elements(value))
        yield totals


def prefix_totals[D: Dense](values: list[D], counts: list[int], *, is_mean: bool) -> Iterator[D]:
    """The sum or the mean of the first values, for each of the ascending `counts`."""
    running, taken = _running_totals(values), 0
    for count in counts:
        totals, taken = next(islice(running, count - taken - 1, None)), count
        yield _result(values[0], (total / count for total in totals) if is_mean else totals)


def total[D: Dense](values: list[D], *, is_mean: bool) -> D | None:
    """``sum`` or ``avg``."""
    return next(prefix_totals(values, [len(values)], is_mean=is_mean)) if values else None
