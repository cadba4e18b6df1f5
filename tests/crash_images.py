"""Copies the folder of a running database, as a crash would leave it."""

import os
import shutil
from contextlib import suppress
from pathlib import Path

from exdbsql.engine.log.lock_file import LOCK_FILE
from exdbsql.engine.log.wal import WORKING_TABLES
from waiting import eventually

_SCRATCH = shutil.ignore_patterns(WORKING_TABLES)


def _listing(folder):
    found = {}
    for parent, folders, files in os.walk(folder):
        folders[:] = set(folders) - _SCRATCH(parent, folders)
        found |= {(parent, name): Path(parent, name).stat().st_size for name in files}
    return found


def copy_at_one_moment(folder, image):
    """Repeat the copy until no file has come, gone or grown meanwhile. A checkpoint may end at any time."""

    def attempt():
        shutil.rmtree(image, ignore_errors=True)
        with suppress(FileNotFoundError, shutil.Error):
            before = _listing(folder)
            locks = {path: path.read_bytes() for path in Path(folder).rglob(LOCK_FILE)}
            shutil.copytree(folder, image, ignore=_SCRATCH)
            for path, earlier in locks.items():  # A later one may know of syncs that the copied log lacks.
                (image / path.relative_to(folder)).write_bytes(earlier)
            return _listing(folder) == before
        return False

    eventually(attempt)
    return image
