"""The file lock that selects the owner of a shared database. The system releases it when the process ends.

An owner removes the file when it releases the lock. After locking, a process therefore checks that the path still names
the locked file.
"""

import contextlib
import os
import sys
from pathlib import Path
from typing import Final, Self

from exdbsql.common.forking import close_in_children
from exdbsql.schema.files.file_offsets import write_at

if sys.platform != "win32":
    import fcntl

IS_SUPPORTED: Final = sys.platform != "win32"


class NameLock:
    """A lock that this process has. Made by :meth:`take`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        close_in_children(self)

    @classmethod
    def take(cls, path: Path) -> Self | None:
        """Acquire the lock, or return None if any process, including this one, holds it. Raises OSError."""
        while True:
            lock = cls(path)
            try:
                fcntl.flock(lock._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                lock._close()
                return None
            if lock.is_there:
                os.truncate(lock._descriptor, 0)
                write_at(lock._descriptor, f"{os.getpid()}\n".encode(), 0)
                return lock
            lock._close()

    @property
    def is_there(self) -> bool:
        """Whether the path still names the file that is locked: else somebody has removed it, and another one may have the name."""
        try:
            return os.path.samestat(os.stat(self._path), os.fstat(self._descriptor))
        except FileNotFoundError:
            return False

    def give_back(self) -> None:
        """Release the lock. Releasing twice is allowed."""
        if self._descriptor >= 0 and self.is_there:
            with contextlib.suppress(OSError):  # one that is not locked is in nobody's way
                self._path.unlink()
        self._close()

    def after_fork(self) -> None:
        """In a forked process: leave the lock to the parent. It would live on with the child otherwise."""
        self._close()

    def _close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


def holder_of(path: Path) -> str:
    """Describe the lock's holder for an error message."""
    try:
        return f"process {int(path.read_text())}"
    except OSError, ValueError:
        return "another process"
