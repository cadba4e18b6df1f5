"""The types point and box (PostgreSQL's manual, sections 8.8 and 9.11)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "geometry",
    None,
    "points and boxes in the plane",
    types=("point", "box"),
    functions=("area", "bound_box", "box", "center", "height", "ishorizontal", "isvertical", "point", "slope", "width"),
    operators=(
        "+", "-", "*", "/", "#", "##", "@@", "<->", "@>", "<@", "&&", "<<", ">>", "&<", "&>", "<<|", "|>>", "&<|",
        "|&>", "<^", ">^", "?#", "?-", "?|", "~=", "=", "<>", "<", "<=", ">", ">=",
    ),
    operator_classes=("box_ops", "kd_point_ops", "point_ops", "quad_point_ops"),
    oid_count=100,
    needs_typed_operand=True,
)  # fmt: skip
