"""The listener's wait for polled connections and asyncio, during which it releases the I/O lock (io_lock.py).

Data on polled connections is handled here, because an asyncio iteration costs as much as processing a message.
"""

import time
from collections.abc import Callable

from exdbsql.cluster.threads.io_lock import IoLock
from exdbsql.cluster.threads.polled_connections import Events, PolledConnections
from exdbsql.cluster.threads.request_queue import RequestQueue


class Poller:
    """Waits for events on behalf of the listener.

    Attributes:
        has_asyncio_work: asyncio has got something to do.
    """

    def __init__(
        self,
        io_lock: IoLock,
        polled: PolledConnections,
        request_queue: RequestQueue,
        poll: Callable[[float | None], bool],
    ) -> None:
        """`poll` waits for asyncio's descriptors alone, for so many s, and tells whether there is something: where
        there are no polled connections.
        """
        self.has_asyncio_work = False
        self._io_lock = io_lock
        self._polled = polled
        self._request_queue = request_queue
        self._poll = poll

    def wait(self, timeout: float | None) -> None:
        """Until asyncio has something to do, or `timeout` s have passed."""
        if not self._polled.available:
            self._wait_without_epoll(timeout)
            return
        end = None if timeout is None else time.monotonic() + timeout
        self.has_asyncio_work = False
        while True:
            self._request_queue.look()
            handler = self._polled.handler
            max_wait = None if handler is None else handler.before_waiting()
            rest = 0.0 if self.has_asyncio_work else None if end is None else end - time.monotonic()
            if rest is not None and rest <= 0:
                self._polled.serve(self._polled.wait_for_all(0))
                return
            if max_wait is not None and (rest is None or max_wait < rest):
                rest = max_wait
            if self._polled.serve(self._listen(rest, end)):
                return

    def _wait_without_epoll(self, timeout: float | None) -> None:
        self._request_queue.look()
        try:
            self._io_lock.lock.release()
            self._poll(0 if self._request_queue.has_submissions else timeout)
        finally:
            self._io_lock.demand()

    def _listen(self, rest: float | None, end: float | None) -> Events:
        """What happened, with the I/O lock in our hands again."""
        io_lock = self._io_lock
        io_lock.has_events = False
        try:
            io_lock.lock.release()
            if self._request_queue.has_submissions:
                events: Events = []  # of one who found the I/O lock taken
            else:
                events = self._polled.wait_for_all(rest)
            io_lock.has_events = True  # before the lock is tried: its holder reads this after the release
            if io_lock.lock.acquire(False):
                return events
            if self._stand_by(end):
                return []
        except BaseException:
            io_lock.demand()
            raise
        io_lock.demand()
        return []

    def _stand_by(self, end: float | None) -> bool:
        """Somebody else drives the node, and reads the polled connections.

        Whether the I/O lock could be had when nobody did any longer; else there is something to do.
        """
        while self._polled.wait_standby(None if end is None else max(0.0, end - time.monotonic())):
            if self._io_lock.lock.acquire(False):  # else whoever has it sets the timer again
                return True
        return False
