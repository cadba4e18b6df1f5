"""Decides when a checkpoint is due for a reason other than the size of the log.

The reasons are work on the tables on disk (`DiskSchedule`), a lack of space (`SpaceSchedule`), and schema changes that
are slow to replay (`ReplayCost`). Each object follows one database.
"""

from collections.abc import Callable
from math import inf
from pathlib import Path
from time import monotonic, thread_time
from typing import Final
from weakref import WeakKeyDictionary

from exdbsql.engine.disk.disk import LONGEST_FLUSH_S, Disk
from exdbsql.engine.disk.reserve import SMALL_BALLAST
from exdbsql.engine.durability.table_files import obsolete_bytes
from exdbsql.engine.log.wal import WriteAheadLog
from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.threads.jobs import Scheduler

# DiskSchedule
BUSY_WORK_S: Final = 2.0
IDLE_WORK_S: Final = 0.1
"""Less work since the last checkpoint is left to recovery."""
PREPARING_WORK_S: Final = 30.0
"""Replaces `BUSY_WORK_S` while jobs already compete with commits. No checkpoint can save uncommitted work."""

OBSOLETE_BYTES: Final = 1 << 20
_BUSY_OBSOLETE_SHARE: Final = 0.5
_IDLE_TICKS: Final = 2
_AFTER_FAILURE_S: Final = 10.0

# SpaceSchedule
PAUSE_S: Final = 0.5
"""The pause after a checkpoint is at least this long, and as long as the checkpoint took."""
_PAUSES_AFTER_FAILURE: Final = 5
_WRITTEN_PER_FREED: Final = 8
_LONGEST_PAUSE_S: Final = 300.0
_GAIN_BYTES: Final = 32 << 10

# ReplayCost
CHANGE_S: Final = 0.001
"""The time for any schema change, and again for each table that it touches."""
ROW_S: Final = 1e-6
"""The time to load, convert, check or index one row."""

SAMPLE_ROWS: Final = 16
SAMPLE_S: Final = 0.001


