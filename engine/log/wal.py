"""The write-ahead log: numbered segments and checkpoints in a data directory.

::

    lock                          held by the process that has the database open
    ballast                       holds space for a full disk; nothing reads it
    000000000007.checkpoint       the complete state at the start of segment 7
    000000000007.tables/          the files of tables on disk, if that checkpoint refers to any
    000000000007.wal              later changes
    000000000008.wal
    working.tables/               the current files of tables on disk; recovery never reads them

Rules:

1. A record is written before its change is visible (`append`), and flushed before success is reported (`sync`).
   Concurrent commits share one sync (group commit; DeWitt et al., "Implementation Techniques for Main Memory Database
   Systems", 1984).
2. A checksum covers each record's bytes and length. A torn write can only follow the last sync in the last segment, and
   is truncated on open. Damage elsewhere is corruption and prevents opening. To distinguish them, each record stores
   how much of its segment was already synced. An unreadable sector is never a torn write, because it can hide anything.
3. A failed write leaves no trace, and the database continues. After a failed sync, the system may have dropped data
   that it still serves from its cache (Rebello et al., "Can Applications Recover from fsync Failures?", 2020). The log
   then truncates the unsynced part and rejects writes until it is reopened. It also rejects writes if its file was
   deleted.
4. A checkpoint becomes valid when it is renamed, after it is complete and synced. Only then are older files deleted. An
   unfinished checkpoint is deleted if the log needs its space. Its table files are valid and deleted with it.
   Windows refuses to delete a file that is open. Such a file is ignored until a later checkpoint or start deletes it.
5. A killed process leaves data and file names that were never synced. Recovery syncs both before it relies on them.
   It first drops the cached pages of the last segment, because an earlier sync of them may have failed.
6. The last segment may end in padding, which later records overwrite. Padding anywhere else falls under rule 2. Recovery
   cuts off all that follows the last record and syncs, so no part of a discarded write can follow a new record.
7. After each sync, the lock file notes the length of the segment (:mod:`exdbsql.engine.log.lock_file`). A segment that
   ends earlier has lost synced records, which is corruption. A log that is opened with such a gap leaves a hole before
   its next record, so that each later recovery finds the gap again.

:mod:`exdbsql.engine.log.records` frames the records, and :mod:`exdbsql.engine.log.redo` defines their contents.
"""

import contextlib
import errno
import logging
import os
import re
import shutil
import sys
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from time import monotonic
from typing import Final

from exdbsql.engine.disk.reserve import BALLAST
from exdbsql.engine.log import lock_file
from exdbsql.engine.log.counters import LogCounters
from exdbsql.engine.log.io_errors import io_error
from exdbsql.engine.log.padding import STEP_BYTES, padding_after, unpadded_size
from exdbsql.engine.log.records import (
    HEADER,
    MAGIC,
    PREFIX_BYTES,
    format_of,
    framed,
    read_records,
    was_completed,
    was_synced,
)
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.bad_sectors import BadSectors, Retries
from exdbsql.schema.files.disk_sync import make_folder, open_folder, sync_data, sync_file, sync_folder
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.files.file_offsets import write_at
from exdbsql.schema.files.uncached_reads import drop_cached
from exdbsql.schema.files.volumes import VOLUME_ENTRIES
from exdbsql.schema.threads.locks import new_lock

log = logging.getLogger("exdbsql.engine")

FORMAT: Final = 1
"""In the header of each file: what its records are."""
NODE_FORMAT: Final = 3
"""The same of a node of a cluster, which has other records (:mod:`exdbsql.replication.durability.node_records`); they were of formats 1 and 2 formerly."""
_WITH_TABLE_FILES: Final = {FORMAT: 4, NODE_FORMAT: 5}
"""The format of a checkpoint that has table files. Its first record is their inventory."""
REFUSED_WRITE_S: Final = 10.0
"""How long a refused write counts as a failure. It expires, because a database that is not ready gets no writes."""
GAP: Final = b""
"""Stands for a damaged record that a reader skips. Two in a row stand for any number."""
_CHECKPOINT_SYNC_BYTES: Final = 8 << 20
"""A checkpoint is synced in parts of this size, so that its last sync does not delay commits."""
_SEGMENT: Final = ".wal"
_CHECKPOINT: Final = ".checkpoint"
_UNFINISHED: Final = ".new"
_TABLES: Final = ".tables"
WORKING_TABLES: Final = "working.tables"
RESTORING: Final = "restore-in-progress"
"""A directory with a file of this name is incomplete."""
_sync_file: Final = sync_data


