"""Frees the rows and indexes that DDL, a rollback or the end of a session has discarded.

Statement caches release their plans only at their next use, and tables and plans are parts of reference cycles. Rows do
not count towards a run of the collector (:mod:`exdbsql.schema.memory.gc_untracking`). A thread therefore releases the stale
plans and runs the collector once enough has been discarded. It never changes a table, so a reader keeps what it holds.
"""

import _thread
import gc
from collections import deque
from collections.abc import Callable
from time import monotonic, sleep, thread_time
from typing import Final
from weakref import WeakKeyDictionary, ref

from exdbsql.engine.database import Database as Engine
from exdbsql.schema.memory.collector import collect_all
from exdbsql.schema.memory.lazy_free import Footprint, LazyFree

WORTH_BYTES: Final = 4 * 2**20
"""Less is left to the next statement and the collector's own runs, unless the disk is full."""

_PAUSES_S: Final = (0.01, 0.1, 1.0, 5.0)
"""Before each attempt. The statement that discarded a table holds it for a moment longer."""

_AFTER_LARGE_COMMIT_S: Final = 1.0
"""The commits that wait for the last step of a large one must not wait for the collector too."""
_LONGEST_DELAY_S: Final = 20.0

_POLL_S: Final = 0.01
_SNAPSHOT_POLL_S: Final = 0.1
_PAUSE_PER_WORK: Final = 10
"""The collector stops all threads, so it may take only this part of the time."""


class Reclaimer:
    """Frees the discarded storage of one database. Its thread runs only while there is some."""

    def __init__(self, engine: Engine, release_plans: Callable[[], None]) -> None:
        self._engine, self._release_plans = engine, release_plans
        self._reported: deque[tuple[ref[LazyFree], int]] = deque()
        self._reported_bytes = 0
        self._running = _thread.allocate_lock()
        self._collect_at = 0.0

    def note(self, discarded: Footprint) -> None:
        """Have storage freed. This method never blocks, so a commit or a destructor may call it."""
        self._reported.extend((ref(lazy_free), size) for lazy_free, size in discarded.items() if size)
        self._reported_bytes += sum(discarded.values())
        self._start_if_due()

    def _worth_bytes(self) -> int:
        return 1 if self._engine.disk.shortage else WORTH_BYTES

    def _start_if_due(self) -> None:
        if self._reported_bytes >= self._worth_bytes() and self._running.acquire(blocking=False):
            try:
                self._engine.supervisor.start_bare("reclaimer", self._run)
            except RuntimeError:  # the interpreter is exiting, or has no thread to spare
                self._running.release()

    def _run(self) -> None:
        try:
            self._free()
        finally:
            self._running.release()
        self._start_if_due()

    def _free(self) -> None:
        """Make a series of attempts after each report, and when a snapshot ends that may have read the storage."""
        waiting: WeakKeyDictionary[LazyFree, int] = WeakKeyDictionary()
        pauses: list[float] = []
        version, floor, since, began = 0, None, monotonic(), monotonic()
        if self._engine.in_cluster and not self._engine.disk.shortage:  # Commits have queued behind the entry.
            self._collect_at = max(self._collect_at, began + _AFTER_LARGE_COMMIT_S)
        while True:
            if self._reported_bytes >= self._worth_bytes():
                self._take_reported(waiting)
                version, pauses, since = self._engine.head[0], list(_PAUSES_S), monotonic()
            if sum(waiting.values()) < self._worth_bytes():
                self.note(dict(waiting))
                return
            before, floor = floor, self._engine.snapshots.oldest_floor()
            if floor is not None and floor >= version:
                floor = None
            if before is not None and floor != before:
                pauses, since = list(_PAUSES_S), monotonic()
            if not pauses and floor is None:
                return
            is_large = self._engine.late_dots.committers or self._engine.expects_staged()
            if is_large and monotonic() < began + _LONGEST_DELAY_S:
                self._collect_at = max(self._collect_at, monotonic() + _AFTER_LARGE_COMMIT_S)
            if pauses and monotonic() >= max(since + pauses[0], self._collect_at):
                self.collect()
                pauses, since, began = pauses[1:], monotonic(), monotonic()
            else:
                sleep(_POLL_S if pauses else _SNAPSHOT_POLL_S)

    def _take_reported(self, waiting: WeakKeyDictionary[LazyFree, int]) -> None:
        self._reported_bytes = 0
        while self._reported:
            reference, size = self._reported.popleft()
            if (lazy_free := reference()) is not None:
                waiting[lazy_free] = size

    def collect(self) -> None:
        """Make one attempt, unless the last one is too recent."""
        if monotonic() < self._collect_at:
            return
        self._release_plans()
        started = thread_time()
        if gc.isenabled():
            collect_all(self._engine.created_at)
        self._collect_at = monotonic() + (thread_time() - started) * _PAUSE_PER_WORK