class DiskSchedule:
    """Decides when the tables on disk call for a checkpoint.

    A move, an index build or a bulk load can be short in the log and slow to repeat. The last checkpoint also keeps the
    files of deleted data. Against that stands the cost of a checkpoint, which writes all tables that are in memory.

    `load_s` estimates the time to load the tables in memory.
    """

    def __init__(self, disk: Disk, log: WriteAheadLog, load_s: Callable[[], float], jobs: Scheduler) -> None:
        self._disk, self._log, self._load_s, self._jobs = disk, log, load_s, jobs
        self._saved_s = self._begun_s = self._seen_s = self._retry_at = 0.0
        self._limit_s = BUSY_WORK_S
        self._idle_ticks = 0
        self._flush_ends: float | None = None
        self._is_wanted = False
        self._replaced: frozenset[Path] = frozenset()

    def is_due(self) -> bool:
        """Whether a checkpoint should begin. Each commit may ask."""
        work_s = self._disk.work_s - self._saved_s
        if (
            work_s > self._limit_s
            and not self._is_wanted
            and (work_s > PREPARING_WORK_S or not self._jobs.is_contended)
        ):
            self._is_wanted, self._limit_s = work_s > self._load_s(), work_s + BUSY_WORK_S
        return self._is_wanted and monotonic() >= self._retry_at

    def has_flushed(self) -> bool:
        """Return False while `Disk.flush_ahead` is at work, for a limited time."""
        is_late = self._flush_ends is not None and monotonic() > self._flush_ends
        if is_late or not self._disk.flush_ahead():
            return True
        self._flush_ends = self._flush_ends or monotonic() + LONGEST_FLUSH_S
        return False

    def replaces_damage(self) -> bool:
        """Whether a checkpoint should begin because a recovery would read a damaged file."""
        return bool(self._disk.damaged_files.awaiting_checkpoint) and monotonic() >= self._retry_at

    def tick(self) -> None:
        """Make the slower tests, while no checkpoint is in progress."""
        disk = self._disk
        self._idle_ticks, self._seen_s = (self._idle_ticks + 1) * (disk.work_s == self._seen_s), disk.work_s
        self.review(is_idle=self._idle_ticks >= _IDLE_TICKS)

    def review(self, *, is_idle: bool) -> None:
        """Compare the gain of a checkpoint with its cost, which counts less if nothing is being written."""
        disk, cost_bytes = self._disk, self._log.checkpoint_size
        work_s, obsolete = disk.work_s - self._saved_s, obsolete_bytes(disk, self._log)
        if is_idle:
            self._is_wanted |= work_s > IDLE_WORK_S and work_s > self._load_s() / 2
        else:
            cost_bytes = max(cost_bytes, disk.memory_bytes, int(disk.file_bytes() * _BUSY_OBSOLETE_SHARE))
        self._is_wanted |= obsolete > max(OBSOLETE_BYTES, cost_bytes // 2)

    def begin(self) -> None:
        """Note that a checkpoint is about to capture the state."""
        self._flush_ends = None
        self._begun_s, self._replaced = self._disk.work_s, self._disk.damaged_files.awaiting_checkpoint

    def finish(self) -> None:
        """Note that it has become valid."""
        self._saved_s, self._limit_s, self._is_wanted = self._begun_s, BUSY_WORK_S, False
        self._disk.damaged_files.forget(self._replaced)

    def give_up(self) -> None:
        """Note that it has failed."""
        self._retry_at = monotonic() + _AFTER_FAILURE_S


class SpaceSchedule:
    """Decides when a lack of space calls for a checkpoint, which frees the log and the data of dropped tables.

    It follows the reserve. It also repeats a checkpoint that has lacked space or file descriptors.

    Attributes:
        failures: the number of such attempts since the last valid checkpoint.
    """

    def __init__(self, database: EngineState, log: WriteAheadLog) -> None:
        self._database, self._log, self._reserve = database, log, database.disk.reserve
        self._was_short = False
        self._captured: object = None
        self._begun_at, self._pause_ends, self._retry_at = 0.0, 0.0, inf
        self.failures = self._room_at_failure = 0
        self._failing_since = self._futile_until = 0.0

    def _state(self) -> object:
        return self._database.head, self._database.disk.compactions

    def is_due(self) -> bool:
        """Whether a checkpoint should begin. Each commit may ask."""
        spare, size = self._reserve.spare, self._log.size
        self._was_short |= spare < 0
        is_near = size > spare and size > max(SMALL_BALLAST, self._log.checkpoint_size // _WRITTEN_PER_FREED)
        if (self._was_short or is_near) and self._state() != self._captured:
            return monotonic() >= self._pause_ends
        return self._retry_at < inf and monotonic() >= self._retry_at

    def _room(self) -> int:
        return self._reserve.available - self._reserve.data_bytes

    def is_futile(self) -> bool:
        """Whether the last attempt has not fitted, and neither space nor data has been freed since.

        Each attempt risks the ballast and can begin a segment. The sizes are estimates, so this state expires.
        """
        is_unchanged = self._reserve.spare < 0 and self._room() < self._room_at_failure + _GAIN_BYTES
        return self.failures > 0 and is_unchanged and monotonic() < self._futile_until

    def begin(self) -> None:
        """Note that a checkpoint is about to capture the state."""
        self._captured, self._begun_at, self._retry_at = self._state(), monotonic(), inf
        self._was_short = self._reserve.spare < 0
        self._reserve.lend("checkpoint", self._database.disk.unflushed_bytes())

    def end(self) -> None:
        """Note that it has become valid or was discarded."""
        if self._begun_at:
            now = monotonic()
            self._pause_ends, self._begun_at = now + max(PAUSE_S, now - self._begun_at), 0.0
            self._reserve.take_back("checkpoint")

    def retry(self) -> None:
        """After `end`, ask for another attempt."""
        now = monotonic()
        self._retry_at = now + (self._pause_ends - now) * _PAUSES_AFTER_FAILURE
        self._failing_since = self._failing_since if self.failures else now
        self._futile_until = self._retry_at + min(now - self._failing_since, _LONGEST_PAUSE_S)
        self._room_at_failure = self._room()
        self.failures += 1


class ReplayCost:
    """Estimates how long recovery would take to repeat schema changes, which can be short in the log and slow to apply.

    The estimate follows from what a change has built. It depends neither on the form of its log record, nor on whether
    the work was done ahead of the commit.

    Attributes:
        total_s: the estimate for all changes so far.
    """

    def __init__(self, database: EngineState, saves_disk: Callable[[], bool] = lambda: True) -> None:
        self.total_s = 0.0
        self._database, self._saves_disk = database, saves_disk
        # A `LazyFree` identifies the entries of an index, which another definition may inherit.
        self._row_s = WeakKeyDictionary(
            {index.lazy_free: ROW_S for store in database.tables.values() for index in store.indexes.values()}
        )

    @advisory("estimate the time of a recovery")
    def add(self, before: Definitions) -> None:
        """Add the change that has just replaced `before`. The caller holds the commit lock."""
        database, cost_s = self._database, CHANGE_S
        for old, new in changed_tables(before.dictionary, database.dictionary):
            cost_s += CHANGE_S
            if new is None:
                continue
            store = database.tables[new.name]
            is_kept = old is not None and before.tables[old.name] is store
            if store.is_on_disk or not (is_kept or store.storage.is_converting):  # a check of rows on disk is slow too
                cost_s += store.count() * ROW_S
            for index in store.indexes.values():
                if index.lazy_free not in self._row_s:
                    self._row_s[index.lazy_free] = ROW_S + (
                        _expression_s(index, store) if index.is_computed or index.is_inverted else 0.0
                    )
                    cost_s += store.count() * self._row_s[index.lazy_free]
        self.total_s += cost_s

    @advisory("estimate the time of a recovery", float)
    def load_s(self) -> float:
        """The time to load a checkpoint of the current state, which includes building all indexes."""
        return sum(map(self._table_load_s, self._database.stores()))

    def _table_load_s(self, store: StoredTable) -> float:
        if store.is_on_disk and self._saves_disk():
            return CHANGE_S
        indexes_s = sum(self._row_s.get(index.lazy_free, ROW_S) for index in list(store.indexes.values()))
        return CHANGE_S + store.count() * (ROW_S + indexes_s)


def _expression_s(index: Index, store: StoredTable) -> float:
    """The least time that the index's expressions and terms take for one of a few rows."""
    times: list[float] = []
    for row in store.sample(SAMPLE_ROWS):
        began = thread_time()
        value = index.value_of(row)
        if index.is_inverted and index.holds(value):
            index.new_entries(is_ordered=True).add(value, 0)
        times.append(thread_time() - began)
        if len(times) > 1 and sum(times) > SAMPLE_S:
            break
    return min(times, default=0.0)