class WriteAheadLog:
    """The log of one database. The caller serializes appends. Any thread may sync.

    Attributes:
        folder: the data directory.
        format_version: the record format.
        end: the total bytes appended since the log was opened.
        size: the bytes in the segments that recovery would read, without padding.
        checkpoint_size: the bytes in the newest checkpoint.
        unfinished_bytes: those in the checkpoint that is being written.
        make_room: see :meth:`exdbsql.engine.disk.reserve.Reserve.release`.
        may_pad: tells whether the segment may be preallocated now.
        table_files: the folder and the inventory of that checkpoint, or None. Its first record must have been read.
        on_gap: if set, a damaged record is read as `GAP`, and this function gets its file and a description.
        on_error: see :meth:`exdbsql.engine.disk.damage.DamagedFiles.note`.
    """

    def __init__(self, folder: Path, format_version: int = FORMAT, *, is_restoring: bool = False) -> None:
        """Take possession of the folder, which is made where there is none; then `checkpoint` and `records` read it.

        Args:
            folder: of this database alone.
            format_version: the format of its records; files of another one are refused.
            is_restoring: the caller is writing a backup into the folder.

        Raises:
            OperationalError: 55006, another process has it; 58030, the file system refuses.
        """
        self.folder = folder
        self.counters = LogCounters()
        self.format_version = format_version
        self.size = self.checkpoint_size = self.unfinished_bytes = 0
        self.make_room: Callable[[int, bool], bool] = lambda size, can_wait: False
        self.may_pad: Callable[[], bool] = bool
        self.table_files: tuple[Path, bytes] | None = None
        self.on_gap: Callable[[Path, str], None] | None = None
        self.on_error: Callable[..., None] = lambda problem, is_final=False: None
        retries = Retries()
        self._sectors = BadSectors(lambda cause: self.on_gap is not None and retries.wait(cause))
        self._number = self._number_read = 0
        if not is_restoring:
            refuse_unfinished_restore(folder)
        self.end = 0
        self._synced = 0
        self._file = -1
        self._length = self._padded_length = 0
        self._synced_lengths: dict[int, int] = {}
        self._has_remains = self._has_gap = False
        self._syncing = new_lock()
        self._failure: OperationalError | None = None
        self._refused_until = 0.0
        self._lock = -1
        self._checkpoint: CheckpointFile | None = None
        self._acquire()

    def _acquire(self) -> None:
        folder = self.folder
        try:
            if not any(strict_paths.glob(folder, f"*{_CHECKPOINT}")):
                make_folder(folder)
            self._lock = lock_file.lock(folder)
            for unfinished in strict_paths.glob(folder, f"*{_UNFINISHED}"):
                _delete_obsolete(unfinished)
            shutil.rmtree(folder / WORKING_TABLES, ignore_errors=True)
        except OSError as problem:
            self.close_files()
            raise _unusable(folder, problem) from problem

    def _remove_unused_tables(self) -> None:
        """Delete the folders of table files that belong to no checkpoint."""
        for path in self.folder.iterdir():
            is_ours = re.fullmatch(r"\d{12}\.tables(\.tmp)?", path.name)
            if is_ours and not strict_paths.exists(path.with_suffix(_CHECKPOINT)):
                shutil.rmtree(path, ignore_errors=True)

    # ---- what a start reads ----

    @property
    def is_new(self) -> bool:
        """Whether the directory holds no database. An initialization without a complete checkpoint does not count."""
        if self._numbers(_CHECKPOINT) or lock_file.read_synced_lengths(self.folder):
            return False
        return all(self._path(n, _SEGMENT).stat().st_size <= HEADER.size for n in self._numbers(_SEGMENT))

    def recovery_bytes(self) -> tuple[int, int]:
        """The sizes of the newest checkpoint and of the segments after it. Both are 0 if they cannot be found."""
        try:
            newest = max(self._numbers(_CHECKPOINT))
            segments = [self._path(number, _SEGMENT) for number in self._numbers(_SEGMENT) if number >= newest]
            return self._path(newest, _CHECKPOINT).stat().st_size, sum(map(unpadded_size, segments))
        except OSError, ValueError:  # reading them reports the cause
            return 0, 0

    def checkpoint(self) -> Iterator[bytes]:
        """The records of the newest checkpoint. A second pass reads the same one, and must begin before `records`.

        Raises:
            OperationalError: XX001, there is none, or it is damaged; 58030.
        """
        numbers = self._numbers(_CHECKPOINT)
        if not numbers:
            raise self._damaged(self.folder, "a database was stored here, but there is no checkpoint")
        self._number = self._number_read = self._number_read or numbers[-1]
        path = self._path(self._number, _CHECKPOINT)
        self.checkpoint_size = path.stat().st_size
        found = self._format_of(path)
        is_inventory = found == _WITH_TABLE_FILES.get(self.format_version)
        for record, end in read_records(path, found if is_inventory else self.format_version, self._sectors.open):
            if record is None:
                yield self._gap(path, self._corruption(path, end), is_needed=is_inventory or not end)
            elif is_inventory:
                self.table_files, is_inventory = (path.with_suffix(_TABLES), record), False
            else:
                yield record

    def _read_segments(self) -> Generator[bytes, None, int]:
        """Yield the records after the checkpoint, and return the number of the last segment."""
        synced = self._synced_lengths = lock_file.read_synced_lengths(self.folder)
        synced.setdefault(self._number, HEADER.size)  # The segment precedes its checkpoint.
        newest = max([*synced, *self._numbers(_SEGMENT)])
        for number in range(self._number, newest + 1):
            if strict_paths.exists(path := self._path(number, _SEGMENT)):
                yield from self._read_segment(path, synced.get(number, 0), is_last=number == newest)
            else:
                yield self._gap(path, "log segment is missing")
        return newest

    def _read_segment(self, path: Path, synced: int, *, is_last: bool) -> Iterator[bytes]:
        self._format_of(path)
        record: bytes | None = b""
        end = HEADER.size
        for record, end in read_records(path, self.format_version, self._sectors.open):
            if record is not None:
                yield record
            elif not (is_last and self._is_torn(path, end)):
                yield self._gap(path, self._corruption(path, end))
            elif end < synced:
                yield self._gap(path, _lost_end(end, synced))
            else:
                return self._on_tail(path, end)
        if record is not None and end < synced:
            yield self._gap(path, _lost_end(end, synced))

    def _format_of(self, path: Path) -> int:
        found = format_of(path, self._sectors.open)
        if cause := self._sectors.cause(path, 0, HEADER.size):
            raise self._damaged(path, cause)
        return found

    def _is_torn(self, path: Path, place: int) -> bool:
        if not place and path.stat().st_size > HEADER.size:  # Records follow only a synced header.
            return False
        return not (was_synced(path, place, self._sectors.open) or self._sectors.cause(path, place))

    def stored_files(self) -> list[tuple[Path, int, int]]:
        """The path, format and size of the checkpoint and the segments. No checkpoint may begin or finish meanwhile."""
        found = self.format_version if self.table_files is None else _WITH_TABLE_FILES[self.format_version]
        first = max(self._numbers(_CHECKPOINT), default=self._number)
        earlier = [self._path(number, _SEGMENT) for number in self._numbers(_SEGMENT) if first <= number < self._number]
        return [
            (self._path(first, _CHECKPOINT), found, self.checkpoint_size),
            *((path, self.format_version, path.stat().st_size) for path in earlier),
            (self._path(self._number, _SEGMENT), self.format_version, self._length),
        ]

    def _corruption(self, path: Path, place: int) -> str:
        what = f"the record at byte {place} is corrupt"
        return self._sectors.cause(path, place) or (
            what if place else f"the header is corrupt, or this is not an exdbsql file of format {self.format_version}"
        )

    def _gap(self, path: Path, what: str, *, is_needed: bool = False) -> bytes:
        error = self._damaged(path, what)
        if self.on_gap is None or is_needed:
            raise error
        self._has_gap |= path.suffix == _SEGMENT
        self.on_gap(path, error.message)
        return GAP

    def incomplete_checkpoint(self) -> OperationalError:
        """The error for a checkpoint that has lost whole records at its end."""
        return self._damaged(self._path(self._number_read, _CHECKPOINT), "the checkpoint is incomplete")

    def _damaged(self, path: Path, what: str) -> OperationalError:
        # A copy of a member's folder lacks what the node has promised the others since.
        way = (
            'Restore the folder from a copy, or save the readable rows with "exdbsql salvage".'
            if self.format_version == FORMAT
            else "Start the node with an empty folder, not with an older copy: it receives the rows from the other nodes. "
            'If no other node has them, first save the readable ones with "exdbsql salvage".'
        )
        return OperationalError(f"{path}: {what}", sqlstate=states.DATA_CORRUPTED, hint=f"Nothing was changed. {way}")

    def _numbers(self, suffix: str) -> list[int]:
        names = (re.fullmatch(rf"(\d+){re.escape(suffix)}", path.name) for path in self.folder.iterdir())
        return sorted(int(found[1]) for found in names if found)

    def _path(self, number: int, suffix: str) -> Path:
        return self.folder / f"{number:012}{suffix}"

    def records(self) -> Iterator[bytes]:
        """After `checkpoint`: the records since, in order. When all are read, the log takes new ones.

        Raises:
            OperationalError: XX001, a segment is missing or damaged; 58030.
        """
        numbers = self._numbers(_SEGMENT)
        drop_cached(self._path(max(numbers, default=0), _SEGMENT))
        newest = yield from self._read_segments()
        self._continue(newest)
        synced = self._synced_lengths.get(newest, 0)
        try:
            if self._has_gap and (self._length < max(synced, HEADER.size + 1) or self._has_bad_sector(numbers)):
                self._length = max(self._length, synced) + STEP_BYTES  # rule 7
                self._truncate(self._length)
            _sync_file(self._file)  # rule 5
            sync_folder(self.folder)
            self.forget_before(self._number_read)
        except OSError as problem:
            raise io_error(self.folder, problem) from problem
        self._note_synced()

    def _has_bad_sector(self, numbers: list[int]) -> bool:
        """A sector can become readable again. Later records must still follow a gap, and lie in another page."""
        return any(self._sectors.cause(self._path(number, _SEGMENT)) for number in numbers)

    def _note_synced(self) -> None:
        """Note the lengths of all segments, which are on disk. A directory without a checkpoint must stay new."""
        if self.checkpoint_size:
            lengths = self._synced_lengths | {self._number: self._length}
            self._synced_lengths = dict(sorted(lengths.items())[-lock_file.MOST_LENGTHS :])
            lock_file.write_synced_lengths(self._lock, self._synced_lengths)

    def _on_tail(self, path: Path, length: int) -> None:
        """Drop the padding, and what a crash has left unfinished. Nobody was told that it had succeeded."""
        try:
            if (torn := unpadded_size(path) - length) > 0:
                log.warning("%s: discarding an incomplete write in the last %d bytes", path, torn)
            os.truncate(path, length)
        except OSError as problem:
            raise io_error(path, problem) from problem

    def begin_first_segment(self) -> None:
        """Start the log of a new database. A checkpoint must be written next."""
        self._continue(max(self._numbers(_SEGMENT), default=1))

    # ---- what commits do ----

    def append(self, record: bytes, can_wait: bool = False, attempts: int = 4) -> None:
        """Append a record. It survives a process crash at once, and a system crash after `sync`.

        An interrupted call leaves nothing in the log. The interpreter delivers interrupts at calls, so none arrives
        between the last write and the caller's next call. `can_wait` says that the caller repeats a refused call.

        Raises:
            OperationalError: 53100, 58030: the file system refuses; nothing has been written. The log has failed
                before, or is closed.
        """
        self._refuse_where_over()
        length = self._length
        data = framed(record, max(length - (self.end - self._synced), 0))
        grown = length + len(data), self.size + len(data), self.end + len(data)
        try:
            if _is_unlinked(self._file):
                self._refuse_where_removed()
            if self._has_remains:
                self._truncate(length)
            self._write(data, length)
            if grown[0] > self._padded_length:
                self._pad(grown[0], len(data))
            self._length, self.size, self.end = grown
            self._refused_until = 0.0
            self.counters.records += 1
            self.counters.record_bytes += self._length - length
        except BaseException as problem:
            self._has_remains = True
            self._take_back(length)
            if isinstance(problem, OSError):
                is_full, checkpoint = classify(problem) is Fault.NO_SPACE, self._checkpoint
                may_retry = is_full and attempts > 1  # another program may take the room first
                if may_retry and (self.make_room(len(data), can_wait) or (checkpoint and checkpoint.abandon())):
                    return self.append(record, can_wait, attempts - 1)
                self._refused_until = monotonic() + REFUSED_WRITE_S
                hint = "Free disk space" if is_full else "Correct the cause"
                if self.format_version == FORMAT:
                    hint = f"Nothing was committed. {hint}, and run the transaction again."
                else:
                    hint = f"{hint} on this node. If the node has stopped, start it again."
                self.on_error(error := io_error(self._path(self._number, _SEGMENT), problem, hint))
                raise error from problem
            raise

    @property
    def segment(self) -> int:
        """The number of the segment that receives records. A checkpoint starts the next one."""
        return self._number

    @property
    def has_failed(self) -> bool:
        """Whether the log rejects all writes until it is reopened."""
        return self._failure is not None

    @property
    def is_failing(self) -> bool:
        """Whether the log has failed for good, or the file system has recently refused the last write."""
        return self._failure is not None or monotonic() < self._refused_until

    def _refuse_where_over(self) -> None:
        if self._failure is not None:
            raise self._failure
        if self._file < 0:
            raise OperationalError(
                f"the database in {self.folder} has been closed", sqlstate=states.CONNECTION_DOES_NOT_EXIST
            )

    def _refuse_where_removed(self) -> None:
        """The segment has no name, as far as the file system counts them, which some do not."""
        path = self._path(self._number, _SEGMENT)
        if strict_paths.exists(path) and os.path.samestat(path.stat(), os.fstat(self._file)):
            return
        way = (
            "All rows are still in memory. Export them with COPY ... TO before this process exits."
            if self.format_version == FORMAT
            else "Start the node again: it receives the rows from the other nodes."
        )
        self._failure = OperationalError(
            f"{path} was removed while the database was open; further changes are rejected",
            sqlstate=states.IO_ERROR,
            hint=way,
        )
        self.on_error(self._failure, is_final=True)
        raise self._failure

    def _write(self, data: bytes, place: int) -> None:
        written = write_at(self._file, data, place)
        while written < len(data):
            written += write_at(self._file, memoryview(data)[written:], place + written)

    def _pad(self, end: int, record_bytes: int) -> None:
        if (padding := padding_after(end, record_bytes)) and self.may_pad():
            with contextlib.suppress(OSError):  # the record does not need it
                self._padded_length = end + write_at(self._file, padding, end)

    def _truncate(self, length: int) -> None:
        os.ftruncate(self._file, length)
        self._padded_length, self._has_remains = 0, False

    def _take_back(self, length: int) -> None:
        """Shorten the segment; further interrupts meanwhile only start this again."""
        while True:
            try:
                self._truncate(length)
                return
            except OSError:  # the next record tries again
                return
            except KeyboardInterrupt, SystemExit:
                continue

    def is_synced(self, end: int) -> bool:
        """Whether everything up to `end` is on the disk."""
        return end <= self._synced

    def sync(self, end: int | None = None) -> None:
        """Return when everything up to `end` is on the disk; by default all that was appended.

        Raises:
            OperationalError: 58030, the disk write fails: rule 3.
        """
        wanted = self.end if end is None else end
        if wanted <= self._synced:
            return
        with self._syncing:
            if wanted <= self._synced:
                return
            if self._failure is not None:
                raise self._failure
            self._sync()

    def _sync(self) -> None:
        """The caller has `_syncing`."""
        length, reached = self._length, self.end
        kept = self._length - (reached - self._synced)
        try:
            _sync_file(self._file)
        except OSError as problem:
            failure = self._fail(problem)
            self._take_back(max(kept, HEADER.size))
            raise failure from problem
        if self.checkpoint_size:
            lock_file.write_synced_lengths(self._lock, {self._number: length})
        self._synced = reached
        self.counters.syncs += 1

    def _fail(self, problem: OSError) -> OperationalError:
        """Reject all further writes. Even ENOSPC gives 58030, because 53100 means that a commit had no effect."""
        self._failure = OperationalError(
            f"{self._path(self._number, _SEGMENT)}: {problem.strerror or problem}",
            sqlstate=states.IO_ERROR,
            hint="Close the database and open it again to recover from the data on disk.",
        )
        self.on_error(self._failure, is_final=True)
        return self._failure

    def stop(self, failure: OperationalError) -> None:
        """Sync the log, and reject all further writes with `failure`."""
        with contextlib.suppress(OperationalError):
            self.sync()
            self._failure = failure

    def _trim(self) -> None:
        """Remove the padding, or what a refused write has left behind the last record."""
        try:
            if os.fstat(self._file).st_size != self._length:
                self._truncate(self._length)
        except OSError as problem:
            raise io_error(self._path(self._number, _SEGMENT), problem) from problem

    def close(self) -> None:
        """Sync the log and unlock the directory. The caller prevents concurrent appends, and later ones fail.

        Closing a closed or failed log raises no error.
        """
        if self._file >= 0 and self._failure is None:
            with contextlib.suppress(OperationalError):
                self._trim()
                self.sync()
                self._note_synced()
        self.close_files()

    def close_files(self) -> None:
        """Close the files without syncing, as a forked child must."""
        file, self._file = self._file, -1
        lock, self._lock = self._lock, -1
        for descriptor in (file, lock):
            if descriptor >= 0:
                os.close(descriptor)

    # ---- checkpoints ----

    def begin_segment(self) -> CheckpointFile:
        """Start a new segment and its checkpoint. The caller prevents concurrent appends.

        Raises:
            OperationalError: as `append` and `sync`; then the log goes on where it was.
        """
        with self._syncing:
            self._refuse_where_over()
            self._trim()
            self._sync()
            self._note_synced()
            if not self._is_unused():
                former = self._file
                self._continue(self._number + 1)
                os.close(former)
            self._note_synced()
        self._checkpoint = CheckpointFile(self, self._number)
        return self._checkpoint

    def _is_unused(self) -> bool:
        """Whether only a failed checkpoint has used the segment. Repeated attempts must not fill the disk."""
        paths = [self._path(self._number, kind) for kind in (_CHECKPOINT, _CHECKPOINT + _UNFINISHED, _TABLES)]
        try:
            has_files = any(map(strict_paths.exists, paths))
        except OSError:  # They may be those of a valid checkpoint.
            return False
        return self._checkpoint is not None and self._length == HEADER.size and not has_files

    def _continue(self, number: int) -> None:
        try:
            with open_folder(self.folder) as sync_names:  # first, because `_remove_segment` must not lack a descriptor
                self._open_segment(number, sync_names)
        except OSError as problem:
            raise io_error(self.folder, problem) from problem

    def _open_segment(self, number: int, sync_names: Callable[[], object]) -> None:
        path = self._path(number, _SEGMENT)
        file, is_new = -1, not strict_paths.exists(path)
        try:
            file = os.open(path, lock_file.OPEN_FLAGS, 0o600)
            length = os.fstat(file).st_size
            if length <= HEADER.size:  # a crash or a failed sync may have lost the header
                if write_at(file, HEADER.pack(MAGIC, self.format_version), 0) < HEADER.size:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                length = HEADER.size
                sync_file(file)
                sync_names()
            self._file, self._number, self._length, self._padded_length = file, number, length, 0
        except BaseException as problem:
            if file >= 0:
                os.close(file)
            if is_new and strict_paths.exists(path):
                self._remove_segment(path, sync_names)
            if isinstance(problem, OSError):
                raise io_error(path, problem) from problem
            raise

    def _remove_segment(self, path: Path, sync_names: Callable[[], object]) -> None:
        """Undo the start of a segment. The previous one may continue only if it is the last one on disk (rule 2)."""
        try:
            path.unlink()
            sync_names()
        except OSError as problem:
            self._fail(problem)

    def forget_before(self, number: int) -> None:
        """Delete the files that a completed checkpoint supersedes."""
        earlier = (self._path(n, _SEGMENT) for n in self._numbers(_SEGMENT) if number <= n < self._number)
        self.size = sum(path.stat().st_size for path in earlier) + self._length
        self.checkpoint_size = self._path(number, _CHECKPOINT).stat().st_size
        for suffix in (_SEGMENT, _CHECKPOINT, _CHECKPOINT + _UNFINISHED):
            for former in self._numbers(suffix):
                if former < number:
                    _delete_obsolete(self._path(former, suffix))
        self._remove_unused_tables()


