"""The calls into RocksDB. They avoid these traps of its binding, rocksdict:

- Its Python iterators end silently at a damaged block. Only the raw iterator has a status.
- The iterators of its snapshots see later writes. A raw iterator never does, so it serves as the snapshot.
- A write holds the GIL, also while RocksDB delays it. Writes therefore refuse the delay and sleep in Python.
- Among its reads, only a multi-get releases the GIL. A read by key therefore tries the cache, and then uses that.
- Its checkpoint holds the GIL during several syncs. `Rocks.save` therefore makes the copy itself.
"""

import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from math import inf
from operator import methodcaller
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import get_ident
from time import monotonic, sleep
from typing import Any, Final, NamedTuple

from exdbsql.engine.disk import forks
from exdbsql.engine.disk.binding import HAS_ROCKSDB
from exdbsql.engine.disk.cold_reads import read_cold, read_overlapped
from exdbsql.engine.disk.damage import DamagedFiles, table_file_in
from exdbsql.engine.disk.errors import DiskError, disk_error, is_damage
from exdbsql.engine.disk.manifest import Listed, write_manifest, write_sequences
from exdbsql.engine.disk.memtables import Memtables
from exdbsql.engine.disk.saved_files import TABLE_FILE, copy_files, link_file, restore_files
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.faults import DAMAGE, Fault, classify
from exdbsql.schema.sqlstate import IO_ERROR
from exdbsql.schema.threads.locks import new_lock, new_reentrant_lock

if HAS_ROCKSDB:
    import rocksdict

BATCH_BYTES: Final = 1 << 20
"""A read ends once its values have this size."""

BEYOND_KEYS: Final = b"\xff" * 8
BLOCK_BYTES: Final = 4096

FEW_KEYS: Final = 32
"""For more keys, a multi-get costs less than trying the cache."""

_FORMAT_VERSION: Final = 6
"""With the checksum and the compression, it keeps the files readable by an older RocksDB if the defaults change."""
_READAHEAD_BYTES: Final = 128 << 10
_INDEX_RESTART_KEYS: Final = 16
"""So many keys of a block index share their prefix. The index of a file is in memory while the file is written."""
_FILE_BYTES: Final = 32 << 20
_OPEN_FILES: Final = 400
_UNCOMPACTED_FILES: Final = 100
"""More files in level 0 delay writes. The default is too low for the long compaction after a large ingestion."""
_BLOOM_BITS: Final = 10
_VIEW_BYTES: Final = 1 << 20
_MEMTABLES: Final = 2
_MEMTABLES_AFTER_FAILURE: Final = 8
"""While flushes fail, so many memtables take the commits that are logged already."""
_TESTS_PER_MEMTABLE: Final = 16
_BASE_OPTIONS: Final = """\
[Version]
rocksdb_version=8.0.0
options_file_version=1.1
[DBOptions]
create_if_missing=true
paranoid_checks=false
avoid_flush_during_shutdown=true
[CFOptions "default"]
"""
"""These leave all waits for a flush to :mod:`.memtables`. The binding can read one of them only from a file."""
_LISTED_FILE: Final = re.compile(r"^ (\d+):\d+\[(\d+) \.\. (\d+)\]", re.MULTILINE)
"""A file's number and its range of sequence numbers, which the binding does not list."""
_BACKGROUND_ERROR: Final = re.compile(r"background (?:compaction|flush) error: (.*?),? ?Accumulated .* counts: (\d+)\n")
_STALL: Final = "Write stall"
_DELAY_S: Final = 0.002
_LAST_READS_S: Final = 5.0
_COPY_AGAIN_S: Final = 0.02
LONGEST_DELAY_S: Final = 60.0
"""Applies only after a failed flush or compaction, when the delay may never end."""


class TableFile(NamedTuple):
    """A current table file. `values` counts its entries other than deletions, or is None if not yet known."""

    name: str
    size: int
    first_key: bytes
    last_key: bytes
    values: int | None


