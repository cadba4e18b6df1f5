"""Finds the log position that a read must wait for, without a log entry: Raft's ReadIndex (R12).

1. The reader's node sends a ReadRequest to its leader. All reads of one turn share it.
2. The leader proves that it still led after the reads began: a quorum must have been in its term since then. The
   request vouches for its sender. If that is no quorum, the leader sends a LeaderCheck to all members but sites.
3. The leader replies with an index that covers every entry which any node can have applied.
4. The read may proceed when its node has applied that index.

These steps use no clock. A request can also ask for a lease (leases.py), under which reads skip steps 1 to 3.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from exdbsql.cluster.core.messages import (
    MAX_NUMBER,
    LeaderCheck,
    LeaderCheckReply,
    LongLeaderCheck,
    ReadReply,
    ReadRequest,
)
from exdbsql.cluster.core.phases import LEADER
from exdbsql.cluster.core.quorum import committed_index

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


class Reads:
    """The reads that wait on this node. The host identifies each by a token of its choice.

    Attributes:
        finished: the tokens of the reads that may proceed. The host empties it.
        is_busy: whether `flush` or `advance` may have work.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.finished: list[object] = []
        self.is_busy = False
        self._unanswered: deque[tuple[int, object]] = deque()
        """Tokens, each with the number of the first request that is sent after its read began."""
        self._unapplied: list[tuple[int, object]] = []
        self._number = 0
        self._is_due = False
        self._sent_ms = 0

    def begin(self, token: object, now_ms: int | None = None) -> bool:
        """Begin a read. It may rely on a lease only if the present time is given.

        Return whether it needs a turn of the host. Otherwise the turn that applies its index finishes it.
        """
        c = self.core
        index = c.read_index()
        if now_ms is None or not c.lease.is_valid(now_ms):
            self._unanswered.append((self._number + 1, token))
            self.ask()
        elif index <= c.applied:
            self.finished.append(token)
        else:
            self._unapplied.append((index, token))
            self.is_busy = True
            return False
        return True

    def ask(self) -> None:
        """Send a request in this turn."""
        self._is_due = self.is_busy = True

    def withdraw_all(self) -> list[object]:
        """Return the tokens of all waiting reads, and forget them."""
        tokens = [token for _, token in self._unapplied] + [token for _, token in self._unanswered]
        self._unapplied = []
        self._unanswered.clear()
        return tokens

    def start_over(self) -> None:
        """Ask again, because the log of another leader may never reach the old indexes."""
        for token in self.withdraw_all():
            self.begin(token)

    def tick(self) -> None:
        """Repeat a request that may be lost."""
        c = self.core
        if self._unanswered and c.now >= self._sent_ms + c.config.retry_ms + c.round_trips.voters_allowance_ms():
            self.ask()

    def flush(self) -> None:
        """Send the request of this turn."""
        c = self.core
        if not self._is_due or c.leader is None:
            return
        self._is_due, self._sent_ms = False, c.now
        self._number += 1
        request = ReadRequest(c.cluster, c.term, c.incarnation, self._number, c.lease.request_ms())
        if c.role == LEADER:
            c.read_service.on_request(c.id, request)
        else:
            c.send(c.leader, request)

    def on_reply(self, sender: int, m: ReadReply) -> None:
        c = self.core
        if sender != c.leader or m.term != c.term or m.incarnation != c.incarnation:
            return
        while self._unanswered and self._unanswered[0][0] <= m.number:
            self._unapplied.append((m.log_index, self._unanswered.popleft()[1]))
        c.lease.accept(m)
        self.is_busy = True

    def advance(self) -> None:
        """Finish the reads whose index has been applied."""
        applied = self.core.applied
        has_offer = self.core.lease.advance()
        if self._unapplied:
            self.finished += [token for index, token in self._unapplied if index <= applied]
            self._unapplied = [read for read in self._unapplied if read[0] > applied]
        self.is_busy = self._is_due or has_offer or bool(self._unapplied)


class ReadService:
    """The leader's side of ReadIndex, and the members' answer to its check."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.waiting: deque[tuple[int, int, ReadRequest, int]] = deque()
        """For each request: the number of the first check after its arrival, its sender, itself, and its lease in ms."""
        self._round = 0
        self._check_again_ms = 0
        self._confirmed: dict[int, int] = {}

    def start_over(self) -> None:
        """The leader has changed."""
        self.waiting.clear()
        self._confirmed.clear()

    def on_request(self, sender: int, m: ReadRequest) -> None:
        c = self.core
        if c.role != LEADER or m.term != c.term:
            return
        lease_ms = c.grants.duration_ms(sender) if 0 <= m.lease_from_ms <= MAX_NUMBER else 0
        if c.is_quorum_with(sender):
            self._reply(sender, m, lease_ms)
        else:
            self.waiting.append((self._round + 1, sender, m, lease_ms))

    def flush(self) -> None:
        """Reply to the requests that a quorum has confirmed, and start a check for the others."""
        c, waiting = self.core, self.waiting
        confirmed = committed_index(c.rule, c.configuration, [*self._confirmed.items(), (c.id, self._round + 1)])
        while waiting and waiting[0][0] <= confirmed:
            self._reply(*waiting.popleft()[1:])
        if waiting and (waiting[-1][0] > self._round or c.now >= self._check_again_ms):
            self._check()

    def _check(self) -> None:
        c = self.core
        self._round += 1
        self._check_again_ms = c.now + c.config.heartbeat_ms + c.round_trips.voters_allowance_ms()
        lease_ms = max(request[3] for request in self.waiting)
        check = (
            LongLeaderCheck(c.cluster, c.term, self._round, lease_ms)
            if lease_ms > c.config.lease_ms
            else LeaderCheck(c.cluster, c.term, self._round, lease_ms > 0)
        )
        for node_id in sorted(c.configuration.ids() - c.sites.ids):
            if node_id in c.present:
                c.send(node_id, check)

    def on_check(self, sender: int, m: LeaderCheck | LongLeaderCheck) -> None:
        c = self.core
        lease_ms = m.lease_ms if isinstance(m, LongLeaderCheck) else c.config.lease_ms * m.backs_lease
        if m.term == c.term and c.promise.renew(lease_ms):
            c.send(sender, LeaderCheckReply(c.cluster, c.term, m.round))

    def on_check_reply(self, sender: int, m: LeaderCheckReply) -> None:
        c = self.core
        if c.role == LEADER and m.term == c.term and m.round <= self._round:
            self._confirmed[sender] = max(m.round, self._confirmed.get(sender, 0))

    def _reply(self, to: int, m: ReadRequest, lease_ms: int) -> None:
        c = self.core
        index = c.read_index()
        lease_from_ms = (
            m.lease_from_ms + lease_ms - c.config.lease_ms if lease_ms and c.grants.grant(to, lease_ms) else -1
        )
        reply = ReadReply(c.cluster, c.term, m.incarnation, m.number, index, lease_from_ms, c.configuration.log_index)
        if to == c.id:
            c.reads.on_reply(to, reply)
        else:
            c.send(to, reply)
            c.leading.hasten(to, index)
