"""LISTEN, UNLISTEN and NOTIFY for one session. All three take effect when the transaction commits."""

import os
from collections.abc import Callable, Iterator
from time import monotonic
from typing import Final

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.common.notifications import (
    QUEUE_SIZE,
    Notification,
    NotificationBroker,
    NotificationQueue,
    Sent,
    size_of,
)
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, OperationalError

MAX_CHANNEL_BYTES: Final = 63
MAX_PAYLOAD_BYTES: Final = 7999
_POLL_S: Final = 0.2


class SessionNotifications:
    """The channels, unsent notifications and received notifications of a session.

    Attributes:
        pid: the sender that this session's notifications name.
        on_arrival: called from any thread when the queue stops being empty. It must neither block nor raise.
        pending: the transaction's actions: a channel and a payload, or True for LISTEN and False for UNLISTEN.
        in_transaction: tells whether the session has an open transaction.
    """

    def __init__(self, broker: NotificationBroker) -> None:
        self.pid = os.getpid()
        self.on_arrival: Callable[[], object] | None = None
        self.in_transaction: Callable[[], bool] = bool
        self.pending: list[tuple[str, str | bool]] = []
        self._unsent: dict[tuple[str, str], None] = {}
        self._unsent_size = 0
        self._broker = broker
        self._queue = NotificationQueue(self._arrived)
        self._waiter: Call | None = None

    @property
    def is_listening(self) -> bool:
        """Whether the session has a channel."""
        return bool(self._queue.channels)

    @property
    def channels(self) -> list[str]:
        """The channels that the session listens to."""
        return sorted(channel for _, channel in self._queue.channels)

    def held_sizes(self) -> Iterator[int]:
        """The lengths of the channels that the session listens to, or will after its commit."""
        yield from (len(channel) for _, channel in self._queue.channels)
        yield from (len(channel) for channel, action in self.pending if action is True)

    # Transactions

    def notify(self, channel: str, payload: str) -> None:
        """Add a notification, unless the transaction has an equal one."""
        if not channel:
            raise _invalid("channel name cannot be empty")
        if len(channel.encode()) > MAX_CHANNEL_BYTES:
            raise _invalid("channel name too long")
        if len(payload.encode()) > MAX_PAYLOAD_BYTES:
            raise _invalid("payload string too long")
        if "\0" in channel or "\0" in payload:
            raise _invalid("a notification cannot contain a null character")
        if (channel, payload) in self._unsent:
            return
        if self._unsent_size + size_of(payload) > QUEUE_SIZE:
            raise OperationalError(
                "too many notifications in one transaction", sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED
            )
        self.pending.append((channel, payload))
        self._unsent[channel, payload] = None
        self._unsent_size += size_of(payload)

    def rollback_to(self, length: int) -> None:
        """Keep only the first actions of the transaction."""
        while len(self.pending) > length:
            channel, action = self.pending.pop()
            if isinstance(action, str) and (channel, action) in self._unsent:
                del self._unsent[channel, action]
                self._unsent_size -= size_of(action)

    def commit(self, database: str, commit: Callable[[Sent | None], None]) -> None:
        """Call `commit` with the notifications to send. New channels receive those of this transaction too."""
        queue = self._queue
        before, after = queue.channels, set(queue.channels)
        for channel, action in self.pending:
            if action is True:
                after.add((database, channel))
            elif action is False:
                after = after - {(database, channel)} if channel else set()
        try:
            self._broker.subscribe(queue, before | after)
            commit(Sent(database, self.pid, tuple(self._unsent)) if self._unsent else None)
        except BaseException:
            self._broker.subscribe(queue, before)
            raise
        self._broker.subscribe(queue, after)

    def unlisten_all(self) -> None:
        """Stop listening immediately."""
        self._broker.subscribe(self._queue, ())

    # Receiving

    @property
    def has_news(self) -> bool:
        """Whether the queue has entries."""
        return bool(self._queue.entries)

    def take(self) -> list[Notification]:
        """The next batch of notifications; none during a transaction. Raises OperationalError for a gap."""
        while self.has_news and not self.in_transaction():
            channels = {channel for _, channel in self._queue.channels}
            if taken := [one for one in self._queue.take() if one.channel in channels]:
                return taken
        return []

    def wait(self, timeout_s: float, check: Callable[[], None]) -> list[Notification]:
        """Like `take`, but waits for a notification. `check` can end the wait with an error."""
        if timeout_s and self.in_transaction():
            raise OperationalError(
                "cannot wait for notifications inside a transaction",
                sqlstate=sqlstate.ACTIVE_SQL_TRANSACTION,
                hint="Commit first, or use autocommit.",
            )
        deadline = monotonic() + timeout_s
        while True:
            waiter = self._waiter = Call()
            if (taken := self.take()) or monotonic() >= deadline:
                return taken
            waiter.wait(min(_POLL_S, deadline - monotonic()))
            check()

    def _arrived(self) -> None:
        waiter, callback = self._waiter, self.on_arrival
        if waiter is not None:
            waiter.settle(None)
        if callback is not None:
            callback()


def _invalid(message: str) -> DataError:
    return DataError(message, sqlstate=sqlstate.INVALID_PARAMETER_VALUE)
