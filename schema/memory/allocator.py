"""Returns the free memory of glibc's allocator to the system. Other allocators are left alone."""

import ctypes
import sys
from collections.abc import Callable
from functools import cache
from typing import Final

from exdbsql.schema.threads.jobs import LOW, PROCESS_JOBS
from exdbsql.schema.threads.on_demand import OnDemand
from exdbsql.schema.threads.steps import BLOCKED, Steps

TRIM: Final = "memory trim"

_M_ARENA_MAX: Final = -8
_PRIORITY: Final = LOW._replace(blocked_s=0.5)
_QUIET_STEPS: Final = (1, 4)
"""The blocked steps without a request before each trim. The caller may still be busy at the first."""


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
    """Return the free memory soon after the last call, when the caller has freed its temporary structures."""
    _job.request()


def _release_later() -> Steps[None]:
    for needed in _QUIET_STEPS:
        quiet = 0
        while quiet < needed:
            yield BLOCKED
            quiet = 0 if _job.take_request() else quiet + 1
        release_free_memory()
        yield 1


_job: Final = OnDemand(PROCESS_JOBS, TRIM, _PRIORITY, _release_later)
