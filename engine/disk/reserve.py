"""The free space that a database keeps, so that it can make room again when its disk fills.

1. The *reserve* has room for the next checkpoint, for the memtables of tables on disk, and for small log records.
   A cluster node adds a margin for the commits that are in flight.
2. While less is available, the database has a *shortage*. :mod:`exdbsql.engine.txn.shared.faults` then refuses
   writes.
3. A *ballast* file keeps a part of the reserve from other programs, and counts as available. It is small unless the
   file system is nearly full. It shrinks for each write of the log or of a checkpoint that does not fit.
4. RocksDB and recovery need their room in advance, as a *loan*. Another program may take it, so loans are small.
5. A measurement is valid for `VALID_S`, and for `_VALID_BYTES` of log.

The checkpoint counts as the tables in memory, but at most the last checkpoint and the log. Tables on disk count three
times their size, from 768 kB up to 3/8 of ``disk_cache`` or 96 MB.
"""

import logging
import os
import shutil
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Final, Protocol

from exdbsql.engine.disk.errors import DiskError
from exdbsql.schema.files.faults import file_sqlstate
from exdbsql.schema.sqlstate import DISK_FULL
from exdbsql.schema.threads.locks import new_reentrant_lock

if TYPE_CHECKING:
    from exdbsql.engine.disk.disk import Disk

log = logging.getLogger("exdbsql.engine")

BALLAST: Final = "ballast"
VALID_S: Final = 1.0
_SHORTAGE_WAIT_S: Final = 0.1
"""The event loop must not wait long for another thread's disk call, but an old measurement would refuse a write."""
_VALID_BYTES: Final = 64 << 10
SMALL_BALLAST: Final = 256 << 10
_LAST_BALLAST: Final = 64 << 10
"""This part is never lent. Half of it is only for records that cannot wait."""
_BLOCK_BYTES: Final = 8 << 10
_METADATA_BYTES: Final = 96 << 10
"""Each loan includes this much for small files."""
_NEARLY_FULL_BYTES: Final = 1 << 30
_MARGIN_BYTES: Final = 64 << 20
_MARGIN_DIVISOR: Final = 16
"""The margin takes at most this fraction of a small file system."""
_NEARLY_FULL_DIVISOR: Final = 4

RECOVERY: Final = "recovery"
"""During a loan to this borrower, no write is refused."""

HINT: Final = "Free disk space, or drop or truncate a table."


class Log(Protocol):
    """See :class:`exdbsql.engine.log.wal.WriteAheadLog`."""

    folder: Path
    end: int
    size: int
    checkpoint_size: int
    unfinished_bytes: int
    make_room: Callable[[int, bool], bool]


