"""Lets one thread cancel another thread's wait for other nodes. The waiting thread polls for that."""

from collections.abc import Callable
from math import inf
from time import monotonic
from typing import Final

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import QUERY_CANCELED

CHECK_S: Final = 0.04
"""The interval between two checks for a cancellation."""


class Wait:
    """A handle for cancelling a blocking call. `check_statement` raises if the caller's statement must end."""

    __slots__ = ("_check_statement", "_is_cancelled")

    def __init__(self, check_statement: Callable[[], object] = bool) -> None:
        self._is_cancelled, self._check_statement = False, check_statement

    def cancel(self) -> None:
        """Make `check` fail from now on. Any thread may call."""
        self._is_cancelled = True

    def check(self) -> None:
        """Raise OperationalError (57014) if the caller must stop waiting."""
        if self._is_cancelled:
            raise cancelled()
        self._check_statement()


def wait_checking(
    wait_for: Callable[[float | None], bool], timeout: float | None, check: Callable[[], None] | None
) -> bool:
    """Like ``wait_for(timeout)``, but call `check`, if there is one, after every `CHECK_S` of waiting."""
    if check is None:
        return wait_for(timeout)
    end = inf if timeout is None else monotonic() + timeout
    while not wait_for(max(0.0, min(CHECK_S, end - monotonic()))):
        if monotonic() >= end:
            return False
        check()
    return True


def cancelled() -> OperationalError:
    """The error of a cancelled call."""
    return OperationalError("canceling statement due to user request", sqlstate=QUERY_CANCELED)
