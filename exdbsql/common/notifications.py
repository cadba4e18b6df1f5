"""Delivers committed notifications to the listening sessions of one node."""

from collections import deque
from collections.abc import Callable, Iterable
from itertools import count
from typing import Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.threads.locks import new_lock

QUEUE_SIZE: Final = 16 * 1024 * 1024
"""The limit of a listener's queue, and of the notifications of a transaction, as counted by `size_of`."""

BATCH: Final = 100

NOTIFICATIONS: Final = -(2**63)
"""For current reads (R12), a commit with notifications writes this id, which no table has. Listening sessions read it."""

LOST: Final = ""
"""No channel has this name. Its payload names a channel whose notifications were lost, or is empty for all channels."""


class Notification(NamedTuple):
    """A message sent with NOTIFY. `pid` is the sender's ``pg_backend_pid()``."""

    channel: str
    payload: str
    pid: int


class Sent(NamedTuple):
    """The notifications of one transaction, as pairs of channel and payload."""

    database: str
    pid: int
    messages: tuple[tuple[str, str], ...]


def size_of(payload: str) -> int:
    """The approximate memory of a queued notification."""
    return len(payload) + 128


class NotificationQueue:
    """The unread notifications of a session. One thread at a time adds, and one takes; neither needs a lock.

    Attributes:
        channels: the databases and channels listened to. The set is replaced and never modified.
        entries: the notifications. A string marks a gap and gives its cause.
    """

    def __init__(self, wake: Callable[[], None]) -> None:
        self.channels: frozenset[tuple[str, str]] = frozenset()
        self.entries: deque[Notification | str] = deque()
        self._wake = wake
        self._added = self._taken = 0
        self._has_gap = False

    @property
    def usage(self) -> float:
        """The filled share of the queue."""
        return (self._added - self._taken) / QUEUE_SIZE

    def add(self, sent: Sent) -> None:
        """Queue those of the notifications that the session listens to."""
        for channel, payload in sent.messages:
            if channel == LOST:
                if any(database == sent.database and payload in ("", name) for database, name in self.channels):
                    self.mark_gap("Another node could not pass on its notifications.")
            elif (sent.database, channel) in self.channels and not self._has_gap:
                if self._added - self._taken + size_of(payload) > QUEUE_SIZE:
                    self.mark_gap("The session's queue was full.")
                else:
                    self._added += size_of(payload)
                    self._append(Notification(channel, payload, sent.pid))

    def mark_gap(self, cause: str) -> None:
        """Discard new notifications until the session has learned that some are missing."""
        if not self._has_gap:
            self._has_gap = True
            self._append(cause)

    def _append(self, entry: Notification | str) -> None:
        self.entries.append(entry)
        if len(self.entries) == 1:
            self._wake()

    def take(self, limit: int = BATCH) -> list[Notification]:
        """Remove the oldest notifications. A gap raises OperationalError once, after all earlier ones are taken."""
        taken: list[Notification] = []
        while self.entries and len(taken) < limit:
            entry = self.entries[0]
            if isinstance(entry, str):
                if taken:
                    break
                self.entries.popleft()
                self._has_gap = False
                raise OperationalError(
                    "notifications may have been lost",
                    sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED,
                    detail=entry,
                    hint="Read the current state from the tables.",
                )
            self.entries.popleft()
            self._taken += size_of(entry.payload)
            taken.append(entry)
        return taken


class NotificationBroker:
    """The listeners of a node. Senders never wait for them.

    Attributes:
        relay: also gets the notifications of `commit_locally`, in commit order. It must not block.
    """

    def __init__(self) -> None:
        self.queues: set[NotificationQueue] = set()
        self._lock = new_lock()
        self._adding = new_lock()
        self.relay: Callable[[Sent], None] = lambda sent: None
        self._numbers = count()
        self._unflushed: deque[tuple[int, Sent]] = deque()

    def deliver(self, sent: Sent) -> None:
        """Pass on the notifications of a transaction. The caller provides the commit order."""
        with self._adding:
            for queue in self.queues.copy():
                queue.add(sent)

    def mark_gap(self, cause: str) -> None:
        """Tell all listeners that notifications may be missing."""
        with self._adding:
            for queue in self.queues.copy():
                queue.mark_gap(cause)

    def subscribe(self, queue: NotificationQueue, channels: Iterable[tuple[str, str]]) -> None:
        """Replace the channels of a queue."""
        queue.channels = frozenset(channels)
        if queue.channels:
            self.queues.add(queue)
        else:
            self.queues.discard(queue)

    def commit_locally(self, sent: Sent, commit: Callable[[], None], flush: Callable[[], None]) -> None:
        """Commit without a replicated log, and deliver in commit order. A flush covers all earlier commits."""
        from exdbsql.cluster.threads.fibers import holding  # A client does not load fibers.

        with holding(self._lock):  # A commit can wait for the disk.
            commit()
            number = next(self._numbers)
            self._unflushed.append((number, sent))
        flush()
        with holding(self._lock):
            while self._unflushed and self._unflushed[0][0] <= number:
                _, flushed = self._unflushed.popleft()
                self.deliver(flushed)
                self.relay(flushed)