def memtable_bytes(memory_bytes: int) -> int:
    """Return the size of each of the two memtables."""
    return min(memory_bytes // 4, _FILE_BYTES)


def _base_options(folder: Path) -> rocksdict.Options:
    file = folder / "OPTIONS-000001"
    file.write_text(_BASE_OPTIONS, "ascii")
    options = rocksdict.Options.load_latest(str(folder))[0]
    file.unlink()
    return options


def _options(memory_bytes: int, base: rocksdict.Options | None = None) -> rocksdict.Options:
    """Half of the memory caches blocks, with their indexes and filters. The other half holds the memtables."""
    table = rocksdict.BlockBasedOptions()
    table.set_format_version(_FORMAT_VERSION)
    table.set_checksum_type(rocksdict.ChecksumType.xxh3())
    table.set_block_cache(rocksdict.Cache(memory_bytes // 2))
    table.set_block_size(BLOCK_BYTES)
    table.set_bloom_filter(_BLOOM_BITS, False)
    table.set_index_type(rocksdict.BlockBasedIndexType.two_level_index_search())
    table.set_index_block_restart_interval(_INDEX_RESTART_KEYS)
    table.set_partition_filters(True)
    table.set_cache_index_and_filter_blocks(True)
    table.set_pin_top_level_index_and_filter(True)
    options = base or rocksdict.Options(raw_mode=True)
    options.set_block_based_table_factory(table)
    options.set_compression_type(rocksdict.DBCompressionType.lz4())
    options.set_write_buffer_size(memtable_bytes(memory_bytes))
    options.set_max_write_buffer_number(1_000_000)  # `Rocks._limit_memtables` has the limit.
    options.set_target_file_size_base(_FILE_BYTES)
    options.set_level_zero_slowdown_writes_trigger(_UNCOMPACTED_FILES)
    options.set_level_zero_stop_writes_trigger(2 * _UNCOMPACTED_FILES)
    options.set_max_open_files(_OPEN_FILES)
    options.set_skip_stats_update_on_db_open(True)
    options.set_avoid_unnecessary_blocking_io(True)
    options.set_manifest_preallocation_size(0)
    options.set_max_manifest_file_size(4 << 20)
    options.set_max_log_file_size(1 << 20)
    options.set_keep_log_file_num(2)
    options.set_stats_dump_period_sec(0)
    return options


class Cursor:
    """Reads a range of keys as it was when the cursor was made. Thread-safe."""

    __slots__ = ("__weakref__", "_bounds", "_error", "_iterator", "_lock")

    def __init__(
        self,
        database: Any,
        start: bytes,
        stop: bytes,
        error: Callable[[Exception, bytes], Exception],
        is_long: bool = False,
    ) -> None:
        options = rocksdict.ReadOptions()
        options.set_iterate_lower_bound(start)
        options.set_iterate_upper_bound(stop)
        if is_long:
            options.set_readahead_size(_READAHEAD_BYTES)
        self._bounds = start, stop  # RocksDB points into these objects.
        self._iterator, self._error = database.iter(options), error
        self._lock = new_lock()

    def read(self, start: bytes, stop: bytes, reverse: bool, count: int, skip: int) -> tuple[list[bytes], list[bytes]]:
        """Return keys without their first `skip` bytes, and values. See `KeySpace.read`."""
        keys: list[bytes] = []
        values: list[bytes] = []
        try:
            with self._lock:
                if (iterator := self._iterator) is None:
                    raise OSError("the database is closed")
                key_of, value_of, room = iterator.key, iterator.value, BATCH_BYTES
                if reverse:
                    iterator.seek_for_prev(stop)
                    if key_of() == stop:
                        iterator.prev()
                else:
                    iterator.seek(start)
                advance = iterator.prev if reverse else iterator.next
                while (key := key_of()) is not None and start <= key < stop:
                    keys.append(key[skip:])
                    values.append(value := value_of())
                    room -= len(value)
                    count -= 1
                    if count <= 0 or room <= 0:
                        break
                    advance()
                iterator.status()
        except Exception as problem:  # noqa: BLE001  # the binding has no classes of errors
            self._forget_failure()
            raise self._error(problem, start) from None
        return keys, values

    def _forget_failure(self) -> None:
        """Leave all blocks. RocksDB would repeat the error for the sound block that it has read before."""
        with self._lock:
            if (iterator := self._iterator) is not None:
                iterator.seek(BEYOND_KEYS)

    def close(self) -> None:
        """Release the files."""
        self._iterator, self._error = None, lambda problem, key: disk_error(problem)


class Rocks:
    """An open RocksDB database without a log of its own. Thread-safe."""

    is_running = _is_stopped = False
    has_failed = False
    """RocksDB refuses all writes, as after a failed sync of its manifest. Only a rebuild or a recovery helps."""
    after_write: Callable[[Callable[[Rocks], object]], None] | None = None
    """Receives a function that repeats the write on another database."""
    stall_timeout_s: Callable[[], float] = staticmethod(lambda: LONGEST_DELAY_S)
    """Tells how long a write may wait after a failed flush or compaction."""

    def __init__(
        self,
        folder: Path,
        memory_bytes: int,
        keeps_files_open: bool = False,
        damaged: DamagedFiles | None = None,
        *,
        is_read_only: bool = False,
    ) -> None:
        forks.register(self)
        self.folder, self.damaged = folder, damaged
        self._counted_errors = self._reported_errors = self._errors_without_space = 0
        self._lacked_space = False
        options = _options(memory_bytes, _call(_base_options, folder))
        if keeps_files_open:
            options.set_max_open_files(-1)
        self._database: Any = (
            _read_only(folder, memory_bytes) if is_read_only else _call(rocksdict.Rdict, str(folder), options)
        )
        self.is_running = not is_read_only
        self.memtables = Memtables(self._database, folder, memtable_bytes(memory_bytes))
        self._untested_bytes = 0
        self._readers: set[int] = set()
        self._saving = new_reentrant_lock()
        self._delayed_since = 0.0
        writing: Any = rocksdict.WriteOptions()
        writing.disable_wal = writing.no_slowdown = True
        self._writing = writing

    def get(self, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        may_exist, value = self._database.key_may_exist(key, True)
        # RocksDB can report an empty value if it has not cached the index block.
        found: bytes | None = value or (self._read([key])[0] if may_exist else None)
        return found

    def get_many(self, keys: list[bytes]) -> list[Any]:
        """Return the result of `get` for each key."""
        values = []
        for key in keys if len(keys) <= FEW_KEYS else ():
            may_exist, value = self._database.key_may_exist(key, True)
            if may_exist and not value:
                break
            values.append(value)
        return values + self._read(keys[len(values) :]) if len(values) < len(keys) else values

    def is_cold(self, key: bytes) -> bool:
        """Whether a read of a key may wait for the disk."""
        may_exist, value = self._database.key_may_exist(key, True)
        return bool(may_exist and not value)

    def _read(self, keys: list[bytes]) -> list[Any]:
        try:
            values: list[Any] = read_cold(partial(read_overlapped, self._multi_get, keys))
        except Exception as problem:  # noqa: BLE001  # as in `Cursor.read`
            raise self.error(problem, keys[0]) from None
        return values

    def _multi_get(self, keys: list[bytes]) -> Any:
        thread = get_ident()
        try:
            self._readers.add(thread)
            return list(map(self._database.get, keys)) if self._is_stopped else self._database.get(keys)
        finally:
            self._readers.discard(thread)

    def cursor(self, start: bytes, stop: bytes, is_long: bool = False) -> Cursor:
        """Return a cursor for a range. A long one reads many blocks at once, so a bad sector among them fails it."""
        return Cursor(self._database, start, stop, self.error, is_long)

    @contextmanager
    def view(self, start: bytes, stop: bytes, includes: Callable[[str], bool]) -> Iterator[Cursor]:
        """Open some of the current files again, by name, and yield a cursor. It shares no cache with the database."""
        with _call(TemporaryDirectory, "", "view-", self.folder, True) as folder:
            _call(write_manifest, Path(folder), _call(self._link_files, Path(folder), start, stop, includes))
            with closing(Cursor(_read_only(Path(folder)), start, stop, self.error)) as cursor:
                yield cursor

    def _link_files(self, folder: Path, start: bytes, stop: bytes, includes: Callable[[str], bool]) -> list[Listed]:
        while True:
            files = [f for f in self.files() if f.first_key < stop and f.last_key >= start and includes(f.name)]
            for file in files:
                source, target = self.folder / file.name, folder / file.name
                with suppress(FileNotFoundError):  # if it is still current, the cursor reports it
                    if not (strict_paths.exists(target) or link_file(source, target, strict_paths.is_symlink(source))):
                        shutil.copyfile(source, target)
            sequences = _sequences(self._database)
            if {file.name for file in files} <= sequences.keys():
                return [(*file[:4], sequences[file.name]) for file in reversed(files)]

    def error(self, problem: Exception, key: bytes = b"") -> Exception:
        """Return the error to raise for a failure of RocksDB, and report it. `key` is what was being read."""
        if (damaged := self.damaged) is None:
            return disk_error(problem)
        error = disk_error(problem, damaged.subject_of(key))
        if is_damage(error):
            damaged.report(self.folder / table_file_in(error.message), error.message)
        elif self.is_running:
            damaged.note(error)
        return error

    def damaged_paths(self) -> list[Path]:
        """Return its files that are known to be damaged. The folder stands for a file that no error has named."""
        paths = [] if self.damaged is None else self.damaged.paths
        return [path for path in paths if self.folder in (path, path.parent)]

    def report_background_errors(self, may_lack_space: bool) -> None:
        """Report the errors of flushes and compactions, and end compaction after damage.

        RocksDB states their causes only in its own log, which a failing or full disk can lose.
        """
        try:
            self._database.write(rocksdict.WriteBatch(True), self._writing)
        except Exception as problem:  # noqa: BLE001  # as in `Cursor.read`
            if _STALL not in str(problem):
                self._refusal(problem)
        # The counter rises before the line is written, so a line counts as lost only at the next call.
        overdue, self._counted_errors = self._counted_errors, self.figure("background-errors")
        if may_lack_space or self._lacked_space:  # Space may have been freed since these errors.
            self._errors_without_space = self._counted_errors
        self._lacked_space = may_lack_space
        if self.has_failed or self._counted_errors <= self._reported_errors:
            return
        for cause, number in _BACKGROUND_ERROR.findall(self._own_log()):
            if int(number) > self._reported_errors:
                self._reported_errors = int(number)
                self.error(Exception(cause))
        if overdue > self._reported_errors:
            self._reported_errors = overdue
            if overdue > self._errors_without_space:
                self.error(self.memtables.failure or OSError(f"a flush or a compaction in {self.folder} has failed"))
        if self.damaged_paths():  # This also lifts the limits on files that await a compaction.
            with suppress(Exception):  # the option applies even if RocksDB cannot write its file
                self._database.set_options({"disable_auto_compactions": "true"})

    def _own_log(self) -> str:
        """An unreadable log counts as empty, because it must not prevent the rebuild that replaces it."""
        try:
            return (self.folder / "LOG").read_text("utf-8", "replace")
        except OSError as problem:
            if classify(problem) is Fault.NO_DESCRIPTOR:
                raise disk_error(problem) from None
            return ""

    def write(self, prefix: bytes, pairs: list[tuple[bytes, bytes | None]]) -> tuple[int, int]:
        """Store or delete keys under a prefix. Return the bytes written and the number of deletions."""
        while True:
            batch = rocksdict.WriteBatch(True)
            put, deletions = batch.put, 0
            for key, value in pairs:
                if value is None:
                    batch.delete(prefix + key)
                    deletions += 1
                else:
                    put(prefix + key, value)
            size = batch.size_in_bytes()
            if self._accepts(batch):
                if (after_write := self.after_write) is not None:
                    after_write(methodcaller("write", prefix, pairs))
                self._untested_bytes += size
                if self._untested_bytes * _TESTS_PER_MEMTABLE > self.memtables.size:
                    self._limit_memtables()
                return size, deletions

    def _limit_memtables(self) -> None:
        memtables, self._untested_bytes, began = self.memtables, 0, monotonic()
        memtables.wait_below(_MEMTABLES)
        while (failure := memtables.failure) and self.has_unflushed(_MEMTABLES_AFTER_FAILURE):
            if monotonic() > began + self.stall_timeout_s() or not self.is_running:
                raise disk_error(failure)
            sleep(_DELAY_S)

    def has_unflushed(self, memtables: int = _MEMTABLES) -> bool:
        """Whether the unflushed writes exceed the size of so many memtables."""
        return self.figure("cur-size-all-mem-tables") > memtables * self.memtables.size

    def delete_range(self, start: bytes, stop: bytes) -> None:
        """Delete a range. `compact` frees its space."""
        while True:
            batch = rocksdict.WriteBatch(True)
            batch.delete_range(start, stop)
            if self._accepts(batch):
                if (after_write := self.after_write) is not None:
                    after_write(methodcaller("delete_range", start, stop))
                return

    def _accepts(self, batch: rocksdict.WriteBatch) -> bool:
        """Write and consume a batch, or pause if RocksDB must first catch up."""
        try:
            with self._saving:
                self._database.write(batch, self._writing)
        except Exception as problem:  # noqa: BLE001  # as in `Cursor.read`
            # If its manifest did not fit, RocksDB refuses writes until it finds free space again.
            awaits_space = classify(problem) is Fault.NO_SPACE and self.stall_timeout_s() == inf
            if _STALL not in str(problem) and not awaits_space:
                raise self._refusal(problem) from None
            self._delayed_since = self._delayed_since or monotonic()
            if monotonic() > self._delayed_since + self.stall_timeout_s() and self.figure("background-errors"):
                raise disk_error(OSError("their compaction has failed; the disk may be full")) from None
            sleep(_DELAY_S)
            return False
        self._delayed_since = 0.0
        return True

    def _refusal(self, problem: Exception) -> Exception:
        """Return the error for a refused write. A write touches no file, so RocksDB repeats an earlier error."""
        if classify(problem) not in (Fault.FAILED, *DAMAGE) or not self.is_running:
            return disk_error(problem)
        error = DiskError(f"could not write table files: {problem}", sqlstate=IO_ERROR)
        self.has_failed = True
        self.memtables.stop(str(problem))
        if (damaged := self.damaged) is not None:
            damaged.report(self.folder, error.message, is_unwritable=True)
        return error

    def ingest(self, paths: list[Path]) -> bool:
        """Move results of `file_writer` into the database. Return False if that fails, or if a copy lacks them now."""
        if not (paths and all(map(os.path.exists, paths))):  # An interrupted call may have moved them.
            return False
        options = rocksdict.IngestExternalFileOptions()
        options.set_move_files(True)
        options.set_allow_blocking_flush(False)  # That wait would hold the GIL, and never end if the flush fails.
        try:
            with self._saving:
                self.flush()
                _call(self._database.ingest_external_file, list(map(str, paths)), options)
        except DiskError as error:
            self.error(error)
            return False
        return self.after_write is None

    def compact(self, start: bytes, stop: bytes) -> None:
        """Rewrite the files of a range without their deleted keys."""
        options = rocksdict.CompactOptions()
        options.set_exclusive_manual_compaction(False)
        _call(self._database.compact_range, start, stop, options)

    def flush(self) -> None:
        """Write the memtables to files."""
        self.memtables.flush()

    def save(self, folder: Path) -> None:
        """Create a folder with a copy of the database, by hard links where possible. `sync_copy` makes it durable."""
        unfinished = folder.with_name(f"{folder.name}.tmp")
        shutil.rmtree(unfinished, ignore_errors=True)
        _call(unfinished.mkdir, 0o700)
        try:
            with self._saving:
                self.flush()
                sequences = self._copy_to(unfinished)
            _call(write_sequences, unfinished, sequences)
            _call(os.rename, unfinished, folder)
        finally:
            shutil.rmtree(unfinished, ignore_errors=True)

    def _copy_to(self, folder: Path) -> dict[str, int]:
        """Copy the current files and a manifest that lists exactly these. Return their `_sequences`.

        A compaction writes the manifest before it changes the current files, and then deletes the former ones. A
        mismatch thus proves damage only if no compaction has run.
        """
        end = monotonic() + LONGEST_DELAY_S
        while True:
            version = self.figure("current-super-version-number")
            try:
                _call(copy_files, self.folder, [file.name for file in self.files()], folder)
                if (sequences := _listed_in(folder)) is not None:
                    return sequences
                problem = Exception(f"Corruption: the manifest in {self.folder} does not list the current files")
            except DiskError as error:
                if not is_damage(error):
                    raise
                problem = error
            if not self.figure("num-running-compactions") and self.figure("current-super-version-number") == version:
                raise self.error(problem)
            if monotonic() > end:
                raise disk_error(OSError("a compaction has prevented their copy"))
            sleep(_COPY_AGAIN_S)

    def files(self) -> list[TableFile]:
        """Return the current table files."""
        return [
            TableFile(Path(f["name"]).name, f["size"], f["start_key"], f["end_key"], _values(f))
            for f in _call(self._database.live_files)
        ]

    def figure(self, name: str) -> int:
        """Return one of RocksDB's integer properties."""
        return _call(self._database.property_int_value, f"rocksdb.{name}") or 0

    def stop(self) -> None:
        """End the background work. The files close with the last reference to this object and its cursors.

        A multi-get that returns while the interpreter ends aborts the process. Later reads therefore keep the GIL.
        """
        self._is_stopped, end = True, monotonic() + _LAST_READS_S
        while self._readers - {get_ident()} and monotonic() < end:
            sleep(_DELAY_S)
        self.memtables.stop()
        self._database.cancel_all_background(True)
        self.is_running = False


def file_writer(path: Path) -> Any:
    """Create a table file outside the database. It takes assignments and deletions in the order of their keys."""
    writer = rocksdict.SstFileWriter(_options(_VIEW_BYTES))
    _call(writer.open, str(path))
    return writer


@contextmanager
def file_cursor(path: Path, size: int, scratch: Path) -> Iterator[Cursor]:
    """Yield a cursor for one table file, with a cache of its own. A temporary folder is made in `scratch`."""
    with TemporaryDirectory("", "view-", scratch, True) as folder:
        restore_files(path.parent, [(path.name, size, 0)], Path(folder), True)
        write_manifest(Path(folder), [(path.name, size, b"", BEYOND_KEYS, 0)])

        def error(problem: Exception, key: bytes) -> Exception:
            return disk_error(Exception(str(problem).replace(folder, str(path.parent))))

        with closing(Cursor(_read_only(Path(folder)), b"\0", BEYOND_KEYS, error)) as cursor:
            yield cursor


def _read_only(folder: Path, memory_bytes: int = _VIEW_BYTES) -> Any:
    """Open a database whose damaged and missing files fail only when they are read."""
    options = _options(memory_bytes)
    options.set_paranoid_checks(False)
    options.set_max_file_opening_threads(1)
    return _call(rocksdict.Rdict, str(folder), options, None, rocksdict.AccessType.read_only())


def _sequences(database: Any) -> dict[str, int]:
    """Return the sequence number of each file (`Listed`)."""
    files = _LISTED_FILE.findall(_call(database.property_value, "rocksdb.sstables"))
    return {f"{number:0>6}{TABLE_FILE}": int(last) if first == last else 0 for number, first, last in files}


def _listed_in(copy: Path) -> dict[str, int] | None:
    """Return `_sequences`, or None for a damaged manifest. RocksDB may take that for an earlier state."""
    try:
        listed = _sequences(_read_only(copy))
    except DiskError as error:
        if is_damage(error):
            return None
        raise
    return listed if listed.keys() == {name for name in _call(os.listdir, copy) if name.endswith(TABLE_FILE)} else None


def _values(file: dict[str, int]) -> int | None:
    return file["num_entries"] - file["num_deletions"] if file["num_entries"] else None


def _call(function: Any, *arguments: object) -> Any:
    try:
        return function(*arguments)
    except Exception as problem:  # noqa: BLE001  # as in `Cursor.read`
        raise disk_error(problem) from None