class Reserve:
    """The reserve of one database. It sets and clears `Disk.shortage`. Thread-safe.

    Attributes:
        available: the bytes that were free or in the ballast at the last measurement.
        spare: those beyond the reserve. It is negative during a shortage.
        data_bytes: the size of all tables, while little space is left.
        is_nearly_full: whether `spare` is below 1 GB and a quarter of the file system.
        on_shortage: called when a shortage begins.
    """

    def __init__(self, disk: Disk) -> None:
        self.available = self.spare = 1 << 62
        self.data_bytes = self._checkpoint_bytes = 0
        self.is_nearly_full = False
        self._measured_at = -VALID_S
        self.on_shortage: Callable[[], object] = bool
        self._disk: Disk = weakref.proxy(disk)
        self._log: Log | None = None
        self._memory_bytes: Callable[[], int] = int
        self._is_node = False
        self._margin = self._valid_to = 0
        self._borrowers: set[str] = set()
        self._lock = new_reentrant_lock()

    def follow(self, wal: Log, memory_bytes: Callable[[], int], *, is_node: bool) -> None:
        """Cover the log and the checkpoints of a durable database. `memory_bytes` bounds the size of a checkpoint."""
        self._log, self._memory_bytes, self._is_node = wal, memory_bytes, is_node
        wal.make_room = self.release

    def has_room(self, more_bytes: int = 0) -> bool:
        """Whether there is no shortage, and `more_bytes` fit beside the reserve or in half of its margin."""
        end = more_bytes + (0 if self._log is None else self._log.end)
        if self.spare < 0 or end > self._valid_to or monotonic() > self._measured_at + VALID_S:
            self.measure()
        return self.spare >= 0 and more_bytes <= self.spare + self._margin // 2

    def require(self, more_bytes: int = 0) -> None:
        """Raise DiskError (53100) unless `has_room`."""
        if not self.has_room(more_bytes):
            needed = self.available - self.spare + more_bytes
            detail = f"The file system has {self.available >> 10} kB available, and {needed >> 10} kB are required."
            message = f"could not write to {self._folder()}: No space left on device"
            raise DiskError(message, sqlstate=DISK_FULL, detail=detail, hint=HINT)

    def expire(self) -> None:
        """Make the next test measure again, because other files than the log are growing."""
        self._valid_to = -1

    def _folder(self) -> Path:
        return self._disk.files.parent if self._log is None else self._log.folder

    def measure(self) -> None:
        """Apply the rules to the present free space. A fault of the folder is left for the next write to report."""
        was_short = self.spare < 0
        if self._lock.acquire(timeout=_SHORTAGE_WAIT_S if was_short else 0):
            try:
                self._measured_at = monotonic()
                has_files = self._log is not None or self._disk.is_open
                if has_files and self._disk.failure is None and RECOVERY not in self._borrowers:
                    with suppress(OSError):
                        self._measure()
            finally:
                self._lock.release()
        if self.spare < 0 and not was_short:
            self.on_shortage()

    def _measure(self) -> None:
        total, _, free = shutil.disk_usage(self._folder())
        wal, needed = self._log, self._disk.flush_room_bytes
        self.available, self._valid_to = free, _VALID_BYTES
        if wal is not None:
            self._valid_to += wal.end
            self._margin = min(total // _MARGIN_DIVISOR, _MARGIN_BYTES) if self._is_node else 0
            held, wanted = self._ballast(), SMALL_BALLAST
            self.available += held + wal.unfinished_bytes
            checkpoint = stored = wal.checkpoint_size + wal.size
            if self.available < _NEARLY_FULL_BYTES + stored:
                in_memory, in_files = self._memory_bytes(), self._disk.file_bytes()
                checkpoint = self._checkpoint_bytes = min(stored, in_memory)
                self.data_bytes = in_memory + in_files
                wanted += min(stored + in_files, checkpoint + needed // 2) + self._margin // 2
            needed += SMALL_BALLAST + checkpoint + self._margin
            try:
                if not self._borrowers:
                    self._resize(held, min(wanted, held + max(0, free - _LAST_BALLAST)))
            except OSError as problem:
                if file_sqlstate(problem) == DISK_FULL:  # a quota does not show in the free space
                    self.available = held
        if total:  # some network file systems report no sizes
            self._set_spare(self.available - needed)
            self.is_nearly_full = self.spare < min(total // _NEARLY_FULL_DIVISOR, _NEARLY_FULL_BYTES)

    def _set_spare(self, spare: int) -> None:
        if spare < 0 <= self.spare:
            self._disk.shortage = f"the disk of {self._folder()} is full"
            log.warning("%s, so writes are refused. %s", self._disk.shortage, HINT)
        elif self.spare < 0 <= spare:
            self._disk.shortage = ""
            log.info("the disk of %s has room again", self._folder())
        self.spare = spare

    # The ballast

    def _ballast(self) -> int:
        with suppress(OSError):
            return (self._folder() / BALLAST).stat().st_size
        return 0

    def _resize(self, held: int, size: int) -> None:
        """The contents are never read, so they need no sync."""
        if size < held:
            os.truncate(self._folder() / BALLAST, size)
        elif size > held:
            _extend(self._folder() / BALLAST, held, size)

    def release(self, size: int, can_wait: bool = False) -> bool:
        """Free `size` bytes for a write that did not fit. Return False if the ballast is too small."""
        if self.spare >= 0:
            self.measure()
        with self._lock, suppress(OSError):
            held = self._ballast()
            if (rest := held - size - _BLOCK_BYTES) >= _LAST_BALLAST // 2 * can_wait:
                self._resize(held, rest)
                return True
        return False

    def lend(self, borrower: str, size: int = 0) -> None:
        """On a nearly full disk, free up to `size` bytes of the ballast. It does not grow until `take_back`."""
        with self._lock, suppress(OSError):
            self._borrowers.add(borrower)
            if self._log is not None and shutil.disk_usage(self._folder()).free < _NEARLY_FULL_BYTES + self._ballast():
                self._resize(held := self._ballast(), min(held, max(held - size - _METADATA_BYTES, _LAST_BALLAST)))

    def surplus(self) -> int:
        """Return the largest loan that leaves the ballast for a checkpoint. It can be negative."""
        return self._ballast() - self._checkpoint_bytes - _LAST_BALLAST - 2 * _METADATA_BYTES

    def take_back(self, borrower: str) -> None:
        """End a loan, if there is one."""
        if borrower in self._borrowers:
            self._borrowers.discard(borrower)
            self.measure()

    @contextmanager
    def lent(self, borrower: str, size: int = 0) -> Iterator[None]:
        """Lend the ballast to a block."""
        try:
            self.lend(borrower, size)
            yield
        finally:
            self.take_back(borrower)


def _extend(path: Path, start: int, stop: int) -> None:
    with open(path, "ab", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        with suppress(AttributeError, OSError):  # macOS, Windows and some file systems cannot allocate without writing
            os.posix_fallocate(file.fileno(), start, stop - start)
            return
        file.writelines(bytes(min(SMALL_BALLAST, stop - offset)) for offset in range(start, stop, SMALL_BALLAST))
