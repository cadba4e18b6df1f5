"""A node's one state of health, and its view of the other members (R19).

Each follower reports its own condition to the leader. The leader replies with its diagnoses (gray_failures.py). Health
decides who leads, holds locks and is waited for. It never changes a quorum.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.gray_failures import PROBATION_MS, GrayFailureDetector
from exdbsql.cluster.core.health_states import HEALTHY, SLOW, STALLED, STATES
from exdbsql.cluster.core.messages import Diagnosis, HealthReport, TimeoutNow
from exdbsql.cluster.core.phases import IN_CLUSTER, LEADER
from exdbsql.cluster.core.progress import SNAPSHOT
from exdbsql.cluster.core.ready import HealthChanged

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

REPORT_MS: Final = 250
"""The interval between a follower's reports."""

TRUST_MS: Final = 1500
"""The leader's reply is trusted for so long after the report. Revoked advisory locks stay unavailable for longer."""

SITE_TRUST_BEATS: Final = 3
"""The same for a site, in its heartbeat intervals. It loses its locks only after a long silence (sites.py)."""

LEFT_BEHIND_TIMEOUT_MS: Final = 5000
"""How long the clients of a sick node wait for it while the other nodes continue."""

WINDOW_MS: Final = 1000
WINDOW_SAVES: Final = 3
"""A window lasts at least `WINDOW_MS`, and has at least so many saves."""

KEPT_MS: Final = 5000
"""A disk that has been idle for about so long no longer counts as slow."""

UNIT_BYTES: Final = 256 * 1024
"""The time of a larger save is divided by its size in these units."""

SERIES_SYNCS: Final = 12
LONGEST_SERIES_MS: Final = 8000
"""Opening or copying the table files takes a series of syncs, during which the whole process stands still."""

BACKOFF: Final = 20
"""All links may be slow. Each resignation therefore multiplies the time that this node allows for a delivery."""

BACKOFF_MS: Final = 600_000
"""How long that lasts after the last late delivery."""


