"""Replaces a RocksDB database that has a damaged file by a copy without it.

1. The file stays while a key space has lost keys in it. It makes their reads fail, and hides their older values.
2. Compaction ends once it has met the damage, because RocksDB would repeat it forever. Writes continue.
3. When every key space is readable, all are copied beside the writes. The binding cannot remove a single file, and
   a compaction reads even the blocks of a deleted range.
4. A database that refuses writes after a failed write or sync is copied too. It is never asked to try again.
"""

import logging
from collections.abc import Callable
from time import monotonic
from typing import TYPE_CHECKING, Final
from weakref import WeakSet

from exdbsql.engine.disk.damage import table_file_in
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.key_space import PREFIX_BYTES
from exdbsql.engine.disk.readable import Gap, readable
from exdbsql.engine.disk.rocks import BEYOND_KEYS, Rocks
from exdbsql.schema.threads.jobs import Scheduler
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.disk.disk import Disk

log = logging.getLogger("exdbsql.engine")

RETRY_S: Final = 10.0
_FILES_WITH_BOUNDS: Final = 4
"""Among fewer files, RocksDB looks for a key in each, so a file that does not open would fail every read."""
_TICKS_PER_COLLECTION: Final = 64
"""An open snapshot can keep a dropped table for long, so the attempts to free it become this rare."""


def confine_unopened_files(rocks: Rocks) -> None:
    """If a file does not open, add empty files until reads by key skip it outside its bounds."""
    if (missing := _FILES_WITH_BOUNDS - len(rocks.files())) > 0:
        try:
            rocks.get(BEYOND_KEYS)
        except DiskError:
            for _ in range(missing):
                rocks.write(bytes(PREFIX_BYTES), [(b"", None)])
                rocks.flush()


class _Copy:
    """A database that receives the contents of another, and each write after the other has taken it."""

    def __init__(self, target: Rocks) -> None:
        self._target = target
        self._lock = new_lock()
        self._failure: DiskError | None = None
        self._is_in_use = False

    def follow(self, write: Callable[[Rocks], object]) -> None:
        with self._lock:
            try:
                if self._failure is None:
                    write(self._target)
            except BaseException as error:
                if not self._is_in_use:
                    self._failure = DiskError(f"a write to their copy has failed: {error}")
                if self._is_in_use or not isinstance(error, DiskError):
                    raise

    def add(self, source: Rocks, keys: list[bytes]) -> None:
        """Read the values again, because a write may have changed them."""
        with self._lock:
            self._target.write(b"", list(zip(keys, source.get_many(keys), strict=True)))

    def finish(self) -> None:
        with self._lock:
            if self._failure is not None:
                raise self._failure
            self._is_in_use = True


class Rebuild:
    """The progress of one disk through these rules."""

    def __init__(self, jobs: Scheduler) -> None:
        self._job = jobs.job("file rebuild")
        self._steps: Steps[None] | None = None
        self._loss: Gap | None = None
        self._retry_at = 0.0
        self._unowned_ticks = 0
        self._replaced: WeakSet[Rocks] = WeakSet()  # the tables from before a DDL statement can keep their files
        self._warned = ""

    def step(self, disk: Disk) -> bool:
        """Do a little work, and return whether there is more."""
        try:
            disk.rocks.report_background_errors(disk.reserve.is_nearly_full)
            if self._steps is None and self._is_due(disk):
                self._steps = self._copy(disk, disk.rocks)
                disk.damaged_files.has_copy_failed = False
                self._job.report("replacing damaged table files")
            if self._steps is not None and (self._job.rest_s or self._job.turn(self._steps)):
                return True
        except DiskError as error:
            self._retry_at = monotonic() + RETRY_S
            if disk.damage and disk.failure is None and self._warned != error.message:
                self._warned = error.message
                log.warning("could not replace the damaged table files yet: %s", error.message)
        self._steps = None
        self._job.end()
        disk.damaged_files.has_copy_failed = monotonic() < self._retry_at
        return False

    def close(self) -> None:
        """Discard an unfinished copy."""
        if self._steps is not None:
            self._steps.close()

    def _is_due(self, disk: Disk) -> bool:
        if self._loss is not None and self._loss.start[:PREFIX_BYTES] not in dict(disk.filled_ranges()):
            self._loss, self._retry_at, self._unowned_ticks = None, 0.0, 0
        if self._replaced or (self._loss is not None and not disk.damaged_files.subject_of(self._loss.start)):
            self._unowned_ticks += 1
            if self._unowned_ticks.bit_count() == 1 or self._unowned_ticks % _TICKS_PER_COLLECTION == 0:
                disk.damaged_files.free_discarded()
        return monotonic() >= self._retry_at and bool(disk.rocks.damaged_paths())

    def _copy(self, disk: Disk, source: Rocks) -> Steps[None]:
        confine_unopened_files(source)
        names = {path.name for path in source.damaged_paths()}
        suspects = [] if self._loss is None else [self._loss[:2]]  # the fault may have been transient
        for file in source.files():
            if file.name in names:
                first, end = file.first_key, file.last_key + b"\0"
                suspects += [(max(start, first), min(stop, end)) for start, stop in disk.filled_ranges()]
        if not (yield from self._read(disk, suspects, len)):
            return
        require_room = disk.require_space if source.has_failed else disk.require_room
        require_room(min(disk.file_bytes(), disk.written_bytes()))
        copy = _Copy(target := disk.open_successor())

        def add(keys: list[bytes]) -> None:
            require_room()
            copy.add(source, keys)

        try:
            source.after_write = copy.follow
            if (yield from self._read(disk, disk.filled_ranges(), add)):
                copy.finish()
                disk.switch_to(target)
                self._replaced.add(source)
        finally:
            if source.damaged is not None:  # it is still in use
                source.after_write = None

    def _read(
        self, disk: Disk, ranges: list[tuple[bytes, bytes]], receive: Callable[[list[bytes]], object]
    ) -> Steps[bool]:
        """Pass on the keys of the ranges. Return False at the first loss."""
        for start, stop in ranges:
            for found in readable(disk.rocks, start, stop) if start < stop else ():
                if isinstance(found, Gap):
                    self._loss, self._retry_at = found, monotonic() + RETRY_S
                    disk.damaged_files.name_loss(disk.rocks.folder / table_file_in(found.cause), found.start)
                    return False
                receive(found[0])
                yield len(found[0])
        return True
