"""Time of day with a time zone."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "timetz", None, "time of day with a time zone")
