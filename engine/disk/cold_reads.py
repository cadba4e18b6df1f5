"""Lets a read by key wait for the disk without delaying other work.

A read is *cold* if it needs a block that RocksDB has not cached. It then releases the GIL. A pool thread also gives up
its time slice, and a server's event loop passes the read to a thread (:mod:`exdbsql.scheduling.disk_waits`).

Other sessions therefore run during any read by key, even in the same thread. A statement or a commit that holds a thread
lock during such a read must take it through `fibers.holding`. The commit lock is the exception: its holder is never
suspended.
"""

import threading
from collections.abc import Callable
from typing import Any, Final

from exdbsql.schema.threads.preemption import blocking

Read = Callable[[], Any]

_thread: Final = threading.local()


def delegate_cold_reads(run: Callable[[Read], Any]) -> None:
    """Pass the calling thread's cold reads to `run`, which returns their result."""
    _thread.run = run


def read_cold(read: Read) -> Any:
    """Call a function that may wait for the disk without the GIL."""
    if (run := getattr(_thread, "run", None)) is not None:
        return run(read)
    try:
        with blocking():
            return read()
    except RuntimeError:  # The pool cannot grow, which must not fail a commit.
        return read()
