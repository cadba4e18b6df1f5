"""Lets a read by key wait for the disk without delaying other work.

A read is *cold* if it needs a block that RocksDB has not cached. It then releases the GIL. A pool thread also gives up
its time slice, and a server's event loop passes the read to a thread (:mod:`exdbsql.scheduling.disk_waits`).

Other sessions therefore run during any read by key, even in the same thread. A statement or a commit that holds a thread
lock during such a read must take it through `fibers.holding`. The commit lock is the exception: its holder is never
suspended.

RocksDB reads the blocks of a multi-get one after another. On a slow disk, several threads therefore share a long one.
"""

import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from time import monotonic
from typing import Any, Final

from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import blocking
from exdbsql.schema.threads.supervisor import PROCESS

Read = Callable[[], Any]
MultiGet = Callable[[list[bytes]], list[Any]]

SAMPLE_KEYS: Final = 16
SLOW_SAMPLE_S: Final = 0.004
"""The disk is slow if a sample takes this long. From the page cache, it takes a small fraction of that."""
_SAMPLE_STEP: Final = 61
_LARGEST_SAMPLE: Final = 128
MOST_READERS: Final = 16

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


def read_overlapped(multi_get: MultiGet, keys: list[bytes]) -> list[Any]:
    """Return the result of `multi_get`. If a sample of the keys is slow, threads read the others at the same time.

    The sample is spread over the batch, because cached or new keys are often adjacent. It grows with a long batch, in
    which a small share of cold keys already takes long.
    """
    readers = min(len(keys) // SAMPLE_KEYS, MOST_READERS)
    if readers < 3:
        return multi_get(keys)
    step = max(min(len(keys) // SAMPLE_KEYS, _SAMPLE_STEP), len(keys) // _LARGEST_SAMPLE)
    step -= step % 2 == 0  # An even step would miss all of the odd places.
    rest = [key for at, key in enumerate(keys) if at % step]
    began, sampled = monotonic(), iter(multi_get(keys[::step]))
    if monotonic() - began < SLOW_SAMPLE_S + sys.getswitchinterval():  # The time includes one wait for the GIL.
        others = iter(multi_get(rest))
    else:
        size = -(-len(rest) // readers)
        shares = [_Share(multi_get, rest[at : at + size]) for at in range(0, len(rest), size)]
        others = (value for share in shares for value in share.values())
    return [next(others if at % step else sampled) for at in range(len(keys))]


class _Share:
    """Reads some keys in its own thread. That thread is native, so the wait for it lets no greenlet of gevent run."""

    def __init__(self, multi_get: MultiGet, keys: list[bytes]) -> None:
        self._multi_get, self._keys, self._running = multi_get, keys, new_lock(is_native=True)
        self._values: list[Any] | None = None
        self._running.acquire()
        try:
            PROCESS.start_bare("read", self._read, is_native=True)
        except RuntimeError:
            self._running.release()

    def _read(self) -> None:
        try:
            with suppress(Exception):  # `values` repeats the read, and raises the error.
                self._values = self._multi_get(self._keys)
        finally:
            self._running.release()

    def values(self) -> list[Any]:
        """Wait for the thread. If it has failed or could not start, read the keys here."""
        with self._running:
            return self._values or self._multi_get(self._keys)
