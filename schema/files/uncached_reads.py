"""Reads files from the device, because the page cache can hide that their sectors have gone bad.

Direct I/O leaves the cached pages, from which a repair can still copy. If a file system refuses it, the pages are
dropped instead. macOS bypasses its cache only for pages that it does not hold, and Python offers no way on Windows.
"""

import errno
import os
import sys
from contextlib import suppress
from io import BufferedReader, FileIO, RawIOBase
from mmap import mmap
from pathlib import Path
from typing import Any, Final

if sys.platform != "win32":
    import fcntl

_BLOCK_BYTES: Final = 256 << 10
"""Direct I/O needs aligned offsets, lengths and memory."""


def open_uncached(path: Path) -> BufferedReader:
    """Open a file for reading."""
    return BufferedReader(_Uncached(path), _BLOCK_BYTES)


def drop_cached(path: Path) -> None:
    """Ask the system to drop those cached pages of a file that it need not write any more."""
    with suppress(AttributeError, OSError), FileIO(path) as file:  # the following read reports a failure
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class _Uncached(FileIO):
    read, readall = RawIOBase.read, RawIOBase.readall  # type: ignore[assignment]  # These call `readinto`.

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._path, self._block = path, mmap(-1, _BLOCK_BYTES)
        self._start, self._size = -1, 0
        self._set_direct(True)

    def _set_direct(self, is_wanted: bool) -> None:
        self._is_direct = False
        with suppress(AttributeError, OSError):
            if sys.platform == "darwin":
                fcntl.fcntl(self, fcntl.F_NOCACHE, 1)
            elif sys.platform != "win32":
                fcntl.fcntl(self, fcntl.F_SETFL, os.O_DIRECT * is_wanted)
                self._is_direct = is_wanted
        if not self._is_direct:
            drop_cached(self._path)

    def readinto(self, buffer: Any, /) -> int:
        skipped = (place := self.tell()) % _BLOCK_BYTES
        if place - skipped != self._start:
            self._start, self._size = self.seek(place - skipped), self._read_block()
        data = self._block[skipped : min(self._size, skipped + len(buffer))]
        buffer[: len(data)] = data
        self.seek(place + len(data))
        return len(data)

    def _read_block(self) -> int:
        """A read can end early before a bad sector, so only the next one tells the end of the file."""
        size, left = 0, os.fstat(self.fileno()).st_size - self.tell()
        while size < min(left, _BLOCK_BYTES):
            try:
                if not (count := super().readinto(memoryview(self._block)[size:])):
                    break
                size += count
            except OSError as problem:
                if problem.errno != errno.EINVAL or not self._is_direct:
                    raise
                self._set_direct(False)
        return size
