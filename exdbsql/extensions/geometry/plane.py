"""The comparisons and the arithmetic that all shapes use. Points multiply and divide as complex numbers."""

from collections.abc import Callable, Iterable, Iterator
from math import inf, isinf, sqrt
from typing import Any, Final

from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.runtime.arithmetic import check_float, float_divide
from exdbsql.extensions.geometry.types import EPSILON, Box, Point, ordered, point
from exdbsql.schema.types.sql_types import SqlType

POINT: Final = SqlType("point")
BOX: Final = SqlType("box")

type Infix = tuple[str, str, tuple[SqlType, SqlType], SqlType, Callable[[Any, Any], Any]]
"""An operator's symbol, its commutator if that has no entry, its operands, its result and its function."""


def equal(a: float, b: float) -> bool:
    """Whether two numbers are equal within the tolerance."""
    return a == b or abs(a - b) <= EPSILON


def less(a: float, b: float) -> bool:
    """Whether `a` is less by more than the tolerance."""
    return a + EPSILON < b


def at_most(a: float, b: float) -> bool:
    """The opposite of ``less(b, a)``, except for NaN."""
    return a <= b + EPSILON


def add(a: float, b: float) -> float:
    """Raises 22003 on overflow."""
    return check_float(a + b, a, b)


def multiply(a: float, b: float) -> float:
    """Raises 22003 on overflow."""
    return check_float(a * b, a, b)


def _times(a: Point, b: Point) -> Point:
    return point(add(multiply(a.x, b.x), -multiply(a.y, b.y)), add(multiply(a.x, b.y), multiply(a.y, b.x)))


def _divided(a: Point, b: Point) -> Point:
    conjugate = point(b.x, -b.y)
    return point(*(float_divide(one, _times(b, conjugate).x) for one in _times(a, conjugate).coordinates))


def same(a: Point, b: Point) -> bool:
    """Whether two points are equal within the tolerance."""
    return a == b or (equal(a.x, b.x) and equal(a.y, b.y))


def distance(a: Point, b: Point) -> float:
    """`math.hypot` differs from PostgreSQL in the last digit."""
    long, short = ordered(abs(add(a.x, -b.x)), abs(add(a.y, -b.y)))
    ratio = short and short / long
    return inf if isinf(long) or isinf(short) else multiply(long, sqrt(1 + ratio * ratio))


def slope(a: Point, b: Point) -> float:
    """The slope of the line through two points."""
    return inf if equal(a.x, b.x) else 0.0 if equal(a.y, b.y) else float_divide(add(a.y, -b.y), add(a.x, -b.x))


def center(a: Box) -> Point:
    """The center of a box."""
    return point(add(a.high.x, a.low.x) / 2, add(a.high.y, a.low.y) / 2)


def precedes(a: Point, b: Point) -> bool:
    """Whether `a` is neither right of `b` nor above it."""
    return at_most(a.x, b.x) and at_most(a.y, b.y)


def overlap(a: Box, b: Box) -> bool:
    """Whether two boxes have a common point."""
    return precedes(a.low, b.high) and precedes(b.low, a.high)


ARITHMETIC: Final[dict[str, Callable[[Point, Point], Point]]] = {
    "+": lambda a, b: point(add(a.x, b.x), add(a.y, b.y)),
    "-": lambda a, b: point(add(a.x, -b.x), add(a.y, -b.y)),
    "*": _times,
    "/": _divided,
}


def infix_operators(entries: Iterable[Infix], **more: Any) -> Iterator[Function]:
    """The overloads for the entries and for their commutators."""
    for symbol, commutator, args, result, function in entries:
        yield Function.by(symbol, args, result, function, **more)
        if commutator:
            yield Function.by(commutator, args[::-1], result, _swapped(function), **more)


def _swapped(operation: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    return lambda a, b: operation(b, a)
