"""The leader's failure detector for members that are connected, but slow, stalled or damaged (R19).

A sick node may be unable to report itself, so the leader also looks at acknowledgements. Lag is measured against the
commit index, and the speed of a disk against those of a quorum. If all nodes are slow, none is therefore sick.
Sites have their own rules (sites.py).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.health_states import CATCHING_UP, DAMAGED, HEALTHY, KEEPING_UP, SLOW, STALLED, STATES
from exdbsql.cluster.core.messages import Diagnosis

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

SAMPLE_MS: Final = 100
"""The interval between the samples of the commit index."""

CAUGHT_UP_MS: Final = 1000
"""A node that returns has caught up when it has all commits of this age."""

PROBATION_MS: Final = 2000
"""A node that fell sick stays excluded until it has been well for so long."""

SLOWER_FACTOR: Final = 4
SLOWER_MS: Final = 10
"""A disk is *slower* if each save takes this long, and `SLOWER_FACTOR` times as long as on a quorum of other nodes."""

SLOW_SHARE: Final = 12
"""A slower disk makes its node SLOW if each save takes this fraction of `stall_ms`."""

SUSPICION_MS: Final = 1000
"""A suspicion ends once the disk has not seemed slow for this long. A single slow save elsewhere causes such a gap."""
LAG_MS: Final = 200
"""A suspected follower is SLOW if it lacks a commit of this age, once its running save and this time have passed.
Its round trip is added."""

TRANSFER_MS: Final = 2000
"""The interval between a sick leader's attempts to hand over. It takes no proposals during an attempt."""


