"""Writes checkpoints incrementally while commits continue.

A checkpoint reads a snapshot and blocks no transaction. Each committing thread writes a part, in proportion to what it
has logged. Log size and recovery time thus stay proportional to the database size.
Schema changes count by the time that their replay would take (`ReplayCost`).

With tables on disk, a checkpoint can become due without a commit (:mod:`.checkpoint_schedules`). A thread therefore
also writes checkpoints while the disk is open, after a shortage, and for CHECKPOINT.
"""

import logging
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import suppress
from threading import get_ident
from time import monotonic, sleep
from typing import Final
from weakref import WeakMethod

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.reserve import RECOVERY
from exdbsql.engine.disk.scrub import FIRST_PASS_S, Check
from exdbsql.engine.disk.ticker import Ticker
from exdbsql.engine.durability.checkpoint_schedules import DiskSchedule, ReplayCost, SpaceSchedule
from exdbsql.engine.durability.stored_checks import stored_checks
from exdbsql.engine.log.io_errors import io_error
from exdbsql.engine.log.wal import NODE_FORMAT, CheckpointFile, LogReader, WriteAheadLog
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.placement.sizes import resident_bytes
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.files.shortages import SHORTAGES
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import blocking, give_way

log = logging.getLogger("exdbsql.engine")

SMALL_LOG: Final = 32 << 20
"""A log of fewer bytes needs no checkpoint: a start reads it in a second or two."""

SHORT_REPLAY_S: Final = 2.0
"""Schema changes that take less time to replay need no checkpoint."""

BYTES_PER_S: Final = 8 << 20
"""For the pace of a checkpoint, a second of replay counts as this much log."""

SHARE: Final = 4
"""So many bytes of a checkpoint are written for each that a commit has added to the log."""

_COVERED_PER_OWN: Final = 16
"""A commit covers at most so many times its own bytes of log. The surplus covers commits that wrote no part."""

BRIEF: Final = 512 << 10
"""The bytes of a checkpoint that a brief call writes at most, apart from finishing a record."""
_STEP_BYTES: Final = BRIEF // 4
"""Narrow rows are slow to encode, so a brief call is one turn of a job, with steps of this size."""

_LEAST_RECORD: Final = 1024
"""A record counts as at least so many bytes towards `SHARE` and `BRIEF`, because an empty chunk also takes time."""

_FEW_RESIDENT: Final = 16 * BRIEF
"""With fewer bytes of tables in memory, one brief call may make a checkpoint valid before the commit returns."""

QUIET_CALLS: Final = 8
QUIET_BYTES: Final = 128 << 10
"""After so many calls without a commit, each call writes this much. Beside small commits it writes one record."""

REQUEST_TIMEOUT_S: Final = 60.0
"""CHECKPOINT fails if none can begin for this long."""

Content = tuple[CheckpointFile, bytes, Generator[bytes]]
"""The file of a checkpoint, its first record, and the others, made one after the other."""


