"""The operators, functions and casts of point and box. Points multiply and divide as complex numbers."""

from collections.abc import Callable
from functools import partial
from math import inf, isinf, isnan, sqrt
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.runtime.arithmetic import check_float, float_divide
from exdbsql.extensions.geometry.types import EPSILON, Box, Point, box, ordered, point
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE, SqlType

POINT: Final = SqlType("point")
BOX: Final = SqlType("box")


def _equal(a: float, b: float) -> bool:
    return a == b or abs(a - b) <= EPSILON


def _less(a: float, b: float) -> bool:
    return a + EPSILON < b


def _at_most(a: float, b: float) -> bool:
    return a <= b + EPSILON


def _sum(a: float, b: float) -> float:
    return check_float(a + b, a, b)


def _product(a: float, b: float) -> float:
    return check_float(a * b, a, b)


def _times(a: Point, b: Point) -> Point:
    return point(_sum(_product(a.x, b.x), -_product(a.y, b.y)), _sum(_product(a.x, b.y), _product(a.y, b.x)))


def _divided(a: Point, b: Point) -> Point:
    conjugate = point(b.x, -b.y)
    return point(*(float_divide(one, _times(b, conjugate).x) for one in _times(a, conjugate).coordinates))


def _same(a: Point, b: Point) -> bool:
    return a == b or (_equal(a.x, b.x) and _equal(a.y, b.y))


def _distance(a: Point, b: Point) -> float:
    """`math.hypot` differs from PostgreSQL in the last digit."""
    long, short = ordered(abs(_sum(a.x, -b.x)), abs(_sum(a.y, -b.y)))
    ratio = short and short / long
    return inf if isinf(long) or isinf(short) else _product(long, sqrt(1 + ratio * ratio))


def _slope(a: Point, b: Point) -> float:
    return inf if _equal(a.x, b.x) else 0.0 if _equal(a.y, b.y) else float_divide(_sum(a.y, -b.y), _sum(a.x, -b.x))


def _center(a: Box) -> Point:
    return point(_sum(a.high.x, a.low.x) / 2, _sum(a.high.y, a.low.y) / 2)


def _area(a: Box) -> float:
    return _product(_sum(a.high.x, -a.low.x), _sum(a.high.y, -a.low.y))


def _precedes(a: Point, b: Point) -> bool:
    return _at_most(a.x, b.x) and _at_most(a.y, b.y)


def _overlap(a: Box, b: Box) -> bool:
    return _precedes(a.low, b.high) and _precedes(b.low, a.high)


def _intersection(a: Box, b: Box) -> Box | None:
    return box(box(a.high, b.high).low, box(a.low, b.low).high) if _overlap(a, b) else None


def _nearest(a: Point, b: Box) -> Point:
    return point(min(max(a.x, b.low.x), b.high.x), min(max(a.y, b.low.y), b.high.y))


def _closest(a: Point, b: Box) -> Point | None:
    return None if any(map(isnan, a.coordinates + b.coordinates)) else _nearest(a, b)


def _for_corners(operation: Callable[[Point, Point], Point], a: Box, b: Point) -> Box:
    return box(operation(a.high, b), operation(a.low, b))


