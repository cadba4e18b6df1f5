"""The check of every path that a user gives.

The operating system reads ``s3://bucket/db`` as a path in the folder ``s3:``. A backup to it would report success and
stay on this machine.
"""

import os
import re
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import InvalidParameterError

_SCHEME: Final = re.compile(r"""[\s'"]*(?:[a-z][\w+.:-]+:(?=[/\\])|file:)""", re.ASCII | re.IGNORECASE)
"""One slash suffices, because pathlib joins two. A single letter is a drive of Windows."""


def refuse_url(option: str, name: str | os.PathLike[str], sqlstate: str | None = None) -> None:
    """Raise InvalidParameterError for a URL. It quotes only the scheme, because the rest may hold a password."""
    if found := _SCHEME.match(os.fsdecode(name)):
        scheme = found[0]
        spelling = f"./{scheme}/..." if isinstance(name, str) else "its absolute path"  # pathlib drops "./"
        raise InvalidParameterError(
            f"{option}: expected a local path, not a URL ({scheme}//...)",
            sqlstate=sqlstate,
            hint=f'Mount remote storage, or copy the files. For data in a local folder "{scheme}", write {spelling}',
        )


def local_path(option: str, name: str | os.PathLike[str]) -> Path:
    """Call `refuse_url`, and return a path that passes it again. An empty name would mean the current folder."""
    if name == "":
        raise InvalidParameterError(f"{option}: the path is empty")
    refuse_url(option, name)
    path = Path(name)
    return path.absolute() if _SCHEME.match(str(path)) else path
