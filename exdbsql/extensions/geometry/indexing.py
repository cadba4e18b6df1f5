"""The operator classes of point and box. A value has one span for each axis, and the axes have disjoint numbers."""

from collections.abc import Callable
from math import inf, isnan
from struct import pack
from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass, Overlap, Search, Span, all_of
from exdbsql.extensions.geometry.types import EPSILON, Shape


def _position(axis: int, coordinate: float) -> float:
    """A number that never decreases as the coordinate grows: its first 48 bits, after the axis."""
    magnitude = int.from_bytes(pack("!d", abs(coordinate))[:6])
    return float((axis << 48) + (-magnitude if coordinate < 0 else magnitude))


def span(axis: int, low: float, high: float) -> Span:
    """The term for an interval of an axis. NaN covers the whole axis."""
    return Span(_position(axis, -inf if isnan(low) else low), _position(axis, inf if isnan(high) else high))


def _span(value: Shape, axis: int, below: float = 0, above: float = 0) -> Span:
    """The extent of a value with margins."""
    ends = value.extent[axis::2]
    return span(axis, ends[-1] - below, ends[0] + above)


def _near(*axes: int, below: float = 2 * EPSILON, above: float = 2 * EPSILON) -> Callable[[Shape], Search]:
    return lambda operand: all_of(Overlap(*_span(operand, axis, below, above)) for axis in axes)


_SEARCHES: Final = {
    **dict.fromkeys(("&&", "@>", "<@", "~="), _near(0, 1)),
    **dict.fromkeys(("<<", "&<"), _near(0, below=inf)),
    **dict.fromkeys((">>", "&>"), _near(0, above=inf)),
    **dict.fromkeys(("<<|", "&<|", "<^"), _near(1, below=inf)),
    **dict.fromkeys(("|>>", "|&>", ">^"), _near(1, above=inf)),
}


def operator_class(name: str, method: str, kind: str) -> OperatorClass:
    """The class that indexes the extents of a type."""
    return OperatorClass(
        name, method, kind, name != "kd_point_ops", lambda value: (_span(value, 0), _span(value, 1)), _SEARCHES,
        commutators={"~=": "~=", "<<": ">>", ">>": "<<", "<<|": "|>>", "|>>": "<<|"},
    )  # fmt: skip


OPERATOR_CLASSES: Final = (
    operator_class("point_ops", "gist", "point"),
    *(operator_class(name, "spgist", "point") for name in ("quad_point_ops", "kd_point_ops")),
    *(operator_class("box_ops", method, "box") for method in ("gist", "spgist")),
)
