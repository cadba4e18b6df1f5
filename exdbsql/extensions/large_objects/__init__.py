"""The functions on large objects (PostgreSQL's manual, chapter 35)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_FUNCTIONS

MANIFEST: Final = Manifest(
    __name__,
    "large_objects",
    None,
    "large objects",
    functions=tuple(sorted(LARGE_OBJECT_FUNCTIONS)),
    refused=("lo_import", "lo_export"),
)
