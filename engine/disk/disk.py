"""The table files of one database.

The working folder is scratch: it has no log, and no start reads it. A checkpoint keeps a copy that `save` has made, and
recovery begins with `restore`. Whatever was written since is either in the write-ahead log or was never committed.
"""

import atexit
import os
import shutil
import sys
import tempfile
import weakref
from collections import deque
from collections.abc import Callable
from contextlib import nullcontext, suppress
from copy import copy
from functools import cached_property, partial
from itertools import count
from math import inf
from pathlib import Path
from time import monotonic, sleep
from typing import Final

from exdbsql.engine.disk import forks
from exdbsql.engine.disk.binding import HAS_ROCKSDB, require_rocksdb
from exdbsql.engine.disk.damage import DamagedFiles
from exdbsql.engine.disk.errors import DiskError, disk_error
from exdbsql.engine.disk.garbage import WORTH_BYTES, Usage
from exdbsql.engine.disk.key_space import BATCH_KEYS, PREFIX_BYTES, Claim, KeySpace, prefix_of
from exdbsql.engine.disk.range_cache import RangeCache
from exdbsql.engine.disk.rebuild import Rebuild, confine_unopened_files
from exdbsql.engine.disk.reserve import Reserve
from exdbsql.engine.disk.rocks import LONGEST_DELAY_S, Cursor, Rocks
from exdbsql.engine.disk.saved_files import TABLE_FILE, Files, Inventory, list_files, restore_files
from exdbsql.engine.disk.scrub import FIRST_PASS_S, Scrub
from exdbsql.engine.disk.temporary_files import TemporaryFiles
from exdbsql.engine.disk.ticker import Ticker
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.files.loads import wait_in_commits_of
from exdbsql.schema.files.shortages import RETRY_S, awaiting_descriptors
from exdbsql.schema.sqlstate import IO_ERROR
from exdbsql.schema.threads.jobs import PROCESS_JOBS, Scheduler
from exdbsql.schema.threads.locks import new_reentrant_lock
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.threads.supervisor import Task

DEFAULT_MEMORY: Final = 256 << 20

QUICK_FLUSH_BYTES: Final = 2 << 20
LONGEST_FLUSH_S: Final = 5.0
_FLUSH_POLL_S: Final = 0.001
_REBUILD_WAIT_S: Final = 30.0

_LAST_NUMBER: Final = 256**PREFIX_BYTES - 1
_ROOM_TEST_BYTES: Final = 256 << 10
_RESERVED_MEMTABLES: Final = 3

_WRITE_S: Final = 20e-6
_KEY_S: Final = 5e-6
_BYTE_S: Final = 1e-8
"""The time to compute and make a write, and the time for each of its keys and bytes."""