class Checkpoints:
    """The checkpoint writer of one log. Thread-safe.

    Args:
        log, database: what the checkpoints are of.
        content: returns the `make` of a checkpoint that may begin at any time, or None if only the caller begins them.
        saves_disk: whether a checkpoint may refer to the tables on disk.

    Attributes:
        is_under_way: whether a checkpoint is in progress.
    """

    def __init__(
        self,
        log: WriteAheadLog,
        database: EngineState,
        content: Callable[[], Callable[[], Content] | None],
        saves_disk: Callable[[], bool] = lambda: True,
    ) -> None:
        self.is_under_way = self._is_beginning = False
        self._log, self._database, self._content, self._saves_disk = log, database, content, saves_disk
        log.may_pad = lambda: not database.disk.reserve.is_nearly_full
        log.on_error = database.disk.damaged_files.note
        self._rest: tuple[CheckpointFile, Generator[bytes]] | None = None
        self._writing = new_lock()
        self._written_for = self._quiet_calls = 0
        self._covered_end = 0  # The checkpoint has written its `SHARE` of the log up to here.
        self._put_off = self._measurements = 0
        self._last_begun = self._last_valid = self._last_failed = self._wanted = 0  # The attempts are numbered.
        self._failure: Error | None = None
        self._awaited: list[int] = []
        self._cost = ReplayCost(database, saves_disk)
        self._cost_s = self._paid_s = 0.0
        self._job = database.jobs.job("checkpoint")
        self._due_at_s = self._next_due_at_s = SHORT_REPLAY_S
        self._ddl_thread = 0
        self._schedule = DiskSchedule(database.disk, log, lambda: self._cost.load_s(), database.jobs)
        self._ticker = Ticker("checkpoints", self._tick, database.supervisor)
        self._space, reserve = SpaceSchedule(database, log), database.disk.reserve
        if not isinstance(log, LogReader):
            reserve.follow(
                log,
                lambda: resident_bytes([*database.tables_by_id.values()]),
                is_node=log.format_version == NODE_FORMAT,
            )
            is_long = log.recovery_bytes()[1] > SMALL_LOG  # its replay can need large temporary files
            reserve.lend(RECOVERY, max(0, reserve.surplus()) // (1 if is_long else 4))

    def follow(self) -> None:
        """Count the schema changes of the database from now on. Its state is that of the newest checkpoint."""
        cost = self._cost = ReplayCost(self._database, self._saves_disk)

        def count(before: Definitions) -> None:
            cost.add(before)
            self._cost_s, self._ddl_thread = cost.total_s, get_ident()

        self._database.hooks.after_schema_change = count
        self._cost_s = self._paid_s = 0.0
        self._due_at_s = self._limit_s()

    def _limit_s(self) -> float:
        """The cost at which a checkpoint of the current state needs a successor."""
        return self._cost_s + max(SHORT_REPLAY_S, self._cost.load_s())

    @property
    def is_due(self) -> bool:
        """Whether the log has outgrown the last checkpoint in size or in time, or one is requested, and none runs."""
        grown = self._log.size - self._put_off
        is_large = grown > SMALL_LOG and grown > self._log.checkpoint_size
        is_slow = self._cost_s > self._due_at_s or (self._schedule.is_due() and self._saves_disk())
        is_needed = self._space.is_due() or self._schedule.replaces_damage()
        if not (is_large or is_slow or is_needed or self._is_requested()):
            return False
        if self.is_under_way or self._is_logging_parts() or self._database.unsaved_drops or self._space.is_futile():
            return False
        return is_needed or (not self._is_recording_dots() and self._schedule.has_flushed())

    def _is_requested(self) -> bool:
        return max(self._awaited, default=self._wanted) > max(self._last_valid, self._last_failed)

    def request_later(self) -> None:
        """Make a checkpoint due, and do not wait for it."""
        self._wanted = self._last_begun + 1

    def request(self) -> None:
        """Wait for a checkpoint that begins after this call. Other threads write it, so a cancellation cannot harm it.

        Raises:
            OperationalError: 53100, 58030, it has failed; 55000, none can begin.
        """
        wanted, active_at = self._last_begun + 1, monotonic()
        fresh = self._measurements + 2  # The next measurement of the free space may have begun already.
        self._awaited.append(wanted)
        try:
            self._ticker.wake()
            with blocking():
                while self._last_valid < wanted:
                    has_failed = self._last_failed >= wanted or (
                        self._measurements >= fresh and self._space.is_futile()
                    )
                    if error := self._failure if has_failed else self._database.disk.failure:
                        raise OperationalError(f"the checkpoint has failed: {error.message}", sqlstate=error.sqlstate)
                    if self.is_under_way:
                        active_at = monotonic()
                    if self._ticker.stopped.is_set() or monotonic() > active_at + REQUEST_TIMEOUT_S:
                        raise OperationalError("no checkpoint can begin now", sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE)
                    sleep(0.005)
                    give_way()
        finally:
            self._awaited.remove(wanted)

    def _is_recording_dots(self) -> bool:
        """A checkpoint would record the rest of a large commit's dots in one step."""
        return bool((late := self._database.late_dots).runs and late.committers)

    def _is_logging_parts(self) -> bool:
        return (redo := self._database.redo) is not None and redo.is_logging_parts

    def start_thread(self) -> None:
        """Write checkpoints in the background whenever the disk is open. Recovery must have ended."""
        disk = self._database.disk
        disk.add_ticker(self._ticker)
        disk.damaged_files.on_checkpoint_due, disk.scrub.stored = self._ticker.start, WeakMethod(self._stored_checks)
        disk.scrubbing.start(FIRST_PASS_S)
        disk.reserve.on_shortage = self._ticker.start
        disk.reserve.take_back(RECOVERY)
        if self._log.format_version == NODE_FORMAT:  # an idle node must also notice that its disk is full
            self._ticker.start()

    def _stored_checks(self) -> Iterable[Check]:
        """The wait is bounded: a writer can need the commit lock, under which a close waits for the scrub."""
        if not self._writing.acquire(timeout=1):
            return ()
        try:
            return stored_checks(self._database.disk, self._log)
        except OSError as problem:
            self._database.disk.damaged_files.note(problem)
            return ()
        finally:
            self._writing.release()

    def _tick(self) -> bool:
        if self._database.disk.failure is not None:
            return False
        self._database.disk.reserve.measure()
        self._measurements += 1
        with self._writing, suppress(DiskError):  # the disk may have just been closed
            if self._database.disk.is_open and not self.is_under_way:
                self._schedule.tick()
        if (make := self._content()) is not None:
            self.begin(make, if_due=True)
        elif not self._awaited:
            return False
        self.advance(is_brief=True, least_bytes=QUIET_BYTES if self._awaited else 0)
        return self.is_under_way or bool(self._awaited)

    def is_due_at_close(self) -> bool:
        """Whether the next start would repeat much work on disk, or read a damaged file."""
        disk = self._database.disk
        if self._schedule.replaces_damage() and disk.failure is None:
            return True
        if not disk.is_open or disk.failure is not None or not self._saves_disk():
            return False
        if disk.shortage:  # a replay would need room for new table files
            return True
        self._schedule.review(is_idle=True)
        return self._schedule.is_due() or self._log.size > max(SMALL_LOG, self._log.checkpoint_size)

    def close(self) -> None:
        """End the thread. Write a last checkpoint if it is due, and otherwise discard an unfinished one."""
        self._ticker.stop()
        try:
            if (make := self._content()) is not None and self.is_due_at_close():
                self.write_whole(make)
        except Error as error:
            log.warning("cannot write a checkpoint at shutdown; the next start replays the log: %s", error)
        self.abandon()

    def begin(self, make: Callable[[], Content], *, if_due: bool = False) -> None:
        """Start a checkpoint, discarding any unfinished one. With `if_due`, only one of several threads does.

        `make` starts a segment and takes the snapshot. Its failure does not affect the commit, which is already in the
        log. Only a call with `if_due` may also write records: the other caller is a cluster member, whose commits wait.
        """
        with self._writing:
            if if_due and not self.is_due:
                return
            self._abandon()
            try:
                self._is_beginning = if_due and self._database.disk.is_open
                self._start(make)
                if self._is_beginning and resident_bytes([*self._database.tables_by_id.values()]) < _FEW_RESIDENT:
                    self._write(BRIEF)
            except (Error, OSError) as error:
                self._give_up(error)
            except BaseException:  # an interrupt: perhaps it lacks its head
                self._abandon()
                raise
            finally:
                self._is_beginning = False

    def advance(self, *, is_brief: bool = False, least_bytes: int = 0, own_bytes: int | None = None) -> None:
        """Write the next part of the checkpoint, unless another thread is doing so.

        With `is_brief`, a large share is left to later calls, which the caller must make also while nothing is committed.
        A commit passes its `own_bytes` in the log, so that a small one does not write the share of a large one.
        """
        if self._is_beginning:  # the thread may have been quicker than the commit that made the checkpoint due
            with self._writing:
                return
        if (is_brief and not least_bytes and self._is_pausing()) or not self._writing.acquire(blocking=False):
            return
        try:
            grown = self._log.end - self._written_for
            if own_bytes is not None and not is_brief:
                grown = min(grown, own_bytes * _COVERED_PER_OWN)
            self._written_for += grown
            self._quiet_calls = 0 if grown else self._quiet_calls + 1
            size = (grown + self._pay_for_ddl()) * SHARE
            if is_brief:
                size = QUIET_BYTES if self._quiet_calls >= QUIET_CALLS else min(size, BRIEF)
                self._job.turn(self._steps(max(size, least_bytes)))
            else:
                self._write(max(size, least_bytes))
        except (Error, OSError) as error:
            self._give_up(error)
        except BaseException:  # an interrupt: what it hit is not known
            self._abandon()
            raise
        finally:
            self._writing.release()

    def _steps(self, size: int) -> Iterator[int]:
        """Write about `size` bytes. `_write` reports the progress."""
        while (done := self._write(min(size, _STEP_BYTES))) and (size := size - done) > 0:
            yield 0

    def _is_pausing(self) -> bool:
        """There is no pause on a nearly full disk, or while the log is `SMALL_LOG` ahead of the checkpoint's `SHARE`."""
        is_urgent = self._database.disk.reserve.is_nearly_full or self._log.end >= self._covered_end + SMALL_LOG
        return self._job.rest_s > 0 and not is_urgent

    def _pay_for_ddl(self) -> int:
        """The bytes of log that recent schema changes count as. Only their own thread pays for them."""
        owed_s = self._cost_s - self._paid_s if get_ident() == self._ddl_thread else 0.0
        self._paid_s += owed_s
        return int(owed_s * BYTES_PER_S)

    def write_whole(self, make: Callable[[], Content]) -> None:
        """Write a complete checkpoint now.

        Raises:
            OperationalError: 53100, 58030; the former one still counts, with the log behind it.
        """
        with self._writing:
            self._abandon()
            try:
                self._start(make)
                while self._rest is not None:
                    self._write(1 << 40, waits=True)
            except OSError as problem:
                raise io_error(self._log.folder, problem) from problem
            finally:
                self._abandon()

    def abandon(self) -> None:
        """Discard the unfinished checkpoint."""
        with self._writing:
            self._abandon()

    def _start(self, make: Callable[[], Content]) -> None:
        self._last_begun += 1
        self._schedule.begin()
        self._space.begin()
        self._job.report("capturing the state")
        if self._database.disk.flush_ahead():  # `make` flushes small memtables, under the commit lock.
            self._database.disk.flush()
        file, head, records = make()
        self._job.report("writing")
        self._rest, self.is_under_way = (file, records), True
        # What has made it due is nothing that the next commit alone has to answer for.
        self._written_for, self._next_due_at_s = self._log.end, self._limit_s()
        self._covered_end = self._written_for
        self._paid_s = max(self._paid_s, min(self._due_at_s, self._cost_s))
        file.write(head)

    def _write(self, size: int, *, waits: bool = False) -> int:
        """Write at least one record, and about `size` bytes. Return their size, or 0 if no record is left."""
        if self._rest is None:
            return 0
        (file, records), done = self._rest, 0
        for record in records:
            file.write(record)
            done += max(len(record), _LEAST_RECORD)
            self._job.advance(len(record))
            self._covered_end += len(record) // SHARE
            if done >= size:
                return done
        if self._database.history.is_saved(waits=waits):
            self._finish(file)
        return 0

    def _finish(self, file: CheckpointFile) -> None:
        file.finish()
        self._job.end()
        self._last_valid = self._last_begun
        self._rest, self.is_under_way, self._put_off = None, False, 0
        self._due_at_s = self._next_due_at_s
        self._schedule.finish()
        self._space.failures = 0
        self._space.end()

    def _give_up(self, problem: Error | OSError) -> None:
        error = problem if isinstance(problem, Error) else io_error(self._log.folder, problem)
        self._failure = OperationalError(error.message, sqlstate=error.sqlstate)  # A traceback would keep the snapshot.
        self._last_failed = self._last_begun
        self._abandon()
        self._put_off, self._due_at_s = self._log.size, self._limit_s()
        self._schedule.give_up()
        if error.sqlstate in SHORTAGES:
            self._space.retry()
            self._ticker.start()
        disk = self._database.disk
        # These failures have their own reports. That of a flush knows the cause, which may be only a quota.
        is_reported = disk.failure or self._log.has_failed or (disk.is_open and disk.rocks.memtables.failure)
        if classify(error) is Fault.FAILED and not is_reported:
            unfinished = self._log.folder / "*.checkpoint.new"
            disk.damaged_files.report(
                unfinished, f"no checkpoint could be written: {error.message}", is_unwritable=True
            )
            disk.damaged_files.replace_by_checkpoint([unfinished])
        elif error.sqlstate not in SHORTAGES or self._space.failures == 1:
            log.warning("no checkpoint could be written, so the log keeps growing: %s", error)

    def _abandon(self) -> None:
        rest, self._rest = self._rest, None
        self.is_under_way = False
        self._job.end()
        if rest is not None:
            file, records = rest
            file.abandon()
            records.close()
        self._space.end()
