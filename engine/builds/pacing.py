"""Pauses long work while other transactions commit.

A commit releases the GIL many times, and each time waits for a busy thread to give it back. On a machine with few cores,
that thread may itself be waiting for a core. During a pause, the commit runs without these waits.
"""

from time import monotonic, sleep, thread_time
from typing import Final, Protocol

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.builds.slices import SLICE_S
from exdbsql.schema.threads.preemption import give_way

BUSY_S: Final = 0.5
"""The database counts as busy for this long after a commit."""
LONGEST_PAUSE_S: Final = 0.1
"""A longer step is followed by a longer pause. Otherwise each part of a commit would wait for another whole step."""


class Versioned(Protocol):
    """A database, whose `head` changes with each commit."""

    head: tuple[int, int]
    disk: Disk


class Pacing:
    """The pauses of one thread. They take at most half of its time.

    While a checkpoint captures the state, a pause lasts up to `BUSY_S`.
    """

    def __init__(self, database: Versioned) -> None:
        self._database = database
        self._head = database.head
        self._busy_until = 0.0
        self._resumed = thread_time()

    def pause(self) -> None:
        """Sleep if the database is busy and a slice of work has been done. The caller holds no lock."""
        give_way()
        if self._database.head != self._head:
            self._head, self._busy_until = self._database.head, monotonic() + BUSY_S
        if (now := monotonic()) < self._busy_until and (worked_s := thread_time() - self._resumed) >= SLICE_S:
            (disk := self._database.disk).prepared_at = now
            sleep(min(max(SLICE_S, worked_s / 2), LONGEST_PAUSE_S))
            while disk.is_saving and monotonic() < self._busy_until:
                give_way()
                sleep(SLICE_S)
            self._resumed = thread_time()
