"""Measures, containment and distances of paths and polygons."""

from collections.abc import Iterable, Iterator
from functools import reduce
from itertools import chain, pairwise
from operator import add

from exdbsql.extensions.geometry.plane import at_most, equal, overlap, precedes, same
from exdbsql.extensions.geometry.types import Box, Point, point
from exdbsql.extensions.shapes import lines
from exdbsql.extensions.shapes.types import Circle, Lseg, Path, Polygon
from exdbsql.schema.threads.preemption import yielding


def _total(numbers: Iterable[float]) -> float:
    """`sum` compensates for rounding, unlike PostgreSQL."""
    return reduce(add, yielding(numbers), 0.0)


def bounds(a: Path) -> Box:
    """The bounding box."""
    extent = Polygon(a.points).extent
    return Box(point(*extent[:2]), point(*extent[2:]))


def length(a: Path) -> float:
    """The length of all edges."""
    return _total(map(lines.length, a.edges))


def area(a: Path) -> float | None:
    """The area by the shoelace formula. An open path has none."""
    terms = (term for p, q in pairwise((*a.points, a.points[0])) for term in (p.x * q.y, -p.y * q.x))
    return abs(_total(terms)) / 2 if a.is_closed else None


def mean_circle(a: Polygon) -> Circle:
    """The circle around the mean of the vertices, at their mean distance."""
    count = len(a.points)
    center = point(_total(p.x for p in a.points) / count, _total(p.y for p in a.points) / count)
    return Circle(center, _total(lines.gap(p, center) for p in a.points) / count)


def encloses(a: Path, p: Point) -> bool:
    """Whether a closed path touches a point or winds around it."""
    turns = 0
    for edge in a.edges:
        x0, y0, x1, y1 = edge.start.x - p.x, edge.start.y - p.y, edge.end.x - p.x, edge.end.y - p.y
        cross = x0 * y1 - x1 * y0
        is_between = all(at_most(min(ends), 0) and at_most(0, max(ends)) for ends in ((x0, x1), (y0, y1)))
        if is_between and (equal(cross, 0) or any(equal(u, 0) and equal(v, 0) for u, v in ((x0, x1), (y0, y1)))):
            return True
        turns += (y0 <= 0 < y1 and cross > 0) - (y1 <= 0 < y0 and cross < 0)
    return turns != 0


def has_point(a: Path, p: Point) -> bool:
    """Whether a point is on an open path, or within a closed one."""
    return encloses(a, p) if a.is_closed else any(lines.is_on_segment(p, edge) for edge in a.edges)


def _edge_pairs(a: Path, b: Path) -> Iterator[tuple[Lseg, Lseg]]:
    return ((s, t) for s in a.edges for t in b.edges)


def cross(a: Path, b: Path) -> bool:
    """Whether two edges intersect."""
    return overlap(bounds(a), bounds(b)) and any(lines.segments_meet(*pair) for pair in _edge_pairs(a, b))


def polygons_overlap(a: Polygon, b: Polygon) -> bool:
    """Whether two polygons have a common point."""
    return overlap(bounds(a), bounds(b)) and (cross(a, b) or encloses(b, a.points[0]) or encloses(a, b.points[0]))


def _covers(a: Polygon, s: Lseg) -> bool:
    """The border cuts a segment into pieces, each of which is wholly inside or outside."""
    cuts = filter(None, (lines.segments_meet(s, edge) for edge in a.edges))
    stops = sorted((s.start, s.end, *cuts), key=lambda p: lines.gap(p, s.start))
    middles = (point((p.x + q.x) / 2, (p.y + q.y) / 2) for p, q in pairwise(stops) if not same(p, q))
    return all(encloses(a, p) for p in (s.start, *middles))


def contains(a: Polygon, b: Polygon) -> bool:
    """Whether all edges of `b` are within `a`."""
    outer, inner = bounds(a), bounds(b)
    return precedes(outer.low, inner.low) and precedes(inner.high, outer.high) and all(_covers(a, s) for s in b.edges)


def same_polygons(a: Polygon, b: Polygon) -> bool:
    """Whether the vertices are the same, from any start and in either direction."""
    return len(a.points) == len(b.points) and any(
        all(map(same, a.points, yielding(ring[at:] + ring[:at])))
        for ring in (b.points, b.points[::-1])
        for at in yielding(range(len(ring)))
        if same(a.points[0], ring[at])
    )


def point_gap(a: Path, p: Point) -> float:
    """The distance of a point from the edges of a path, or from a polygon."""
    if (isinstance(a, Polygon) and encloses(a, p)) or (len(a.points) == 1 and not a.is_closed):
        return 0.0
    closing = [Lseg(a.points[0], a.points[-1])] if isinstance(a, Polygon) else []  # The direction affects the rounding.
    edges = chain(closing, Path(a.points, False).edges) if closing else a.edges
    return lines.nearest(lines.segment_to_point(edge, p) for edge in edges).gap


def gap(a: Path, b: Path) -> float | None:
    """The distance of two paths, or of two polygons. None if one has no edge."""
    if any(len(one.points) == 1 and not one.is_closed for one in (a, b)):
        return None
    if isinstance(a, Polygon) and isinstance(b, Polygon) and polygons_overlap(a, b):
        return 0.0
    return lines.nearest(lines.segment_to_segment(*pair) for pair in _edge_pairs(a, b)).gap
