"""Sets of keys with text values."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "hstore",
    "1.8",
    "sets of keys with text values",
    types=("hstore",),
    functions=(
        "akeys", "avals", "defined", "delete", "each", "exist", "exists_all", "exists_any", "fetchval", "hs_concat",
        "hs_contained", "hs_contains", "hstore", "hstore_ge", "hstore_gt", "hstore_le", "hstore_lt", "hstore_to_array",
        "hstore_to_json", "hstore_to_json_loose", "hstore_to_jsonb", "hstore_to_jsonb_loose", "hstore_to_matrix",
        "isdefined", "isexists", "populate_record", "skeys", "slice", "slice_array", "svals", "tconvert",
    ),
    operators=("#<#", "#<=#", "#=", "#>#", "#>=#", "%#", "%%", "-", "->", "<@", "?", "?&", "?|", "@>", "||"),
    operator_classes=("btree_hstore_ops", "gin_hstore_ops", "gist_hstore_ops", "hash_hstore_ops"),
)  # fmt: skip
