"""Locks that a ``with`` statement releases even when Ctrl-C interrupts it.

Python 3.14 can deliver an asynchronous exception after a C ``__enter__`` method has returned and before the block is
protected. The lock then stays held (https://github.com/python/cpython/issues/148874). Other versions get plain locks.
"""

import sys
import threading
from itertools import repeat
from operator import attrgetter
from typing import Any, Final, cast

from exdbsql.schema.threads.preemption import unpatched

_WITH_CAN_LEAK: Final = sys.version_info[:2] == (3, 14)


class _ExitMethod(property):
    """A property that can also be called through the class, as ExitStack calls ``__exit__``."""

    def __call__(self, lock: _GuardedLock, *exception: object) -> None:
        lock.release()


class _GuardedLock:
    """A lock whose entry and exit have no point at which Python delivers an exception.

    Exceptions are delivered after a call of a C function, at the start of a Python function and at a backward jump.
    Thus ``__enter__`` is a Python function that acquires by advancing an iterator, and ``__exit__`` is a C function.
    """

    __slots__ = ("_acquisitions", "_exit", "acquire", "locked", "release")

    def __init__(self, lock: Any) -> None:
        self.acquire, self.release, self.locked = lock.acquire, lock.release, lock.locked
        self._exit = lock.__exit__
        self._acquisitions = map(lock.acquire, repeat(True))

    def __enter__(self) -> None:
        for _ in self._acquisitions:
            return

    __exit__ = _ExitMethod(attrgetter("_exit"))


class OwnedLock(_GuardedLock):
    """Another handle of a lock. It records which thread has last entered it."""

    __slots__ = ("_owner",)

    def __init__(self, lock: Any) -> None:
        super().__init__(lock)
        self._owner = 0

    def __enter__(self) -> None:
        thread = threading.get_ident()
        for _ in self._acquisitions:
            self._owner = thread
            return

    @property
    def may_be_owned(self) -> bool:
        """Whether the calling thread is in its ``with`` block. It is also true until the next holder is recorded."""
        return self._owner == threading.get_ident() and bool(self.locked())


def new_lock(*, is_native: bool = False) -> threading.Lock:
    """Create a replacement for ``threading.Lock()``. A native lock ignores gevent's patch."""
    lock: threading.Lock = unpatched("_thread", "allocate_lock")() if is_native else threading.Lock()
    return cast("threading.Lock", _GuardedLock(lock)) if _WITH_CAN_LEAK else lock


def new_reentrant_lock() -> threading.RLock:
    """Create a replacement for ``threading.RLock()``. It is not suitable for a ``threading.Condition``."""
    lock = threading.RLock()
    return cast("threading.RLock", _GuardedLock(lock)) if _WITH_CAN_LEAK else lock
