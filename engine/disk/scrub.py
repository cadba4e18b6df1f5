"""Verifies the files of a running database in the background, so that damage is found before the data is needed.

The first pass over a table file reads its blocks through RocksDB, without the block cache. It also notes a checksum of
the whole file, which is all that later passes compute.

Files are read from the device. RocksDB reads through the page cache, so the first pass also compares the two.
"""

import zlib
from collections.abc import Callable, Generator, Iterable, Iterator
from functools import partial
from io import FileIO
from pathlib import Path
from typing import IO, Final, NamedTuple

from exdbsql.engine.disk.damage import DamagedFiles
from exdbsql.engine.disk.errors import damaged
from exdbsql.engine.disk.key_space import BATCH_KEYS
from exdbsql.engine.disk.rocks import BEYOND_KEYS, Rocks, file_cursor
from exdbsql.engine.disk.saved_files import check_file, reading
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.faults import DAMAGE, classify
from exdbsql.schema.files.uncached_reads import open_uncached
from exdbsql.schema.threads.jobs import IDLE, PROCESS_JOBS, Scheduler

FIRST_PASS_S: Final = 10.0
REST_S: Final = 20.0
_BYTES_PER_S: Final = 1 << 20
"""The rest after a pass grows with its size, so that the average rate stays below this."""
STEP_BYTES: Final = 256 << 10

Steps = Generator[int]
"""Each step yields the bytes that it has read. Damage raises XX001."""


class Check(NamedTuple):
    """The verification of a file. An error counts only if the file `is_needed` afterwards."""

    path: Path
    steps: Steps
    is_needed: Callable[[], bool]


class Scrub:
    """The passes over the files of one database.

    Attributes:
        stored: a weak reference to the method that returns the checks of the checkpoint and the log.
    """

    def __init__(self, damaged_files: DamagedFiles, jobs: Scheduler = PROCESS_JOBS) -> None:
        self._damaged, self._job = damaged_files, jobs.job("scrub", IDLE, is_cancellable=True)
        self.stored: Callable[[], Callable[[], Iterable[Check]] | None] = lambda: None
        self._pass: Steps | None = None
        self._checksums: dict[Path, int] = {}

    def step(self, rocks: Rocks | None) -> float:
        """Verify a little, and return the seconds until the next step."""
        job = self._job
        if self._pass is None:
            self._pass = self._verify_all(rocks)
            job.report("verifying files")
        if job.turn(self._pass):
            return job.rest_s
        size = job.progress[1] if job.progress else 0
        self.close()
        return REST_S + size / _BYTES_PER_S

    def close(self) -> None:
        """End the pass, and release the file that is being read."""
        if self._pass is not None:
            self._pass.close()
        self._pass = None
        self._job.end()

    def _verify_all(self, rocks: Rocks | None) -> Steps:
        for check in (self.stored() or tuple)():
            if (yield from self._finds_damage(check)):
                self._damaged.replace_by_checkpoint([check.path])
        for check in () if rocks is None else self._current(rocks):
            yield from self._finds_damage(check)
        self._checksums = {path: checksum for path, checksum in self._checksums.items() if strict_paths.exists(path)}

    def _finds_damage(self, check: Check) -> Generator[int, None, bool]:
        try:
            yield from check.steps
        except (OperationalError, OSError) as problem:
            if not check.is_needed():
                return False
            if isinstance(problem, OperationalError) and classify(problem) in DAMAGE:
                self._damaged.report(check.path, problem.message)
                return True
            self._damaged.note(problem)
        return False

    def _current(self, rocks: Rocks) -> Iterator[Check]:
        def is_current(name: str) -> bool:
            return rocks.damaged is not None and any(one.name == name for one in rocks.files())

        for file in rocks.files():
            if rocks.damaged is not None and (path := rocks.folder / file.name) not in rocks.damaged.paths:
                yield Check(path, self.table_file(path, file.size, rocks.folder), partial(is_current, file.name))

    def table_file(self, path: Path, size: int, scratch: Path) -> Steps:
        """Verify a table file. `scratch` is a folder on the same file system."""
        check_file(path, size)
        checksum = yield from _checksum(path, open_uncached)
        if path not in self._checksums:
            with file_cursor(path, size, scratch) as cursor:
                start = b""
                while keys := cursor.read(start, BEYOND_KEYS, False, BATCH_KEYS, 0)[0]:
                    start = keys[-1] + b"\0"
                    yield 0
            self._checksums[path] = yield from _checksum(path, FileIO)
        if self._checksums[path] != checksum:
            raise damaged(f"{path} has changed since it was written")


def _checksum(path: Path, open_file: Callable[[Path], IO[bytes]]) -> Generator[int, None, int]:
    checksum = 0
    with reading(path), open_file(path) as file:
        while data := file.read(STEP_BYTES):
            checksum = zlib.crc32(data, checksum)
            yield len(data)
    return checksum
