"""Passes the notifications of node-local commits on to the other nodes.

Such a commit has notified its own node already, and must not wait for the cluster. Its notifications follow in the log
entry of an empty transaction. They are not sent again if that entry is lost or cannot be proposed. A later entry then
tells the listeners of their channels, once feature level 6 is active.
"""

import itertools
import logging
from collections import deque
from collections.abc import Callable
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.threads import fibers
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.common.notifications import LOST, QUEUE_SIZE, Sent, size_of
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.replication.state_machine import ReplicatedStateMachine, transaction_command, with_notifications
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.supervisor import Task

log = logging.getLogger("exdbsql.cluster")

WAIT_S: Final = 1.0
_POLL_S: Final = 0.002
_REPORT_S: Final = 0.5
_MOST_CHANNELS: Final = 100

MOST_PENDING: Final = 50_000
"""The most entries under way. Commits need the rest of the replica's `max_outstanding`."""


class NotificationRelay:
    """The relayed notifications of one node. Thread-safe.

    Args:
        sender: returns the node, or None while it cannot commit.
    """

    def __init__(self, machine: ReplicatedStateMachine, sender: Callable[[], Any], engine: Engine) -> None:
        self._machine, self._sender, self._features = machine, sender, engine.features
        self._numbers = itertools.count()
        self._pending: deque[tuple[Call, Sent, int]] = deque()
        self._size = 0
        self._last: Call | None = None
        self._lost: dict[str, set[str]] = {}
        """By database, the channels whose listeners must still learn of a loss."""
        self._lock = new_lock()
        self.task = Task("notifications", self._poll, engine.supervisor)

    def wait(self) -> None:
        """Wait up to `WAIT_S` until the entries so far have been applied or given up."""
        with self._lock:
            self._report_losses()
        last, deadline = self._last, monotonic() + WAIT_S
        while last is not None and not last.done and monotonic() < deadline:
            fibers.sleep(_POLL_S)

    def send(self, sent: Sent) -> None:
        """Propose the notifications without waiting. Drop them without a quorum, or if too many are under way."""
        with self._lock:
            self._report_losses()
            if not self._propose(sent):
                self._note_loss(sent)
        self.task.start(_REPORT_S)

    def _poll(self) -> float | None:
        with self._lock:
            self._report_losses()
            return _REPORT_S if self._pending or self._lost else None

    def _report_losses(self) -> None:
        while self._pending and self._pending[0][0].done:
            sending, sent, size = self._pending.popleft()
            self._size -= size
            if isinstance(sending.result, Error):
                self._note_loss(sent)
        for database, channels in list(self._lost.items()):
            if self._features.has_level_6() and self._propose(
                Sent(database, 0, tuple((LOST, one) for one in channels))
            ):
                del self._lost[database]

    def _note_loss(self, sent: Sent) -> None:
        if not self._lost:
            log.warning("other nodes miss notifications of node-local commits, because the cluster is slow or away")
        channels = self._lost.setdefault(sent.database, set())
        for channel, payload in sent.messages:
            channels.add("" if len(channels) >= _MOST_CHANNELS else payload if channel == LOST else channel)

    def _propose(self, sent: Sent) -> bool:
        if self._size > QUEUE_SIZE or len(self._pending) >= MOST_PENDING or (node := self._sender()) is None:
            return False
        token = self._machine.relay_prefix + next(self._numbers).to_bytes(8, "big")
        empty = transaction_command(token, PreparedCommit(WriteSet(self._machine.position, ())))
        size = sum(size_of(payload) for _, payload in sent.messages)
        self._last = node.send_ahead(with_notifications(sent, empty))
        self._pending.append((self._last, sent, size))
        self._size += size
        return True
