"""Intersections and distances of lines and segments.

A point is found by solving the equations of two lines, because PostgreSQL's results have that rounding.
"""

from collections.abc import Iterable
from math import inf, isnan, nan
from typing import NamedTuple

from exdbsql.engine.query.runtime.arithmetic import float_divide
from exdbsql.extensions.geometry.plane import distance, equal, overlap, same, slope
from exdbsql.extensions.geometry.types import Box, Point, box, point
from exdbsql.extensions.shapes.types import Line, Lseg, line_at


class Nearest(NamedTuple):
    """The point of one shape that is closest to another shape, and its distance from that."""

    gap: float
    place: Point

    @property
    def defined_place(self) -> Point | None:
        """The point, unless the distance is NaN."""
        return None if isnan(self.gap) else self.place


def nearest(candidates: Iterable[Nearest]) -> Nearest:
    """The first of the closest candidates."""
    return min(candidates, key=lambda one: (isnan(one.gap), one.gap))


def quotient(a: float, b: float) -> float:
    """Raises 22012 and 22003, and gives IEEE's NaN."""
    return float(float_divide(a, b))


def gap(a: Point, b: Point) -> float:
    """The distance of two points, with IEEE's NaN."""
    return float(distance(a, b))


def length(s: Lseg) -> float:
    """The length of a segment."""
    return gap(s.start, s.end)


def direction(s: Lseg) -> float:
    """The slope of a segment."""
    return float(slope(s.start, s.end))


def normal(s: Lseg) -> float:
    """The slope of the lines that are perpendicular to a segment."""
    a, b = s.start, s.end
    return 0.0 if equal(a.x, b.x) else inf if equal(a.y, b.y) else quotient(a.x - b.x, b.y - a.y)


def line_slope(g: Line) -> float:
    """The slope of a line."""
    return 0.0 if equal(g.a, 0) else inf if equal(g.b, 0) else quotient(g.a, -g.b)


def is_on_line(p: Point, g: Line) -> bool:
    """Whether a point is on a line."""
    return equal(g.a * p.x + g.b * p.y + g.c, 0)


def is_on_segment(p: Point, s: Lseg) -> bool:
    """Whether the way through a point is no longer than the segment."""
    return equal(gap(p, s.start) + gap(p, s.end), length(s))


def is_in_box(p: Point, b: Box) -> bool:
    """Whether a point is in a box, without tolerance."""
    return b.low.x <= p.x <= b.high.x and b.low.y <= p.y <= b.high.y


def same_lines(g: Line, h: Line) -> bool:
    """Whether the coefficients are proportional."""
    if any(map(isnan, g.coordinates + h.coordinates)):
        return g == h
    pairs = list(zip(g.coordinates, h.coordinates, strict=True))
    ratio = next((quotient(a, b) for a, b in pairs if not equal(b, 0)), 1.0)
    return all(equal(a, ratio * b) for a, b in pairs)


def are_perpendicular(g: Line, h: Line) -> bool:
    """Whether two lines meet at a right angle."""
    for one, other in ((g.a, h.b), (h.a, g.b), (g.b, h.a), (h.b, g.a)):
        if equal(one, 0):
            return equal(other, 0)
    return equal(quotient(g.a * h.a, g.b * h.b), -1)


def lines_meet(g: Line, h: Line) -> Point | None:
    """The intersection, or None for parallel lines."""
    if equal(g.b, 0):
        g, h = h, g
    if equal(g.b, 0) or equal(h.a, g.a * quotient(h.b, g.b)):
        return None
    x = quotient(g.b * h.c - h.b * g.c, g.a * h.b - h.a * g.b)
    return point(x + 0.0, quotient(-(g.a * x + g.c), g.b) + 0.0)


def segment_meets_line(s: Lseg, g: Line) -> Point | None:
    """The intersection. Near an end of the segment, it is that end."""
    found = lines_meet(line_at(s.start, direction(s)), g)
    if found is None or not is_on_segment(found, s):
        return None
    return next((end for end in (s.start, s.end) if same(end, found)), found)


def segments_meet(s: Lseg, t: Lseg) -> Point | None:
    """The intersection. Parallel segments have none."""
    found = segment_meets_line(s, line_at(t.start, direction(t)))
    return found if found and is_on_segment(found, t) else None


def sides(b: Box) -> list[Lseg]:
    """The four sides of a box."""
    corners = Point(b.low.x, b.high.y), Point(b.high.x, b.low.y)
    return [Lseg(start, end) for end in corners for start in (b.low, b.high)]


def segment_meets_box(s: Lseg, b: Box) -> bool:
    """Whether a segment has a point in a box."""
    is_near = overlap(box(s.start, s.end), b)
    return is_near and (is_in_box(s.start, b) or is_in_box(s.end, b) or any(segments_meet(t, s) for t in sides(b)))


def line_gap(g: Line, h: Line) -> float:
    """The distance of two lines."""
    if lines_meet(g, h):
        return 0.0
    usable = (pair for pair in ((g.a, h.a), (g.b, h.b)) if not any(equal(one, 0) or isnan(one) for one in pair))
    ratio = quotient(*next(usable, (1.0, 1.0)))
    return quotient(abs(g.c - ratio * h.c), gap(Point(g.a, g.b), Point(0, 0)))


def line_to_point(g: Line, p: Point) -> Nearest:
    """The foot of the perpendicular."""
    foot = lines_meet(line_at(p, inf if equal(g.a, 0) else 0.0 if equal(g.b, 0) else quotient(g.b, g.a)), g)
    return Nearest(gap(foot, p), foot) if foot else Nearest(nan, p)


def segment_to_line(s: Lseg, g: Line) -> Nearest:
    """The intersection, or else the closer end."""
    if found := segment_meets_line(s, g):
        return Nearest(0.0, found)
    first, second = (Nearest(line_to_point(g, end).gap, end) for end in (s.start, s.end))
    return first if first.gap < second.gap else second


def segment_to_point(s: Lseg, p: Point) -> Nearest:
    """The point of a segment that is closest to a point."""
    place = segment_to_line(s, line_at(p, normal(s))).place
    return Nearest(gap(place, p), place)


def segment_to_segment(s: Lseg, t: Lseg) -> Nearest:
    """The point of `s` that is closest to `t`."""
    if found := segments_meet(s, t):
        return Nearest(0.0, found)
    own_ends = (Nearest(segment_to_point(t, end).gap, end) for end in (s.start, s.end))
    return nearest((segment_to_point(s, t.start), segment_to_point(s, t.end), *own_ends))


def box_to_segment(b: Box, s: Lseg) -> Nearest:
    """The point of a box that is closest to a segment. If they meet, it is the segment's point nearest the center."""
    if segment_meets_box(s, b):
        return Nearest(0.0, segment_to_point(s, point((b.low.x + b.high.x) / 2, (b.low.y + b.high.y) / 2)).place)
    return nearest(segment_to_segment(side, s) for side in sides(b))
