"""Text that compares without regard to case."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

_SHARED: Final = (
    *("max", "min", "regexp_match", "regexp_matches", "regexp_replace", "regexp_split_to_array"),
    *("regexp_split_to_table", "replace", "split_part", "strpos", "translate"),
)
MANIFEST: Final = Manifest(
    __name__,
    "citext",
    "1.6",
    "text that compares without regard to case",
    types=("citext",),
    functions=("citext_cmp", "citext_eq", "citext_ge", "citext_gt", "citext_le", "citext_lt", "citext_ne", *_SHARED),
    overloaded=_SHARED,
    operators=("~", "~*", "~~", "~~*"),
    operator_classes=("citext_ops", "citext_pattern_ops"),
)
