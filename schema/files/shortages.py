"""Waits out the failures that pass by themselves: a lack of disk space or of file descriptors."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from time import monotonic, sleep
from typing import Final

from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.sqlstate import DISK_FULL, INSUFFICIENT_RESOURCES

SHORTAGES: Final = frozenset({DISK_FULL, INSUFFICIENT_RESOURCES})
"""An operation that fails with one of these SQLSTATEs may be repeated. A failed sync of the log has another one."""

RETRY_S: Final = 0.1
DESCRIPTOR_WAIT_S: Final = 60.0


def awaiting_descriptors[T](
    work: Callable[[], T], can_stall: Callable[[], bool], must_wait: Callable[[], bool] = lambda: True
) -> T:
    """Repeat work that lacks a file descriptor while it `must_wait`, for `DESCRIPTOR_WAIT_S` or while `can_stall`."""
    deadline = monotonic() + DESCRIPTOR_WAIT_S
    while True:
        try:
            return work()
        except Exception as problem:
            is_late = monotonic() > deadline and not can_stall()
            if classify(problem) is not Fault.NO_DESCRIPTOR or is_late or not must_wait():
                raise
        sleep(RETRY_S)


def require_descriptors(count: int = 1) -> None:
    """Raise OSError if fewer file descriptors are free."""
    try:
        with ExitStack() as opened:
            for _ in range(count):
                opened.callback(os.close, os.open(os.devnull, os.O_RDONLY))
    except OSError as problem:
        if classify(problem) is Fault.NO_DESCRIPTOR:
            raise


class _WaitingFinder:
    def __init__(self, can_stall: Callable[[], bool]) -> None:
        self._can_stall = can_stall

    def find_spec(self, name: str, path: object, target: object = None, /) -> None:
        """Leave the search to the other finders, once they can open a file."""
        with suppress(OSError):
            awaiting_descriptors(require_descriptors, self._can_stall)


@contextmanager
def waiting_imports(can_stall: Callable[[], bool]) -> Iterator[None]:
    """Make the imports of the whole process wait for a file descriptor during the block.

    Modules load on first use, also in a commit that must not fail. See `awaiting_descriptors`.
    """
    sys.meta_path.insert(0, waiter := _WaitingFinder(can_stall))
    try:
        yield
    finally:
        sys.meta_path.remove(waiter)
