"""Lets one thread fill a missing cache entry, while the other threads that need it wait.

1. The first thread leads a *flight*, and the others wait for its end. Each of them then looks into the cache again.
2. A flight passes on neither a result nor an error. If its leader fails or is cancelled, a waiter leads the next one.
3. Only work that can be cancelled waits. Such work holds none of the locks of a commit.
4. A thread that leads a flight never waits, so flights form no cycle. Greenlets count as their native thread.
5. A thread with an event loop never waits.
6. A wait ends after `TIMEOUT_S`, because the leader may be paused or may need a lock of the waiter.

A thread that does not wait makes the entry itself. The caches must therefore allow concurrent writers.
"""

import os
import sys
from collections.abc import Callable, Hashable
from contextlib import suppress
from contextvars import ContextVar
from time import monotonic
from typing import Final

from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import blocking, give_way, unpatched

TIMEOUT_S: Final = 5.0
_CANCEL_POLL_S: Final = 0.1

is_cancellable: Final[ContextVar[Callable[[], bool]]] = ContextVar("is_cancellable", default=bool)
"""A session sets it to a function that tells whether the caller is cancellable work of that session."""

_thread_id: Final[Callable[[], int]] = unpatched("_thread", "get_ident")


class _Flight:
    """Its leader holds the lock, and removes it from `_flights`. Either step ends it, since Ctrl-C can skip one."""

    __slots__ = ("lock", "thread")

    def __init__(self) -> None:
        self.lock, self.thread = new_lock(is_native=True), _thread_id()


_flights: Final[dict[Hashable, _Flight]] = {}

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_flights.clear)


def single_flight[T](key: Hashable, find: Callable[[], T | None], make: Callable[[], T]) -> T:
    """Return the entry that `find` gives, or else the one that `make` adds. The `key` must identify the cache too."""
    own, deadline = _Flight(), monotonic() + TIMEOUT_S
    with own.lock:
        try:
            while True:
                flight = _flights.setdefault(key, own)
                has_waited = flight is not own and _wait(key, flight, deadline)
                if (found := find()) is not None:
                    return found
                if not has_waited:
                    return make()
        finally:
            _remove(key, own)


def is_in_flight(key: Hashable) -> bool:
    """Whether a thread is making the entry."""
    flight = _flights.get(key)
    return flight is not None and flight.lock.locked()


def _remove(key: Hashable, flight: _Flight) -> None:
    if _flights.get(key) is flight:
        _flights.pop(key, None)


def _wait(key: Hashable, flight: _Flight, deadline: float) -> bool:
    """Wait for the end of a flight if the rules allow it. Return whether it has ended."""
    if not _may_wait():
        return False
    with blocking():
        while _flights.get(key) is flight:
            if monotonic() >= deadline:
                return False
            if flight.lock.acquire(timeout=_CANCEL_POLL_S):
                flight.lock.release()
                _remove(key, flight)
            give_way()
    return True


def _may_wait() -> bool:
    thread = _thread_id()
    is_leader = any(flight.thread == thread and flight.lock.locked() for flight in _flights.copy().values())
    return is_cancellable.get()() and not is_leader and not _has_event_loop()


def _has_event_loop() -> bool:
    """A program without a loop does not load asyncio."""
    running_loop = getattr(sys.modules.get("asyncio"), "get_running_loop", None)
    with suppress(RuntimeError):
        return running_loop is not None and running_loop() is not None
    return False
