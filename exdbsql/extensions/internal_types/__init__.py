"""The types of which only PostgreSQL's C code has values. The catalogs list them, and any other use raises 0A000."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "internal_types",
    None,
    "types without values",
    types=(
        *("cid", "fdw_handler", "gtsvector", "index_am_handler", "language_handler", "pg_brin_bloom_summary"),
        *("pg_brin_minmax_multi_summary", "pg_ddl_command", "table_am_handler", "tsm_handler"),
    ),
    oid_count=40,
)
