"""Flushes the memtables of RocksDB, so that a failed flush can be repeated.

By default, RocksDB refuses all writes after such a failure, and the binding cannot make it resume. Without its
"paranoid checks" it keeps the memtable instead, and the next flush writes a new file. It does not begin that flush,
however, and its own waits would never end. This module therefore does the waiting and limits the number of memtables.
"""

import os
import shutil
from contextlib import suppress
from errno import ENOSPC
from pathlib import Path
from time import sleep
from typing import Any, Final

from exdbsql.engine.disk.errors import disk_error

_POLL_S: Final = 0.001
_NO_DELAYS: Final = {"level0_slowdown_writes_trigger": "1000000", "level0_stop_writes_trigger": "1000000"}
"""After a failure, writes and flushes no longer wait for compactions, which may need much more space than they do."""


class Memtables:
    """The memtables of an open database, which have `size` bytes each. Thread-safe.

    Attributes:
        failure: the likely cause while flushes fail, or None.
    """

    def __init__(self, database: Any, folder: Path, size: int) -> None:
        self.size = size
        self.failure: OSError | None = None
        self._database, self._folder = database, folder
        self._errors = 0
        self._why_stopped, self._awaits_compactions = "", True
        self._cause: OSError | None = None

    def _figure(self, name: str) -> int:
        return self._database.property_int_value(f"rocksdb.{name}") or 0

    def waiting(self) -> int:
        """Return the number of memtables that await a flush, and update `failure`."""
        errors, count = self._figure("background-errors"), self._figure("num-immutable-mem-table")
        if errors and self._awaits_compactions:
            self._awaits_compactions = False
            with suppress(Exception):  # the options apply even if RocksDB cannot write their file
                self._database.set_options(_NO_DELAYS)
        if not count:
            self._errors, self.failure, self._cause = errors, None, None
        elif errors > self._errors:  # A compaction may have failed instead.
            self._cause = self._shortage(count) or self._cause
            if self._is_neglected():
                self.failure = self._cause or OSError(f"could not flush a memtable in {self._folder}")
        return count

    def _is_neglected(self) -> bool:
        return bool(not self._figure("num-running-flushes") and self._figure("mem-table-flush-pending"))

    def _shortage(self, count: int) -> OSError | None:
        """RocksDB states the cause only in its own log, which a shortage can make unusable."""
        try:
            with open(self._folder / "CURRENT", "rb"), open(os.devnull, "rb"):  # a flush needs several descriptors
                is_full = shutil.disk_usage(self._folder).free < count * self.size
        except OSError as problem:
            return problem.with_traceback(None)
        return OSError(ENOSPC, os.strerror(ENOSPC), str(self._folder)) if is_full else None

    def wait_below(self, count: int) -> None:
        """Wait until fewer memtables await a flush, or until flushes fail."""
        while self.waiting() >= count and self.failure is None and not self._why_stopped:
            sleep(_POLL_S)

    def begin_flush(self) -> None:
        """Like `flush`, without waiting. Later writes go to a new memtable."""
        try:
            self._database.flush(False)
        except Exception as problem:  # noqa: BLE001  # the binding has no classes of errors
            raise disk_error(problem) from None

    def flush(self) -> None:
        """Write all memtables to files. Raises DiskError."""
        errors = self._figure("background-errors")
        self.begin_flush()
        while self.waiting():
            if self._why_stopped:
                raise disk_error(OSError(self._why_stopped))
            if (failure := self.failure) and self._figure("background-errors") > errors and self._is_neglected():
                raise disk_error(failure)
            sleep(_POLL_S)

    def resume(self) -> None:
        """Begin a flush again if it has failed."""
        if self.waiting() and self.failure is not None and self._is_neglected():
            with suppress(Exception):  # the next write reports it
                self._database.flush(False)

    def stop(self, why: str = "the database is closed") -> None:
        """End all waits."""
        self._why_stopped = why
