"""The operators, functions and casts of lseg, line, path, polygon and circle."""

import operator
from collections.abc import Callable, Iterator
from functools import partial
from math import cos, pi, sin, sqrt
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.runtime.arithmetic import as_double
from exdbsql.extensions.geometry import plane
from exdbsql.extensions.geometry.plane import ARITHMETIC, BOX, POINT, Infix, at_most, equal, infix_operators, less, same
from exdbsql.extensions.geometry.types import Box, Point, point
from exdbsql.extensions.shapes import lines, outlines
from exdbsql.extensions.shapes.lines import gap
from exdbsql.extensions.shapes.types import Circle, Line, Lseg, Path, Polygon, circle, line_through
from exdbsql.schema.errors import NotSupportedError, invalid_argument
from exdbsql.schema.memory.size_limits import check_size
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE, INTEGER, SqlType

LSEG, LINE, PATH, POLYGON, CIRCLE = map(SqlType, ("lseg", "line", "path", "polygon", "circle"))


def _line(a: Point, b: Point) -> Line:
    if (found := line_through(a, b)) is None:
        raise invalid_argument("invalid line specification: must be two distinct points")
    return found


def _midpoint(s: Lseg) -> Point:
    return plane.center(Box(s.start, s.end))


def _diagonal(b: Box) -> Lseg:
    return Lseg(b.high, b.low)


def _corners(b: Box) -> Polygon:
    return Polygon((b.low, Point(b.low.x, b.high.y), b.high, Point(b.high.x, b.low.y)))


def _filled(a: Path) -> Polygon:
    if not a.is_closed:
        raise invalid_argument("open path cannot be converted to polygon")
    return Polygon(a.points)


def _regular(count: int, c: Circle) -> Polygon:
    if equal(c.radius, 0):
        raise NotSupportedError("cannot convert circle with radius zero to polygon")
    if count < 2:
        raise invalid_argument("must request at least 2 points")
    check_size(104 * count)
    angles = (2 * pi / count * at for at in yielding(range(count)))
    return Polygon(tuple(point(c.center.x - c.radius * cos(a), c.center.y + c.radius * sin(a)) for a in angles))


def _inscribed(c: Circle) -> Box:
    half = point(c.radius / sqrt(2), c.radius / sqrt(2))
    return Box(ARITHMETIC["+"](c.center, half), ARITHMETIC["-"](c.center, half))


def _circle_area(c: Circle) -> float:
    return float(plane.multiply(plane.multiply(c.radius, c.radius), pi))


def _moved_path(symbol: str, a: Path, p: Point) -> Path:
    return Path(tuple(ARITHMETIC[symbol](one, p) for one in yielding(a.points)), a.is_closed)


def _moved_circle(symbol: str, c: Circle, p: Point) -> Circle:
    scale = {"*": plane.multiply, "/": lines.quotient}.get(symbol)
    return circle(ARITHMETIC[symbol](c.center, p), scale(c.radius, gap(p, Point(0, 0))) if scale else c.radius)


def _same_circles(a: Circle, b: Circle) -> bool:
    return (Circle(b.center, a.radius) == b or equal(a.radius, b.radius)) and same(a.center, b.center)


def _outside(amount: float) -> float:
    return 0.0 if amount < 0 else amount


def _tests(kind: SqlType, *entries: tuple[str, str, Callable[[Any, Any], Any]]) -> list[Infix]:
    return [(symbol, commutator, (kind, kind), BOOLEAN, test) for symbol, commutator, test in entries]


def _by_measure(kind: SqlType, measure: Callable[[Any], float]) -> list[Infix]:
    return _tests(
        kind,
        ("<", ">", lambda a, b: less(measure(a), measure(b))),
        ("<=", ">=", lambda a, b: at_most(measure(a), measure(b))),
    )


def _by_position(kind: SqlType, before: Callable[[float, float], bool], upto: Callable[..., bool]) -> list[Infix]:
    """The operators that compare bounding boxes."""
    return _tests(
        kind,
        ("<<", ">>", lambda a, b: before(a.extent[0], b.extent[2])),
        ("<<|", "|>>", lambda a, b: before(a.extent[1], b.extent[3])),
        ("&<", "", lambda a, b: upto(a.extent[0], b.extent[0])),
        ("&<|", "", lambda a, b: upto(a.extent[1], b.extent[1])),
        ("&>", "", lambda a, b: upto(b.extent[2], a.extent[2])),
        ("|&>", "", lambda a, b: upto(b.extent[3], a.extent[3])),
    )


