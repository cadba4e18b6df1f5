"""The table files of one database.

The working folder is scratch: it has no log, and no start reads it. A checkpoint keeps a copy that `save` has made, and
recovery begins with `restore`. Whatever was written since is either in the write-ahead log or was never committed.
"""

import os
import shutil
import tempfile
import weakref
from collections import deque
from contextlib import suppress
from functools import cached_property
from itertools import count
from pathlib import Path
from typing import Final

from exdbsql.engine.disk.errors import DiskError, disk_error
from exdbsql.engine.disk.key_space import Claim, KeySpace, prefix_of
from exdbsql.engine.disk.rocks import Cursor, Rocks
from exdbsql.schema.base.locks import new_reentrant_lock
from exdbsql.schema.sqlstate import IO_ERROR

DEFAULT_MEMORY: Final = 256 << 20


class Disk:
    """Hands out key spaces, and deletes those that nothing refers to. It opens on first use. Thread-safe.

    Attributes:
        folder: the working folder, which is emptied on opening and removed on closing. None selects a temporary one.
        memory_bytes: for caches and write buffers. RocksDB gets half, and decoded rows get the rest.
    """

    def __init__(self, folder: Path | None = None, memory_bytes: int = DEFAULT_MEMORY) -> None:
        self.folder, self.memory_bytes = folder, memory_bytes
        self._lock = new_reentrant_lock()
        self._numbers = count(1)
        self._claims: dict[weakref.ref[Claim], int] = {}
        self._released: deque[weakref.ref[Claim]] = deque()
        self._cursors: weakref.WeakSet[Cursor] = weakref.WeakSet()
        self._remove: weakref.finalize[..., Disk] | None = None
        self._rocks: Rocks | None = None
        self._is_closed = False

    @cached_property
    def rocks(self) -> Rocks:
        """The open database."""
        with self._lock:
            return self._rocks or self._open(None)

    @property
    def is_open(self) -> bool:
        """Whether anything has used the disk."""
        return self._rocks is not None

    def _open(self, saved: Path | None) -> Rocks:
        if self._is_closed:
            raise DiskError("could not access table files: the database is closed", sqlstate=IO_ERROR)
        try:
            folder = self.folder or Path(tempfile.mkdtemp(prefix="exdbsql-"))
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(0o700)
            self._remove = weakref.finalize(self, _remove, folder, os.getpid())
            for file in saved.iterdir() if saved else ():
                _link_or_copy(file, folder / file.name)
        except OSError as problem:
            raise disk_error(problem) from None
        self._rocks = Rocks(folder, self.memory_bytes // 2)
        return self._rocks

    def temporary_folder(self) -> Path | None:
        """Return the place for anonymous temporary files, or None for the system's."""
        return self.folder and self.folder.parent

    # Key spaces

    def new_space(self) -> KeySpace:
        """Return an empty key space."""
        self.delete_released()
        with self._lock:
            return self.space(next(self._numbers))

    def space(self, number: int) -> KeySpace:
        """Claim a key space of a restored copy, once."""
        claim = Claim()
        with self._lock:
            self._claims[weakref.ref(claim, self._released.append)] = number
        return KeySpace(self, number, claim)

    def lasting_cursor(self, start: bytes, stop: bytes) -> Cursor:
        """Return a cursor that `close` closes."""
        cursor = self.rocks.cursor(start, stop)
        with self._lock:
            self._cursors.add(cursor)
        return cursor

    def delete_released(self) -> None:
        """Delete the key spaces that nothing refers to any more."""
        with self._lock:
            while self._released:
                number = self._claims.pop(self._released.popleft())
                self._delete(number, number + 1)

    def drop_unclaimed(self) -> None:
        """Delete the key spaces of a restored copy that `space` has not claimed."""
        with self._lock:
            first = 1
            for number in [*sorted(self._claims.values()), next(self._numbers)]:
                self._delete(first, number)
                first = number + 1

    def _delete(self, first: int, end: int) -> None:
        start, stop, rocks = prefix_of(first), prefix_of(end), self._rocks
        if rocks is not None and first < end and rocks.cursor(start, stop).read(start, stop, False, 1, 0)[0]:
            rocks.delete_range(start, stop)

    # Copies

    def save(self, folder: Path) -> None:
        """Create a folder with a synced copy of all key spaces."""
        self.delete_released()
        self.rocks.write(prefix_of(0), [(b"", prefix_of(next(self._numbers)))])
        self.rocks.save(folder)

    def restore(self, folder: Path) -> None:
        """Open an unused disk with the contents of a saved copy, which stays unchanged."""
        with self._lock:
            assert self._rocks is None, "the disk is in use"
            self._numbers = count(int.from_bytes(self._open(folder).get(prefix_of(0))))
            # Another thread may have made further spaces while the copy was saved.
            self._delete(next(self._numbers), 256 ** len(prefix_of(0)) - 1)

    def file_bytes(self) -> int:
        """Return the size of the current table files."""
        return 0 if self._rocks is None else self._rocks.figure("live-sst-files-size")

    def close(self) -> None:
        """Close and remove the working folder. Closing twice is allowed."""
        with self._lock:
            self._is_closed = True
            vars(self).pop("rocks", None)
            for cursor in list(self._cursors):
                cursor.close()
            if self._rocks is not None:
                self._rocks.stop()
            self._rocks = None
            if self._remove is not None:
                self._remove()


def _link_or_copy(source: Path, target: Path) -> None:
    """RocksDB never changes a table file, so copies can share it."""
    if source.suffix == ".sst":
        with suppress(OSError):  # a file system without hard links, or another one
            return os.link(source, target)
    shutil.copyfile(source, target)
    return None


def _remove(folder: Path, process: int) -> None:
    if process == os.getpid():  # not in a forked child
        shutil.rmtree(folder, ignore_errors=True)
