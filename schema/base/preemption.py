"""Lets a scheduler pause a thread that computes, and tells the scheduler which threads only wait.

Python cannot suspend a thread from outside. Long loops therefore contain a yield point, ``if preempted: give_way()``.
It costs a few nanoseconds while no thread is asked to pause. :mod:`exdbsql.scheduling.time_slices` is the scheduler.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Final

preempted: Final[dict[int, Callable[[], None]]] = {}
"""By thread ID, the function that the thread must call at its next yield point."""

current: Final = threading.local()
"""In a scheduled thread, ``current.on_blocking`` is called with True before a wait and with False after it."""


def is_scheduled() -> bool:
    """Whether a scheduler runs the calling thread."""
    return getattr(current, "on_blocking", None) is not None


def give_way() -> bool:
    """Pause if the scheduler has asked this thread to. Returns True, so that a comprehension can use it as a filter."""
    pause = preempted.pop(threading.get_ident(), None)
    if pause is not None:
        pause()
    return True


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
