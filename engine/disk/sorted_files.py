"""Writes a large change to table files of its own, which RocksDB later ingests at a cost that hardly depends on their size."""

import os
import secrets
import sys
import weakref
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import disk_error
from exdbsql.engine.disk.garbage import Usage
from exdbsql.engine.disk.key_space import KeySpace, prefix_of
from exdbsql.engine.disk.rocks import file_writer
from exdbsql.schema.files.disk_sync import sync_data
from exdbsql.schema.files.faults import Fault, classify

_FILE_BYTES: Final = 512 << 20
"""The index and the filter of a file are in memory until it is finished. Many files would make RocksDB delay writes."""
_UNSYNCED_BYTES: Final = 4 << 20
"""RocksDB syncs the end of a file with the GIL held."""


class SortedFiles:
    """Changes to some key spaces. Files that were not ingested are removed with this object."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._paths: list[Path] = []
        self._written: dict[KeySpace, Usage] = {}
        self._writer: Any = None
        self._unsynced = 0
        weakref.finalize(self, _remove, self._paths, os.getpid())

    def add(self, space: KeySpace, pairs: Sequence[tuple[bytes, bytes | None]]) -> None:
        """Like `KeySpace.write`. The numbers of the spaces must ascend, and so must the keys within each."""
        prefix, size, deletions = prefix_of(space.number), 0, 0
        try:
            if self._writer is None:
                self._paths.append(self._disk.files / f"staged-{secrets.token_hex(8)}")
                self._writer = file_writer(self._paths[-1])
            writer = self._writer
            for key, value in pairs:
                if value is None:
                    del writer[prefix + key]
                    deletions += 1
                else:
                    writer[prefix + key] = value
                size += len(key) + len(value or b"")
        except Exception as problem:  # noqa: BLE001  # the binding has no classes of errors
            raise self._disk.noted(disk_error(problem)) from None
        self._written.setdefault(space, Usage(prefix, prefix)).add(len(pairs) - deletions, size, deletions)
        self._unsynced += size
        if writer.file_size() >= _FILE_BYTES:
            self.finish()
        elif self._unsynced >= _UNSYNCED_BYTES:
            self._disk.keep_reserve(_UNSYNCED_BYTES)
            self._sync()

    def _sync(self) -> None:
        """A failure is final, because the sync in `finish` could succeed without the data."""
        self._unsynced = 0
        try:
            if sys.platform != "win32":  # There, only RocksDB's own handle can sync the file.
                with self._paths[-1].open("rb") as file:
                    sync_data(file.fileno())
        except OSError as problem:
            if classify(problem) is not Fault.NO_DESCRIPTOR:
                raise self._disk.noted(disk_error(problem)) from None

    def finish(self) -> None:
        """Complete the last file."""
        if (writer := self._writer) is not None:
            self._writer = None
            self._sync()
            try:
                writer.finish()
            except Exception as problem:  # noqa: BLE001  # as in `add`
                raise self._disk.noted(disk_error(problem)) from None

    def ingest(self) -> bool:
        """Make the changes. After False, the caller must write them instead. Frozen handles do not see them."""
        for space, usage in self._written.items():
            self._disk.count_written(space.number, usage.keys, usage.size, usage.deletions)
        try:
            return self._disk.rocks.ingest(self._paths)
        finally:
            for space in self._written:
                space.forget_ranges()


def _remove(paths: list[Path], process: int) -> None:
    for path in paths if process == os.getpid() else ():  # not in a forked child
        with suppress(OSError):
            path.unlink()
