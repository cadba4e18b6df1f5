"""The type pg_lsn (PostgreSQL's manual, section 8.20)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "pg_lsn",
    None,
    "positions in the log",
    types=("pg_lsn",),
    functions=("pg_lsn", "pg_wal_lsn_diff"),
    operators=("+", "-"),
)
