"""Decides when the tables on disk call for a checkpoint.

A move, an index build or a bulk load can be short in the log and slow to repeat. The last checkpoint also keeps the
files of deleted data. Against that stands the cost of a checkpoint, which writes all tables that are in memory.
"""

from collections.abc import Callable
from pathlib import Path
from time import monotonic
from typing import Final

from exdbsql.engine.disk.disk import LONGEST_FLUSH_S, Disk
from exdbsql.engine.durability.table_files import obsolete_bytes
from exdbsql.engine.log.wal import WriteAheadLog
from exdbsql.schema.threads.jobs import Scheduler

BUSY_WORK_S: Final = 2.0
IDLE_WORK_S: Final = 0.1
"""Less work since the last checkpoint is left to recovery."""
PREPARING_WORK_S: Final = 30.0
"""Replaces `BUSY_WORK_S` while jobs already compete with commits. No checkpoint can save uncommitted work."""

OBSOLETE_BYTES: Final = 1 << 20
_BUSY_OBSOLETE_SHARE: Final = 0.5
_IDLE_TICKS: Final = 2
_AFTER_FAILURE_S: Final = 10.0


class DiskSchedule:
    """Follows the disk of one database. `load_s` estimates the time to load its tables in memory."""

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
