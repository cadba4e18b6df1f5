"""Refuses the features that need Unix: servers, and databases that are shared by name."""

import sys

from exdbsql.schema.errors import NotSupportedError


def require_unix(feature: str) -> None:
    """Raise NotSupportedError on Windows."""
    if sys.platform == "win32":
        raise NotSupportedError(
            f"{feature} needs Linux or macOS",
            hint="On Windows, run the server in the container image (docs/guide/containers.md), or under WSL. "
            "Clients and embedded databases need neither.",
        )
