"""The operators, functions and casts of point and box."""

from collections.abc import Callable
from functools import partial
from math import isnan
from typing import Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.geometry.plane import (
    ARITHMETIC,
    BOX,
    POINT,
    Infix,
    add,
    at_most,
    center,
    distance,
    equal,
    infix_operators,
    less,
    multiply,
    overlap,
    precedes,
    same,
    slope,
)
from exdbsql.extensions.geometry.types import Box, Point, box, point
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE


def _area(a: Box) -> float:
    return multiply(add(a.high.x, -a.low.x), add(a.high.y, -a.low.y))


def _intersection(a: Box, b: Box) -> Box | None:
    return box(box(a.high, b.high).low, box(a.low, b.low).high) if overlap(a, b) else None


def _nearest(a: Point, b: Box) -> Point:
    return point(min(max(a.x, b.low.x), b.high.x), min(max(a.y, b.low.y), b.high.y))


def _closest(a: Point, b: Box) -> Point | None:
    return None if any(map(isnan, a.coordinates + b.coordinates)) else _nearest(a, b)


def _for_corners(operation: Callable[[Point, Point], Point], a: Box, b: Point) -> Box:
    return box(operation(a.high, b), operation(a.low, b))


_INFIX: Final[list[Infix]] = [
    *((symbol, "", (POINT, POINT), POINT, one) for symbol, one in ARITHMETIC.items()),
    *((symbol, "", (BOX, POINT), BOX, partial(_for_corners, one)) for symbol, one in ARITHMETIC.items()),
    ("<->", "", (POINT, POINT), DOUBLE, distance),
    ("<->", "", (BOX, BOX), DOUBLE, lambda a, b: distance(center(a), center(b))),
    ("<->", "<->", (POINT, BOX), DOUBLE, lambda a, b: distance(a, _nearest(a, b))),
    ("<@", "@>", (POINT, BOX), BOOLEAN, lambda a, b: b.low.x <= a.x <= b.high.x and b.low.y <= a.y <= b.high.y),
    ("<<", ">>", (POINT, POINT), BOOLEAN, lambda a, b: less(a.x, b.x)),
    ("<<|", "|>>", (POINT, POINT), BOOLEAN, lambda a, b: less(a.y, b.y)),
    ("<^", ">^", (POINT, POINT), BOOLEAN, lambda a, b: less(a.y, b.y)),
    ("?|", "", (POINT, POINT), BOOLEAN, lambda a, b: equal(a.x, b.x)),
    ("?-", "", (POINT, POINT), BOOLEAN, lambda a, b: equal(a.y, b.y)),
    ("~=", "", (POINT, POINT), BOOLEAN, same),
    ("<>", "", (POINT, POINT), BOOLEAN, lambda a, b: not same(a, b)),
    ("~=", "", (BOX, BOX), BOOLEAN, lambda a, b: same(a.high, b.high) and same(a.low, b.low)),
    ("&&", "?#", (BOX, BOX), BOOLEAN, overlap),
    ("<@", "@>", (BOX, BOX), BOOLEAN, lambda a, b: precedes(b.low, a.low) and precedes(a.high, b.high)),
    ("<<", ">>", (BOX, BOX), BOOLEAN, lambda a, b: less(a.high.x, b.low.x)),
    ("<<|", "|>>", (BOX, BOX), BOOLEAN, lambda a, b: less(a.high.y, b.low.y)),
    ("<^", ">^", (BOX, BOX), BOOLEAN, lambda a, b: at_most(a.high.y, b.low.y)),
    ("&<", "", (BOX, BOX), BOOLEAN, lambda a, b: at_most(a.high.x, b.high.x)),
    ("&>", "", (BOX, BOX), BOOLEAN, lambda a, b: at_most(b.low.x, a.low.x)),
    ("&<|", "", (BOX, BOX), BOOLEAN, lambda a, b: at_most(a.high.y, b.high.y)),
    ("|&>", "", (BOX, BOX), BOOLEAN, lambda a, b: at_most(b.low.y, a.low.y)),
    ("=", "", (BOX, BOX), BOOLEAN, lambda a, b: equal(float(_area(a)), float(_area(b)))),
    ("<", ">", (BOX, BOX), BOOLEAN, lambda a, b: less(float(_area(a)), float(_area(b)))),
    ("<=", ">=", (BOX, BOX), BOOLEAN, lambda a, b: at_most(float(_area(a)), float(_area(b)))),
]

MODULE: Final = Module(
    functions=[
        Function.by("point", (DOUBLE, DOUBLE), POINT, point),
        *(Function.by(name, (BOX,), POINT, center) for name in ("point", "center")),
        Function.by("box", (POINT, POINT), BOX, box),
        Function.by("box", (POINT,), BOX, lambda a: Box(a, a)),
        Function.by("bound_box", (BOX, BOX), BOX, lambda a, b: Box(box(a.high, b.high).high, box(a.low, b.low).low)),
        Function.by("area", (BOX,), DOUBLE, _area),
        Function.by("width", (BOX,), DOUBLE, lambda a: add(a.high.x, -a.low.x)),
        Function.by("height", (BOX,), DOUBLE, lambda a: add(a.high.y, -a.low.y)),
        Function.by("slope", (POINT, POINT), DOUBLE, slope),
        Function.by("isvertical", (POINT, POINT), BOOLEAN, lambda a, b: equal(a.x, b.x)),
        Function.by("ishorizontal", (POINT, POINT), BOOLEAN, lambda a, b: equal(a.y, b.y)),
    ],
    operators=[
        *infix_operators(_INFIX),
        Function.by("#", (BOX, BOX), BOX, _intersection, nullable=True),
        Function.by("##", (POINT, BOX), POINT, _closest, nullable=True),
        Function.by("@@", (BOX,), POINT, center),
    ],
    casts=[
        Cast.by(POINT, BOX, CastContext.ASSIGNMENT, "box_at", lambda a: Box(a, a)),
        Cast.by(BOX, POINT, CastContext.EXPLICIT, "box_center", center),
    ],
)