def _swapped(operation: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    return lambda a, b: operation(b, a)


_ARITHMETIC: Final[dict[str, Callable[[Point, Point], Point]]] = {
    "+": lambda a, b: point(_sum(a.x, b.x), _sum(a.y, b.y)),
    "-": lambda a, b: point(_sum(a.x, -b.x), _sum(a.y, -b.y)),
    "*": _times,
    "/": _divided,
}
_INFIX: Final[list[tuple[str, str, tuple[SqlType, SqlType], SqlType, Callable[[Any, Any], Any]]]] = [
    *((symbol, "", (POINT, POINT), POINT, one) for symbol, one in _ARITHMETIC.items()),
    *((symbol, "", (BOX, POINT), BOX, partial(_for_corners, one)) for symbol, one in _ARITHMETIC.items()),
    ("<->", "", (POINT, POINT), DOUBLE, _distance),
    ("<->", "", (BOX, BOX), DOUBLE, lambda a, b: _distance(_center(a), _center(b))),
    ("<->", "<->", (POINT, BOX), DOUBLE, lambda a, b: _distance(a, _nearest(a, b))),
    ("<@", "@>", (POINT, BOX), BOOLEAN, lambda a, b: b.low.x <= a.x <= b.high.x and b.low.y <= a.y <= b.high.y),
    ("<<", ">>", (POINT, POINT), BOOLEAN, lambda a, b: _less(a.x, b.x)),
    ("<<|", "|>>", (POINT, POINT), BOOLEAN, lambda a, b: _less(a.y, b.y)),
    ("<^", ">^", (POINT, POINT), BOOLEAN, lambda a, b: _less(a.y, b.y)),
    ("?|", "", (POINT, POINT), BOOLEAN, lambda a, b: _equal(a.x, b.x)),
    ("?-", "", (POINT, POINT), BOOLEAN, lambda a, b: _equal(a.y, b.y)),
    ("~=", "", (POINT, POINT), BOOLEAN, _same),
    ("<>", "", (POINT, POINT), BOOLEAN, lambda a, b: not _same(a, b)),
    ("~=", "", (BOX, BOX), BOOLEAN, lambda a, b: _same(a.high, b.high) and _same(a.low, b.low)),
    ("&&", "?#", (BOX, BOX), BOOLEAN, _overlap),
    ("<@", "@>", (BOX, BOX), BOOLEAN, lambda a, b: _precedes(b.low, a.low) and _precedes(a.high, b.high)),
    ("<<", ">>", (BOX, BOX), BOOLEAN, lambda a, b: _less(a.high.x, b.low.x)),
    ("<<|", "|>>", (BOX, BOX), BOOLEAN, lambda a, b: _less(a.high.y, b.low.y)),
    ("<^", ">^", (BOX, BOX), BOOLEAN, lambda a, b: _at_most(a.high.y, b.low.y)),
    ("&<", "", (BOX, BOX), BOOLEAN, lambda a, b: _at_most(a.high.x, b.high.x)),
    ("&>", "", (BOX, BOX), BOOLEAN, lambda a, b: _at_most(b.low.x, a.low.x)),
    ("&<|", "", (BOX, BOX), BOOLEAN, lambda a, b: _at_most(a.high.y, b.high.y)),
    ("|&>", "", (BOX, BOX), BOOLEAN, lambda a, b: _at_most(b.low.y, a.low.y)),
    ("=", "", (BOX, BOX), BOOLEAN, lambda a, b: _equal(float(_area(a)), float(_area(b)))),
    ("<", ">", (BOX, BOX), BOOLEAN, lambda a, b: _less(float(_area(a)), float(_area(b)))),
    ("<=", ">=", (BOX, BOX), BOOLEAN, lambda a, b: _at_most(float(_area(a)), float(_area(b)))),
]
"""Each operator with its commutator, if that has no entry."""

MODULE: Final = Module(
    functions=[
        Function.by("point", (DOUBLE, DOUBLE), POINT, point),
        *(Function.by(name, (BOX,), POINT, _center) for name in ("point", "center")),
        Function.by("box", (POINT, POINT), BOX, box),
        Function.by("box", (POINT,), BOX, lambda a: Box(a, a)),
        Function.by("bound_box", (BOX, BOX), BOX, lambda a, b: Box(box(a.high, b.high).high, box(a.low, b.low).low)),
        Function.by("area", (BOX,), DOUBLE, _area),
        Function.by("width", (BOX,), DOUBLE, lambda a: _sum(a.high.x, -a.low.x)),
        Function.by("height", (BOX,), DOUBLE, lambda a: _sum(a.high.y, -a.low.y)),
        Function.by("slope", (POINT, POINT), DOUBLE, _slope),
        Function.by("isvertical", (POINT, POINT), BOOLEAN, lambda a, b: _equal(a.x, b.x)),
        Function.by("ishorizontal", (POINT, POINT), BOOLEAN, lambda a, b: _equal(a.y, b.y)),
    ],
    operators=[
        *(Function.by(symbol, args, result, one) for symbol, _, args, result, one in _INFIX),
        *(Function.by(symbol, args[::-1], result, _swapped(one)) for _, symbol, args, result, one in _INFIX if symbol),
        Function.by("#", (BOX, BOX), BOX, _intersection, nullable=True),
        Function.by("##", (POINT, BOX), POINT, _closest, nullable=True),
        Function.by("@@", (BOX,), POINT, _center),
    ],
    casts=[
        Cast.by(POINT, BOX, CastContext.ASSIGNMENT, "box_at", lambda a: Box(a, a)),
        Cast.by(BOX, POINT, CastContext.EXPLICIT, "box_center", _center),
    ],
)