class Disk:
    """Hands out key spaces, and deletes those that nothing refers to. It opens on first use. Thread-safe.

    Attributes:
        folder: the working folder, which is emptied on opening and removed on closing. None selects a temporary one.
        memory_bytes: for caches and memtables. RocksDB gets half, key ranges an eighth, and decoded rows the rest.
        is_open: whether anything has used the disk.
        work_s: estimates the time to repeat all writes so far.
        is_committing: whether a write may belong to a logged commit, which may use the reserved free space.
        is_applying: a running node is applying a log entry. That may also use the reserve, and waits for space.
        is_closing: ends that wait.
        before_exit: called before the interpreter's exit closes the disk.
        failure: why the contents cannot be used any more, or None.
        damage: describes a file of the database that is known to be damaged, or is "". `damaged_files` sets it.
        shortage: says why writes are refused for lack of space, or is "". `reserve` sets it.
        compactions: counts the compactions of deleted data.
        replaced_bytes: estimates the rows that commits have replaced since the last review of old snapshots.
    """

    def __init__(
        self, folder: Path | None = None, memory_bytes: int = DEFAULT_MEMORY, jobs: Scheduler = PROCESS_JOBS
    ) -> None:
        self.folder, self.memory_bytes, self._jobs, supervisor = folder, memory_bytes, jobs, jobs.supervisor
        self.is_open = self.is_applying = self.is_closing = False
        self.work_s = 0.0
        self.is_committing: Callable[[], bool] = lambda: False
        self.before_exit: Callable[[], object] = bool
        self.failure: DiskError | None = None
        self.damage = self.shortage = ""
        self.damaged_files = DamagedFiles(self)
        self.reserve = Reserve(self)
        self.compactions = self.replaced_bytes = 0
        self.ranges, self.temporary_files = RangeCache(), TemporaryFiles()
        self._lock = new_reentrant_lock()
        self._numbers = count(1)
        self._claims: dict[weakref.ref[Claim], int] = {}
        self._claim_of: weakref.WeakValueDictionary[int, Claim] = weakref.WeakValueDictionary()
        self._released: deque[weakref.ref[Claim]] = deque()
        self._usage: dict[int, Usage] = {}
        self._dropped: deque[Usage] = deque()
        self._cursors: weakref.WeakSet[Cursor] = weakref.WeakSet()
        self._tickers = [Ticker("flushes", self._resume, supervisor), Ticker("compaction", self.free_space, supervisor)]
        self.scrub, self._rebuild = Scrub(self.damaged_files, jobs), Rebuild(jobs)
        self.scrubbing = Task("scrub", self._scrub, supervisor)
        self._rebuilding = Ticker("renewal", self._rebuild_step, supervisor)  # The metrics show this released name.
        self._removals: dict[weakref.ref[Rocks], Callable[[], object]] = {}
        self._remove: weakref.finalize[..., Disk] | None = None
        self._close_at_exit = partial(_close, weakref.ref(self))
        self._rocks: Rocks | None = None
        self._files = self._saved = Path()
        self._process = 0
        wait_in_commits_of(self)

    @cached_property
    def rocks(self) -> Rocks:
        """The open database. The first use opens it under `_lock`."""
        with self._lock if self.failure is None else nullcontext():
            if (failure := self.failure) is not None:
                raise failure.again()
            try:
                return self._rocks or self._open_empty()
            except DiskError as error:
                return self.repeat(self.noted(error), self._open_empty)

    def repeat[T](self, error: DiskError, work: Callable[[], T]) -> T:
        """Raise the error of some work, unless a logged commit can do it again or wait for a file descriptor."""
        if classify(error) not in (Fault.NO_DESCRIPTOR, Fault.UNREADABLE) or not self.is_logged():
            raise error
        return awaiting_descriptors(work, self.can_stall)

    def noted[E: BaseException](self, error: E) -> E:
        """Let the health follow an error, and return it. A database that has no files needs no working disk."""
        if self.folder is not None or self.is_open:
            self.damaged_files.note(error)
        return error

    def can_stall(self) -> bool:
        """Whether a shortage may hold up the present commit without a limit, because other nodes take over."""
        return self.is_applying and not self.is_closing

    def is_logged(self) -> bool:
        """Whether a commit is in progress that may be in a log already, and so must not fail."""
        return self.is_applying or self.is_committing()

    def _open_empty(self) -> Rocks:
        with self.reserve.lent("opening"):
            return self._open()

    def _open(self, saved: Path = Path(), files: Files = (), is_reader: bool = False) -> Rocks:
        self._require_rocksdb()
        if self._remove is not None:  # an earlier attempt has failed
            self._remove()
        try:
            folder = self.folder or Path(tempfile.mkdtemp(prefix="exdbsql-"))
            os.close(os.open(os.devnull, os.O_RDONLY))  # a failed attempt could not remove its folder
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(0o700, exist_ok=True)  # Windows keeps the files that an earlier opening still has open.
            # RocksDB locks and cleans its path until the last cursor is freed, so each opening has a new one.
            self._files, self._process = Path(tempfile.mkdtemp(prefix="", dir=folder.absolute())), os.getpid()
            self._remove = weakref.finalize(self, _remove, self._files, self._process)
            restore_files(saved, files, self._files, is_reader)
            has_symlinks = any(map(strict_paths.is_symlink, self._files.iterdir()))
        except OSError as problem:
            raise disk_error(problem) from None
        self._rocks = Rocks(self._files, self.memory_bytes // 2, has_symlinks, self.damaged_files)
        self._rocks.stall_timeout_s = partial(_stall_timeout_s, weakref.proxy(self))
        self._remove.detach()
        self._remove_when_unused(self._rocks)
        self.ranges.capacity = self.memory_bytes // 8
        self.rocks, self.is_open = self._rocks, True
        atexit.register(self._close_at_exit)  # no thread may be inside RocksDB when the interpreter ends
        for ticker in self._tickers:
            ticker.start()
        if not is_reader:
            self.scrubbing.start(FIRST_PASS_S)
            self._rebuilding.start()
        return self._rocks

    def _remove_when_unused(self, rocks: Rocks) -> None:
        """The removal gets a second handle, so that the weak reference follows the cursors and the running calls."""
        forks.register(handle := copy(rocks))
        self._removals[weakref.ref(rocks)] = weakref.finalize(self, _remove, rocks.folder, self._process, handle)

    def _require_rocksdb(self) -> None:
        if not HAS_ROCKSDB:
            subject = f"opening the tables on disk in {(self.folder or self._saved).parent}"
            require_rocksdb(subject, "The stored data is unchanged.", DiskError)

    def add_ticker(self, ticker: Ticker) -> None:
        """Run a ticker while the disk is open."""
        with self._lock:
            self._tickers.append(ticker)
            if self.is_open:
                ticker.start()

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
        """Claim a key space of a restored copy. It may have several owners, such as two equal indexes."""
        self._require_rocksdb()
        with self._lock:
            if (claim := self._claim_of.get(number)) is None:
                claim = self._claim_of[number] = Claim()
                self._usage.setdefault(number, _usage_of(number))
                self._claims[weakref.ref(claim, self._released.append)] = number
        return KeySpace(self, number, claim)

    @property
    def has_spaces(self) -> bool:
        """Whether anything refers to a key space."""
        with self._lock:
            return len(self._claims) > len(self._released)

    def write(self, number: int, pairs: list[tuple[bytes, bytes | None]]) -> None:
        """Implement `KeySpace.write`."""
        usage = self._usage[number]
        if usage.unchecked_bytes >= _ROOM_TEST_BYTES:
            if self.is_logged():
                self.reserve.expire()
            else:
                self.require_room()
            usage.unchecked_bytes = 0
        usage.size += not usage.size  # a rebuild that begins during the first write must copy the space
        rocks = self.rocks
        try:
            size, deletions = rocks.write(usage.start, pairs)
        except DiskError:
            if not (rocks.has_failed and self.is_logged()):
                raise
            size, deletions = self._await_rebuild(rocks).write(usage.start, pairs)
        usage.unchecked_bytes += size
        self.count_written(number, len(pairs) - deletions, size, deletions)

    def _await_rebuild(self, failed: Rocks) -> Rocks:
        """Return the database in use. After `_REBUILD_WAIT_S`, a recovery from the log is likely to be quicker."""
        end = monotonic() + _REBUILD_WAIT_S
        while (
            self.rocks is failed and monotonic() < end and not (self.damaged_files.has_copy_failed or self.is_closing)
        ):
            sleep(RETRY_S)
        return self.rocks

    def count_written(self, number: int, keys: int, size: int, deletions: int) -> None:
        """Count the values, bytes and deletions that a key space receives."""
        self._usage[number].add(keys, size, deletions)
        self.work_s += _WRITE_S + (keys + deletions) * _KEY_S + size * _BYTE_S

    def lasting_cursor(self, start: bytes, stop: bytes) -> Cursor:
        """Return a cursor that `close` closes."""
        cursor = self.rocks.cursor(start, stop)
        with self._lock:
            self._cursors.add(cursor)
        return cursor

    # Free space

    @property
    def files(self) -> Path:
        """The folder of the open RocksDB database."""
        return self._files

    @property
    def flush_room_bytes(self) -> int:
        """The free space that flushes and small compactions need. None of them writes more than all the data."""
        if (rocks := self._rocks) is None:
            return 0
        data = self.unflushed_bytes() + self.file_bytes()
        return _RESERVED_MEMTABLES * max(min(rocks.memtables.size, data), _ROOM_TEST_BYTES)

    def require_writable(self) -> None:
        """Raise DiskError until RocksDB has recovered from an error of its threads."""
        self.rocks.write(b"", [])
        self.require_memtables()

    def require_memtables(self) -> None:
        """Raise DiskError while the memtables are full and cannot be flushed."""
        if (rocks := self._rocks) is not None and (failure := rocks.memtables.failure) and rocks.has_unflushed():
            raise disk_error(failure)

    def require_room(self, more_bytes: int = 0) -> None:
        """Raise DiskError unless `more_bytes` can be written to table files, beside the reserve."""
        if self.is_open:
            self.require_writable()
        self.require_space(more_bytes)

    def require_space(self, more_bytes: int = 0) -> None:
        """Measure the free space, and raise DiskError unless `more_bytes` fit beside the reserve."""
        self.reserve.expire()
        self.reserve.require(more_bytes)

    def keep_reserve(self, more_bytes: int) -> None:
        """Call this before a temporary file grows. It must not take the room that logged commits need."""
        if not self.is_logged():
            self.require_space(more_bytes)

    def _resume(self) -> bool:
        """This has a ticker of its own, because a compaction can wait for the flush."""
        if (rocks := self._rocks) is not None:
            if (failure := rocks.memtables.failure) is not None and classify(failure) is Fault.NO_SPACE:
                self.reserve.lend("flush", self.unflushed_bytes())
            else:
                self.reserve.take_back("flush")
            rocks.memtables.resume()
            self.reserve.has_room()
        return False

    def delete_released(self) -> None:
        """Delete the key spaces that nothing refers to any more. After an error, the next call continues."""
        with self._lock, suppress(DiskError):
            while self._released:
                if (usage := self._usage.get(number := self._claims.get(self._released[0], 0))) and usage.size:
                    self._delete(number, number + 1, usage.size)
                self.ranges.evict(number)
                self._usage.pop(self._claims.pop(self._released.popleft(), 0), None)

    def drop_unclaimed(self) -> None:
        """Delete the key spaces of a restored copy that `space` has not claimed."""
        with self._lock:
            first = 1
            self._usage = {number: self._usage[number] for number in self._claims.values()}
            for number in [*sorted(self._claims.values()), next(self._numbers)]:
                if first < number and self.is_open:
                    self._delete_if_filled(first, number)
                first = number + 1

    def _delete_if_filled(self, first: int, end: int) -> None:
        start, stop = prefix_of(first), prefix_of(end)
        with suppress(DiskError):  # a damaged block of a neighbour must not prevent the start
            if not self.rocks.cursor(start, stop).read(start, stop, False, 1, 0)[0]:
                return
        self._delete(first, end, sys.maxsize)

    def _delete(self, first: int, end: int, size: int) -> None:
        self.rocks.delete_range(prefix_of(first), prefix_of(end))
        if size >= WORTH_BYTES or self.shortage:
            self._dropped.append(Usage(prefix_of(first), prefix_of(end), size=size, is_dropped=True))

    def free_space(self) -> bool:
        """Compact the ranges that have much deleted data. Return False, as the method of a `Ticker`."""
        self.delete_released()
        with self._lock:
            ranges = [
                *self._dropped,
                *(one for one in self._usage.values() if one.deletions and one.size >= WORTH_BYTES),
            ]
            self._dropped.clear()
        with suppress(DiskError):  # the next write reports it
            files = self.rocks.files() if ranges else []
            for usage in ranges:
                if usage.is_worth_compacting(files) or (usage.is_dropped and self.shortage):
                    self._compact(usage)
        return False

    def _compact(self, usage: Usage) -> None:
        """The binding does not report a failure, but RocksDB counts it. Unless it is damage, a later call tries again."""
        errors, deletions = self.rocks.figure("background-errors"), usage.deletions
        loan = self.reserve.surplus()  # only a checkpoint releases the old files
        if not errors:  # after a failure, the estimate may be too low
            loan = min(loan, usage.rewritten_bytes(self.rocks.files()) + self.unflushed_bytes())
        with self.reserve.lent("compaction", loan), self._jobs.job("compaction"):
            self.rocks.compact(usage.start, usage.stop)
        self.compactions += 1
        if self.damage or self.rocks.figure("background-errors") == errors:
            usage.deletions -= deletions
        elif usage.is_dropped:
            self._dropped.append(usage)

    # Damage

    def _scrub(self) -> float | None:
        return self.scrub.step(self._rocks) if self.failure is None else None

    def _rebuild_step(self) -> bool:
        for unused in [rocks for rocks in self._removals if rocks() is None]:
            self._removals.pop(unused)()
        return self._rebuild.step(self)

    def filled_ranges(self) -> list[tuple[bytes, bytes]]:
        """Return the start and stop of each key space that may have keys."""
        with self._lock:
            return sorted((one.start, one.stop) for one in self._usage.values() if one.size)

    def written_bytes(self) -> int:
        """Return an upper bound of the size of all key spaces."""
        with self._lock:
            return sum(one.size for one in self._usage.values())

    def open_successor(self) -> Rocks:
        """Return an empty database for `switch_to`. It is removed once nothing refers to it."""
        try:
            folder = Path(tempfile.mkdtemp(prefix="", dir=self._files.parent))
        except OSError as problem:
            raise disk_error(problem) from None
        try:
            self._remove_when_unused(rocks := Rocks(folder, self.memory_bytes // 2))
        except DiskError:
            shutil.rmtree(folder, ignore_errors=True)
            raise
        rocks.stall_timeout_s = lambda: 0.0
        return rocks

    def switch_to(self, successor: Rocks) -> None:
        """Use a complete copy from now on. Frozen key spaces keep reading the former files."""
        with self._lock:
            former = self.rocks
            successor.damaged, successor.stall_timeout_s = former.damaged, former.stall_timeout_s
            self._rocks = self.rocks = successor
            self._files, replaced, former.damaged = successor.folder, former.damaged_paths(), None
        self.damaged_files.replace_by_checkpoint(replaced)

    # Copies

    def flush(self) -> None:
        """Write the memtables to files, which shortens the next `save`."""
        if self.is_open:
            self.rocks.flush()

    def flush_ahead(self) -> bool:
        """Flush large memtables in the background, and return whether any are left.

        A `save` and an ingestion flush the memtables while commits wait. Their callers first repeat this call.
        """
        with suppress(DiskError):  # The later flush reports it.
            if self.unflushed_bytes() > QUICK_FLUSH_BYTES:
                if not (memtables := self.rocks.memtables).waiting():
                    memtables.begin_flush()
                return memtables.failure is None
        return False

    def flush_steps(self) -> Steps[None]:
        """Repeat `flush_ahead` for a limited time, because others can fill the memtables again."""
        end = monotonic() + LONGEST_FLUSH_S
        while self.flush_ahead() and monotonic() < end:
            sleep(_FLUSH_POLL_S)
            yield 0

    def save(self, folder: Path) -> Inventory:
        """Create a folder with a copy of all key spaces. `sync_copy` makes it durable."""
        self.delete_released()
        with self.reserve.lent("copy", self._manifest_bytes()):
            self.rocks.save(folder)
        with self._lock:
            usage = [(number, one.keys, one.size, one.deletions) for number, one in self._usage.items()]
        try:
            return Inventory(next(self._numbers), usage, list_files(folder))
        except OSError as problem:
            raise disk_error(problem) from None

    def _manifest_bytes(self) -> int:
        with suppress(OSError):
            return sum(path.stat().st_size for path in strict_paths.glob(self._files, "MANIFEST-*"))
        return 0

    def restore(self, folder: Path, inventory: Inventory, *, is_reader: bool = False) -> None:
        """Open an unused disk with the contents of a saved copy, which stays unchanged.

        A reader does not own the copy, which another process may delete at any time.
        """
        with self._lock:
            assert self._rocks is None, "the disk is in use"
            self._numbers, self._saved = count(inventory.next_space), folder
            self._usage = {figures[0]: _usage_of(*figures) for figures in inventory.usage}
            copied = sum(size for name, size, _ in inventory.files if not name.endswith(TABLE_FILE))
            with self.reserve.lent("opening", 2 * copied):
                confine_unopened_files(self._open(folder, inventory.files, is_reader))

    def obsolete_bytes(self, inventory: Inventory) -> int:
        """Return the size of the table files that only a saved copy still needs."""
        current = {file.name for file in self.rocks.files()}
        return sum(size for name, size, _ in inventory.files if name.endswith(TABLE_FILE) and name not in current)

    def verify(self, progress: Callable[[int], object] = lambda done: None) -> None:
        """Read all of a restored copy, which checks its checksums. `progress` receives the bytes of values so far."""
        start, stop, done = prefix_of(0), prefix_of(_LAST_NUMBER), 0
        cursor = self.rocks.cursor(start, stop)
        try:
            while (batch := cursor.read(start, stop, False, BATCH_KEYS, 0))[0]:
                start, done = batch[0][-1] + b"\0", done + sum(map(len, batch[1]))
                progress(done)
        except DiskError as error:  # It names a link in the working folder.
            message = error.message.replace(str(self._files), str(self._saved))
            raise DiskError(message, sqlstate=error.sqlstate, hint=error.hint) from None

    def file_bytes(self) -> int:
        """Return the size of the current table files."""
        return 0 if self._rocks is None else self._rocks.figure("live-sst-files-size")

    def unflushed_bytes(self) -> int:
        """Return the size of the memtables' contents."""
        return 0 if (rocks := self._rocks) is None else rocks.figure("cur-size-all-mem-tables")

    # The end

    def fail(self, failure: DiskError) -> None:
        """Refuse all further use. Frozen key spaces stay readable."""
        with self._lock:
            self.failure = self.failure or failure
            vars(self).pop("rocks", None)

    def close(self) -> None:
        """Close and remove the working folder. Closing twice is allowed, and has no effect in a forked child."""
        if self._process not in (0, os.getpid()):
            return
        self.fail(DiskError("could not access table files: the database is closed", sqlstate=IO_ERROR))
        atexit.unregister(self._close_at_exit)
        with self._lock:
            rocks, self._rocks, self.is_open = self._rocks, None, False
            for cursor in list(self._cursors):
                cursor.close()
        if rocks is not None:
            rocks.stop()  # also ends a compaction of the ticker
        for task in (*self._tickers, self.scrubbing, self._rebuilding):
            task.stop()
        for work in self.scrub, self._rebuild:
            with suppress(ValueError):  # a finalizer has called this method within one of its steps
                work.close()
        for remove in self._removals.values():
            remove()
        if self._remove is not None:
            self._remove()


def _stall_timeout_s(disk: Disk) -> float:
    return 0.0 if disk.is_closing else inf if disk.is_applying and disk.shortage else LONGEST_DELAY_S


def _usage_of(number: int, keys: int = 0, size: int = 0, deletions: int = 0) -> Usage:
    return Usage(prefix_of(number), prefix_of(number + 1), keys, size, deletions)


def _close(reference: weakref.ref[Disk]) -> None:
    if (disk := reference()) is not None:
        disk.before_exit()
        disk.close()


def _remove(files: Path, process: int, rocks: Rocks | None = None) -> None:
    if process == os.getpid():  # not in a forked child
        if rocks is not None:
            rocks.stop()  # a flush would pause if the folder were gone
        shutil.rmtree(files, ignore_errors=True)
        with suppress(OSError):  # the database has been opened again
            files.parent.rmdir()
