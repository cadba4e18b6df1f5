"""Text that compares without regard to case."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "citext", "1.6", "text that compares without regard to case")
