"""The type time with time zone (PostgreSQL's manual, sections 8.5 and 9.9)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "timetz",
    None,
    "time of day with a time zone",
    types=("time with time zone", "timetz"),
    functions=("date_part", "extract", "overlaps", "timezone"),
    operators=("+", "-"),
)
