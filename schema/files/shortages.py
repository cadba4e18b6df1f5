"""Recognizes the failures that pass by themselves: a lack of disk space or of file descriptors."""

import errno
import os
from collections.abc import Callable
from time import monotonic, sleep
from typing import Final, TypeVar

from exdbsql.schema.errors import Error
from exdbsql.schema.sqlstate import DISK_FULL, INSUFFICIENT_RESOURCES, IO_ERROR

T = TypeVar("T")

_STATES: Final = {
    errno.ENOSPC: DISK_FULL,
    errno.EDQUOT: DISK_FULL,
    errno.EMFILE: INSUFFICIENT_RESOURCES,
    errno.ENFILE: INSUFFICIENT_RESOURCES,
}
SHORTAGES: Final = frozenset(_STATES.values())
"""An operation that fails with one of these SQLSTATEs may be repeated. A failed sync of the log has another one."""

RETRY_S: Final = 0.1
DESCRIPTOR_WAIT_S: Final = 60.0


def file_sqlstate(problem: BaseException) -> str:
    """Return the SQLSTATE of a failed file operation. RocksDB reports the error number only as text."""
    if isinstance(problem, OSError):
        return _STATES.get(problem.errno or 0, IO_ERROR)
    return next((state for number, state in _STATES.items() if os.strerror(number) in str(problem)), IO_ERROR)


def awaiting_descriptors(work: Callable[[], T], can_stall: Callable[[], bool]) -> T:
    """Repeat work that must not fail while it lacks a file descriptor, for `DESCRIPTOR_WAIT_S` or while `can_stall`."""
    deadline = monotonic() + DESCRIPTOR_WAIT_S
    while True:
        try:
            return work()
        except Exception as problem:
            state = problem.sqlstate if isinstance(problem, Error) else file_sqlstate(problem)
            if state != INSUFFICIENT_RESOURCES or (monotonic() > deadline and not can_stall()):
                raise
        sleep(RETRY_S)
