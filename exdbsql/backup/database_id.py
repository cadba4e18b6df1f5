"""The random ID that tells the backups of one standalone database from those of another."""

import secrets
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.backup.files import atomic_file
from exdbsql.schema.errors import OperationalError

_FILE: Final = "database-id"


def database_id(folder: Path | None) -> int:
    """Return the ID in a data directory, and create it if necessary. Without a directory, return a new one.

    A directory that cannot be written needs its backup all the more, so its ID then lasts only until it is closed.
    """
    made = secrets.randbits(64) or 1
    if folder is not None:
        with suppress(OSError, ValueError):
            return int((folder / _FILE).read_bytes(), 16)
        with suppress(OperationalError), atomic_file(folder / _FILE) as write:
            write(b"%016x\n" % made)
    return made
