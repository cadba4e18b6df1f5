"""Archives the history of one node, whatever its role in a cluster.

One thread uploads commits and takes the snapshots of backups. A second one uploads the periodic backups and applies the
retention, so that commits do not wait for either. No lock of the database is held while the store is used.

Before each upload, the node checks the end of its chain (:mod:`exdbsql.archive.chain`). It reviews the whole chain at
the start, periodically and on closing. A hole is a failure until the objects return or a new series has its backup.
"""

import atexit
import json
import logging
import os
import secrets
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import astuple, replace
from datetime import UTC, datetime
from math import ceil
from threading import Event, Thread
from time import monotonic
from typing import Final

from exdbsql.archive.chain import Chain, StoredBackup, Totals
from exdbsql.archive.forks import has_rival
from exdbsql.archive.layout import Base, Point, Series, as_microseconds, list_series, shown
from exdbsql.archive.retention import expired, horizon
from exdbsql.archive.shipping import ForkError, GapError, Shipper
from exdbsql.backup.information import ArchiveParams, ArchiveStatus, archive_store, canceled
from exdbsql.backup.source import BackupSource
from exdbsql.backup.stores import is_url
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.history.recorder import ARCHIVE
from exdbsql.engine.history.segments import Mark, Segment
from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import BusyError, Error
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.supervisor import Task

log = logging.getLogger("exdbsql.backup")

