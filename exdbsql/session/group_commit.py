"""Flushes the commits of a durable standalone database without blocking an event loop.

A thread flushes the log itself. A fiber parks, and one background thread flushes for all fibers that are parked by
then. A flush counts for a commit only if it begins after the commit's record was written.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING

from exdbsql.cluster.threads import fibers
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.schema.threads.locks import new_lock

if TYPE_CHECKING:
    from exdbsql.engine.durability.storage import Storage


class GroupCommit:
    """The flushes of one database. Thread-safe."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._parked: list[Call] = []
        self._lock = new_lock()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="exdbsql-flush")

    def settle(self, *, wait: bool, own_bytes: int | None = None) -> None:
        """`Storage.settle`."""
        if wait:
            self.flush()
        if self._storage.has_checkpoint_work:
            fibers.offload(partial(self._storage.settle, wait=False, own_bytes=own_bytes))

    def flush(self, *, only_sequences: bool = False) -> None:
        """Return when all commits, or all allocated sequence values, are on disk. Errors are those of `settle`."""
        storage = self._storage
        if storage.is_flushed(only_sequences=only_sequences):
            return
        if fibers.current() is None:
            storage.flush()
            return
        call = Call()
        try:
            with self._lock:
                self._parked.append(call)
                if len(self._parked) == 1:
                    self._thread.submit(self._flush_parked)
        except BaseException as problem:  # later fibers rely on this flush
            self._flush_parked()
            if not isinstance(problem, RuntimeError):  # the thread has been shut down
                raise
        call.wait()
        if isinstance(call.result, Exception):
            raise call.result

    def _flush_parked(self) -> None:
        with self._lock:
            calls, self._parked = self._parked, []
        outcome = None
        try:
            self._storage.flush()
        except Exception as error:  # noqa: BLE001 - each fiber raises it
            outcome = error
        for call in calls:
            call.settle(outcome)

    def close(self) -> None:
        """Finish the scheduled flushes, and end the thread."""
        self._thread.shutdown()
