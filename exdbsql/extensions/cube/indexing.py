"""The operator classes of cube. GiST indexes the first three dimensions, and a missing one covers its whole axis."""

from math import inf
from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass, Overlap, Search, Span, all_of
from exdbsql.extensions.cube.types import NAME, Cube
from exdbsql.extensions.geometry.indexing import span

_AXES: Final = 3


def _spans(value: Cube) -> list[Span]:
    return [span(axis, *ends) for axis, ends in enumerate([*value.intervals, *[(-inf, inf)] * _AXES][:_AXES])]


def _near(operand: Cube) -> Search:
    return all_of(Overlap(*one) for one in _spans(operand))


OPERATOR_CLASSES: Final = (
    OperatorClass("cube_ops", "btree", NAME, is_default=True),
    OperatorClass("gist_cube_ops", "gist", NAME, True, _spans, dict.fromkeys(("&&", "@>", "<@", "="), _near)),
)
