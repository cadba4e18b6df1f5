"""Boxes and points in any number of dimensions."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "cube",
    "1.5",
    "boxes and points in many dimensions",
    types=("cube",),
    functions=(
        "cube", "cube_cmp", "cube_contained", "cube_contains", "cube_coord", "cube_coord_llur", "cube_dim",
        "cube_distance", "cube_enlarge", "cube_inter", "cube_is_point", "cube_ll_coord", "cube_overlap", "cube_size",
        "cube_subset", "cube_union", "cube_ur_coord", "distance_chebyshev", "distance_taxicab",
    ),
    operators=("&&", "@>", "<@", "->", "~>", "<->", "<#>", "<=>"),
    operator_classes=("cube_ops", "gist_cube_ops"),
    needs_typed_operand=True,
)  # fmt: skip