INTERVAL_S = 2.0
"""The default time between uploads of commits. With a longer one, the other work keeps this pace."""
RETRY_S = 30.0
"""The pause after a failed backup."""
REVIEW_S = 5.0
"""The least pause between reviews of a folder. The pause grows with the chain, because its listing does."""
ABSENCE_S = 10.0
"""How long a running node waits for a store that has become empty, because its mount may return."""
PROGRESS_TIMEOUT_S = 10.0
"""Closing gives up after so long without progress."""
_BUCKET_REVIEW_S, _LONGEST_REVIEW_S = 60.0, 600.0
_CLOCK_STEP_US: Final = 60_000_000
"""A clock that is set back further causes a backup, whose name records the step."""
_STATE: Final = "archive-position"
_CHAIN: Final = "archive-chain"
"""Repeats the state, with the chain. It may be missing."""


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
        self._timeline = self._saved_writer = ""
        self._needed = "", 0
        self._is_retained = self._is_closing = self._has_grown = self._was_ready = False
        self._review_at = self._retry_at = self._progress_at = self._ship_at = 0.0
        self._upload_s = params.interval.total_seconds() if params.interval else INTERVAL_S
        self._current_at, self._process = monotonic(), os.getpid()
        self._interval_us = int(min(params.backup_interval, params.retention).total_seconds() * 1e6)
        self._recipients = sorted(set(map(str, self._store.keys.recipients)))
        self._saving = new_lock()
        self._begun: set[str] = set()
        self._uploader: Thread | None = None
        self._has_begun = Event()
        self._history.limit_bytes = params.history_limit or self._history.limit_bytes
        self._load()
        source.awaits_archive = self._needs
        self._task = Task("archive", self._step, engine.supervisor)
        self._task.start()
        atexit.register(self.close)
        if replication is None and self._shipper is None:  # The caller's first commit should be archived too.
            self._has_begun.wait(PROGRESS_TIMEOUT_S)

    def status(self) -> ArchiveStatus:
        """Any thread may call this."""
        place = self._history.place
        is_current = self._shipper is not None and self._needed == (place.run, place.position.number)
        lag_s = 0.0 if is_current and not self._has_hole else monotonic() - self._current_at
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
        while self._task.is_running and monotonic() < self._progress_at + PROGRESS_TIMEOUT_S:
            self._task.join(0.1)
        if self._uploader is not None:
            self._uploader.join(max(self._progress_at + PROGRESS_TIMEOUT_S - monotonic(), 0))
        self._task.stop(0)
        if lag_s := self.status().lag_s:
            log.warning("the archive %s lacks the commits of the last %.0f s", self._store.location, lag_s)

    def _step(self) -> float | None:
        began, is_last = monotonic(), self._is_closing
        with self._reporting("commits"), suppress(BusyError):
            if self._is_recording():
                self._continue_series(began)
                needs_series = self._shipper is None or self._has_hole
                if needs_series and self._may_back_up() and (is_last or monotonic() >= self._retry_at):
                    with self._reporting("backup"):
                        self._begin_series()
        self._has_begun.set()
        return None if is_last else max(began + self._upload_s / ceil(self._upload_s / INTERVAL_S) - monotonic(), 0.0)

    @contextmanager
    def _reporting(self, job: str) -> Iterator[None]:
        try:
            yield
            self._succeed(job)
        except (Error, OSError, GapError) as error:
            self._fail(job, error.message if isinstance(error, Error) else str(error))

    def _succeed(self, job: str) -> None:
        if self._errors.pop(job, None) and not self._errors:
            log.info("archiving to %s works again", self._store.location)

    def _fail(self, job: str, reason: str) -> None:
        if job not in self._errors and not self._task.stopped.is_set():
            log.error("archiving has failed, and will be retried: %s", reason)
        self._errors[job] = reason
        self._status = replace(self._status, failures=self._status.failures + 1)
        self._count("failed")

    @property
    def _has_hole(self) -> bool:
        return "chain" in self._errors

    def _count(self, outcome: str) -> None:
        figures, column = self._source.archive_figures, f"{outcome}_count"
        figures.update({column: figures.get(column, 0) + 1, f"last_{outcome}_time": datetime.now(UTC)})

    def _may_back_up(self) -> bool:
        replication = self._replication
        return replication is None or (not self._is_closing and (replication.is_ready or replication.is_detached))

    def _is_recording(self) -> bool:
        if not self._is_retained and self._may_back_up():
            with self._engine.commit_lock:
                self._history.retain(ARCHIVE, self._needs)
            self._is_retained = True
        return self._is_retained and self._history.is_recording

    def _needs(self, segment: Segment) -> bool:
        run, number = self._needed
        return segment.run == run and segment.end.number > number

    def _continue_series(self, began: float) -> None:
        if (shipper := self._shipper) is None:
            return
        try:
            with suppress(Error):  # A database that cannot write still has earlier commits.
                self._record_sequences()
            is_idle = self._uploader is None or not self._uploader.is_alive()
            is_due = is_idle and self._is_backup_due(shipper) and monotonic() >= self._retry_at and self._may_back_up()
            mark, now = self._history.place, monotonic()
            is_time = is_due or self._is_closing or began >= self._ship_at
            is_shipping = is_time and mark.position.number > shipper.point.number and not self._has_hole
            is_reviewed = is_due or self._is_closing or now >= self._review_at
            is_reviewed = is_reviewed or (is_shipping and self._needs_writer(shipper))
            if is_reviewed or (is_shipping and shipper.chain.hole(shipper.series)):
                self._review(shipper)
            if is_time and not self._has_hole:
                self._ship(shipper, now, mark)
                self._ship_at = began + self._upload_s - INTERVAL_S / 2
                if is_due:
                    self._back_up(shipper)
        except GapError as gap:
            self._end_series(shipper, gap)

    def _is_backup_due(self, shipper: Shipper) -> bool:
        """A backup is due after the interval, for new recipients, and once after the clock was set back."""
        if (backup := shipper.chain.backup) is None or backup.recipients != self._recipients:
            return True
        (point, taken_us), latest_us, now_us = backup.base, self._history.place.time_us, self._engine.clock_us()
        seen_us = max(taken_us, latest_us) if latest_us > point.time_us else taken_us
        return not seen_us - min(_CLOCK_STEP_US, self._interval_us) <= now_us < taken_us + self._interval_us

    def _record_sequences(self) -> None:
        """A node that is behind must wait, because the entries that it lacks would get the time of this commit."""
        replication = self._replication
        is_ready = replication is None or replication.is_detached or replication.node.status().ready
        self._was_ready |= is_ready
        if is_ready or (self._was_ready and self._is_closing):  # A closing node has left its cluster.
            self._history.tick()

    def _review(self, shipper: Shipper) -> None:
        """Report or clear a hole. Raise ForkError if the store has more of this node than its data directory."""
        series, chain, every = shipper.series, shipper.chain, list_series(self._store)
        own = {one.id: one for one in every if (one.timeline, one.node) == (series.timeline, series.node)}
        stored = own.get(series.id, series).up_to(shipper.writer)
        if is_found := stored.writer == shipper.writer and bool(stored.bases):
            series.branch = stored.branch
            if has_rival(stored):
                raise ForkError
        while series.writer == shipper.writer and any(
            series.starts(shipper.point)
        ):  # An upload may have succeeded without an answer.
            mark = self._history.place
            self._history.flush()
            if not self._ship_object(shipper, mark):
                raise ForkError
        hole = chain.hole(series, shipper.point) if is_found else f"{self._store.location} lacks its backups"
        rivals = own.keys() - self._begun if hole else set()
        if any(own[one].bases[-1].point.number > shipper.point.number for one in own.keys() & {series.id, *rivals}):
            raise ForkError
        if hole:
            if not self._has_hole:
                self._retry_at = monotonic() + ABSENCE_S if self._review_at and not every else 0.0
            self._review_at = monotonic() + RETRY_S * bool(every)
            self._fail("chain", f"the archive of this node has a hole: {hole}")
            if shipper.run != self._history.place.run:
                raise GapError("the history of commits has begun anew")
            return
        if self._has_hole:
            self._succeed("backup")
            self._succeed("chain")
        base, before = (chain.backup.base, chain.backup.before) if chain.backup else (stored.bases[-1], Totals())
        self._status = replace(self._status, last_backup=base.taken_us / 1e6)
        objects = chain.totals.objects - before.objects
        pause_s = _BUCKET_REVIEW_S + objects if is_url(self.params.url) else REVIEW_S * (1 + objects / 250)
        self._review_at = monotonic() + min(pause_s, _LONGEST_REVIEW_S)

    def _ship(self, shipper: Shipper, now: float, mark: Mark) -> None:
        """The history is synced first, so that a recovery keeps the bytes that the store has."""
        if self._needed != (mark.run, mark.position.number):
            self._history.flush()
        if mark.position.number > shipper.point.number and self._needs_writer(shipper):
            shipper.begin_writer()
        if shipper.writer != self._saved_writer:
            self._save(shipper)
        while self._ship_object(shipper, mark):
            if (age_s := self._age_s(shipper.point)) >= 0:
                self._current_at = max(self._current_at, monotonic() - age_s)
        self._current_at = now

    def _needs_writer(self, shipper: Shipper) -> bool:
        return not (shipper.is_writer or self._store.has_conditional_writes())

    def _ship_object(self, shipper: Shipper, mark: Mark) -> bool:
        if not shipper.ship(Point(mark.time_us, *mark.position)):
            return False
        self._has_grown = True
        self._count("archived")
        self._save(shipper)
        return True

    def _age_s(self, point: Point) -> float:
        return (self._engine.clock_us() - point.time_us) / 1e6

    def _end_series(self, shipper: Shipper, gap: GapError) -> None:
        """A directory that does not continue its run at the start may be an old copy, and so leaves its timeline."""
        log.warning("the archive has a gap after %s, until a new backup: %s", shown(shipper.point.time_us), gap)
        if isinstance(gap, ForkError) or not (self._has_grown or shipper.run == self._history.place.run):
            self._timeline = ""
        self._shipper, self._needed, self._retry_at = None, ("", 0), 0.0
        self._count_gap(shipper.point.time_us)

    def _count_gap(self, start_us: int) -> None:
        self._status = replace(self._status, gaps=self._status.gaps + 1, gap_start=start_us / 1e6, gap_end=None)

    def _snapshot(self, stack: ExitStack) -> tuple[Mark, Base, Iterator[bytes]]:
        mark, taken, pieces = self._source.base_backup(stack)
        self._has_begun.set()
        self._history.flush()
        if not self._history.is_live(mark.run) or (self._engine.in_cluster and not mark.cluster):
            raise BusyError("the history of commits is not being recorded")
        return mark, Base(Point(mark.time_us, *mark.position), as_microseconds(taken)), pieces

    def _timeline_in(self, cluster: int) -> str:
        """A confined site lacks the commits to withheld tables, so a restore must never mix its series with others."""
        node, engine = self._engine.node_id, self._engine
        is_filtered = node in engine.dictionary.access.admissions and engine.features.has_level_6()
        return f"c{cluster ^ (node + 1) if is_filtered else cluster:016x}"

    def _begin_series(self) -> None:
        """Commits wait for the first backup, because they are useless without it.

        A series with a hole ends only when that backup is stored. Until then, its objects may return.
        """
        if self._errors:  # No snapshot is held for a store that is still down.
            list_series(self._store)
        with ExitStack() as stack:
            if self._shipper is None:
                self._needed = self._history.place.run, self._history.place.position.number
            mark, base, pieces = self._snapshot(stack)
            if mark.cluster:
                self._timeline = self._timeline_in(mark.cluster)
            elif not self._timeline.startswith("s"):
                self._timeline = f"s{secrets.token_hex(8)}"
            series = Series(self._store, self._timeline, self._engine.node_id, secrets.token_hex(4))
            shipper = Shipper(self._history, series, mark.run, base.point, self._proceed)
            shipper.is_writer = True
            self._begun.add(series.id)
            self._upload(shipper, base, pieces, Totals())
        log.info("archiving to %s in timeline %s", self._store.location, self._timeline)
        if (broken := self._shipper) is not None:
            self._count_gap(broken.chain.backup.base.taken_us if broken.chain.backup else broken.point.time_us)
        self._status = replace(self._status, gap_end=self._status.gap_start and base.taken_us / 1e6)
        self._shipper, self._has_grown, self._review_at = shipper, True, monotonic()
        self._succeed("chain")
        self._save(shipper)
        self._ship(shipper, monotonic(), self._history.place)
        if self._uploader is None or not self._uploader.is_alive():
            self._uploader = self._engine.supervisor.start("archive-backup", self._prune, series, base)

    def _back_up(self, shipper: Shipper) -> None:
        """An object of commits ends exactly at the backup, and is stored before it."""

        def upload(snapshot: ExitStack, before: Totals) -> None:
            with self._reporting("backup"), snapshot:
                self._upload(shipper, base, pieces, before)
                self._save(shipper)
            self._prune(shipper.series, base)

        with ExitStack() as stack:
            now, (mark, base, pieces) = monotonic(), self._snapshot(stack)
            self._ship(shipper, now, mark)
            if (shipper.run, shipper.point) == (mark.run, base.point):
                start = self._engine.supervisor.start
                self._uploader = start("archive-backup", upload, stack.pop_all(), shipper.chain.totals)

    def _upload(self, shipper: Shipper, base: Base, pieces: Iterable[bytes], before: Totals) -> None:
        """Closing waits for a backup without which later commits may be useless."""
        is_required = shipper.chain.backup is None or shipper.chain.backup.recipients != self._recipients

        def watched() -> Iterator[bytes]:
            for piece in pieces:
                yield piece
                self._proceed(is_progress=is_required)

        try:
            size = self._store.put(shipper.series.backup_name(base), watched(), create=True)
        except Error:
            self._retry_at = monotonic() + RETRY_S * ("backup" in self._errors)
            raise
        shipper.chain.backup = StoredBackup(base, size, self._recipients, before)
        self._status = replace(self._status, last_backup=base.taken_us / 1e6)

    def _prune(self, series: Series, newest: Base) -> None:
        with self._reporting("retention"):
            retention_us, now_us = int(self.params.retention.total_seconds() * 1e6), newest.taken_us
            for name in expired(series, horizon(series, now_us, retention_us, self._interval_us), now_us):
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
        with shipper.lock, self._saving:
            if shipper is self._shipper:
                name = series.id if shipper.writer == series.id else f"{series.id}.{shipper.writer}"
                state = [series.timeline, name, shipper.run, shipper.point, gap]
                self._history.files.create(_CHAIN, [json.dumps([state, astuple(shipper.chain)]).encode()])
                self._history.files.create(_STATE, [json.dumps(state).encode()])
                self._needed, self._saved_writer = (shipper.run, shipper.point.number), shipper.writer

    def _load(self) -> None:
        """Without a readable position, a new series begins. Without its chain, a backup is due."""
        with suppress(OSError, Error, TypeError, ValueError):
            timeline, name, run, point, gap = json.loads(self._history.files.path(_STATE).read_bytes())
            series_id, _, writer = str(name).partition(".")
            series, (gaps, start, end) = Series(self._store, timeline, self._engine.node_id, series_id), gap
            self._shipper = shipper = Shipper(self._history, series, run, Point(*map(int, point)), self._proceed)
            shipper.writer = self._saved_writer = writer or series_id
            self._timeline, self._needed = timeline, (run, shipper.point.number)
            self._status = replace(self._status, gaps=gaps, gap_start=start, gap_end=end)
            if shipper.point.number != self._history.place.position.number:
                self._current_at -= max(self._age_s(shipper.point), 0)
            (_, chain_id, _, end, _), chain = json.loads(self._history.files.path(_CHAIN).read_bytes())
            if chain_id == name and end >= point:  # A crash can separate the two files.
                shipper.chain, shipper.point = Chain.from_json(*chain), Point(*end)
                self._needed = run, shipper.point.number
