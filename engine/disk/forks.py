"""Keeps a forked child away from the table files of its parent.

RocksDB has one pool of threads for each process. A child inherits its queue of work, but not its threads.

1. If no database is open, the pool is ended before the fork. Each process starts a new one when it opens a database.
2. Otherwise the child cannot use RocksDB. It never frees the inherited objects either, because their destructors would
   write to the parent's files and wait for the missing threads.
"""

import ctypes
import os
from contextlib import suppress
from pathlib import Path
from time import sleep
from typing import Final, Protocol
from weakref import WeakSet

from exdbsql.engine.disk.errors import DiskError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import unpatched

_THREADS: Final = Path("/proc/self/task")
_POLLS: Final = 2000
_POLL_S: Final = 0.001


class Handle(Protocol):
    """An object that owns a part of RocksDB."""

    @property
    def is_running(self) -> bool:
        """Whether it may give work to the pool."""


class _Process:
    def __init__(self) -> None:
        self.handles = WeakSet[Handle]()
        self.has_pool = self.has_lost_pool = False

    def before_fork(self) -> None:
        if self.has_pool and not (self.has_lost_pool or any(handle.is_running for handle in list(self.handles))):
            self.has_pool = not _end_pool()

    def after_fork(self) -> None:
        self.has_lost_pool = self.has_pool
        if self.has_lost_pool:
            unpatched("_thread", "start_new_thread")(_hold, (list(self.handles),))
            if hasattr(libc := ctypes.CDLL(None), "on_exit"):
                libc.on_exit(libc._exit, None)  # precedes the pool's exit handler, which crashes on the missing threads


def _hold(handles: list[Handle]) -> None:
    """Never return. Unlike a global, the argument of a waiting thread outlives the interpreter's cleanup."""
    with (lock := new_lock(is_native=True)):
        lock.acquire()


def _end_pool() -> bool:
    """Return whether the threads are known to have ended. Only Linux shows that."""
    import rocksdict

    pool = rocksdict.Env()
    pool.set_low_priority_background_threads(0)
    pool.set_high_priority_background_threads(0)
    for _ in range(_POLLS if strict_paths.is_dir(_THREADS) else 0):
        with suppress(OSError):  # a thread has just ended
            if not any((thread / "comm").read_bytes().startswith(b"rocksdb:") for thread in _THREADS.iterdir()):
                return True
        sleep(_POLL_S)
    return False


_process = _Process()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_process.before_fork, after_in_child=_process.after_fork)


def register(handle: Handle) -> None:
    """Call this before `handle` uses RocksDB. Raises DiskError (55000) under rule 2."""
    if _process.has_lost_pool:
        raise DiskError(
            "cannot use table files in a process that was forked while its parent was using table files",
            sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint='Fork before opening the database, or start the process with the "spawn" method.',
        )
    _process.handles.add(handle)
    _process.has_pool = True
