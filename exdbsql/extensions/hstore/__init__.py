"""Sets of keys with text values."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "hstore", "1.8", "sets of keys with text values")
