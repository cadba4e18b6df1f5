"""Scalar columns in GIN indexes."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "btree_gin", "1.3", "scalar columns in GIN indexes")
