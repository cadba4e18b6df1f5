"""The operator classes of polygon and circle, which index their bounding boxes."""

from typing import Final

from exdbsql.extensions.geometry.indexing import operator_class

OPERATOR_CLASSES: Final = (
    operator_class("circle_ops", "gist", "circle"),
    *(operator_class("poly_ops", method, "polygon") for method in ("gist", "spgist")),
)
