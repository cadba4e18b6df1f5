"""Similarity of texts and index searches by trigrams."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "pg_trgm", "1.6", "similarity of texts and index searches by trigrams")
