"""The lock file of a data directory.

Its first line is the ID of the process that has locked it. Its second line is a position up to which the log has been
synced, so that a shortened log can be told from a torn write. Both lines only serve diagnostics. They are not synced,
and failures to write them are ignored, because a database on a full disk must still open.
"""

import os
import re
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import OBJECT_IN_USE

if sys.platform == "win32":
    import msvcrt
else:
    import fcntl

LOCK_FILE: Final = "lock"
OPEN_FLAGS: Final = os.O_RDWR | os.O_CREAT | getattr(os, "O_BINARY", 0)
_OWNER_BYTES: Final = 20


def lock(folder: Path) -> int:
    """Lock a directory until the returned descriptor is closed.

    Raises:
        OperationalError: 55006, it is locked already.
        OSError: the file cannot be opened.
    """
    descriptor = os.open(folder / LOCK_FILE, OPEN_FLAGS, 0o600)
    if not _try_lock(descriptor):
        os.close(descriptor)
        process = owner(folder)
        raise OperationalError(
            f"the database in {folder} is open already" + (f", in process {process}" if process else ""),
            sqlstate=OBJECT_IN_USE,
            hint="Only one process can open a durable database. Use exdbsql serve to share it with other processes.",
        )
    _write_line(descriptor, 0, str(os.getpid()).ljust(_OWNER_BYTES - 1))
    return descriptor


def is_locked(folder: Path) -> bool:
    """Whether a directory is in use. The test takes the lock for an instant, so a concurrent `lock` can fail."""
    with suppress(OSError), (folder / LOCK_FILE).open("r+b", buffering=0) as file:
        return not _try_lock(file.fileno())
    return False


def owner(folder: Path) -> int | None:
    """The process that locked the directory last, if it is known."""
    found = re.match(rb"\d+", _read(folder))
    return int(found[0]) if found else None


def write_synced_position(descriptor: int, segment: int, length: int) -> None:
    """Record that the log is on disk up to this length of a segment."""
    _write_line(descriptor, _OWNER_BYTES, f"{segment:012} {length:020}")


def read_synced_position(folder: Path) -> tuple[int, int]:
    """The recorded segment and length, or zeros."""
    found = re.fullmatch(rb"(\d{12}) (\d{20})\n", _read(folder)[_OWNER_BYTES:])
    return (int(found[1]), int(found[2])) if found else (0, 0)


def _read(folder: Path) -> bytes:
    with suppress(OSError), (folder / LOCK_FILE).open("rb", buffering=0) as file:
        return file.read(100)
    return b""


def _write_line(descriptor: int, offset: int, line: str) -> None:
    with suppress(OSError):
        os.lseek(descriptor, offset, os.SEEK_SET)
        os.write(descriptor, f"{line}\n".encode())


def _try_lock(descriptor: int) -> bool:
    try:
        if sys.platform == "win32":
            os.lseek(descriptor, 1024, os.SEEK_SET)  # The lock blocks readers, so it must not cover the contents.
            msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
        else:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except (BlockingIOError, PermissionError):
        return False
    return True
