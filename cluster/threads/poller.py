"""The lookout: where the listener's thread waits, for the lines and for asyncio, without the helm (``io_lock.py``).

What arrives on the lines is dealt with here: a loop of asyncio takes as long for one event as a follower for a message.
"""

import time
from collections.abc import Callable

from exdbsql.cluster.threads.io_lock import Helm
from exdbsql.cluster.threads.polled_connections import Events, Lines
from exdbsql.cluster.threads.request_queue import Mailbox


class Lookout:
    """See the module.

    Attributes:
        stirred: asyncio has got something to do.
    """

    def __init__(self, helm: Helm, lines: Lines, mailbox: Mailbox, poll: Callable[[float | None], bool]) -> None:
        """`poll` waits for asyncio's descriptors alone, for so many s, and tells whether there is something: where there are no lines."""
        self.stirred = False
        self._helm = helm
        self._lines = lines
        self._mailbox = mailbox
        self._poll = poll

    def wait(self, timeout: float | None) -> None:
        """Until asyncio has something to do, or `timeout` s have passed."""
        if not self._lines.available:
            self._wait_without_lines(timeout)
            return
        end = None if timeout is None else time.monotonic() + timeout
        self.stirred = False
        while True:
            self._mailbox.look()
            crew = self._lines.crew
            patience = None if crew is None else crew.before_waiting()
            rest = 0.0 if self.stirred else None if end is None else end - time.monotonic()
            if rest is not None and rest <= 0:
                self._lines.serve(self._lines.wait_for_all(0))
                return
            if patience is not None and (rest is None or patience < rest):
                rest = patience
            if self._lines.serve(self._listen(rest, end)):
                return

    def _wait_without_lines(self, timeout: float | None) -> None:
        self._mailbox.look()
        try:
            self._helm.lock.release()
            self._poll(0 if self._mailbox.has_submissions else timeout)
        finally:
            self._helm.demand()

    def _listen(self, rest: float | None, end: float | None) -> Events:
        """What happened, with the helm in our hands again."""
        helm = self._helm
        try:
            helm.lock.release()
            if self._mailbox.has_submissions:
                events: Events = []  # of one who found the helm taken
            else:
                events = self._lines.wait_for_all(rest)
            if helm.lock.acquire(False):
                return events
            if self._doze(end):
                return []
        except BaseException:
            helm.demand()
            raise
        helm.demand()
        return []

    def _doze(self, end: float | None) -> bool:
        """Somebody else steers, and reads the lines. Whether the helm could be had when nobody did any longer; else there is
        something to do."""
        while self._lines.wait_ashore(None if end is None else max(0.0, end - time.monotonic())):
            if self._helm.lock.acquire(False):  # else whoever has it sets the timer again
                return True
        return False
