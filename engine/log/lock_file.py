"""The lock file of a data directory.

Its first line is the ID of the process that has locked it. Each further line names a segment and a length up to which
it has been synced, so that a shortened log can be told from a torn write. The newest segment comes first.

A length is written only after its sync, and the file itself is never synced. After a power cut it may therefore claim
too little, but never too much. Failures to write it are ignored, because a database on a full disk must still open.
"""

import os
import re
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.file_offsets import write_at
from exdbsql.schema.sqlstate import OBJECT_IN_USE

if sys.platform == "win32":
    import msvcrt
else:
    import fcntl

LOCK_FILE: Final = "lock"
OPEN_FLAGS: Final = os.O_RDWR | os.O_CREAT | getattr(os, "O_BINARY", 0)
_OWNER_BYTES: Final = 20
MOST_LENGTHS: Final = 14
"""With so many segments, the file fits into one sector, which a disk writes completely or not at all."""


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
            hint="Processes of one account share a folder through exdbsql.open or connect, if they have the same /tmp or EXDBSQL_SHARED_DIR. On Windows, use a server.",
        )
    _write(descriptor, 0, b"%-*d\n" % (_OWNER_BYTES - 1, os.getpid()))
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


def write_synced_lengths(descriptor: int, lengths: Mapping[int, int]) -> None:
    """Record how much of some segments is on disk. They must include the newest one, and lines after theirs remain."""
    newest = sorted(lengths.items(), reverse=True)
    _write(descriptor, _OWNER_BYTES, b"".join([b"%012d %020d\n" % one for one in newest]))


def read_synced_lengths(folder: Path) -> dict[int, int]:
    """The recorded length of each segment."""
    data = _read(folder)
    while data != (data := _read(folder)):  # A read can see half of a running database's write.
        pass
    lines = re.findall(rb"(\d{12}) (\d{20})\n", data[_OWNER_BYTES:])
    return dict(sorted((int(segment), int(length)) for segment, length in lines))


def _read(folder: Path) -> bytes:
    with suppress(OSError), (folder / LOCK_FILE).open("rb", buffering=0) as file:
        return file.read(512)
    return b""


def _write(descriptor: int, offset: int, data: bytes) -> None:
    with suppress(OSError):
        write_at(descriptor, data, offset)


def _try_lock(descriptor: int) -> bool:
    try:
        if sys.platform == "win32":
            os.lseek(descriptor, 1024, os.SEEK_SET)  # The lock blocks readers, so it must not cover the contents.
            msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
        else:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError, PermissionError:
        return False
    return True
