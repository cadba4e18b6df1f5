"""Passes the notifications of node-local commits on to the other nodes.

Such a commit has notified its own node already, and must not wait for the cluster. Its notifications follow in the log
entry of an empty transaction. They are not sent again if that entry is lost.
"""

import itertools
import logging
from collections import deque
from time import monotonic
from typing import Final

from exdbsql.cluster.threads import fibers
from exdbsql.common.notifications import QUEUE_SIZE, Sent, size_of
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.replication.large.early_data import Sender, Sending
from exdbsql.replication.state_machine import ReplicatedStateMachine, transaction_command, with_notifications

log = logging.getLogger("exdbsql.cluster")

WAIT_S: Final = 1.0
_POLL_S: Final = 0.002

MOST_PENDING: Final = 50_000
"""The most entries under way. Commits need the rest of the replica's `max_outstanding`."""


class NotificationRelay:
    """The relayed notifications of one node. Only one thread at a time may call `send`."""

    def __init__(self, machine: ReplicatedStateMachine) -> None:
        self._machine = machine
        self._numbers = itertools.count()
        self._pending: deque[tuple[Sending, int]] = deque()
        self._size = 0
        self._last: Sending | None = None
        self._has_warned = False

    def wait(self) -> None:
        """Wait up to `WAIT_S` until the entries so far have been applied or given up."""
        last, deadline = self._last, monotonic() + WAIT_S
        while last is not None and not last.done and monotonic() < deadline:
            fibers.sleep(_POLL_S)

    def send(self, node: Sender, sent: Sent) -> None:
        """Propose the notifications without waiting. Drop them if too many are under way."""
        pending = self._pending
        while pending and pending[0][0].done:
            self._size -= pending.popleft()[1]
        if self._size > QUEUE_SIZE or len(pending) >= MOST_PENDING:
            if not self._has_warned:
                log.warning("other nodes miss notifications of node-local commits, because the cluster is too slow")
            self._has_warned = True
            return
        self._has_warned &= bool(pending)
        token = self._machine.relay_prefix + next(self._numbers).to_bytes(8, "big")
        empty = transaction_command(token, PreparedCommit(WriteSet(self._machine.position, ())))
        size = sum(size_of(payload) for _, payload in sent.messages)
        self._last = node.send_ahead(with_notifications(sent, empty))
        pending.append((self._last, size))
        self._size += size
