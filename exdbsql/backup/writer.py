"""The client's side of a backup: receives the file, checks it and stores it."""

import hashlib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from exdbsql.backup.file_format import DIGEST_BYTES, MAGIC, info_from_bytes
from exdbsql.backup.files import as_path, atomic_file, file_errors
from exdbsql.backup.information import BackupInfo, PathName, Progress
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import BusyError, Error, OperationalError

Step = Callable[[str], Any]
"""Calls :meth:`exdbsql.backup.source.BackupSource.step`, possibly over the network."""


def write_backup(step: Step, name: PathName, all_nodes: bool, progress: Progress | None) -> BackupInfo:
    """Implement :meth:`exdbsql.Connection.backup`."""
    path = as_path(name)
    _refuse_other_file(path)
    with atomic_file(path) as write:
        is_refused = False
        try:
            try:
                info = info_from_bytes(step("begin all" if all_nodes else "begin"))
            except BusyError:  # the running backup is another caller's
                is_refused = True
                raise
            _receive(step, write, info, progress)
        finally:
            if not is_refused:
                with suppress(Error):  # a lost session has released its snapshot
                    step("end")
    return info


def _receive(step: Step, write: Callable[[bytes], None], info: BackupInfo, progress: Progress | None) -> None:
    digest, tail = hashlib.sha256(), b""
    if progress is not None:
        progress(0, info.rows)
    while (reply := step("read")) is not None:
        piece, rows = reply
        write(piece)
        tail += piece
        digest.update(tail[:-DIGEST_BYTES])
        tail = tail[-DIGEST_BYTES:]
        if progress is not None:
            progress(rows, info.rows)
    if tail != digest.digest():
        raise OperationalError("the backup arrived incomplete or damaged", sqlstate=sqlstate.DATA_CORRUPTED)


def _refuse_other_file(path: Path) -> None:
    with file_errors(path):
        if path.is_file():
            with path.open("rb") as file:
                if not MAGIC.startswith(file.read(len(MAGIC))):
                    raise OperationalError(
                        f"{path} exists and is not a backup",
                        sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
                        hint="Choose another name, or remove the file.",
                    )
