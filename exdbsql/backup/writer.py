"""The client's side of a backup: receives the file, checks it and stores it."""

import hashlib
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing, suppress
from typing import Any

from exdbsql.backup.encryption import Keys
from exdbsql.backup.file_format import DIGEST_BYTES, MAGIC, info_from_bytes
from exdbsql.backup.information import BackupInfo, Place, Progress
from exdbsql.backup.places import save
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import BusyError, Error, OperationalError

Step = Callable[[str], Any]
"""Calls :meth:`exdbsql.backup.source.BackupSource.step`, possibly over the network."""


def write_backup(
    step: Step, place: Place, all_nodes: bool, progress: Progress | None, recipients: str | Sequence[str] = ()
) -> BackupInfo:
    """Implement :meth:`exdbsql.Connection.backup`."""
    info: BackupInfo

    def pieces() -> Generator[bytes, None, None]:
        nonlocal info
        is_refused = False
        try:
            try:
                info = info_from_bytes(step("begin all" if all_nodes else "begin"))
            except BusyError:  # the running backup is another caller's
                is_refused = True
                raise
            yield from receive(step, info, progress)
        finally:
            if not is_refused:
                with suppress(Error):  # a lost session has released its snapshot
                    step("end")

    with closing(pieces()) as chunks:
        save(place, chunks, Keys(recipients), MAGIC)
    return info


def receive(step: Step, info: BackupInfo, progress: Progress | None) -> Iterator[bytes]:
    """The bytes of a backup that has begun."""
    digest, tail = hashlib.sha256(), b""
    if progress is not None:
        progress(0, info.rows)
    while (reply := step("read")) is not None:
        piece, rows = reply
        yield piece
        tail += piece
        digest.update(tail[:-DIGEST_BYTES])
        tail = tail[-DIGEST_BYTES:]
        if progress is not None:
            progress(rows, info.rows)
    if tail != digest.digest():
        raise OperationalError("the backup arrived incomplete or damaged", sqlstate=sqlstate.DATA_CORRUPTED)
