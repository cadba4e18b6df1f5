"""The type jsonpath, and the JSON aggregates that omit nulls or require unique keys."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

_AGGREGATES: Final = ("agg_strict", "object_agg_strict", "object_agg_unique", "object_agg_unique_strict")

MANIFEST: Final = Manifest(
    __name__,
    "sql_json",
    None,
    "SQL/JSON paths and aggregates",
    types=("jsonpath",),
    functions=tuple(f"{kind}_{name}" for kind in ("json", "jsonb") for name in _AGGREGATES),
    oid_count=30,
)
