"""The record of the damaged files of one database. Every failed checksum arrives here, whoever has met it."""

import logging
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, Protocol
from weakref import ref

from exdbsql.schema.threads.locks import new_reentrant_lock

log = logging.getLogger("exdbsql.engine")

_TABLE_FILE: Final = re.compile(r"\d+\.sst")


class _Owner(Protocol):
    damage: str


class DamagedFiles:
    """Logs each damaged file once, and keeps `damage` of its owner current. Thread-safe.

    Attributes:
        subject_of: describes the table or index that has a key, or returns "".
        free_discarded: frees the dropped tables that only stale plans and reference cycles keep.
        on_checkpoint_due: called when `awaiting_checkpoint` grows. It is None without checkpoints.
        awaiting_checkpoint: the damaged files that only a recovery would still read.
        has_copy_failed: whether the last attempt to copy the tables out of damaged files has met a loss or an error.
    """

    def __init__(self, owner: _Owner) -> None:
        self.subject_of: Callable[[bytes], str] = lambda key: ""
        self.on_checkpoint_due: Callable[[], object] | None = None
        self.awaiting_checkpoint: frozenset[Path] = frozenset()
        self.has_copy_failed = False
        self.free_discarded: Callable[[], object] = bool
        self._owner = ref(owner)
        self._reports: dict[Path, str] = {}
        self._lock = new_reentrant_lock()

    @property
    def paths(self) -> list[Path]:
        """The damaged files."""
        with self._lock:
            return list(self._reports)

    def report(self, path: Path, sentence: str) -> None:
        """Note that a file is damaged."""
        with self._lock:
            if path in self._reports:
                return
            self._reports[path] = sentence
            self._publish()
        log.error("%s", sentence)

    def name_loss(self, path: Path, key: bytes) -> None:
        """Add to a report what has lost data, unless the reader knew it."""
        subject = self.subject_of(key)
        with self._lock:
            if subject in self._reports.get(path, subject):
                return
            self._reports[path] += f"; {subject} has lost data"
            self._publish()
        log.warning("%s has lost data in a damaged table file", subject)

    def replace_by_checkpoint(self, paths: Iterable[Path]) -> None:
        """Note that the next checkpoint will not need these files."""
        if self.on_checkpoint_due is None:
            self.forget(paths)
            return
        with self._lock:
            self.awaiting_checkpoint = self.awaiting_checkpoint.union(paths)
        self.on_checkpoint_due()

    def forget(self, paths: Iterable[Path]) -> None:
        """Note that the database does not need these files any more."""
        with self._lock:
            if replaced := [path for path in paths if self._reports.pop(path, None)]:
                self._publish()
            self.awaiting_checkpoint = self.awaiting_checkpoint.intersection(self._reports)
        for path in replaced:
            log.warning("the damaged file %s has been replaced", path)

    def _publish(self) -> None:
        if (owner := self._owner()) is not None:
            owner.damage = next(iter(self._reports.values()), "")


def table_file_in(message: str) -> str:
    """Return the name of the table file that an error of RocksDB mentions, or ""."""
    names: list[str] = _TABLE_FILE.findall(message)
    return names[-1] if names else ""
