"""Looks for files without hiding errors.

`Path.exists`, `Path.is_dir`, `Path.glob` and their like report every OSError as absence. One failed call could thus make
a checkpoint delete or omit its table files. Here only a path that leads nowhere counts as absent.
"""

import errno
import stat
import sys
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

_ABSENT: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, *[errno.EINVAL] * (sys.platform == "win32"))
"""Windows reports a name that it does not allow with EINVAL."""


def exists(path: Path) -> bool:
    """Like `Path.exists`."""
    return _mode(path) is not None


def is_file(path: Path) -> bool:
    """Like `Path.is_file`."""
    return stat.S_ISREG(_mode(path) or 0)


def is_dir(path: Path) -> bool:
    """Like `Path.is_dir`."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    """Like `Path.is_symlink`."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def glob(folder: Path, pattern: str) -> list[Path]:
    """Like `Path.glob` for the names in one folder. A final slash selects folders."""
    try:
        found = [path for path in folder.iterdir() if fnmatch(path.name, pattern.removesuffix("/"))]
    except (OSError, ValueError) as error:
        if not _means_absence(error):
            raise
        return []
    return list(filter(is_dir, found)) if pattern.endswith("/") else found


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except (OSError, ValueError) as error:
        if not _means_absence(error):
            raise
        return None


def _means_absence(error: OSError | ValueError) -> bool:
    return isinstance(error, ValueError) or error.errno in _ABSENT  # No file can have a name with a NUL.
