"""Lets one thread cancel another thread's wait for other nodes."""

from collections.abc import Callable
from math import inf

from exdbsql.cluster.threads.request_queue import Request
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import QUERY_CANCELED


class Wait:
    """A handle for cancelling a blocking call. Its state belongs to the listener thread."""

    __slots__ = ("_give_up", "_is_cancelled")

    def __init__(self) -> None:
        self._give_up: Callable[[], object] | None = None
        self._is_cancelled = False

    def left_s(self) -> float:
        """The time until the caller's own timeout cancels the call."""
        return inf

    def begins(self, request: Request, give_up: Callable[[], object]) -> bool:
        """The call is to begin now; `give_up` ends it from then on.

        False where it was cancelled before: `request` has the error.
        """
        if self._is_cancelled:
            request.settle(cancelled())
            return False
        self._give_up = give_up
        return True

    def cancel(self, put: Callable[[Request], object]) -> None:
        """End the call with an OperationalError (57014); nothing happens where it is too late. From any thread.

        Args:
            put: gives the listener something to do.
        """

        def end(request: Request) -> None:
            self._is_cancelled = True
            if self._give_up is not None:
                self._give_up()
            request.settle(None)

        put(Request(end))


def cancelled() -> OperationalError:
    """The error of a cancelled call."""
    return OperationalError("canceling statement due to user request", sqlstate=QUERY_CANCELED)