class Health:
    """The health that one node knows. Any thread may call the methods under "Questions".

    Attributes:
        storage: HEALTHY, FULL or DAMAGED. The host sets it.
        peers: the connected nodes that understand a HealthReport.
        reports: the latest report of each follower, or of the leader.
        diagnoses: those of the latest leader, for the members that are not healthy. The dict is never modified.
        progressed_ms: the host's time of the last tick, or of the last progress of the work that prevents ticks.
        stalled_at_ms: the host's time at which this node was last stalled. Its diagnoses may be older than that.
        uses_advisory_locks: the host sets it. Otherwise a site reports only changes, because its link may be metered.
        is_in_doubt: this node may have lost its locks without knowing it.
        is_left_behind: the others have continued without this node for `LEFT_BEHIND_TIMEOUT_MS`.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.storage = HEALTHY
        self.peers: set[int] = set()
        self.reports: dict[int, HealthReport] = {}
        self.diagnoses: dict[int, Diagnosis] = {}
        self.progressed_ms = -1
        self.stalled_at_ms: int | None = None
        self.uses_advisory_locks = self.is_in_doubt = self.is_left_behind = False
        self._absent_since_ms: int | None = None
        self.saves = SaveTimes()
        self.detector = GrayFailureDetector(core)
        self._deliveries = DeliveryWatch(core, REPORT_MS)
        self._reported_state = ""
        self._report_at_ms = self._answered_ms = self._pauses_until_ms = 0

    # Questions

    def state_of(self, node_id: int) -> str:
        """The state of a connected member, or of this node at its last tick."""
        diagnosis = self.diagnoses.get(node_id)
        diagnosed = HEALTHY if diagnosis is None else diagnosis.state
        if node_id != self.core.id:
            return diagnosed
        if self.stalled_at_ms is not None and self.core.clock_ms < self.stalled_at_ms + PROBATION_MS:
            return STALLED
        return diagnosed if self.storage == HEALTHY else max(diagnosed, self.storage, key=STATES.index)

    def is_stalled(self, now_ms: int) -> bool:
        """Whether this node has made no progress for too long. A disk that is always slow gets more time."""
        limit_ms = self.core.config.stall_ms
        overdue_ms = now_ms - self.progressed_ms - limit_ms
        return overdue_ms > 0 and limit_ms > 0 and self.progressed_ms >= 0 and overdue_ms > self.saves.allowance_ms

    @property
    def pause_ms(self) -> int:
        """The further silence that a leader and its followers allow each other around a large commit."""
        return self.core.config.stall_ms if self.core.now < self._pauses_until_ms else 0

    def is_excluded(self, node_id: int) -> bool:
        """Whether a member is sick, and the others are a quorum without it. It gets no lease and no locks."""
        diagnosis = self.diagnoses.get(node_id)
        return diagnosis is not None and diagnosis.is_excluded

    def lost(self) -> frozenset[int]:
        """The excluded members whose leases have expired and whose locks are revoked. Nothing waits for them."""
        return frozenset(one.node_id for one in self.diagnoses.values() if one.is_lost)

    # Events

    def on_connection_change(self, node_id: int, *, is_connected: bool) -> None:
        """Forget a peer's report, because it may have restarted."""
        (self.peers.add if is_connected and self.core.config.stall_ms else self.peers.discard)(node_id)
        self.reports.pop(node_id, None)
        self.detector.on_connection_change(node_id)
        self._reported_state = ""

    def expect_pauses(self) -> None:
        """Note a large commit. A process sends nothing while it copies a large row, and peers may do so later."""
        self._pauses_until_ms = self.core.now + 2 * self.core.config.stall_ms

    def on_leader_change(self) -> None:
        """A new leader keeps the last report of its predecessor, which may have stalled."""
        c = self.core
        self._reported_state, self._answered_ms = "", c.clock_ms
        if c.leader not in (None, c.id):
            self.reports.clear()
            if c.leader not in self.peers:
                self.adopt({})

    def tick(self) -> None:
        """Diagnose the members as their leader, or report to the leader."""
        c = self.core
        if c.config.stall_ms == 0 or c.phase not in IN_CLUSTER:
            return
        self.saves.expire(c.clock_ms)
        if c.role == LEADER:
            self.detector.tick()
            self._deliveries.tick()
        elif c.leader in self.peers:
            next_ms = c.clock_ms + (c.config.site_heartbeat_ms if c.config.hub_only else REPORT_MS)
            if c.config.hub_only and not self.uses_advisory_locks:
                self._report_at_ms, self._answered_ms = next_ms, c.clock_ms
            if c.clock_ms >= self._report_at_ms or self.storage != self._reported_state:
                self._report_at_ms = next_ms
                c.send(c.leader, self.report_for(c.leader, self.storage))
        self.is_in_doubt = not self._is_in_touch()
        self.note_absence(c.clock_ms, self.is_excluded(c.id))

    def note_absence(self, now_ms: int, is_absent: bool) -> None:
        """Record whether the other nodes are continuing without this one."""
        since_ms = now_ms if self._absent_since_ms is None else self._absent_since_ms
        self._absent_since_ms = since_ms if is_absent else None
        self.is_left_behind = is_absent and now_ms >= since_ms + LEFT_BEHIND_TIMEOUT_MS

    def _is_in_touch(self) -> bool:
        """Heartbeats alone prove too little, because a slow link can deliver them long after an exclusion."""
        c = self.core
        if c.role == LEADER:
            return c.rule.is_quorum(c.configuration, c.leading.answering())
        trust_ms = SITE_TRUST_BEATS * c.config.site_heartbeat_ms if c.config.hub_only else TRUST_MS
        is_answered = c.leader not in self.peers or c.clock_ms <= self._answered_ms + trust_ms
        hears_leader = c.config.hub_only or c.now <= c.heard_leader_ms + 2 * c.config.election_ms
        return is_answered and hears_leader and not self.is_excluded(c.id)

    def report_for(self, node_id: int, state: str) -> HealthReport:
        """The report of this node for its leader or for one of its followers."""
        c, asked = self.core, self.reports.get(node_id)
        self._reported_state = state
        own = c.cluster, c.term, state, self.saves.fastest_ms, self.saves.latest_ms
        if c.role != LEADER:
            return HealthReport(*own, c.clock_ms, ())
        return HealthReport(*own, -1 if asked is None else asked.asked_ms, tuple(self.diagnoses.values()))

    def on_report(self, sender: int, m: HealthReport) -> None:
        c = self.core
        if m.term != c.term or not {m.state, *(one.state for one in m.diagnoses)}.issubset(STATES):
            return
        if c.role == LEADER:
            self.reports[sender] = m
            c.send(sender, self.report_for(sender, self.storage))
        elif sender == c.leader:
            self.reports[sender] = m
            self._answered_ms = max(self._answered_ms, m.asked_ms)
            self.adopt({one.node_id: one for one in m.diagnoses})
            if m.state == STALLED:
                c.lose_leader()

    def adopt(self, diagnoses: dict[int, Diagnosis]) -> None:
        """Replace the diagnoses. A leader passes a change on."""
        c = self.core
        if diagnoses != self.diagnoses:
            self.diagnoses = diagnoses
            c.events.append(HealthChanged())
            for node_id in sorted(self.peers.intersection(c.leading.progress)):
                c.send(node_id, self.report_for(node_id, self.storage))


