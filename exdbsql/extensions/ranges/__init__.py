"""Ranges and multiranges of numbers, dates and timestamps."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

OPERATOR_FUNCTIONS: Final = {
    "&&": "range_overlaps", "@>": "range_contains", "<@": "range_contained_by", "<<": "range_before",
    ">>": "range_after", "&<": "range_overleft", "&>": "range_overright", "-|-": "range_adjacent",
    "+": "range_union", "*": "range_intersect", "-": "range_minus",
}  # fmt: skip
"""The function behind each operator on two ranges."""
_TYPES: Final = tuple(
    prefix + family for prefix in ("int4", "int8", "num", "date", "ts", "tstz") for family in ("range", "multirange")
)
_FUNCTIONS: Final = (
    *("lower", "upper", "isempty", "lower_inc", "upper_inc", "lower_inf", "upper_inf"),
    *("range_merge", "multirange", "unnest", "range_agg", "range_intersect_agg"),
    *OPERATOR_FUNCTIONS.values(),
)
MANIFEST: Final = Manifest(
    __name__,
    "ranges",
    None,
    "ranges of numbers, dates and timestamps",
    oid_count=800,
    types=_TYPES,
    functions=(*_TYPES, *_FUNCTIONS),
    operators=tuple(OPERATOR_FUNCTIONS),
    operator_classes=("range_ops", "multirange_ops"),
)