_DISTANCES: Final[list[tuple[SqlType, SqlType, Callable[[Any, Any], float | None]]]] = [
    (LINE, POINT, lambda g, p: lines.line_to_point(g, p).gap),
    (LINE, LINE, lines.line_gap),
    (LSEG, POINT, lambda s, p: lines.segment_to_point(s, p).gap),
    (LSEG, LINE, lambda s, g: lines.segment_to_line(s, g).gap),
    (LSEG, LSEG, lambda s, t: lines.segment_to_segment(s, t).gap),
    (BOX, LSEG, lambda b, s: lines.box_to_segment(b, s).gap),
    *((kind, POINT, outlines.point_gap) for kind in (PATH, POLYGON)),
    *((kind, kind, outlines.gap) for kind in (PATH, POLYGON)),
    (CIRCLE, POINT, lambda c, p: _outside(gap(p, c.center) - c.radius)),
    (CIRCLE, POLYGON, lambda c, a: _outside(outlines.point_gap(a, c.center) - c.radius)),
    (CIRCLE, CIRCLE, lambda a, b: _outside(gap(a.center, b.center) - (a.radius + b.radius))),
]
_RELATIONS: Final[list[tuple[str, str, SqlType, Callable[[Any, Any], bool]]]] = [
    ("isparallel", "?||", LSEG, lambda s, t: equal(lines.direction(s), lines.direction(t))),
    ("isparallel", "?||", LINE, lambda g, h: lines.lines_meet(g, h) is None),
    ("isperp", "?-|", LSEG, lambda s, t: equal(lines.direction(s), lines.normal(t))),
    ("isperp", "?-|", LINE, lines.are_perpendicular),
]
"""Each function with its operator."""
_PARTIAL: Final[list[Infix]] = [
    *(("<->", "<->" * (a != b), (a, b), DOUBLE, as_double(one)) for a, b, one in _DISTANCES),
    ("+", "", (PATH, PATH), PATH, lambda a, b: None if a.is_closed or b.is_closed else Path(a.points + b.points, False)),
    ("#", "", (LSEG, LSEG), POINT, lines.segments_meet),
    ("#", "", (LINE, LINE), POINT, lines.lines_meet),
    ("##", "", (POINT, LINE), POINT, lambda p, g: lines.line_to_point(g, p).defined_place),
    ("##", "", (POINT, LSEG), POINT, lambda p, s: lines.segment_to_point(s, p).defined_place),
    ("##", "", (LSEG, BOX), POINT, lambda s, b: lines.box_to_segment(b, s).defined_place),
    ("##", "", (LSEG, LSEG), POINT,
     lambda s, t: None if lines.direction(s) == lines.direction(t) else lines.segment_to_segment(t, s).defined_place),
    ("##", "", (LINE, LSEG), POINT,
     lambda g, s: None if lines.direction(s) == lines.line_slope(g) else lines.segment_to_line(s, g).defined_place),
]  # fmt: skip
"""The operators that can give NULL."""
_TOTAL: Final[list[Infix]] = [
    *((symbol, "", (PATH, POINT), PATH, partial(_moved_path, symbol)) for symbol in ARITHMETIC),
    *((symbol, "", (CIRCLE, POINT), CIRCLE, partial(_moved_circle, symbol)) for symbol in ARITHMETIC),
    *((symbol, "", (kind, kind), BOOLEAN, test) for _, symbol, kind, test in _RELATIONS),
    ("<@", "", (POINT, LINE), BOOLEAN, lines.is_on_line),
    ("<@", "", (POINT, LSEG), BOOLEAN, lines.is_on_segment),
    ("<@", "", (LSEG, LINE), BOOLEAN, lambda s, g: lines.is_on_line(s.start, g) and lines.is_on_line(s.end, g)),
    ("<@", "", (LSEG, BOX), BOOLEAN, lambda s, b: lines.is_in_box(s.start, b) and lines.is_in_box(s.end, b)),
    *(("@>", "<@", (kind, POINT), BOOLEAN, outlines.has_point) for kind in (PATH, POLYGON)),
    ("@>", "<@", (CIRCLE, POINT), BOOLEAN, lambda c, p: gap(c.center, p) <= c.radius),
    ("?#", "", (LSEG, LINE), BOOLEAN, lambda s, g: bool(lines.segment_meets_line(s, g))),
    ("?#", "", (LSEG, BOX), BOOLEAN, lines.segment_meets_box),
    ("?#", "", (LINE, BOX), BOOLEAN, lambda g, b: any(lines.segment_meets_line(s, g) for s in lines.sides(b))),
    *_tests(LINE, ("=", "", lines.same_lines), ("?#", "", lambda g, h: bool(lines.lines_meet(g, h)))),
    *_tests(
        LSEG,
        ("=", "", lambda s, t: same(s.start, t.start) and same(s.end, t.end)),
        ("<>", "", lambda s, t: not (same(s.start, t.start) and same(s.end, t.end))),
        ("?#", "", lambda s, t: bool(lines.segments_meet(s, t))),
    ),
    *_tests(PATH, ("=", "", lambda a, b: len(a.points) == len(b.points)), ("?#", "", outlines.cross)),
    *_tests(
        POLYGON,
        ("~=", "", outlines.same_polygons),
        ("&&", "", outlines.polygons_overlap),
        ("@>", "<@", outlines.contains),
    ),
    *_tests(
        CIRCLE,
        ("=", "", lambda a, b: equal(_circle_area(a), _circle_area(b))),
        ("<>", "", lambda a, b: less(0, abs(_circle_area(a) - _circle_area(b)))),
        ("~=", "", _same_circles),
        ("&&", "", lambda a, b: at_most(gap(a.center, b.center), a.radius + b.radius)),
        ("@>", "<@", lambda a, b: at_most(gap(a.center, b.center), a.radius - b.radius)),
    ),
    *_by_measure(LSEG, lines.length),
    *_by_measure(PATH, lambda a: len(a.points)),
    *_by_measure(CIRCLE, _circle_area),
    *_by_position(POLYGON, operator.lt, operator.le),
    *_by_position(CIRCLE, less, at_most),
]
_UNARY: Final[list[tuple[str, SqlType, SqlType, Callable[[Any], Any]]]] = [
    ("point @@", LSEG, POINT, _midpoint),
    ("point @@", POLYGON, POINT, lambda a: outlines.mean_circle(a).center),
    ("point center @@", CIRCLE, POINT, lambda c: c.center),
    ("lseg diagonal", BOX, LSEG, _diagonal),
    ("box", POLYGON, BOX, outlines.bounds),
    ("box", CIRCLE, BOX, _inscribed),
    ("path", POLYGON, PATH, lambda a: Path(a.points)),
    ("polygon", PATH, POLYGON, _filled),
    ("polygon", BOX, POLYGON, _corners),
    ("polygon", CIRCLE, POLYGON, partial(_regular, 12)),
    ("circle", BOX, CIRCLE, lambda b: Circle(plane.center(b), gap(plane.center(b), b.high))),
    ("circle", POLYGON, CIRCLE, outlines.mean_circle),
    ("length @-@", LSEG, DOUBLE, lines.length),
    ("length @-@", PATH, DOUBLE, outlines.length),
    ("area", PATH, DOUBLE, outlines.area),
    ("area", CIRCLE, DOUBLE, _circle_area),
    ("radius", CIRCLE, DOUBLE, lambda c: c.radius),
    ("diameter", CIRCLE, DOUBLE, lambda c: plane.multiply(c.radius, 2)),
    *(("npoints #", kind, INTEGER, lambda a: len(a.points)) for kind in (PATH, POLYGON)),
    ("isclosed", PATH, BOOLEAN, lambda a: a.is_closed),
    ("isopen", PATH, BOOLEAN, lambda a: not a.is_closed),
    ("pclose", PATH, PATH, lambda a: Path(a.points, True)),
    ("popen", PATH, PATH, lambda a: Path(a.points, False)),
    ("ishorizontal ?-", LSEG, BOOLEAN, lambda s: equal(s.start.y, s.end.y)),
    ("ishorizontal ?-", LINE, BOOLEAN, lambda g: equal(g.a, 0)),
    ("isvertical ?|", LSEG, BOOLEAN, lambda s: equal(s.start.x, s.end.x)),
    ("isvertical ?|", LINE, BOOLEAN, lambda g: equal(g.b, 0)),
]
"""Functions and prefix operators by their names. A function whose first name is that of its result is also a cast."""
_ASSIGNED: Final = ((PATH, POLYGON), (POLYGON, PATH), (BOX, POLYGON))


