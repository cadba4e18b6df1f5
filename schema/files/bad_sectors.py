"""Reads files around their bad sectors. A memory map cannot do that, because a bad sector would kill the process."""

import logging
import os
from collections import defaultdict
from collections.abc import Callable
from io import BufferedReader, FileIO, RawIOBase
from pathlib import Path
from time import sleep
from typing import Any, Final

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.sqlstate import IO_ERROR

log = logging.getLogger("exdbsql.engine")

CONFIRMATION_S: Final = 60.0
MAX_CONFIRMATIONS: Final = 5
RETRY_S: Final = 0.5
SECTOR_BYTES: Final = 512
_READ_BYTES: Final = 1 << 20


class Retries:
    """Limits the time for which one repair repeats failed reads, which may be transient, before it discards data.

    Each cause, which names a place in a file, gets `CONFIRMATION_S`. All together get `MAX_CONFIRMATIONS` times that.
    """

    def __init__(self, is_closing: Callable[[], bool] = bool) -> None:
        self._waited_s, self._is_closing = defaultdict[str, float](float), is_closing

    def wait(self, cause: str) -> bool:
        """Pause before another attempt, or return False if the time is used up. Raises 58030 if `is_closing`."""
        total_s = sum(self._waited_s.values())
        if total_s >= MAX_CONFIRMATIONS * CONFIRMATION_S or self._waited_s[cause] >= CONFIRMATION_S:
            return False
        if self._is_closing():
            raise OperationalError(f"the database was closed during a repair: {cause}", sqlstate=IO_ERROR)
        if not self._waited_s[cause]:
            log.warning("%s; the read is repeated for up to %d s before its data counts as lost", cause, CONFIRMATION_S)
        sleep(RETRY_S)
        self._waited_s[cause] += RETRY_S
        return True


class BadSectors:
    """Opens files whose bad sectors read as zeros. Such a sector stays bad, so all readers see the same contents.

    Attributes:
        waits: gets the description of a read that has failed twice, and returns whether to repeat it.
    """

    def __init__(self, waits: Callable[[str], bool] = lambda cause: False) -> None:
        self.waits = waits
        self._found: defaultdict[Path, dict[int, str]] = defaultdict(dict)

    def open(self, path: Path) -> BufferedReader:
        """Open a file for reading."""
        return BufferedReader(_AroundBadSectors(path, self._found[path], self.waits))

    def cause(self, path: Path, start: int = 0, stop: float = float("inf")) -> str:
        """Describe the first bad sector that reads have met in a range of a file, or return ""."""
        return next((why for at, why in sorted(self._found[path].items()) if start - SECTOR_BYTES < at < stop), "")


class _AroundBadSectors(FileIO):
    read, readall = RawIOBase.read, RawIOBase.readall  # type: ignore[assignment]  # These call `readinto`.

    def __init__(self, path: Path, found: dict[int, str], waits: Callable[[str], bool]) -> None:
        super().__init__(path)
        self._found, self._waits = found, waits

    def readinto(self, buffer: Any, /) -> int:
        start, view, is_repeated = self.tell(), memoryview(buffer), False
        sector = start - start % SECTOR_BYTES
        rest_of_sector = view[: sector + SECTOR_BYTES - start]
        view = view[: min([_READ_BYTES, *(at - start for at in self._found if at > start)])]
        while sector not in self._found:
            try:
                return super().readinto(view)
            except OSError as problem:
                if classify(problem, is_read=True) is not Fault.UNREADABLE:
                    raise
                why = f"the sector at byte {sector} cannot be read: {problem.strerror}"
            # A run of bad sectors counts as one place, so that it does not use up the retries of all others.
            if is_repeated and (sector - SECTOR_BYTES in self._found or not self._waits(f"{self.name}: {why}")):
                self._found[sector] = why
            view, is_repeated = rest_of_sector, True
        size = max(0, min(len(rest_of_sector), os.fstat(self.fileno()).st_size - start))
        view[:size] = bytes(size)
        self.seek(start + size)
        return size
