"""Generation of UUIDs."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "uuid-ossp", "1.1", "generation of UUIDs")