class DeliveryWatch:
    """Ends the term of a leader whose heartbeats arrive, but whose entries do not.

    A follower sends reports only while no work holds it up. If a quorum of healthy followers keeps reporting and still
    lacks an entry, the delay is therefore in the leader's links.

    It follows one uncommitted entry at a time. `report_ms` is the interval between a follower's reports.
    """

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
            is_served = progress.state != SNAPSHOT and node_id not in c.health.diagnoses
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
            c.health.adopt(c.health.diagnoses | {c.id: Diagnosis(c.id, SLOW, True, False)})
            c.become_follower(None)
            c.reset_deadline()
            c.send(successors[0], TimeoutNow(c.cluster, c.term))


class SaveTimes:
    """The durations of the recent saves.

    Attributes:
        latest_ms: that of the last one.
        fastest_ms: the minimum since the last complete window began. A busy machine or a single hang delays only some
            saves, so neither raises it.
        series_ms: estimates a series of syncs from the last few small saves, however old these are.
    """

    def __init__(self) -> None:
        self.latest_ms = self.fastest_ms = self.series_ms = 0
        self._last = deque([0], maxlen=WINDOW_SAVES)
        self._window: list[int] = []
        self._began_ms = self._saved_ms = 0

    def add(self, now_ms: int, took_ms: int, size_bytes: int) -> None:
        """Record a synced save that has just ended."""
        if size_bytes < UNIT_BYTES:
            self._last.append(took_ms)
            self.series_ms = min(SERIES_SYNCS * min(self._last), LONGEST_SERIES_MS)
        if not self._window:
            self._began_ms = now_ms - took_ms
        self.latest_ms, self._saved_ms = took_ms // (1 + size_bytes // UNIT_BYTES), now_ms
        self._window.append(self.latest_ms)
        self.fastest_ms = min(self.fastest_ms, self.latest_ms)
        if len(self._window) >= WINDOW_SAVES and now_ms >= self._began_ms + WINDOW_MS:
            self.fastest_ms, self._window = min(self._window), []

    @property
    def allowance_ms(self) -> int:
        """The time by which a slow disk lengthens the timeouts."""
        return 2 * self.fastest_ms + self.series_ms

    def expire(self, now_ms: int) -> None:
        """Forget the slowness of an idle disk, which may have recovered."""
        if now_ms > self._saved_ms + KEPT_MS + 4 * self.fastest_ms:
            self.fastest_ms = 0
