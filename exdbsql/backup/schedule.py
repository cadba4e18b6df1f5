"""Writes backups at a fixed interval in a background thread, and deletes old ones.

A file name ends with a *generation*, which is the ID of the cluster or standalone database. Only backups of the present
generation are deleted, so those of a database that has started empty cannot displace the ones that would restore it.

If the cluster cannot give a complete backup, the node stores what it has. Such a *partial* backup has another suffix,
and does not count when complete ones are deleted.

The member list does not tell a detached node from one that is gone. The last backup with the node-local rows of a former
member may be their only copy, so it is never deleted.
"""

import logging
import re
import time
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from exdbsql.backup.file_format import info_in
from exdbsql.backup.files import UNFINISHED, blocks, file_errors
from exdbsql.backup.information import BackupInfo, ScheduleStatus, canceled
from exdbsql.backup.left_out_rows import rows_of
from exdbsql.backup.source import BackupSource
from exdbsql.backup.writer import write_backup
from exdbsql.common.schedule import Schedule
from exdbsql.schema.errors import ClusterError, Error
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import make_folder, sync_folder

log = logging.getLogger("exdbsql.backup")

_TIME: Final = "%Y%m%dT%H%M%S.%fZ"
_COMPLETE: Final = ".backup"
_PARTIAL: Final = ".partial-backup"
_JITTER_S: Final = 0.05
"""Two runs can appear closer than the interval, because the timer does not use the wall clock."""


class _Stored(NamedTuple):
    time: float
    generation: str
    path: Path

    @property
    def is_partial(self) -> bool:
        return self.path.suffix == _PARTIAL

    def read_nodes(self) -> set[int]:
        """The nodes whose node-local rows the file has. A damaged or deleted file has none."""
        with suppress(FileNotFoundError), self.path.open("rb") as file:
            if (info := info_in(next(blocks(file), b""))) is not None:
                return set(info.nodes)
        return set()


class BackupSchedule(Schedule):
    """The scheduled backups of one node. It touches only files whose names it could have chosen.

    Args:
        name: the start of the file names.
        keep: the number of complete backups to retain.

    Raises:
        OperationalError: the directory cannot be created or read.
    """

    def __init__(
        self,
        source: BackupSource,
        folder: Path,
        name: str,
        *,
        interval_s: float,
        keep: int,
        all_nodes: bool,
    ) -> None:
        super().__init__("backup", interval_s)
        self._source, self._folder, self._name = source, folder, re.sub(r"[^\w-]", "_", name)
        self._keep, self._all_nodes = keep, all_nodes
        with file_errors(folder):
            make_folder(folder)
            stored = self._stored()
        newest = {one.is_partial: one for one in stored}
        self._partial_at = newest[True].time if True in newest else 0.0
        self._set(ScheduleStatus(newest[False].time, str(newest[False].path)) if False in newest else ScheduleStatus())

    def pause_s(self) -> float:
        """A backup is due one interval after the newest file, and at once if the clock was set back before it."""
        age_s = time.time() - (self._status.last_success or 0)
        return self.interval_s - age_s if age_s >= 0 else 0.0

    def run_once(self) -> bool:
        """Write a backup and apply the retention. Return whether both succeeded."""
        began = time.time()
        try:
            path = self._store(is_partial=False)
        except Exception as error:  # noqa: BLE001 - no failure may end the schedule
            reason = _reason(error)
            if isinstance(error, ClusterError) and not 0 <= began - self._partial_at < self.interval_s - _JITTER_S:
                reason += self._store_partial(began)
            if not self.stopped.is_set():
                log.error("scheduled backup failed: %s", reason)
                failures = self._status.failures + 1
                self._set(replace(self._status, last_failure=time.time(), last_error=reason, failures=failures))
            return False
        log.info("wrote backup %s", path)
        successes = self._status.successes + 1
        self._set(replace(self._status, last_success=time.time(), last_file=str(path), successes=successes))
        return True

    def _store_partial(self, began: float) -> str:
        """Return the outcome, as an addition to the report of the failure."""
        try:
            path = self._store(is_partial=True)
        except Exception as error:  # noqa: BLE001 - no failure may end the schedule
            return f"; a partial backup failed too: {_reason(error)}"
        self._partial_at = began
        return f"; wrote the partial backup {path}"

    def _store(self, *, is_partial: bool) -> Path:
        with file_errors(self._folder):
            path, info = self._write(is_partial=is_partial)
            self._delete_old(path, info)
        return path

    def _set(self, status: ScheduleStatus) -> None:
        self._status = self._source.schedule = status

    def _write(self, *, is_partial: bool) -> tuple[Path, BackupInfo]:
        make_folder(self._folder)
        for leftover in strict_paths.glob(self._folder, f"{self._name}{UNFINISHED}*"):
            leftover.unlink()
        unnamed = self._folder / f"{self._name}{UNFINISHED}"
        step, all_nodes = partial(self._source.step, self), self._all_nodes and not is_partial
        info = write_backup(step, unnamed, self._check_stop, all_nodes=all_nodes, allow_stale=is_partial)
        suffix = _PARTIAL if is_partial else _COMPLETE
        made = info.created_at
        while strict_paths.exists(path := self._folder / f"{self._name}-{made:{_TIME}}-{info.source_id:016x}{suffix}"):
            made += timedelta(microseconds=1)  # A clock can repeat a time.
        unnamed.replace(path)  # The file is complete and synced. Only its name had to wait for its content.
        sync_folder(self._folder)
        return path, info

    def _check_stop(self, done: int, total: int) -> None:
        if self.stopped.is_set():
            raise canceled()

    def _stored(self) -> list[_Stored]:
        """The backups in the directory, oldest first. Those with future times precede a step of the clock."""
        stored, now = [], time.time()
        for path in self._folder.iterdir():
            found = re.fullmatch(rf"{self._name}-(\d{{8}}T\d{{6}}\.\d{{6}}Z)-([0-9a-f]{{16}})", path.stem)
            if found and path.suffix in (_COMPLETE, _PARTIAL):
                made = datetime.strptime(found[1], _TIME).replace(tzinfo=UTC)
                stored.append(_Stored(made.timestamp(), found[2], path))
        return sorted(stored, key=lambda one: (one.time <= now, one))

    def _delete_old(self, newest: Path, info: BackupInfo) -> None:
        stored = sorted(self._stored(), key=lambda one: one.path == newest)  # the clock may have been set back
        own = [one for one in stored if one.generation == stored[-1].generation]
        complete = [one for one in own if not one.is_partial]
        expired = {*complete[: -self._keep], *(one for one in own[: -self._keep] if one.is_partial)}
        saved: set[int] = set()
        for one in reversed(own):
            last_of = one.read_nodes() - saved if info.has_node_local_tables else set()
            saved |= last_of
            if one in expired and last_of:
                log.warning("keeping %s until you delete it: later backups lack the %s", one.path, rows_of(last_of))
            elif one in expired:
                one.path.unlink(missing_ok=True)


def _reason(error: Exception) -> str:
    if not isinstance(error, Error):
        return repr(error)
    return f"{error.message} ({error.hint})" if error.hint else error.message
