"""Tracks the state that a durable node must save, and restores it at startup.

1. Term, vote, entries and snapshots are saved in the same `Ready` that sends the replies depending on them. A
   leader sends new entries before it saves them, so that its sync overlaps those of its followers. Entries that wait
   for the next batch stay unsaved over several turns (batching.py).
2. A recovering node saves nothing, so a crash restarts its recovery (R6). It saves everything when recovery ends.
3. The commit index and the hash of outcomes are included in each save, and saved alone shortly after the last one. A
   restarted node can then show its rows without other nodes. Safety does not depend on this.
4. Saved state includes the cluster id, so a node that loses only its membership file can continue.
5. The first vote is saved before the marker says that the node has voted. In the other order, a crash between the two
   would look like a lost disk, and the bootstrap could wait forever.
6. A leaving node applies no command, so it saves no later commit index. A restart must reproduce the state on which the
   node has worked while it was detached.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.configuration import Configuration
from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.core.messages import HealthReport, Heartbeat, LeaderCheck, LongLeaderCheck, Outcomes, ReadReply
from exdbsql.cluster.core.phases import ENDED, LEADER
from exdbsql.cluster.core.ready import OutcomeMark, Save

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

_SILENT_ON_DISK: Final = (Append, Heartbeat, ReadReply, LeaderCheck, LongLeaderCheck, HealthReport, Outcomes)
"""A leader's usual messages. They promise nothing about its saved entries."""


class Persistence:
    """Tracks the core's unsaved state. Inactive on in-memory nodes."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self._committed = 0
        """What the disk knows to be committed."""
        self.highest_saved = 0
        """No acknowledgement of a normal node exceeds it. Unlike `Core.stable`, it does not go back in a repair."""
        self._saved_ms = 0
        self._is_saving_term = False
        self._outcomes: OutcomeMark | None = None
        self.marker = core.config.marker
        """The marker that the host was last told to write."""
        self.left_at: int | None = None
        """While the node is leaving, the last index that it had applied before (rule 6)."""

    def load(self) -> bool:
        """Load the saved state, and return whether the node can continue from it."""
        c, saved, marker = self.core, self.core.config.saved, self.core.config.marker
        if saved is None:
            return False
        cluster = saved.cluster or c.cluster
        has_voted = saved.term and marker is not None and marker.cluster == cluster
        if not cluster or not (saved.entries or saved.snapshot or has_voted):
            return False
        if cluster != c.cluster:
            c.cluster, c.lineage = cluster, ()
        c.term, c.voted_for, c.voted_incarnation = saved.term, saved.voted_for, saved.voted_incarnation
        c.voted_recovering = True  # perhaps it was; then the vote must not count for more when it is told again
        if saved.snapshot is not None:
            snapshot = saved.snapshot
            c.log.reset(snapshot.log_index, snapshot.term)
            c.commit = c.applied = snapshot.log_index
            c.configurations = [snapshot.configuration]
            if not saved.has_lost_state:
                c.port.install(snapshot.chunks, snapshot.log_index)
        elif not saved.entries and marker is not None:
            c.configurations = [Configuration(0, marker.members)]
        # (Else the first entry tells the list that the cluster was founded with; the marker's is a newer one.)
        # A recovering node cannot lead, so its uncommitted entries could make it refuse every candidate.
        kept = max(saved.committed, 1, c.log.base_index) - c.log.base_index if saved.has_lost_saves else None
        for entry in saved.entries[:kept]:
            c.append(entry)
        c.stable = self.highest_saved = c.log.last_index
        c.unsaved_from = None
        self._committed, self._outcomes = saved.committed, saved.outcomes
        return True

    @property
    def has_saved_term(self) -> bool:
        """Whether a message may name the current term without waiting for a save."""
        c = self.core
        return not (c.config.durable and c.holds_what_it_promised and (c.hard_changed or self._is_saving_term))

    def lacks_only_entries(self) -> bool:
        """Whether entries are unsaved, and nothing else in this turn needs the disk."""
        c = self.core
        return c.unsaved_from is not None and not (c.hard_changed or c.unsaved_snapshot or c.marker or c.events)

    def may_wait(self) -> bool:
        """Whether only a leader's new entries are unsaved, and the turn's output does not depend on their save.

        The leader counts itself only for saved entries.
        """
        c = self.core
        if c.role != LEADER or not self.lacks_only_entries():
            return False
        return all(isinstance(message, _SILENT_ON_DISK) for _, message in c.out)

    def awaits_batch(self) -> bool:
        """Whether a leader's unsaved entries all belong to its next batch."""
        c = self.core
        return c.unsaved_from is not None and c.unsaved_from > max(c.leading.batching.released, c.commit)

    def precedes_marker(self) -> bool:
        """Whether the pending marker ends the phase `founded`, and must therefore follow the save (rule 5)."""
        old, new = self.marker, self.core.marker
        if old is None or new is None or self.core.remove_marker:
            return False
        return old.founding and not new.founding and old.cluster == new.cluster

    def take(self, outcome_mark: Callable[[], OutcomeMark | None], *, last: bool = False) -> Save | None:
        """Return a durable node's unsaved state. `last` marks the final save before shutdown."""
        c = self.core
        if not c.config.durable or not c.holds_what_it_promised:
            return None
        if not (c.hard_changed or c.unsaved_from is not None or c.unsaved_snapshot is not None):
            waits = c.phase not in ENDED and not last and c.now < self._saved_ms + c.config.retry_ms
            if waits or (c.commit <= self._committed and outcome_mark() in (None, self._outcomes)):
                return None
        outcomes = outcome_mark()
        save = self._since(c.log.last_index + 1 if c.unsaved_from is None else c.unsaved_from, outcomes)
        self._is_saving_term = c.hard_changed
        c.hard_changed, c.unsaved_from, c.unsaved_snapshot = False, None, None
        self._committed, self._saved_ms, self._outcomes = c.commit, c.now, outcomes
        return save

    def since_applied(self) -> Save:
        """The state to save in addition to a snapshot at the applied index."""
        return self._since(self.core.applied + 1)._replace(snapshot=None)

    def _since(self, first: int, outcomes: OutcomeMark | None = None) -> Save:
        c = self.core
        assert first > c.log.base_index, f"entry {first} was never saved, and is compacted away"
        hard = c.term, c.voted_for, c.voted_incarnation
        committed = c.commit if self.left_at is None else self.left_at
        return Save(*hard, first, c.log.entries_from(first), c.unsaved_snapshot, committed, c.cluster, outcomes)

    def saved(self, save: Save) -> None:
        """Record a synced save, ignoring entries that were replaced in the meantime."""
        c = self.core
        self._is_saving_term = False
        last = save.first_index + len(save.entries) - 1
        self.highest_saved = max(self.highest_saved, last)
        for index in range(last, c.stable, -1):
            if index < save.first_index or c.log.term_at(index) == save.entries[index - save.first_index].term:
                c.stable = max(c.stable, min(index, c.log.last_index))
                return

    def repeat(self) -> None:
        """Save again after the replica resumes, because the last save may not have reached the disk."""
        c = self.core
        c.hard_changed, self.left_at = True, None
        if c.stable < c.log.last_index:
            c.unsaved_from = c.stable + 1
