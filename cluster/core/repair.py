"""Replaces a damaged state by a snapshot of the leader (R20).

1. A damaged follower asks for a snapshot at or after its applied index. It stops applying while the chunks arrive.
2. The transfer runs beside the replication of the log, so a quorum that needs the follower keeps committing.
3. The snapshot replaces only the state. The node keeps its term, its vote and the entries after the snapshot.
4. A node is *blocked* if damage has prevented it from applying an entry. It then applies, checkpoints and sends no
   state until a snapshot covers that entry. It still votes and acknowledges, and leads if only it can.
5. A leader that meets damage in a snapshot drops the transfer, and begins no other for `resume_ms`.
6. A leader that is known to be damaged tries to repair only blocked followers. The others would pause in vain.
7. A node that is replacing its damaged files from its own data asks only if it is blocked.
   A repair by snapshot also ends by replacing the files.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.health_states import DAMAGED
from exdbsql.cluster.core.messages import SnapshotRequest
from exdbsql.cluster.core.phases import IN_CLUSTER, LEADER
from exdbsql.cluster.core.progress import Progress
from exdbsql.cluster.core.ready import Blocked, Repaired, RepairPostponed
from exdbsql.schema.errors import Error

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

PAUSE_ELECTIONS: Final = 30
"""A follower applies entries again if no chunk has arrived for so many election timeouts."""

HAND_OVER_ELECTIONS: Final = 7
"""The interval between a blocked leader's attempts to hand over, in election timeouts."""

ATTEMPTS: Final = 3
"""A node that stays damaged after so many snapshots asks for another only if it is blocked."""

MOST_DOUBLINGS: Final = 11
"""The delay between the attempts of a blocked node grows to about ten minutes."""

LOG_FACTOR: Final = 4
"""The log of a follower that does not apply it may grow to so many times its bounds."""


class DamagedStateError(Exception):
    """Raised by `StateMachine.apply` if a snapshot can make up for the command. Otherwise `error` stops the node."""

    def __init__(self, error: Error) -> None:
        super().__init__(error)
        self.error = error


