"""Verifies the files of a running database in the background, so that damage is found before the data is needed.

The first pass over a table file reads its blocks through RocksDB, without the block cache. It also notes a checksum of
the whole file, which is all that later passes compute.

Reads do not bypass the operating system's cache.
"""

import zlib
from collections.abc import Callable, Generator, Iterable, Iterator
from pathlib import Path
from time import thread_time
from typing import Final

from exdbsql.engine.disk.errors import damaged
from exdbsql.engine.disk.key_space import BATCH_KEYS
from exdbsql.engine.disk.rocks import BEYOND_KEYS, Rocks, file_cursor
from exdbsql.engine.disk.saved_files import check_file
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED

FIRST_PASS_S: Final = 10.0
REST_S: Final = 20.0
_BYTES_PER_S: Final = 1 << 20
"""The rest after a pass grows with its size, so that the average rate stays below this."""
_PAUSE_PER_WORK: Final = 50
STEP_BYTES: Final = 256 << 10

Steps = Generator[int, None, None]
"""Each step yields the bytes that it has read. Damage raises XX001."""
Check = tuple[Steps, Callable[[str], object]]
"""The verification of a file, and the function that reports its damage."""


class Scrub:
    """The passes over the files of one database.

    Attributes:
        stored: a weak reference to the method that returns the checks of the checkpoint and the log.
    """

    def __init__(self) -> None:
        self.stored: Callable[[], Callable[[], Iterable[Check]] | None] = lambda: None
        self._pass: Steps | None = None
        self._bytes = 0
        self._checksums: dict[Path, int] = {}

    def step(self, rocks: Rocks | None) -> float:
        """Verify a little, and return the seconds until the next step."""
        began = thread_time()
        self._pass = self._pass or self._verify_all(rocks)
        if (size := next(self._pass, None)) is None:
            size, self._pass, self._bytes = self._bytes, None, 0
            return REST_S + size / _BYTES_PER_S
        self._bytes += size
        return min(REST_S / 2, max(thread_time() - began, 1e-4) * _PAUSE_PER_WORK)

    def close(self) -> None:
        """Release the file that is being read."""
        if self._pass is not None:
            self._pass.close()

    def _verify_all(self, rocks: Rocks | None) -> Steps:
        for checks in (self.stored() or tuple)(), () if rocks is None else self._current(rocks):
            for steps, report in checks:
                try:
                    yield from steps
                except OperationalError as error:
                    if error.sqlstate == DATA_CORRUPTED:
                        report(error.message)
                except OSError:  # such as a lack of file descriptors; the next pass tries again
                    continue
        self._checksums = {path: checksum for path, checksum in self._checksums.items() if path.exists()}

    def _current(self, rocks: Rocks) -> Iterator[Check]:
        for file in rocks.files():

            def report(message: str, name: str = file.name) -> None:
                if (files := rocks.damaged) is not None and any(one.name == name for one in rocks.files()):
                    files.report(rocks.folder / name, message)

            if rocks.damaged is not None and (path := rocks.folder / file.name) not in rocks.damaged.paths:
                yield self.table_file(path, file.size, rocks.folder), report

    def table_file(self, path: Path, size: int, scratch: Path) -> Steps:
        """Verify a table file. `scratch` is a folder on the same file system."""
        check_file(path, size)
        checksum = 0
        with path.open("rb") as file:
            while data := file.read(STEP_BYTES):
                checksum = zlib.crc32(data, checksum)
                yield len(data)
        if path not in self._checksums:
            with file_cursor(path, size, scratch) as cursor:
                start = b""
                while keys := cursor.read(start, BEYOND_KEYS, False, BATCH_KEYS, 0)[0]:
                    start = keys[-1] + b"\0"
                    yield 0
        if self._checksums.setdefault(path, checksum) != checksum:
            raise damaged(f"{path} has changed since it was written")
