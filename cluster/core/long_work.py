"""What the core sends while its host waits for a save or an apply, and can deliver neither ticks nor messages (R19).

While the work makes progress, a leader repeats its heartbeat and a follower its reply. These grant no lease and
acknowledge no entry. A node whose work has stalled says so once, and is then silent. The core's own clock stands still,
so it suspects no other node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.cluster.core.entries import GuardedAppend
from exdbsql.cluster.core.health_states import STALLED
from exdbsql.cluster.core.messages import Heartbeat, HeartbeatReply, Message
from exdbsql.cluster.core.phases import IN_CLUSTER, LEADER, RECOVERING
from exdbsql.cluster.core.progress import REPLICATE

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


class LongWork:
    """The core's part between two ticks that are far apart. It changes nothing that consensus depends on."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self._told_commit = 0
        self._told_stall_at_ms = -1

    def messages(self, now_ms: int, has_progressed: bool) -> list[tuple[int, Message]]:
        """Return the messages to send now, with their receivers."""
        c, health = self.core, self.core.health
        if has_progressed:
            health.progressed_ms = now_ms
        is_stalled = health.is_stalled(now_ms)
        if is_stalled:
            health.stalled_at_ms = now_ms
            health.note_absence(now_ms, c.rule.is_quorum(c.configuration, c.present))
        if c.leader is None or c.phase not in IN_CLUSTER or not c.persistence.has_saved_term:
            return []
        receivers = list(c.leading.progress) if c.role == LEADER else [c.leader]
        if is_stalled:
            is_told, self._told_stall_at_ms = self._told_stall_at_ms == health.progressed_ms, health.progressed_ms
            return [(to, health.report_for(to, STALLED)) for to in receivers if to in health.peers and not is_told]
        if c.role == LEADER:
            return [*((to, Heartbeat(c.cluster, c.term)) for to in receivers), *self._withheld_commits()]
        return [(c.leader, HeartbeatReply(c.cluster, c.term, c.incarnation, c.phase == RECOVERING, c.log.last_index))]

    def _withheld_commits(self) -> list[tuple[int, Message]]:
        """The Appends that a lazy leader owes, so that its followers apply a long entry at the same time."""
        c = self.core
        messages: list[tuple[int, Message]] = []
        if self._told_commit == c.commit:
            return messages
        self._told_commit = c.commit
        for node_id, progress in c.leading.progress.items():
            if progress.state != REPLICATE:  # It may need a snapshot, even if the log still has its first entry.
                continue
            if node_id in c.sites.confined:  # It gets only applied entries.
                continue
            previous = min(progress.next - 1, c.commit)
            if progress.sent_commit < c.commit and (term := c.log.term_at(previous)) is not None:
                entries = c.log.batch(previous + 1, c.commit - previous, c.config.max_append_bytes)
                leader = c.begun.get(term, 0)
                messages.append((node_id, GuardedAppend(c.cluster, c.term, previous, term, entries, c.commit, leader)))
        return messages
