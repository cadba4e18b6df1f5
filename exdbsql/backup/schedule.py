"""Writes backups at a fixed interval in a background thread, and deletes old ones.

A file name ends with a *generation*, which changes when the database may have started empty. The last backup of each
earlier generation is kept, so backups of an empty database cannot displace the ones that are needed to restore it.
"""

import logging
import re
import secrets
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from exdbsql.backup.files import UNFINISHED, file_errors
from exdbsql.backup.information import ScheduleStatus, canceled
from exdbsql.backup.source import BackupSource
from exdbsql.backup.writer import write_backup
from exdbsql.common.schedule import Schedule
from exdbsql.schema.errors import Error
from exdbsql.schema.files.disk_sync import make_folder, sync_folder

log = logging.getLogger("exdbsql.backup")

_TIME: Final = "%Y%m%dT%H%M%S.%fZ"


class _Stored(NamedTuple):
    time: float
    generation: str
    path: Path


class BackupSchedule(Schedule):
    """The scheduled backups of one node. It touches only files whose names it could have chosen.

    Args:
        name: the start of the file names.
        keep: the number of backups to retain.
        is_durable: whether the database survives a restart.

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
        is_durable: bool,
    ) -> None:
        super().__init__("backup", interval_s)
        self._source, self._folder, self._name = source, folder, re.sub(r"[^\w-]", "_", name)
        self._keep, self._all_nodes = keep, all_nodes
        self._generation = 0 if is_durable else secrets.randbits(64)
        with file_errors(folder):
            make_folder(folder)
            stored = self._stored()
        self._set(ScheduleStatus(stored[-1].time, str(stored[-1].path)) if stored else ScheduleStatus())

    def pause_s(self) -> float:
        """A backup is due one interval after the newest file, and at once if the clock was set back before it."""
        age_s = time.time() - (self._status.last_success or 0)
        return self.interval_s - age_s if age_s >= 0 else 0.0

    def run_once(self) -> bool:
        """Write a backup and apply the retention. Return whether both succeeded."""
        try:
            with file_errors(self._folder):
                path = self._write()
                self._delete_old(path)
        except Exception as error:  # noqa: BLE001 - no failure may end the schedule
            if not self.stopped.is_set():
                reason = error.message if isinstance(error, Error) else repr(error)
                log.error("scheduled backup failed: %s", reason)
                failures = self._status.failures + 1
                self._set(replace(self._status, last_failure=time.time(), last_error=reason, failures=failures))
            return False
        log.info("wrote backup %s", path)
        successes = self._status.successes + 1
        self._set(replace(self._status, last_success=time.time(), last_file=str(path), successes=successes))
        return True

    def _set(self, status: ScheduleStatus) -> None:
        self._status = self._source.schedule = status

    def _write(self) -> Path:
        make_folder(self._folder)
        for leftover in self._folder.glob(f"{self._name}{UNFINISHED}*"):
            leftover.unlink()
        unnamed = self._folder / f"{self._name}{UNFINISHED}"
        info = write_backup(partial(self._source.step, self), unnamed, self._all_nodes, self._check_stop)
        generation = info.cluster_id or self._generation
        made = info.created_at
        while (path := self._folder / f"{self._name}-{made:{_TIME}}-{generation:016x}.backup").exists():
            made += timedelta(microseconds=1)  # A clock can repeat a time.
        unnamed.replace(path)
        sync_folder(self._folder)
        if not info.is_current:
            log.warning("backup %s may lack recent commits, because the node has no quorum", path)
        return path

    def _check_stop(self, done: int, total: int) -> None:
        if self.stopped.is_set():
            raise canceled()

    def _stored(self) -> list[_Stored]:
        """The backups in the directory, oldest first. Those with future times precede a step of the clock."""
        stored, now = [], time.time()
        for path in self._folder.iterdir():
            if found := re.fullmatch(rf"{self._name}-(\d{{8}}T\d{{6}}\.\d{{6}}Z)-([0-9a-f]{{16}})\.backup", path.name):
                made = datetime.strptime(found[1], _TIME).replace(tzinfo=UTC)
                stored.append(_Stored(made.timestamp(), found[2], path))
        return sorted(stored, key=lambda one: (one.time <= now, one))

    def _delete_old(self, newest: Path) -> None:
        stored = sorted(self._stored(), key=lambda one: one.path == newest)  # the clock may have been set back
        last_of = {one.generation: one for one in stored}
        for one in stored[: -self._keep]:
            if one is not last_of[one.generation]:
                one.path.unlink(missing_ok=True)
