"""The interpreter's thread switch interval, which all nodes of a process share with the host program."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from exdbsql.schema.threads.locks import new_reentrant_lock


class SwitchInterval:
    """Applies the shortest requested interval, and restores the host's interval when the last request ends."""

    def __init__(self) -> None:
        self._lock = new_reentrant_lock()
        self._requests: dict[object, float] = {}
        self._of_host = self._applied = 0.0
        self._suspensions: set[object] = set()

    def lower(self, owner: object, seconds: float) -> None:
        """Lower the interval to at most `seconds`, until `owner` calls `restore`."""
        with self._lock:
            self._requests[owner] = seconds
            self._apply()

    def restore(self, owner: object) -> None:
        """End the request of `owner`, if it has one."""
        with self._lock:
            self._requests.pop(owner, None)
            self._apply()

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Use the host's interval during a long call that keeps the GIL.

        Each waiting thread wakes once in every interval. Many such threads would take the processor from that call.
        """
        token = object()
        try:
            with self._lock:
                self._suspensions.add(token)
                self._apply()
            yield
        finally:
            with self._lock:
                self._suspensions.discard(token)
                self._apply()

    def _apply(self) -> None:
        if sys.getswitchinterval() != self._applied:  # The host has set it since the last call.
            self._of_host = sys.getswitchinterval()
        requests = () if self._suspensions else self._requests.values()
        # Python truncates to microseconds, so setting a value that it returned could lose one.
        sys.setswitchinterval(min([self._of_host, *requests]) + 1e-9)
        self._applied = sys.getswitchinterval()


switch_interval: Final = SwitchInterval()
