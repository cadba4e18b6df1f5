"""Full-text search."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "text_search", None, "full-text search")