class Repair:
    """The follower's and the leader's side of a repair.

    Attributes:
        needed: the least index of the snapshot that a blocked node needs, or 0.
        is_local: whether the node is replacing its damaged files from its own data. The host sets it.
        transfers: the snapshots that this leader sends to damaged followers.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.needed = 0
        self.is_local = False
        self.transfers: dict[int, Progress] = {}
        self._attempts = 0
        self._attempted_at = self._ask_at = self._paused_until = self._sends_from = self._hand_over_at = 0

    def tick(self) -> None:
        """Ask for a snapshot, or keep the transfers going."""
        c = self.core
        if not self.needed and c.health.storage != DAMAGED:
            self._attempts = self._paused_until = 0  # a node that has replaced its own files takes clients again
        if c.role == LEADER:
            self._paused_until = 0
            self._tend_transfers()
            self._hand_over()
        elif self._is_due() and c.now >= self._ask_at and c.leader in c.present:
            self._ask_at = c.now + c.config.retry_ms
            self._ask(c.leader)

    # The follower

    def is_possible(self) -> bool:
        """Whether another member could lead."""
        c = self.core
        return any(c.configuration.rank(node_id) for node_id in c.configuration.ids() - {c.id})

    def block(self, index: int, reason: str) -> None:
        """Apply nothing until a snapshot at or after `index` has arrived."""
        if not self.needed:
            self.core.events.append(Blocked(reason))
        self.needed = max(self.needed, index)

    @property
    def is_paused(self) -> bool:
        """Whether entries must not be applied."""
        return self.needed > 0 or self.core.now < self._paused_until

    def refuses_entries(self, leader_commit: int) -> bool:
        """Whether the log is too long. A leader that has not reached `needed` may depend on this node to get there."""
        c = self.core
        if not self.is_paused or leader_commit < self._least_index():
            return False
        return len(c.log) > LOG_FACTOR * c.config.compact_entries or c.log.size > LOG_FACTOR * c.config.compact_bytes

    def takes(self, index: int) -> bool:
        """Note a chunk, and return whether to install its snapshot even if the log covers it.

        Entries can overtake the first chunk. The pause then lets the next request succeed.
        """
        c = self.core
        if not self._is_due():
            return False
        pause_ms = c.config.resume_ms if c.config.hub_only else PAUSE_ELECTIONS * c.config.election_ms
        self._paused_until, self._ask_at = c.now + pause_ms, c.now + c.config.retry_ms
        return index >= self._least_index()

    def installed(self, index: int) -> None:
        """Note that a snapshot has replaced the state."""
        c = self.core
        if self.needed or c.health.storage == DAMAGED:
            self._attempts, self._attempted_at = self._attempts + 1, c.now
            c.events.append(Repaired(index))
        self.needed = self._paused_until = self._sends_from = 0

    def postpone(self, reason: str) -> None:
        """Try again later, because the chunks could not be stored."""
        self._attempts, self._attempted_at, self._paused_until = self._attempts + 1, self.core.now, 0
        self.core.events.append(RepairPostponed(reason))

    def _ask(self, leader: int) -> None:
        c = self.core
        c.send(leader, SnapshotRequest(c.cluster, c.term, c.incarnation, self._least_index(), self.needed > 0))

    def _least_index(self) -> int:
        return max(self.needed, self.core.applied, 1)

    def _is_due(self) -> bool:
        c = self.core
        if c.phase not in IN_CLUSTER or c.membership.leaving:
            return False
        if c.now < self._paused_until:
            return True
        if not self.needed and (c.health.storage != DAMAGED or self.is_local or self._attempts >= ATTEMPTS):
            return False
        delay_ms = c.config.election_ms if self.needed else c.config.resume_ms
        return c.now >= self._attempted_at + delay_ms * ((1 << min(self._attempts, MOST_DOUBLINGS)) - 1)

    # The leader

    @property
    def may_send(self) -> bool:
        """Whether this node can begin a snapshot."""
        c = self.core
        return not (self.needed or c.now < self._sends_from)

    def on_unreadable_snapshot(self) -> None:
        """Apply rule 5."""
        self._sends_from = self.core.now + self.core.config.resume_ms

    def on_request(self, sender: int, m: SnapshotRequest) -> None:
        c = self.core
        follower = c.leading.progress.get(sender)
        if follower is None or (m.term, m.incarnation) != (c.term, follower.incarnation) or sender in self.transfers:
            return
        if c.health.storage == DAMAGED and not m.is_blocked:
            return
        if follower.transfer is None and m.least_index <= c.applied and self.may_send and not c.membership.leaving:
            if not c.sites.may_start(sender):
                return
            p = self.transfers[sender] = Progress(0, m.incarnation, heard_ms=c.now, moved_ms=c.now)
            c.leading.begin_snapshot(sender, p)

    def flush(self) -> None:
        """Send further chunks. A transfer gives way to one that the follower needs for its log."""
        c = self.core
        for node_id, p in list(self.transfers.items()):
            follower = c.leading.progress.get(node_id)
            if p.transfer is None or follower is None or follower.transfer or c.now > p.heard_ms + c.config.resume_ms:
                del self.transfers[node_id]
            elif node_id in c.present:
                c.leading.feed_snapshot(node_id, p)

    def _tend_transfers(self) -> None:
        leading = self.core.leading
        for node_id, p in self.transfers.items():
            if p.transfer is not None:
                p.transfer.spent_bytes = 0
                if p.owes_answer() and leading.has_lost(node_id, p) and not leading.resume_snapshot(node_id, p):
                    p.probe()

    def _hand_over(self) -> None:
        """A blocked leader serves nobody, so even a sick successor is better."""
        c = self.core
        due_at = max(self._hand_over_at, c.leaderless_since) + HAND_OVER_ELECTIONS * c.config.election_ms
        if self.needed and c.now >= due_at and c.leading.accepts():
            self._hand_over_at = c.now
            c.leading.hand_over(None)
