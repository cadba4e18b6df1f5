"""The limits of one call of ``Connection.notifies``."""

from collections import deque
from math import inf
from time import monotonic

from exdbsql.common.interface import SessionInterface
from exdbsql.common.notifications import Notification
from exdbsql.schema.errors import InterfaceError


class Notifies:
    """An iterator over notifications. Those that it has fetched but not returned stay in `unread` for the next one."""

    def __init__(
        self, session: SessionInterface, unread: deque[Notification], timeout: float | None, stop_after: int | None
    ) -> None:
        for name, value in (("timeout", timeout), ("stop_after", stop_after)):
            if value is not None and not (isinstance(value, (int, float)) and value >= 0):
                raise InterfaceError(f"{name} must be None or a number that is not negative, not {value!r}")
        self._session = session
        self._unread = unread
        self._deadline = inf if timeout is None else monotonic() + timeout
        self._remaining = inf if stop_after is None else stop_after

    @property
    def must_fetch(self) -> bool:
        """Whether the next notification has to come from the session."""
        return self._remaining > 0 and not self._unread

    def fetch(self) -> None:
        """Wait for notifications until the deadline."""
        self._unread.extend(self._session.receive_notifications(max(0.0, self._deadline - monotonic())))

    def pop(self) -> Notification | None:
        """The next fetched notification, or None at the end."""
        if self._remaining <= 0 or not self._unread:
            return None
        self._remaining -= 1
        return self._unread.popleft()

    def __iter__(self) -> Notifies:
        return self

    def __next__(self) -> Notification:
        if self.must_fetch:
            self.fetch()
        if (notification := self.pop()) is None:
            raise StopIteration
        return notification
