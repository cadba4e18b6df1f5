"""The client's side of a backup: receives the file, checks it and stores it."""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from exdbsql.backup.encryption import AGE_MAGIC, Keys
from exdbsql.backup.file_format import DIGEST_BYTES, MAGIC, info_from_bytes, info_in
from exdbsql.backup.information import BackupInfo, Place, Progress, stale_error
from exdbsql.backup.places import name_of, save
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import BusyError, Error, OperationalError, ProtocolError

Step = Callable[[str], Any]
"""Calls :meth:`exdbsql.backup.source.BackupSource.step`, possibly over the network."""


def write_backup(
    step: Step,
    place: Place,
    progress: Progress | None,
    recipients: str | Sequence[str] = (),
    *,
    all_nodes: bool = True,
    allow_stale: bool = False,
    replace: bool = False,
) -> BackupInfo:
    """Implement :meth:`exdbsql.Connection.backup`."""
    name, keys = name_of(place), Keys(recipients)

    def check_replaced(start: bytes) -> None:
        is_encrypted = start.startswith(AGE_MAGIC)
        if not MAGIC.startswith(start[: len(MAGIC)]) and not (keys.recipients and is_encrypted):
            problem = "is encrypted" if is_encrypted else "is not a backup"
            hint = "Choose another name, or remove the file."
        elif start and not replace and (problem := _why_needed(start, info)):
            hint = "Choose another name. To overwrite it, give --replace, or replace=True in Python."
        else:
            return
        message = f"{name} exists and {problem}"
        raise OperationalError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE, hint=hint)

    with _begun(step, all_nodes, allow_stale) as info:
        save(place, receive(step, info, progress), keys, check_replaced)
    return info


def _why_needed(start: bytes, new: BackupInfo) -> str:
    """Tell why the backup that begins with `start` may have data that the new one lacks, or return ""."""
    if (old := info_in(start)) is None:
        return f"is {'encrypted' if start.startswith(AGE_MAGIC) else 'damaged'}, so its database is unknown"
    facts = f"{old.database}, {old.rows:,} rows at {old.created_at:%Y-%m-%d %H:%M:%S} UTC"
    if old.source_id != new.source_id or (old.is_current and not old.source_id):
        if not old.source_id:
            return f"does not record which database it is a backup of ({facts})"
        return f"is a backup of another {'cluster' if old.cluster_id else 'database'} ({facts})"
    if old.is_current and not new.is_current:
        return f"may have commits that node {new.node_id} lacks ({facts})"
    if lost := [node for node in old.nodes if new.has_node_local_tables and node not in new.nodes]:
        return f"has the LOCAL and DISTRIBUTED rows of node {lost[0]}, which the new backup lacks ({facts})"
    return ""


@contextmanager
def _begun(step: Step, all_nodes: bool, allow_stale: bool) -> Iterator[BackupInfo]:
    is_refused = False
    try:
        try:
            info = _begin(step, all_nodes, allow_stale)
        except BusyError:  # the running backup is another caller's
            is_refused = True
            raise
        yield info
    finally:
        if not is_refused:
            with suppress(Error):  # a lost session has released its snapshot
                step("end")


def _begin(step: Step, all_nodes: bool, allow_stale: bool) -> BackupInfo:
    try:
        return info_from_bytes(step(f"begin {'all' if all_nodes else 'one'} {'stale' if allow_stale else 'current'}"))
    except ProtocolError:  # A server of 0.5.0 must be backed up before its upgrade.
        info = info_from_bytes(step("begin all" if all_nodes else "begin"))
        if not (info.is_current or allow_stale):
            raise stale_error(info.node_id, "it has no quorum, or is detached", lacks_nodes=False) from None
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
