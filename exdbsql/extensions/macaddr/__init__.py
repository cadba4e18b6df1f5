"""The types macaddr and macaddr8 (PostgreSQL's manual, sections 8.9 and 9.12)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "macaddr",
    None,
    "MAC addresses",
    types=("macaddr", "macaddr8"),
    functions=("macaddr8_set7bit", "trunc"),
    operators=("&", "|", "~"),
    oid_count=40,
    needs_typed_operand=True,
)
