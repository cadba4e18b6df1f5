"""Refuses the features that need Unix."""

import sys
from typing import Final

from exdbsql.schema.errors import NotSupportedError

WINDOWS_HINT: Final = (
    "On Windows, run the server in the container image (docs/guide/containers.md), or under WSL. "
    "Clients and embedded databases need neither."
)


def require_unix(feature: str) -> None:
    """Raise NotSupportedError on Windows."""
    if sys.platform == "win32":
        raise NotSupportedError(f"{feature} needs Linux or macOS", hint=WINDOWS_HINT)
