"""Ends the term of a leader whose heartbeats arrive, but whose entries do not (R19).

A follower sends reports only while no work holds it up. If a quorum of healthy followers keeps reporting and still
lacks an entry, the delay is therefore in the leader's links.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.health_states import SLOW
from exdbsql.cluster.core.messages import Judgement, TimeoutNow
from exdbsql.cluster.core.progress import SNAPSHOT

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

BACKOFF: Final = 20
"""All links may be slow. Each resignation therefore multiplies the time that this node allows for a delivery."""

BACKOFF_MS: Final = 600_000
"""How long that lasts after the last late delivery."""


class DeliveryWatch:
    """Follows one uncommitted entry at a time. `report_ms` is the interval between a follower's reports."""

    def __init__(self, core: Core, report_ms: int) -> None:
        self.core, self._report_ms = core, report_ms
        self._term = self._index = self._late_at = 0
        self._factor = 1
        self._reports: dict[int, set[int]] = {}
        """For each follower, the times of the reports that it has sent without the entry."""

    def tick(self) -> None:
        """Take one sample as the leader. Reports that queued up during the leader's own work thus count once."""
        c = self.core
        if c.commit >= self._index or c.term != self._term:
            self._term, self._index, self._reports = c.term, c.log.last_index, {}
            return
        for node_id, progress in c.leading.progress.items():
            is_served = progress.state != SNAPSHOT and node_id not in c.health.judgements
            if is_served and progress.match < self._index and node_id in c.health.reports:
                self._reports.setdefault(node_id, set()).add(c.health.reports[node_id].asked_ms)
            else:
                self._reports.pop(node_id, None)
        limit_ms = c.config.stall_ms + c.health.pause_ms
        if self._has_quorum_waited(limit_ms):
            if c.now > self._late_at + BACKOFF_MS:
                self._factor = 1
            self._late_at = c.now
            if self._has_quorum_waited(self._factor * limit_ms):
                self._resign()

    def _has_quorum_waited(self, duration_ms: int) -> bool:
        waited = {node_id for node_id, times in self._reports.items() if len(times) * self._report_ms >= duration_ms}
        return self.core.rule.is_quorum(self.core.configuration, waited)

    def _resign(self) -> None:
        """A regular transfer would first wait until the successor has all entries."""
        c = self.core
        if successors := [one for one in c.leading.successors() if one in self._reports]:
            self._factor *= BACKOFF
            c.health.adopt(c.health.judgements | {c.id: Judgement(c.id, SLOW, True, False)})
            c.become_follower(None)
            c.reset_deadline()
            c.send(successors[0], TimeoutNow(c.cluster, c.term))
