"""Logs the progress of a recovery. A small and quick one logs nothing."""

import logging
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from time import monotonic
from typing import Final

log = logging.getLogger("exdbsql.recovery")

INTERVAL_S: Final = 2.0
LARGE_BYTES: Final = 1 << 20

CHECKING: Final = "checking the checkpoint"
LOADING: Final = "loading the checkpoint"
READING: Final = "reading the log"
REPLAYING: Final = "replaying the log"


class RecoveryProgress:
    """The progress of one recovery, which consists of phases. It begins with the sizes of the files in bytes."""

    def __init__(self, folder: Path, checkpoint_bytes: int, log_bytes: int) -> None:
        self._folder = folder
        self._began = self._logged_at = monotonic()
        self._has_logged = False
        self._done_bytes = Counter[str]()
        if checkpoint_bytes + log_bytes >= LARGE_BYTES:
            self._log(f"a checkpoint of {checkpoint_bytes / 1e6:.1f} MB and {log_bytes / 1e6:.1f} MB of log")

    def note(self, phase: str, done: int, total: int) -> None:
        """Log the completed share of a phase, unless the last line is recent."""
        if monotonic() >= self._logged_at + INTERVAL_S:
            self._log(f"{phase}, {min(100, 100 * done // max(total, 1))}%")

    def follow(self, phase: str, records: Iterable[bytes], total_bytes: int) -> Iterator[bytes]:
        """Yield records of a phase. A second call continues it."""
        for record in records:
            yield record
            self._done_bytes[phase] += len(record)
            self.note(phase, self._done_bytes[phase], total_bytes)

    def finish(self) -> None:
        """Log the end."""
        if self._has_logged:
            self._log(f"done in {monotonic() - self._began:.1f} s")

    def _log(self, text: str) -> None:
        self._logged_at, self._has_logged = monotonic(), True
        log.info("recovering %s: %s", self._folder, text)
