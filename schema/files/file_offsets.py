"""``os.pread`` and ``os.pwrite``, also on Windows, which lacks them. There they move the position of the file."""

import os
from typing import Final

from exdbsql.schema.threads.locks import new_reentrant_lock

_seeking: Final = new_reentrant_lock()


def read_at(descriptor: int, size: int, offset: int) -> bytes:
    """Read at most `size` bytes. Thread-safe."""
    if hasattr(os, "pread"):
        return os.pread(descriptor, size, offset)
    with _seeking:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, size)


def write_at(descriptor: int, data: bytes | memoryview, offset: int) -> int:
    """Return the number of bytes written. Thread-safe."""
    if hasattr(os, "pwrite"):
        return os.pwrite(descriptor, data, offset)
    with _seeking:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.write(descriptor, data)