class LogReader(WriteAheadLog):
    """Reads the log of a standalone database or a node without locking or changing it.

    Attributes:
        checkpoint_path: the newest checkpoint when the reader was created.
        warnings: describes an incomplete write at the end of the log.
        progress: receives the number of bytes read so far.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.progress: Callable[[int], object] = lambda done: None
        self._done = 0
        self.warnings: list[str] = []
        self.checkpoint_path = self._newest_checkpoint()
        if format_of(self.checkpoint_path, self._sectors.open) in (NODE_FORMAT, _WITH_TABLE_FILES[NODE_FORMAT]):
            self.format_version = NODE_FORMAT

    @property
    def is_superseded(self) -> bool:
        """Whether a newer checkpoint has appeared, so that files may have been deleted."""
        return self._newest_checkpoint() != self.checkpoint_path

    @property
    def table_bytes(self) -> int:
        """The size of the checkpoint's table files."""
        return sum(path.stat().st_size for path in strict_paths.glob(self.checkpoint_path.with_suffix(_TABLES), "*"))

    @property
    def stored_bytes(self) -> int:
        """The size of the checkpoints and segments."""
        return sum(self._path(n, kind).stat().st_size for kind in (_CHECKPOINT, _SEGMENT) for n in self._numbers(kind))

    def checkpoint(self) -> Iterator[bytes]:
        """The records of the newest checkpoint."""
        return self._counted(super().checkpoint())

    def records(self) -> Iterator[bytes]:
        """After `checkpoint`: the later records."""
        return self._counted(self._read_segments())

    def _counted(self, records: Iterator[bytes]) -> Iterator[bytes]:
        for record in records:
            yield record
            self._done += PREFIX_BYTES + len(record)
            self.progress(self._done)

    def _acquire(self) -> None:
        """Leave the log closed, so that it refuses writes."""

    def _on_tail(self, path: Path, length: int) -> None:
        if not length or (unpadded_size(path) > length and not was_completed(path, length, self._sectors.open)):
            self.warnings.append(f"{path}: the last write, at byte {length}, is incomplete; recovery would discard it")

    def _newest_checkpoint(self) -> Path:
        return self._path(max(self._numbers(_CHECKPOINT), default=0), _CHECKPOINT)


