"""The file lock that selects the owner of a shared database. The system releases it when the process ends.

An owner removes the file when it releases the lock. After locking, a process therefore checks that the path still names
the locked file.
"""

import contextlib
import os
import sys
from pathlib import Path
from typing import Self

from exdbsql.common.forking import close_in_children
from exdbsql.common.shared_socket import unusable
from exdbsql.schema.files.file_offsets import write_at

if sys.platform != "win32":
    import fcntl


class NameLock:
    """A lock that this process has. Made by :meth:`take`."""

    def __init__(self, path: Path, descriptor: int) -> None:
        self._path, self._descriptor = path, descriptor
        close_in_children(self)

    @classmethod
    def take(cls, path: Path) -> Self | None:
        """Acquire the lock, or return None if any process, including this one, holds it. Raises SharingError."""
        try:
            while True:
                lock = cls(path, os.open(path, os.O_RDWR | os.O_CREAT, 0o600))
                try:
                    fcntl.flock(lock._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    lock.close()
                    return None
                if lock.is_there:
                    return lock._signed()
                lock.close()
        except OSError as error:
            raise unusable(path.parent, error.strerror or str(error)) from error

    @classmethod
    def adopt(cls, path: Path, descriptor: int) -> Self:
        """The lock that another process has passed to this one."""
        os.set_inheritable(descriptor, False)
        return cls(path, descriptor)._signed()

    def _signed(self) -> Self:
        with contextlib.suppress(OSError):  # Only error messages use the process ID.
            write_at(self._descriptor, b"%-19d\n" % os.getpid(), 0)
        return self

    def fileno(self) -> int:
        """The descriptor. The lock lasts while any process has a copy of it."""
        return self._descriptor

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
        self.close()

    def after_fork(self) -> None:
        """In a forked process: leave the lock to the parent. It would live on with the child otherwise."""
        self.close()

    def close(self) -> None:
        """Close the descriptor, and leave the file."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


def holder_of(path: Path) -> str:
    """Describe the lock's holder for an error message."""
    try:
        return f"process {int(path.read_text())}"
    except OSError, ValueError:
        return "another process"
