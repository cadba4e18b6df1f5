"""Removal of accents from text."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "unaccent",
    "1.1",
    "removal of accents from text",
    functions=("unaccent",),
)
