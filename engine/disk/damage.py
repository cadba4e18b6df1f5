"""The record of the storage errors of one database, which its health and its repairs follow.

Each error arrives here, whoever has met it. A damaged file counts until it is replaced. Any other error counts for
`FAILURE_S`, except a lack of space or descriptors.
"""

import logging
import re
from collections.abc import Callable, Iterable
from math import inf
from pathlib import Path
from time import monotonic
from typing import Final, Protocol
from weakref import ref

from exdbsql.schema.errors import Error
from exdbsql.schema.files.faults import DAMAGE, Fault, classify, is_unreadable
from exdbsql.schema.threads.locks import new_reentrant_lock

log = logging.getLogger("exdbsql.engine")

FAILURE_S: Final = 15.0
"""Background work tries again within this time. A failure expires, because a database that is not ready gets no work."""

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
        self._failed: set[Path] = set()
        self._failing_until = -inf
        self._lock = new_reentrant_lock()

    @property
    def paths(self) -> list[Path]:
        """The damaged files."""
        with self._lock:
            return list(self._reports)

    @property
    def is_failing(self) -> bool:
        """Whether a call has failed recently, or for a file that is still in use. A wrong checksum does not count."""
        return bool(self._failed) or monotonic() < self._failing_until

    def note(self, problem: BaseException, *, is_final: bool = False) -> None:
        """Note an error that needs no replacement of a file. A final one counts until the database is closed."""
        if classify(problem) in (Fault.FAILED, *DAMAGE):
            with self._lock:
                is_new = is_final or monotonic() >= self._failing_until
                self._failing_until = inf if is_final else max(self._failing_until, monotonic() + FAILURE_S)
            if is_new:
                log.error(
                    "a storage operation has failed: %s",
                    problem.message if isinstance(problem, Error) else str(problem),
                )

    def report(self, path: Path, sentence: str, *, is_unwritable: bool = False) -> None:
        """Note that a file must be replaced."""
        with self._lock:
            if is_unwritable or is_unreadable(sentence):
                self._failed.add(path)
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
            self._failed.intersection_update(self._reports)
        for path in replaced:
            log.warning("the damaged file %s has been replaced", path)

    def _publish(self) -> None:
        if (owner := self._owner()) is not None:
            owner.damage = next(iter(self._reports.values()), "")


def table_file_in(message: str) -> str:
    """Return the name of the table file that an error of RocksDB mentions, or ""."""
    names: list[str] = _TABLE_FILE.findall(message)
    return names[-1] if names else ""
