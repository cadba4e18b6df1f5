"""Writes the queued commits of the history to its files, outside the commit lock."""

import logging
import shutil
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from errno import ENOSPC
from itertools import chain
from time import monotonic
from typing import Final, NamedTuple, Protocol

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.history.segments import Mark, SegmentFiles
from exdbsql.engine.log.redo import Redo
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.threads.locks import new_lock

log = logging.getLogger("exdbsql.engine")

SEGMENT_BYTES: Final = 4 << 20
MOST_QUEUED_BYTES: Final = 128 << 20


class Owner(Protocol):
    """What the writer uses of its database."""

    node_id: int
    redo: Redo | None
    disk: Disk


class Item(NamedTuple):
    """A commit, or without `frames` the start of a segment. A mark without a run ends the history.

    Attributes:
        mark, definitions: the state after it.
        size: the estimated memory that it holds.
        close: ends the snapshot of a large commit.
    """

    mark: Mark
    definitions: Dictionary
    frames: Iterable[bytes] | None = None
    size: int = 0
    close: Callable[[], object] | None = None


class Writer:
    """A queue that is filled under the commit lock. Any thread may flush it.

    Attributes:
        lock: held while the files change. Its holder never waits for the commit lock.
        queued, written: the numbers of items so far.
        failed_at: the time of the last call of `fail`.
        segment_bytes: under a small limit, segments are smaller, so that trimming spares the newest commits.
    """

    def __init__(self, database: Owner, files: SegmentFiles) -> None:
        self.lock = new_lock()
        self.queued = self.written = self._queued_bytes = self._written_bytes = 0
        self.failed_at, self.segment_bytes = 0.0, SEGMENT_BYTES
        self._database, self._files = database, files
        self.noted = database.disk.noted
        self._queue: deque[Item] = deque()
        self._failed_runs: set[str] = set()

    @property
    def backlog(self) -> int:
        """The sum of the sizes of the queued items."""
        return self._queued_bytes - self._written_bytes

    @property
    def is_full(self) -> bool:
        """Whether the queue has reached its limit."""
        return self.backlog > MOST_QUEUED_BYTES

    def put(self, item: Item) -> None:
        """Add an item."""
        self.queued += 1
        self._queued_bytes += item.size
        self._queue.append(item)

    def fail(self, run: str, reason: object) -> None:
        """End a run, because it lacks a commit. Its later items are dropped."""
        if run not in self._failed_runs:
            self._failed_runs.add(run)
            self.failed_at = monotonic()
            log.warning("the history of commits has a gap: %s", reason)

    def has_failed(self, run: str) -> bool:
        """Whether `fail` has ended a run."""
        return run in self._failed_runs

    def room(self) -> int:
        """The free bytes beside the database's reserve."""
        (reserve := self._database.disk.reserve).has_room()
        return min(reserve.spare, shutil.disk_usage(self._files.path("")).free)

    def flush(self) -> None:
        """Write the present items. A failure ends their run, and is not raised."""
        goal = self.queued
        while self.written < goal and self._queue:
            with ExitStack() as snapshots, self.lock:  # The end of a snapshot may take the commit lock.
                if batch := self._next_batch():
                    if batch[0].close is not None:
                        snapshots.callback(batch[0].close)
                    self._write_batch(batch)

    def _next_batch(self) -> list[Item]:
        """Return the small commits at the front, or one other item."""
        batch: list[Item] = []
        size = 0
        while len(batch) < len(self._queue) and size < SEGMENT_BYTES:
            item = self._queue[len(batch)]
            if item.frames is None or item.close is not None:
                return batch or [item]
            batch.append(item)
            size += item.size
        return batch

    def _write_batch(self, batch: list[Item]) -> None:
        run = batch[-1].mark.run
        try:
            if not run:
                self._files.remove()
            elif not self.has_failed(run):
                self._write(batch)
        except BaseException as problem:
            self.fail(run, self.noted(problem))
            if not isinstance(problem, Exception):
                raise
        finally:
            for _ in batch:
                self._written_bytes += self._queue.popleft().size
            self.written += len(batch)

    def _write(self, batch: list[Item]) -> None:
        files, last = self._files, batch[-1]
        if (redo := self._database.redo) is not None:
            redo.sync()
        if last.frames is not None:
            files.append(self._within_room(chain.from_iterable(one.frames or () for one in batch)), last.mark)
        if last.frames is None or files.own[-1].size - files.own[-1].body >= min(SEGMENT_BYTES, self.segment_bytes):
            files.begin(last.mark, self._database.node_id, last.definitions)

    def _within_room(self, frames: Iterable[bytes]) -> Iterator[bytes]:
        """Keep a large commit from filling the disk."""
        unchecked = 0
        for frame in frames:
            if (unchecked := unchecked + len(frame)) > SEGMENT_BYTES:
                self._database.disk.reserve.expire()
                if self.room() < 2 * unchecked:
                    raise OSError(ENOSPC, "the disk is nearly full")
                unchecked = 0
            yield frame
