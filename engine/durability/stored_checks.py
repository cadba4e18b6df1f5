"""Tells the scrub (:mod:`exdbsql.engine.disk.scrub`) which files a recovery would read.

The running database has all their contents, so a new checkpoint replaces any of them that is damaged.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.saved_files import TABLE_FILE, Inventory, check_file
from exdbsql.engine.disk.scrub import STEP_BYTES, Check, Steps
from exdbsql.engine.log.damaged_records import verify_file
from exdbsql.engine.log.wal import WriteAheadLog
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import unpack_tuples

_RECORDS_BYTES = STEP_BYTES // 8
"""Short records take longer than a checksum of their bytes."""


def stored_checks(disk: Disk, log: WriteAheadLog) -> Iterator[Check]:
    """Return the checks of the newest checkpoint and the log. No checkpoint may begin or finish during the call."""
    checkpoints = log.counters.checkpoints

    def is_needed() -> bool:
        return log.counters.checkpoints == checkpoints and os.path.exists(log.folder) and not log.is_failing

    found = [(file[0], _records(*file)) for file in log.stored_files()]
    if log.table_files is not None and disk.is_open:
        folder, inventory = log.table_files
        for name, size, checksum in Inventory(*unpack_tuples(inventory)).files:
            if not name.endswith(TABLE_FILE):
                found.append((folder / name, _small_file(folder / name, size, checksum)))
            elif not _is_same(folder / name, disk.files / name):
                found.append((folder / name, disk.scrub.table_file(folder / name, size, disk.files.parent)))
    return (Check(path, steps, is_needed) for path, steps in found)


def _records(path: Path, format_version: int, size: int) -> Steps:
    if not strict_paths.exists(path):
        raise OperationalError(f"{path} is missing", sqlstate=DATA_CORRUPTED)
    yield from verify_file(path, format_version, size, _RECORDS_BYTES)


def _small_file(path: Path, size: int, checksum: int) -> Steps:
    check_file(path, size, checksum)
    yield size


def _is_same(path: Path, other: Path) -> bool:
    with suppress(OSError):
        return path.samefile(other)
    return False
