"""The functions and operators of cube."""

from collections.abc import Callable, Iterable, Iterator
from functools import reduce
from itertools import zip_longest
from math import prod, sqrt
from operator import add
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.runtime.arithmetic import as_double
from exdbsql.extensions.cube.types import MAX_DIMENSIONS, NAME, Cube, cube
from exdbsql.schema.errors import subscript_error
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE, INTEGER, SqlType, array_of
from exdbsql.schema.values.array import Array

CUBE: Final = SqlType(NAME)

_DOUBLES: Final = array_of(DOUBLE)


def _elements(array: Array) -> list[Any]:
    if None in (elements := list(array.flat())):
        raise subscript_error("cannot work with arrays containing NULLs")
    return elements


def _of_arrays(first: Array, second: Array) -> Cube:
    corners = _elements(first), _elements(second)
    if len(corners[0]) != len(corners[1]):
        raise subscript_error("the corners of a cube must have the same number of coordinates")
    return cube(*corners)


def _of_intervals(intervals: Iterable[tuple[float, float]]) -> Cube:
    ends = list(intervals)
    return cube((low for low, _ in ends), (high for _, high in ends))


def _extended(c: Cube, first: float, second: float) -> Cube:
    return cube((*c.first, first), (*c.second, second))


def _paired(a: Cube, b: Cube) -> Iterator[tuple[float, float, float, float]]:
    """The ends of both cubes in each dimension of either."""
    return ((*p, *q) for p, q in zip_longest(a.intervals, b.intervals, fillvalue=(0.0, 0.0)))


def _union(a: Cube, b: Cube) -> Cube:
    return _of_intervals((min(other, low), max(end, high)) for low, high, other, end in _paired(a, b))


def _intersection(a: Cube, b: Cube) -> Cube:
    return _of_intervals((max(other, low), min(end, high)) for low, high, other, end in _paired(a, b))


def _overlap(a: Cube, b: Cube) -> bool:
    return not any(low > end or high < other for low, high, other, end in _paired(a, b))


def _contains(a: Cube, b: Cube) -> bool:
    """The dimensions that only `a` has do not count."""
    return not any(low > other or high < end for low, high, other, end in list(_paired(a, b))[: len(b.first)])


def _gaps(a: Cube, b: Cube) -> list[float]:
    return [
        other - high if high < other else low - end if end < low else 0.0 for low, high, other, end in _paired(a, b)
    ]


def distance(a: Cube, b: Cube) -> float:
    """The Euclidean distance."""
    return sqrt(reduce(add, (one * one for one in _gaps(a, b)), 0.0))


def end_of(c: Cube, dimension: int, is_upper: bool = False) -> float:
    """One end in a dimension, which counts from 1."""
    return c.intervals[dimension - 1][is_upper] if 0 < dimension <= len(c.first) else 0.0


def _coordinate(c: Cube, number: int) -> float:
    if not 0 < number <= 2 * len(c.first):
        raise subscript_error(f"cube index {number} is out of bounds")
    return (c.first + c.second)[number - 1]


def _bound(c: Cube, number: int) -> float:
    if number == 0:
        raise subscript_error("zero cube index is not defined")
    found = end_of(c, (abs(number) + 1) // 2, number % 2 == 0)
    return -found if number < 0 else found


def _subset(c: Cube, dimensions: Array) -> Cube:
    chosen = _elements(dimensions)
    if len(chosen) <= MAX_DIMENSIONS and not all(0 < one <= len(c.first) for one in chosen):
        raise subscript_error("cube index is out of bounds")
    return cube((_coordinate(c, one) for one in chosen), (c.second[one - 1] for one in chosen))


def enlarged(c: Cube, radius: float, dimensions: int) -> Cube:
    """A cube that is wider by `radius` on each side. A positive radius adds the missing `dimensions`."""
    added = [(0.0, 0.0)] * (min(dimensions, MAX_DIMENSIONS) - len(c.first) if radius > 0 else 0)
    moved = ((low - radius, high + radius) for low, high in c.intervals + added)
    return _of_intervals(((low + high) / 2,) * 2 if low > high else (low, high) for low, high in moved)


_OPERATORS: Final[list[tuple[str, str, SqlType, SqlType, Callable[[Any, Any], Any]]]] = [
    ("cube_overlap", "&&", CUBE, BOOLEAN, _overlap),
    ("cube_contains", "@>", CUBE, BOOLEAN, _contains),
    ("cube_contained", "<@", CUBE, BOOLEAN, lambda a, b: _contains(b, a)),
    ("cube_coord", "->", INTEGER, DOUBLE, _coordinate),
    ("cube_coord_llur", "~>", INTEGER, DOUBLE, as_double(_bound)),
    ("cube_distance", "<->", CUBE, DOUBLE, as_double(distance)),
    ("distance_taxicab", "<#>", CUBE, DOUBLE, as_double(lambda a, b: reduce(add, _gaps(a, b), 0.0))),
    ("distance_chebyshev", "<=>", CUBE, DOUBLE, as_double(lambda a, b: max(_gaps(a, b), default=0.0))),
]
"""Each function with its operator, its second argument and its result."""

MODULE: Final = Module(
    functions=[
        Function.by("cube", (DOUBLE,), CUBE, lambda x: cube([x])),
        Function.by("cube", (DOUBLE, DOUBLE), CUBE, lambda x, y: cube([x], [y])),
        Function.by("cube", (_DOUBLES,), CUBE, lambda array: cube(_elements(array))),
        Function.by("cube", (_DOUBLES, _DOUBLES), CUBE, _of_arrays),
        Function.by("cube", (CUBE, DOUBLE), CUBE, lambda c, x: _extended(c, x, x)),
        Function.by("cube", (CUBE, DOUBLE, DOUBLE), CUBE, _extended),
        Function.by("cube_cmp", (CUBE, CUBE), INTEGER, lambda a, b: (a > b) - (a < b)),
        Function.by("cube_dim", (CUBE,), INTEGER, lambda c: len(c.first)),
        Function.by("cube_enlarge", (CUBE, DOUBLE, INTEGER), CUBE, enlarged),
        Function.by("cube_inter", (CUBE, CUBE), CUBE, _intersection),
        Function.by("cube_is_point", (CUBE,), BOOLEAN, lambda c: c.is_point),
        Function.by("cube_ll_coord", (CUBE, INTEGER), DOUBLE, end_of),
        Function.by("cube_ur_coord", (CUBE, INTEGER), DOUBLE, lambda c, dimension: end_of(c, dimension, True)),
        Function.by("cube_size", (CUBE,), DOUBLE, as_double(lambda c: prod([b - a for a, b in c.intervals] or [0.0]))),
        Function.by("cube_subset", (CUBE, array_of(INTEGER)), CUBE, _subset),
        Function.by("cube_union", (CUBE, CUBE), CUBE, _union),
        *(Function.by(name, (CUBE, other), result, one) for name, _, other, result, one in _OPERATORS),
    ],
    operators=[Function.by(symbol, (CUBE, other), result, one) for _, symbol, other, result, one in _OPERATORS],
)
