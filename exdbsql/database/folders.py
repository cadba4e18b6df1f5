"""Checks that a directory holds a standalone database or can receive one.

A missing directory is created. A directory with unrelated contents is rejected, because the path is probably mistyped.
"""

from pathlib import Path

from exdbsql.common.folder_paths import folder_path, opening_errors
from exdbsql.engine.log.wal import is_free
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.volumes import VOLUME_ENTRIES


def checked_folder(target: str | Path) -> Path:
    """Return the resolved path. Raises like `folder_path`, and InterfaceError for a directory with other contents."""
    path = folder_path(target)
    with opening_errors(target):
        if strict_paths.exists(path) and not is_free(path):
            first = min(entry.name for entry in path.iterdir() if entry.name not in VOLUME_ENTRIES)
            raise InterfaceError(
                f"directory {str(target)!r} is not empty and contains no database",
                detail=f"It contains {first!r}.",
                hint="Specify an empty directory, or a new one to be created.",
            )
    return path