def _unary(*, is_function: bool) -> Iterator[Function]:
    for names, kind, result, one in _UNARY:
        for name in (name for name in names.split() if name.isalpha() == is_function):
            function = as_double(one) if result == DOUBLE else one
            yield Function.by(name, (kind,), result, function, nullable=one is outlines.area)


def _casts() -> Iterator[Cast]:
    for names, kind, result, one in _UNARY:
        if names.split()[0] == result.name:
            context = CastContext.ASSIGNMENT if (kind, result) in _ASSIGNED else CastContext.EXPLICIT
            yield Cast.by(kind, result, context, f"{kind.name}_to_{result.name}", one)


MODULE: Final = Module(
    functions=[
        *_unary(is_function=True),
        *(Function.by(name, (kind, kind), BOOLEAN, test) for name, _, kind, test in _RELATIONS),
        Function.by("lseg", (POINT, POINT), LSEG, Lseg),
        Function.by("line", (POINT, POINT), LINE, _line),
        Function.by("circle", (POINT, DOUBLE), CIRCLE, circle),
        Function.by("polygon", (INTEGER, CIRCLE), POLYGON, _regular),
    ],
    operators=[*infix_operators(_TOTAL), *infix_operators(_PARTIAL, nullable=True), *_unary(is_function=False)],
    casts=list(_casts()),
)
