"""Vectors and exact nearest-neighbor search."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "vector", "0.8.1", "vectors and exact nearest-neighbor search")
