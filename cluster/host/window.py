"""The group-commit window: collects concurrent transactions and sends them together.

A window trades latency for fewer, larger messages. It sends after `length` transactions, `bsize` bytes or `timeout` ms
from the first transaction, whichever comes first. With ``length=0``, only transactions of the same turn of the event
loop are batched.
"""

import asyncio
from collections.abc import Callable

from exdbsql.cluster.parameters import ClusterWindow
from exdbsql.cluster.threads.request_queue import Submission


class Window:
    """Gathers submissions and passes them on in groups.

    Attributes:
        bounds: the window's parameters. Any thread may replace them.
    """

    def __init__(
        self,
        bounds: ClusterWindow,
        send: Callable[[list[Submission]], None],
        call_later: Callable[[float, Callable[[], None]], asyncio.TimerHandle],
    ) -> None:
        """`send` gets what was gathered; `call_later` starts a timer."""
        self.bounds = bounds
        self._send = send
        self._call_later = call_later
        self._gathered: list[Submission] = []
        self._bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def add(self, submissions: list[Submission]) -> None:
        """Add submissions, and send the group if it reaches a bound."""
        bounds = self.bounds
        if not bounds.length and not self._gathered:
            self._send(submissions)
            return
        self._gathered += submissions
        self._bytes += sum(len(submission.command) for submission in submissions)
        if len(self._gathered) >= bounds.length or (bounds.bsize and self._bytes >= bounds.bsize):
            self.flush()
        elif self._timer is None:
            self._timer = self._call_later(bounds.timeout / 1000, self.flush)

    def flush(self) -> None:
        """Send what is gathered."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        gathered, self._gathered, self._bytes = self._gathered, [], 0
        if gathered:
            self._send(gathered)
