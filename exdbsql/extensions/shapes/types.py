"""The values of lseg, line, path, polygon and circle, and their text and binary formats."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from math import inf, isinf, isnan, nan
from struct import iter_unpack, pack, unpack_from
from typing import Any, Final

from exdbsql.extensions.geometry.types import (
    EPSILON,
    POINT_TEXT,
    Point,
    Shape,
    definition,
    fixed,
    numbers,
    point,
    subscripts,
)
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.registry import BinaryForm
from exdbsql.schema.types.sql_types import DOUBLE
from exdbsql.schema.values.conversion import unreadable

_SPACE: Final = " \t\n\r\f\v"
_NUMBER: Final = r"\s*+([^\s(),>}]++)\s*+"
_CIRCLE: Final = rf"\s*+(?:<|\((?=\s*+\()){POINT_TEXT},?{_NUMBER}[>)]\s*+|{POINT_TEXT},?{_NUMBER}"
_NEXT_POINT: Final = re.compile(f"{POINT_TEXT},?", re.ASCII)


class _Numbers(Shape):
    """A shape that Python compares by its coordinates, where NaN equals NaN."""

    __slots__ = ()

    @property
    def coordinates(self) -> tuple[float, ...]:
        raise NotImplementedError  # abstract: each subclass defines it

    def _key(self) -> tuple[float, ...]:
        return tuple(nan if isnan(one) else one for one in self.coordinates)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, type(self)) and self._key() == other._key()

    def __hash__(self) -> int:
        return hash(self._key())


@dataclass(frozen=True, slots=True)
class Lseg(Shape):
    """A line segment."""

    start: Point
    end: Point

    @property
    def coordinates(self) -> tuple[float, ...]:
        """The numbers of the binary format."""
        return self.start.coordinates + self.end.coordinates

    def __str__(self) -> str:
        return f"[{self.start},{self.end}]"


@dataclass(frozen=True, slots=True, eq=False)
class Line(_Numbers):
    """The points for which ``a * x + b * y + c`` is zero."""

    a: float
    b: float
    c: float

    @property
    def coordinates(self) -> tuple[float, ...]:
        """The numbers of the binary format."""
        return self.a, self.b, self.c

    def __str__(self) -> str:
        return f"{{{','.join(map(DOUBLE.format, self.coordinates))}}}"


@dataclass(frozen=True, slots=True, eq=False)
class Circle(_Numbers):
    """A circle."""

    center: Point
    radius: float

    @property
    def coordinates(self) -> tuple[float, ...]:
        """The numbers of the binary format."""
        return *self.center.coordinates, self.radius

    @property
    def extent(self) -> tuple[float, ...]:
        """The coordinates of the bounding box."""
        x, y, reach = *self.center.coordinates, abs(self.radius)
        return x + reach, y + reach, x - reach, y - reach

    def __str__(self) -> str:
        return f"<{self.center},{DOUBLE.format(self.radius)}>"


@dataclass(frozen=True, slots=True)
class Path(Shape):
    """One or more connected points."""

    points: tuple[Point, ...]
    is_closed: bool = True

    @property
    def edges(self) -> Iterable[Lseg]:
        """The segments between the points. The one that closes the path comes first."""
        skipped = not self.is_closed
        return yielding(map(Lseg, (self.points[-1], *self.points)[skipped:], self.points[skipped:]))

    def __str__(self) -> str:
        return ("({})" if self.is_closed else "[{}]").format(",".join(map(str, yielding(self.points))))


@dataclass(frozen=True, slots=True)
class Polygon(Path):
    """A closed path with its interior."""

    @property
    def extent(self) -> tuple[float, ...]:
        """The coordinates of the bounding box. NaN is the greatest number."""
        axes = [[DOUBLE.coerce(one.coordinates[axis]) for one in yielding(self.points)] for axis in (0, 1)]
        return tuple(float(end(axis)) for end in (max, min) for axis in axes)


def line(a: float, b: float, c: float) -> Line:
    """A line with IEEE's NaN in place of SQL's."""
    return Line(float(a), float(b), float(c))


def circle(center: Point, radius: float) -> Circle:
    """A circle with IEEE's NaN in place of SQL's."""
    return Circle(center, float(radius))


def line_at(on: Point, slope: float) -> Line:
    """The line through a point."""
    if isinf(slope):
        return Line(-1.0, 0.0, on.x)
    return line(slope, -1.0, on.y - slope * on.x + 0.0) if slope else Line(0.0, -1.0, on.y)


def line_through(a: Point, b: Point) -> Line | None:
    """None if the points are equal within the tolerance."""
    is_upright, is_level = (p == q or abs(p - q) <= EPSILON for p, q in zip(a.coordinates, b.coordinates, strict=True))
    if a == b or (is_upright and is_level):
        return None
    return line_at(a, inf if is_upright else 0.0 if is_level else (a.y - b.y) / (a.x - b.x))


def _points(name: str, text: str) -> tuple[tuple[Point, ...], bool]:
    """The points of a list, and whether it is not in square brackets."""
    rest = text.strip(_SPACE)
    is_open = rest.startswith("[") and name != "polygon"
    is_nested = rest.startswith("(") and (rest[1:].lstrip(_SPACE).startswith("(") or rest.count("(") == 1)
    if is_open or is_nested:
        rest = rest[1:-1] if rest.endswith((")", "]") if is_open else ")") else ""
    points, at = [], 0
    while found := _NEXT_POINT.match(rest, at):
        if preempted:
            give_way()
        points.append(point(*map(DOUBLE.parse, filter(None, found.groups()))))
        at = found.end()
    is_complete = len(points) == 2 if name in ("lseg", "line") else text.count(",") == 2 * len(points) - 1
    if at != len(rest) or not is_complete:
        raise unreadable(name, text)
    return tuple(points), not is_open


def _parse_line(text: str) -> Line:
    if text.lstrip(_SPACE).startswith("{"):
        found: Line | None = line(*numbers("line", rf"\s*+\{{{_NUMBER},{_NUMBER},{_NUMBER}\}}\s*+", text))
    else:
        found = line_through(*_points("line", text)[0])
    if found is None or (abs(found.a) <= EPSILON and abs(found.b) <= EPSILON):
        raise unreadable("line", text, hint="A line needs two distinct points, or A or B other than zero.")
    return found


def _parse_circle(text: str) -> Circle:
    x, y, radius = numbers("circle", _CIRCLE, text)
    if radius < 0:
        raise unreadable("circle", text)
    return circle(point(x, y), radius)


def _encode_points(value: Path) -> bytes:
    return pack("!i", len(value.points)) + b"".join(pack("!2d", one.x, one.y) for one in yielding(value.points))


def _decode_points(data: bytes) -> tuple[Point, ...]:
    if not 0 < unpack_from("!i", data)[0] == len(data) // 16:
        raise ValueError(len(data))
    return tuple(point(*pair) for pair in yielding(iter_unpack("!2d", data[4:])))


def _size(value: Any) -> int:
    return 96 + 104 * len(value.points)


TYPES: Final = (
    fixed(
        "lseg", 32, lambda text: Lseg(*_points("lseg", text)[0]), lambda *xy: Lseg(point(*xy[:2]), point(*xy[2:])),
        oid=601, array_oid=1018, element_oid=600, size=240,
        subscripts=subscripts("point", lambda value: [value.start, value.end], Lseg),
    ),
    fixed(
        "line", 24, _parse_line, line, oid=628, array_oid=629, element_oid=701, size=128,
        subscripts=subscripts(DOUBLE.name, lambda value: list(map(DOUBLE.coerce, value.coordinates)), line),
    ),
    fixed("circle", 24, _parse_circle, lambda x, y, r: circle(point(x, y), r), oid=718, array_oid=719, size=168),
    definition(
        "path", -1, lambda text: Path(*_points("path", text)),
        BinaryForm(
            lambda value: bytes([value.is_closed]) + _encode_points(value),
            lambda data: Path(_decode_points(data[1:]), data[0] != 0),
        ),
        oid=602, array_oid=1019, layout="Gdx", size=_size,
    ),
    definition(
        "polygon", -1, lambda text: Polygon(*_points("polygon", text)),
        BinaryForm(_encode_points, lambda data: Polygon(_decode_points(data))),
        oid=604, array_oid=1027, layout="Gdx", size=_size, io_prefix="poly_",
    ),
)  # fmt: skip
