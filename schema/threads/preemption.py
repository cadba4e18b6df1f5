"""Yield points, at which a statement can be paused or cancelled.

Every loop whose length depends on data contains ``if preempted: give_way()``, or iterates over `yielding`. A yield
point costs a few nanoseconds while nothing is requested. :mod:`exdbsql.schema.threads.time_slices` requests pauses, and
:mod:`exdbsql.schema.threads.cancellation` requests stops.
"""

import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from importlib import import_module
from itertools import chain, islice
from operator import length_hint
from typing import Any, Final

STRIDE: Final = 1024
"""The number of items between two yield points of `yielding`."""

preempted: Final[dict[object, Callable[[], None]]] = {}
"""The pending requests. A thread ID maps to the function that this thread calls at its next yield point."""

_checks: Final[set[Callable[[], None]]] = set()

current: Final = threading.local()
"""In a scheduled thread, ``current.on_blocking`` is called with True before a wait and with False after it."""


def is_scheduled() -> bool:
    """Whether a scheduler runs the calling thread."""
    return getattr(current, "on_blocking", None) is not None


def give_way() -> bool:
    """Pause or raise, if that has been requested. Returns True, so that a comprehension can use it as a filter."""
    pause = preempted.pop(threading.get_ident(), None)
    if pause is not None:
        pause()
    if _checks:
        for check in list(_checks):
            check()
    return True


def yielding[T](items: Iterable[T]) -> Iterable[T]:
    """The items, for one pass with yield points. It adds no Python code per item, and does not read ahead."""
    if preempted:
        give_way()
    return items if length_hint(items, STRIDE) < STRIDE else chain.from_iterable(_strides(iter(items)))


def _strides[T](items: Iterator[T]) -> Iterator[Iterable[T]]:
    for first in items:
        yield (first,)
        yield islice(items, STRIDE)
        if preempted:
            give_way()


def add_check(check: Callable[[], None]) -> None:
    """Have the yield points of all threads call `check`."""
    preempted[check] = check
    _checks.add(check)


def remove_check(check: Callable[[], None]) -> None:
    """Undo `add_check`."""
    _checks.discard(check)
    preempted.pop(check, None)


def unpatched(module: str, name: str) -> Any:
    """An object of the standard library without gevent's patch, whose threads cannot run beside a computation."""
    monkey = sys.modules.get("gevent.monkey")
    return getattr(import_module(module), name) if monkey is None else monkey.get_original(module, name)


def blocking() -> AbstractContextManager[None]:
    """Give up the calling thread's worker and time slice while it waits for another session or process.

    Otherwise waiters could occupy all workers, and the statement that they wait for would never start. In a thread
    without a scheduler this has no effect.
    """
    return _blocked() if is_scheduled() else _UNSCHEDULED


_UNSCHEDULED = nullcontext()


@contextmanager
def _blocked() -> Iterator[None]:
    try:
        current.on_blocking(True)
        yield
    finally:
        current.on_blocking(False)
