"""The check of every path that a user gives.

The operating system reads ``s3://bucket/db`` as a path in the folder ``s3:``. A backup to it would report success and
stay on this machine.
"""

import os
import re
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import InterfaceError, InvalidParameterError

_SCHEME: Final = re.compile(r"""[\s'"]*(?:[a-z][\w+.:-]+:(?=[/\\])|file:)""", re.ASCII | re.IGNORECASE)
"""One slash suffices, because pathlib joins two. A single letter is a drive of Windows."""

_SERVER: Final = re.compile(
    r"""(?!\.\.?[/\\]|~|[a-z]:[/\\])(//)?
    ( [^/\\]*[:@=]                                      # a port, a scheme, a login, or a keyword of libpq
    | (localhost | \d+(\.\d+){3} | [\w.-]+\.(com|net|org|internal)) (/|$)
    | ([\w-]+\.){2,}[a-z]+/[^/]+$                       # another host name, with a database
    )""",
    re.IGNORECASE | re.VERBOSE,
)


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


def database_folder(option: str, name: str | os.PathLike[str]) -> Path:
    """Like `local_path`, for a place where a user could also mean a server. The result passes this check again.

    Raises:
        InterfaceError: `name` looks like ``host:5500/db`` or ``host=db1``, and no such folder exists. The message omits
            the name, which may hold a password.
    """
    path, text = local_path(option, name), os.fspath(name)
    if _SERVER.match(text) and not os.path.isdir(text):
        raise InterfaceError(
            f"{option} looks like an address or a connection string, but is neither a URL nor an existing folder",
            hint="A server's URL looks like postgresql://user:password@host:port/database. "
            f"Write a new folder {'as ./name' if isinstance(name, str) else 'with its absolute path'}.",
        )
    return path.absolute() if _SERVER.match(str(path)) else path