class CheckpointFile:
    """A checkpoint that is being written incrementally; see rule 4."""

    def __init__(self, owner: WriteAheadLog, number: int) -> None:
        self._owner = owner
        self._number = number
        self._path = owner._path(number, _CHECKPOINT)
        self._aside = self._path.with_suffix(_CHECKPOINT + _UNFINISHED)
        self.table_files: tuple[Path, bytes] | None = None
        self._unsynced = 0
        self._is_abandoned = False
        self._using = new_lock()
        self._header = HEADER.pack(MAGIC, owner.format_version)
        try:
            # Without a buffer: a forked process would write its copy of that, too, when it ends.
            self._file = open(  # noqa: SIM115
                self._aside, "wb", buffering=0, opener=lambda path, flags: os.open(path, flags, 0o600)
            )
        except OSError as problem:
            raise io_error(self._aside, problem) from problem

    def _write(self, data: bytes) -> None:
        if self._file.closed:  # `append` has abandoned it
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        data, self._header = self._header + data, b""
        rest = memoryview(data)
        while rest:
            try:
                written = self._file.write(rest)
            except OSError as problem:
                if classify(problem) is not Fault.NO_SPACE or not self._make_room():
                    raise
            else:
                rest = rest[written:]
                self._owner.unfinished_bytes += written

    def _make_room(self) -> bool:
        """Another program may take each step. The steps grow, because a file system may sync before it reuses space."""
        owner = self._owner
        return owner.make_room(owner.unfinished_bytes // 16, True) or owner.make_room(0, True)

    def add_table_files(self, save: Callable[[Path], bytes], sync: Callable[[Path], None]) -> None:
        """Before the first record, let `save` create a folder and return its inventory. `finish` calls `sync`."""
        folder = self._path.with_suffix(_TABLES)
        self.table_files, self._sync_table_files = (folder, save(folder)), sync
        self._header = HEADER.pack(MAGIC, _WITH_TABLE_FILES[self._owner.format_version])
        self.write(self.table_files[1])

    def write(self, record: bytes) -> None:
        """Append a record.

        Raises:
            OperationalError: 53100, 58030.
        """
        try:
            with self._using:
                start = monotonic()
                self._write(framed(record))
                self._unsynced += len(record)
                if self._unsynced >= _CHECKPOINT_SYNC_BYTES:
                    sync_data(self._file.fileno())
                    self._unsynced = 0
                self._owner.counters.checkpoint_write_s += monotonic() - start
        except OSError as problem:
            raise io_error(self._aside, problem) from problem

    def finish(self) -> None:
        """Sync the complete checkpoint and make it valid.

        Raises:
            OperationalError: 53100, 58030.
        """
        try:
            with self._using:
                self._write(b"")
                start = monotonic()
                sync_file(self._file.fileno())
                self._file.close()
                if self.table_files is not None:
                    self._sync_table_files(self.table_files[0])
                    sync_folder(self._path.parent)  # the name of the folder must be durable first
                self._aside.rename(self._path)  # No `atomic_write`, because many calls write a checkpoint.
            self._owner.table_files, self._owner.unfinished_bytes = self.table_files, 0
            sync_folder(self._path.parent)
            self._owner.counters.checkpoints += 1
            self._owner.counters.checkpoint_sync_s += monotonic() - start
            self._owner.forget_before(self._number)
        except OSError as problem:
            raise io_error(self._path, problem) from problem

    def abandon(self) -> bool:
        """Delete the checkpoint if it is unfinished, and return whether it was. Any thread may call this."""
        with self._using, contextlib.suppress(OSError):
            if self._is_abandoned:  # a successor may have its name
                return False
            self._is_abandoned, self._owner.unfinished_bytes = True, 0
            self._file.close()
            self._aside.unlink()
            shutil.rmtree(self._path.with_suffix(_TABLES), ignore_errors=True)
            return True
        return False


def refuse_unfinished_restore(folder: Path) -> None:
    """Raise OperationalError (55000) if a restore into the directory is running or was interrupted."""
    try:
        is_unfinished = strict_paths.exists(folder / RESTORING)
    except OSError as problem:
        raise _unusable(folder, problem) from problem
    if is_unfinished:
        raise OperationalError(
            f"directory {folder} contains an unfinished restore",
            sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Unless the restore is still running, empty the directory and restore again.",
        )


def is_free(folder: Path) -> bool:
    """Whether a directory is empty or holds a database, possibly a partly initialized one."""
    ignored = {lock_file.LOCK_FILE, *VOLUME_ENTRIES, BALLAST, RESTORING, WORKING_TABLES}
    names = {path.name for path in folder.iterdir()} - ignored
    return not names or any(re.fullmatch(r"\d+\.(wal|checkpoint)(\.new)?", name) for name in names)


def is_left(folder: Path) -> bool:
    """Whether a directory appears to hold a database whose process has exited.

    The lock is not taken, because that could make a concurrent open fail.
    """
    process = lock_file.owner(folder)
    if process is None or sys.platform == "win32":  # Signal 0 is Ctrl-C there.
        return False
    try:
        os.kill(process, 0)
    except ProcessLookupError:
        return any(strict_paths.glob(folder, f"*{_CHECKPOINT}"))
    except OverflowError, OSError:
        pass  # it belongs to another user
    return False


def _delete_obsolete(path: Path) -> None:
    """Delete a file that no recovery reads, unless the system forbids that for now (rule 4)."""
    try:
        path.unlink(missing_ok=True)
    except PermissionError as problem:
        log.info("%s is obsolete, but stays until a later checkpoint: %s", path, problem.strerror)


def _lost_end(end: int, synced: int) -> str:
    return (
        f"committed transactions are lost: the readable log ends at byte {end}, but it was synced up to byte {synced}"
    )


def _unusable(folder: Path, problem: OSError) -> OperationalError:
    """The folder cannot be had: what stands in the way, which may be one above it."""
    hint = f"The data directory {folder} must be a directory that this process can read and write."
    return io_error(Path(problem.filename or folder), problem, hint)


def _is_unlinked(file: int) -> bool:
    """After an ``fstat``, Linux gives the next write a new timestamp, which a sync may have to store."""
    try:
        return os.readlink(b"/proc/self/fd/%d" % file).endswith(b" (deleted)")
    except OSError:
        return os.fstat(file).st_nlink == 0
