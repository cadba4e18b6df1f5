"""Bit strings."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "bit_strings", None, "bit strings")
