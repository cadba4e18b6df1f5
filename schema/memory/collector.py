"""Keeps the full garbage collections of a server short. It also pauses collections while the engine is imported.

A full collection stops all threads while it visits the tracked objects. Most of them belong to the imported modules, so
the server freezes these before it opens a database (`gc.freeze`). A thread then runs the full collections, and freezes
what has survived a slow one too.

Such a survivor can become garbage. Python can only thaw all frozen objects together, so from then on some collections
visit the modules again. One does after several freezes. It waits for a quick collection, because slow ones mean that a
large statement is still gathering its rows.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from math import inf
from time import monotonic
from typing import Final

from exdbsql.schema.threads.jobs import PROCESS_JOBS, Priority, Slice
from exdbsql.schema.threads.on_demand import run_if_due
from exdbsql.schema.threads.supervisor import Task
from exdbsql.schema.threads.switch_interval import switch_interval

COLLECTION: Final = "garbage collection"

SLOW_S: Final = 0.03
FIRST_SLOW_S: Final = 0.1
"""Replaces `SLOW_S` until a collection has been slow. A freeze makes thaws necessary, which take at least this long."""
FREEZES_PER_THAW: Final = 4
MOST_FREEZES: Final = 16
REST_PER_WORK: Final = 100
POLL_S: Final = 0.25
MANY_OBJECTS: Final = 10_000

_NEVER: Final = 2**31 - 1


class Collector:
    """Runs full collections."""

    def __init__(self) -> None:
        self._threshold = gc.get_threshold()[2]
        self._collection = PROCESS_JOBS.job(COLLECTION, Priority(REST_PER_WORK, FIRST_SLOW_S * REST_PER_WORK))
        self._thawing = PROCESS_JOBS.job(COLLECTION, Priority(REST_PER_WORK, inf))
        self._freezes, self._was_slow, self._slow_s = 0, False, FIRST_SLOW_S
        self._freeze()

    def poll(self) -> float:
        """Collect after as many collections of the middle generation as Python would. Return the next pause."""
        if gc.get_count()[2] > self._threshold:
            run_if_due(self._collection, self.collect)
        return POLL_S

    def collect(self, made_since: float = inf) -> None:
        """Collect what is not frozen. Thaw first if that is due, or if something newer than `made_since` is frozen."""
        is_due = self._freezes >= (MOST_FREEZES if self._was_slow else FREEZES_PER_THAW)
        if made_since <= self._frozen_at:
            self._thaw()
        elif not (is_due and run_if_due(self._thawing, self._thaw)):
            self._was_slow = _timed_collection() >= self._slow_s
            if self._was_slow:
                self._freezes, self._slow_s = self._freezes + 1, SLOW_S
                self._freeze()

    def _thaw(self) -> None:
        gc.unfreeze()
        _timed_collection()
        self._freeze()
        self._freezes = 0

    def _freeze(self) -> None:
        gc.freeze()
        self._frozen_at = monotonic()


def _timed_collection() -> float:
    used = Slice()
    with switch_interval.suspended():
        gc.collect()
    return used.used_s


_running: Final[list[Collector]] = []


@contextmanager
def short_collections() -> Iterator[None]:
    """Manage the garbage collector of a server process during the block."""
    young, middle, oldest = gc.get_threshold()
    collector = Collector()
    task = Task("collector", collector.poll)
    task.start(POLL_S)
    gc.set_threshold(young, middle, _NEVER)
    _running.append(collector)
    try:
        yield
    finally:
        _running.remove(collector)
        task.stop(0)
        gc.set_threshold(young, middle, oldest)
        gc.unfreeze()


def collect_all(made_since: float) -> None:
    """Run a full collection. It includes all objects that were made after a time of `monotonic`, also frozen ones."""
    if running := _running[:1]:
        running[0].collect(made_since)
    else:
        gc.collect()


@contextmanager
def paused_collections() -> Iterator[None]:
    """Suspend automatic collections while modules are imported. Their objects survive, so collections free little.

    Freezing and unfreezing then moves all young objects, also the program's, to the oldest generation without visiting
    them. That step is skipped if objects are already frozen.
    """
    if not gc.isenabled():  # The program or another thread has disabled them, and decides when they resume.
        yield
        return
    try:
        gc.disable()
        yield
        if gc.get_count()[0] > MANY_OBJECTS and not gc.get_freeze_count():
            gc.freeze()
            gc.unfreeze()
    finally:
        gc.enable()
