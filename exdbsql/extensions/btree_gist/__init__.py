"""Scalar columns in GiST indexes and exclusion constraints."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "btree_gist", "1.7", "scalar columns in GiST indexes and exclusion constraints")
