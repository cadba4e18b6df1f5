"""Ranges of numbers, dates and timestamps."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "ranges", None, "ranges of numbers, dates and timestamps")
