"""Archives the history of one node, whatever its role in a cluster.

One thread uploads commits and takes the snapshots of backups. A second one uploads the periodic backups and applies the
retention, so that commits do not wait for either. No lock of the database is held while the store is used.
"""

import atexit
import json
import logging
import os
import secrets
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from threading import Event, Thread
from time import monotonic, time
from typing import Final

from exdbsql.archive.layout import Base, Point, Series, as_microseconds, list_series, shown
from exdbsql.archive.retention import expired
from exdbsql.archive.shipping import ForkError, GapError, Shipper
from exdbsql.backup.information import ArchiveParams, ArchiveStatus, archive_store, canceled
from exdbsql.backup.source import BackupSource
from exdbsql.cluster.features import LEVEL_4_ROWS
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.history.recorder import ARCHIVE
from exdbsql.engine.history.segments import Mark, Segment
from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import BusyError, Error
from exdbsql.schema.threads.supervisor import Task

log = logging.getLogger("exdbsql.backup")

INTERVAL_S = 2.0
RETRY_S = 30.0
"""The pause after a failed backup."""
REVIEW_S = 600.0
"""So often the node checks that the store still has its series."""
PATIENCE_S = 10.0
"""Closing gives up after so long without progress."""
_STATE: Final = "archive-position"


class Archiver:
    """The archiving of an open database. It begins at once."""

    def __init__(
        self, params: ArchiveParams, engine: Engine, replication: Replication | None, source: BackupSource
    ) -> None:
        self.params, self._store = params, archive_store(params)
        self._engine, self._history, self._replication, self._source = engine, engine.history, replication, source
        self._status = ArchiveStatus(self._store.location)
        self._errors: dict[str, str] = {}
        self._shipper: Shipper | None = None
        self._timeline = ""
        self._needed = "", 0
        self._is_retained = self._is_closing = self._has_grown = self._was_ready = False
        self._review_at = self._retry_at = self._progress_at = 0.0
        self._current_at, self._process = time(), os.getpid()
        self._uploader: Thread | None = None
        self._has_begun = Event()
        self._history.limit_bytes = params.history_limit or self._history.limit_bytes
        self._load()
        source.awaits_archive = self._needs
        self._task = Task("archive", self._step, engine.supervisor)
        self._task.start()
        atexit.register(self.close)
        if replication is None and self._shipper is None:  # The caller's first commit should be archived too.
            self._has_begun.wait(PATIENCE_S)

    def status(self) -> ArchiveStatus:
        """Any thread may call this."""
        place = self._history.place
        is_current = self._shipper is not None and self._needed == (place.run, place.position.number)
        lag_s = 0.0 if is_current else max(time() - self._current_at, 0.0)
        error = "; ".join(self._errors.copy().values()) or None
        return replace(self._status, timeline=self._timeline, lag_s=lag_s, is_failing=bool(error), last_error=error)

    def close(self) -> None:
        """Upload the rest for as long as the store takes it. A durable database keeps what remains for its next start."""
        atexit.unregister(self.close)
        if self._is_closing or self._process != os.getpid():
            return
        self._history.flush()
        self._is_closing, self._progress_at = True, monotonic()
        self._task.wake()
        while self._task.is_running and monotonic() < self._progress_at + PATIENCE_S:
            self._task.join(0.1)
        if self._uploader is not None:
            self._uploader.join(max(self._progress_at + PATIENCE_S - monotonic(), 0))
        self._task.stop(0)
        if lag_s := self.status().lag_s:
            log.warning("the archive %s lacks the commits of the last %.0f s", self._store.location, lag_s)

    def _step(self) -> float | None:
        began, is_last = monotonic(), self._is_closing
        with self._reporting("commits"), suppress(BusyError):
            if self._is_recording():
                self._continue_series()
                if self._shipper is None and self._may_back_up() and (is_last or began >= self._retry_at):
                    with self._reporting("backup"):
                        self._begin_series()
        self._has_begun.set()
        return None if is_last else max(began + INTERVAL_S - monotonic(), 0.0)

    @contextmanager
    def _reporting(self, job: str) -> Iterator[None]:
        try:
            yield
            if self._errors.pop(job, None) and not self._errors:
                log.info("archiving to %s works again", self._store.location)
        except (Error, OSError, GapError) as error:
            reason = error.message if isinstance(error, Error) else str(error)
            if job not in self._errors and not self._task.stopped.is_set():
                log.error("archiving has failed, and will be retried: %s", reason)
            self._errors[job] = reason
            self._status = replace(self._status, failures=self._status.failures + 1)
            self._count("failed")

    def _count(self, outcome: str) -> None:
        figures, column = self._source.archive_figures, f"{outcome}_count"
        figures.update({column: figures.get(column, 0) + 1, f"last_{outcome}_time": datetime.now(UTC)})

    def _may_back_up(self) -> bool:
        replication = self._replication
        return replication is None or (not self._is_closing and (replication.is_ready or replication.is_detached))

    def _is_recording(self) -> bool:
        if not self._is_retained and self._may_back_up():
            if self._replication is not None and not self._replication.is_detached:
                self._replication.node.require_level(LEVEL_4_ROWS, "archiving")
            with self._engine.commit_lock:
                self._history.retain(ARCHIVE, self._needs)
            self._is_retained = True
        return self._is_retained and self._history.is_recording

    def _needs(self, segment: Segment) -> bool:
        run, number = self._needed
        return segment.run == run and segment.end.number > number

    def _continue_series(self) -> None:
        if (shipper := self._shipper) is None:
            return
        try:
            with suppress(Error):  # A database that cannot write still has earlier commits.
                self._record_sequences()
            if not self._review_at:
                self._review(shipper)
            self._ship(shipper, time())
            if self._uploader is not None and self._uploader.is_alive():
                return
            interval = min(self.params.backup_interval, self.params.retention).total_seconds()
            is_due = time() >= (self._status.last_backup or 0) + interval and monotonic() >= self._retry_at
            if (is_due := is_due and self._may_back_up()) or monotonic() >= self._review_at:
                self._review(shipper)
                if any(shipper.series.starts(shipper.point)):
                    raise ForkError
            if is_due:
                self._back_up(shipper)
        except GapError as gap:
            self._end_series(shipper, gap)

    def _record_sequences(self) -> None:
        """A node that is behind must wait, because the entries that it lacks would get the time of this commit."""
        replication = self._replication
        is_ready = replication is None or replication.is_detached or replication.node.status().ready
        self._was_ready |= is_ready
        if is_ready or (self._was_ready and self._is_closing):  # A closing node has left its cluster.
            self._history.tick()

    def _review(self, shipper: Shipper) -> None:
        bases = [base for one in list_series(self._store) if str(one) == str(shipper.series) for base in one.bases]
        if not bases:
            self._timeline = ""
            raise GapError("the archive lacks the backups of this node")
        if bases[-1].point > shipper.point:
            raise ForkError
        self._status = replace(self._status, last_backup=bases[-1].taken_us / 1e6)
        self._review_at = monotonic() + REVIEW_S

    def _ship(self, shipper: Shipper, now: float, mark: Mark | None = None) -> None:
        """The history is synced first, so that a recovery keeps the bytes that the store has."""
        mark = mark or self._history.place
        if self._needed != (mark.run, mark.position.number):
            self._history.flush()
        while shipper.ship(Point(mark.time_us, *mark.position)):
            self._has_grown, self._current_at = True, max(self._current_at, shipper.point.time_us / 1e6)
            self._count("archived")
            self._save(shipper)
        self._current_at = now

    def _end_series(self, shipper: Shipper, gap: GapError) -> None:
        """A directory that does not continue its run at the start may be an old copy, and so leaves its timeline."""
        log.warning("the archive has a gap after %s, until a new backup: %s", shown(shipper.point.time_us), gap)
        if isinstance(gap, ForkError) or not (self._has_grown or shipper.run == self._history.place.run):
            self._timeline = ""
        self._shipper, self._needed, self._retry_at = None, ("", 0), 0.0
        start = shipper.point.time_us / 1e6
        self._status = replace(self._status, gaps=self._status.gaps + 1, gap_start=start, gap_end=None)

    def _snapshot(self, stack: ExitStack) -> tuple[Mark, Base, Iterator[bytes]]:
        mark, taken, pieces = self._source.base_backup(stack)
        self._has_begun.set()
        self._history.flush()
        if not self._history.is_live(mark.run) or (self._engine.in_cluster and not mark.cluster):
            raise BusyError("the history of commits is not being recorded")
        return mark, Base(Point(mark.time_us, *mark.position), max(as_microseconds(taken), mark.time_us)), pieces

    def _begin_series(self) -> None:
        """Commits wait for the first backup, because they are useless without it."""
        if self._errors:  # No snapshot is held for a store that is still down.
            list_series(self._store)
        with ExitStack() as stack:
            self._needed = self._history.place.run, self._history.place.position.number
            mark, base, pieces = self._snapshot(stack)
            if mark.cluster or not self._timeline.startswith("s"):
                self._timeline = f"c{mark.cluster:016x}" if mark.cluster else f"s{secrets.token_hex(8)}"
            series = Series(self._store, self._timeline, self._engine.node_id, secrets.token_hex(4))
            self._upload(series, base, pieces)
        log.info("archiving to %s in timeline %s", self._store.location, self._timeline)
        self._status = replace(self._status, gap_end=self._status.gap_start and base.point.time_us / 1e6)
        self._shipper, self._has_grown = Shipper(self._history, series, mark.run, base.point, self._proceed), True
        self._save(self._shipper)
        self._ship(self._shipper, time())
        if self._uploader is None or not self._uploader.is_alive():
            self._uploader = self._engine.supervisor.start("archive-backup", self._prune, series)

    def _back_up(self, shipper: Shipper) -> None:
        """An object of commits ends exactly at the backup, and is stored before it."""

        def upload(snapshot: ExitStack) -> None:
            with self._reporting("backup"), snapshot:
                self._upload(shipper.series, base, pieces)
            self._prune(shipper.series)

        with ExitStack() as stack:
            mark, base, pieces = self._snapshot(stack)
            self._ship(shipper, base.taken_us / 1e6, mark)
            if (shipper.run, shipper.point) == (mark.run, base.point):
                self._uploader = self._engine.supervisor.start("archive-backup", upload, stack.pop_all())

    def _upload(self, series: Series, base: Base, pieces: Iterable[bytes]) -> None:
        def watched() -> Iterator[bytes]:
            for piece in pieces:
                yield piece
                self._proceed(is_progress=self._shipper is None)

        try:
            self._store.put(series.backup_name(base), watched(), create=True)
        except Error:
            self._retry_at = monotonic() + RETRY_S * ("backup" in self._errors)
            raise
        self._status = replace(self._status, last_backup=base.taken_us / 1e6)

    def _prune(self, series: Series) -> None:
        with self._reporting("retention"):
            for name in expired(series, int((time() - self.params.retention.total_seconds()) * 1e6)):
                self._proceed(is_progress=False)
                self._store.delete(name)

    def _proceed(self, *, is_progress: bool = True) -> None:
        """A thread that `close` has given up on must not touch the database or its directory."""
        if self._task.stopped.is_set():
            raise canceled()
        if is_progress:
            self._progress_at = monotonic()

    def _save(self, shipper: Shipper) -> None:
        self._proceed()
        series, gap = shipper.series, (self._status.gaps, self._status.gap_start, self._status.gap_end)
        state = [series.timeline, series.id, shipper.run, shipper.point, gap]
        self._history.files.create(_STATE, [json.dumps(state).encode()])
        self._needed = shipper.run, shipper.point.number

    def _load(self) -> None:
        """Without a readable position, a new series begins."""
        with suppress(OSError, Error, TypeError, ValueError):
            timeline, series_id, run, point, gap = json.loads(self._history.files.path(_STATE).read_bytes())
            series, (gaps, start, end) = Series(self._store, timeline, self._engine.node_id, series_id), gap
            self._shipper = shipper = Shipper(self._history, series, run, Point(*map(int, point)), self._proceed)
            self._timeline, self._needed = timeline, (run, shipper.point.number)
            self._status = replace(self._status, gaps=gaps, gap_start=start, gap_end=end)
            if shipper.point.number != self._history.place.position.number:
                self._current_at = shipper.point.time_us / 1e6