class GrayFailureDetector:
    """Diagnoses the connected members while this node leads.

    Attributes:
        may_hold_locks: tells whether the lock server still honours locks of a node. The host sets it.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.may_hold_locks: Callable[[int], bool] = lambda node_id: False
        self._commits: deque[int] = deque(maxlen=2 * core.config.stall_ms // SAMPLE_MS + 1)
        self._sample_at = self._transfer_at_ms = 0
        self._returning: set[int] = set()
        self._slower: set[int] = set()
        self._suspicions: dict[int, tuple[int, int]] = {}
        """The host's times at which a follower's disk first and last seemed slow."""
        self._probation_ends: dict[int, int] = {}
        """In the host's time, because the core's clock nearly stands still on a slow disk."""
        self._unlocked_at: dict[int, int] = {}
        """For each excluded node without locks, a log index at or after their revocation."""

    def start(self) -> None:
        """Begin a term. Excluded nodes stay so until this leader has had time to measure them."""
        c = self.core
        if c.config.stall_ms:
            self._commits.clear()
            self._unlocked_at.clear()
            self._returning.clear()
            self._suspicions.clear()
            self._probation_ends = dict.fromkeys(c.health.diagnoses, c.clock_ms + PROBATION_MS)
            self._diagnose()

    def on_connection_change(self, node_id: int) -> None:
        """A node that connects needs no probation, so that a restart is quick."""
        self._returning.add(node_id)
        self._probation_ends.pop(node_id, None)

    def is_returning(self, node_id: int) -> bool:
        """Whether a member has not caught up since it connected."""
        return node_id in self._returning

    def is_fit(self, node_id: int) -> bool:
        """Whether a member should lead or hold a lease. Each commit waits for the disk of such a node."""
        return node_id not in self._slower and node_id not in self.core.health.diagnoses

    def tick(self) -> None:
        """Update the diagnoses, and hand over if another voter is fit and this one is not."""
        c = self.core
        if c.now >= self._sample_at:
            self._sample_at = c.now + SAMPLE_MS
            self._commits.append(c.commit)
        elif not self._returning.intersection(c.present):
            return
        self._diagnose()
        if not self.is_fit(c.id) and c.leading.accepts() and c.clock_ms >= self._transfer_at_ms:
            fit = [one for one in c.leading.successors() if self.is_fit(one) and self._has_reported(one)]
            if fit:
                self._transfer_at_ms = c.clock_ms + TRANSFER_MS
                c.leading.hand_over(fit[0])

    def _has_reported(self, node_id: int) -> bool:
        """Without this test, nodes that are all sick would pass the leadership around."""
        health = self.core.health
        return node_id in health.reports or node_id not in health.peers

    def _diagnose(self) -> None:
        c = self.core
        followers = c.configuration.ids().intersection(c.present, c.leading.progress) - c.sites.ids
        self._returning -= c.sites.ids
        states = {c.id: c.health.storage} | {node_id: self._condition(node_id) for node_id in sorted(followers)}
        self._compare_disks(states)
        diagnoses, remaining = {}, set(states)
        for node_id, state in sorted(states.items(), key=lambda item: -STATES.index(item[1])):
            is_spare = node_id != c.id and self._is_barred(node_id, state)
            if is_spare and c.rule.is_quorum(c.configuration, remaining - {node_id}):
                remaining.remove(node_id)
                shown = c.health.state_of(node_id) if state in KEEPING_UP else state
                diagnoses[node_id] = Diagnosis(node_id, shown, True, self._is_lost(node_id))
            elif state != HEALTHY:
                diagnoses[node_id] = Diagnosis(node_id, state, False, False)
        for node_id in self._unlocked_at.keys() - (states.keys() - remaining):
            del self._unlocked_at[node_id]
        c.health.adopt(diagnoses)

    def _condition(self, node_id: int) -> str:
        """The state of a follower by its acknowledgements and its own report."""
        c = self.core
        progress, report = c.leading.progress[node_id], c.health.reports.get(node_id)
        if c.now > progress.heard_ms + c.config.stall_ms + c.health.pause_ms + c.health.saves.series_ms:
            return STALLED
        if c.health.is_excluded(node_id):
            is_behind = progress.match < self._commit_of_age(CAUGHT_UP_MS)
        elif node_id in self._returning:  # An exclusion would cost a far node its locks after each reconnection.
            is_behind = progress.match < self._commit_of_age(CAUGHT_UP_MS + c.round_trips.allowance_ms(node_id))
        else:  # A node that cannot be told of its exclusion would go on trusting its advisory locks.
            is_behind = node_id in c.health.peers and progress.match < self._commit_of_age(2 * c.config.stall_ms)
        if progress.match and not is_behind:
            self._returning.discard(node_id)
        reported = HEALTHY if report is None else report.state
        return max(reported, CATCHING_UP if is_behind else HEALTHY, key=STATES.index)

    def _commit_of_age(self, age_ms: int) -> int:
        steps = age_ms // SAMPLE_MS
        return self._commits[-1 - steps] if steps < len(self._commits) else 0

    def _compare_disks(self, states: dict[int, str]) -> None:
        """Find the slower disks, and put SLOW into `states`. The others' latest saves show if all slow down at once."""
        c = self.core
        times = {i: (m.fastest_save_ms, m.latest_save_ms) for i, m in c.health.reports.items() if i in states}
        times[c.id] = c.health.saves.fastest_ms, c.health.saves.latest_ms
        self._slower.clear()
        for node_id, (fastest_ms, _) in times.items():
            if fastest_ms < SLOWER_MS:
                continue
            faster = {i for i, (_, ms) in times.items() if SLOWER_FACTOR * ms < fastest_ms and states[i] in KEEPING_UP}
            if c.rule.is_quorum(c.configuration, faster):
                self._slower.add(node_id)
                is_slow = SLOW_SHARE * fastest_ms >= c.config.stall_ms and self._suspect(node_id, fastest_ms)
                if is_slow and states[node_id] not in (STALLED, DAMAGED):
                    states[node_id] = SLOW

    def _suspect(self, node_id: int, save_ms: int) -> bool:
        """Note that a disk seems slow. Return whether its node still lags after the time to finish its running save.

        When all disks recover together, one node's last report or its running save can still be slow. The leader and
        an excluded node need no such confirmation.
        """
        c = self.core
        if node_id == c.id or c.health.is_excluded(node_id):  # A leader keeps its locks. An excluded node has none.
            return True
        since_ms, seen_ms = self._suspicions.get(node_id, (c.clock_ms, c.clock_ms))
        if c.clock_ms > seen_ms + SUSPICION_MS:
            since_ms = c.clock_ms
        self._suspicions[node_id] = since_ms, c.clock_ms
        lag_ms = LAG_MS + c.round_trips.last_ms(node_id)
        is_behind = c.leading.progress[node_id].match < self._commit_of_age(lag_ms)
        return is_behind and c.clock_ms >= since_ms + save_ms + lag_ms

    def _is_barred(self, node_id: int, state: str) -> bool:
        """Whether a follower is sick or on probation."""
        c = self.core
        if state in KEEPING_UP:
            can_measure_lag = len(self._commits) > CAUGHT_UP_MS // SAMPLE_MS
            has_passed = can_measure_lag and c.clock_ms >= self._probation_ends.get(node_id, 0)
            return c.health.is_excluded(node_id) and not has_passed
        if node_id not in self._returning:
            self._probation_ends[node_id] = c.clock_ms + PROBATION_MS
        return True

    def _is_lost(self, node_id: int) -> bool:
        c = self.core
        if node_id in c.grants.holders or self.may_hold_locks(node_id):
            self._unlocked_at.pop(node_id, None)
            return False
        return self._unlocked_at.setdefault(node_id, c.log.last_index) <= c.commit
