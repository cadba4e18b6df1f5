"""Loads the data that is read on first use, such as time zones and stop words, despite a lack of file descriptors.

A node must apply a log entry exactly as the others do. A load therefore waits for descriptors while an entry is applied.
Otherwise it raises OSError, which a session reports as 53000. No result of a shortage is cached.
"""

import os
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache, wraps
from time import sleep
from typing import Final, ParamSpec, TypeVar, cast
from weakref import WeakMethod

from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.files.shortages import RETRY_S

P = ParamSpec("P")
T = TypeVar("T")

_PIPES: Final = 3
"""A load needs at most the descriptors of so many pipes. The search for a shared library starts a process."""

_conditions: Final[set[WeakMethod[Callable[[], bool]]]] = set()


def stall_loads_while(can_stall: Callable[[], bool]) -> None:
    """Make the loads of the whole process wait while a method returns True. Its object is not kept alive."""
    _conditions.add(WeakMethod(can_stall, _conditions.discard))


def cached_load(load: Callable[P, T]) -> Callable[P, T]:
    """Like `functools.cache`, for a function that opens files."""

    @wraps(load)
    def waiting(*arguments: P.args, **options: P.kwargs) -> T:
        while True:
            try:
                _require_descriptors()
                try:
                    return load(*arguments, **options)
                finally:
                    _require_descriptors()
            except OSError as problem:
                if classify(problem) is not Fault.NO_DESCRIPTOR or not _can_stall():
                    raise
            sleep(RETRY_S)

    return cast("Callable[P, T]", cache(waiting))


def _require_descriptors() -> None:
    """Some functions of the standard library hide a shortage. `available_timezones` then finds no zone, for example."""
    with ExitStack() as opened:
        for _ in range(_PIPES):
            for descriptor in os.pipe():
                opened.callback(os.close, descriptor)


def _can_stall() -> bool:
    return any(can_stall() for method in tuple(_conditions) if (can_stall := method()))
