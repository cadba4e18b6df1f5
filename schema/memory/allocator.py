"""Returns the free memory of glibc's allocator to the system. Other allocators are left alone."""

import _thread
import ctypes
import sys
from collections.abc import Callable
from functools import cache
from time import monotonic, sleep
from typing import Final

from exdbsql.schema.threads.supervisor import PROCESS

_M_ARENA_MAX: Final = -8
_QUIET_S: Final = 0.5

_waiting: Final = _thread.allocate_lock()
_due_at: Final = [0.0]


@cache
def _function(name: str) -> Callable[..., int] | None:
    return getattr(ctypes.CDLL(None), name, None) if sys.platform == "linux" else None


def use_one_arena() -> None:
    """Let all threads that start later allocate from the main arena.

    Each further arena keeps up to 64 MB of free memory at its end, which no other thread uses and no trim returns.
    """
    if (set_option := _function("mallopt")) is not None:
        set_option(_M_ARENA_MAX, 1)


def release_free_memory() -> None:
    """Return the free memory now."""
    if (trim := _function("malloc_trim")) is not None:
        trim(ctypes.c_size_t(0))


def release_when_quiet() -> None:
    """Return the free memory half a second after the last call, when the caller has freed its temporary structures."""
    _due_at[0] = monotonic() + _QUIET_S
    if _waiting.acquire(blocking=False):
        try:
            PROCESS.start_bare("allocator", _release_later)
        except RuntimeError:  # the interpreter is exiting, or has no thread to spare
            _waiting.release()


def _release_later() -> None:
    for _ in range(2):  # the caller may still have been busy at the first time
        while (left := _due_at[0] - monotonic()) > 0:
            sleep(left)
        release_free_memory()
        _due_at[0] = monotonic() + 4 * _QUIET_S
    _waiting.release()
