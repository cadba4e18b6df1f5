"""What a durable node still has to save, and what it begins with when it starts from its disk.

1. What is promised is saved before anybody hears of it: term, vote, entries, snapshots go into the `Ready` that sends the answers.
2. A node that recovers saves nothing: after a crash it must ask again (R6), and not go on as if its recovery had come to an end.
   When that has ended, everything is saved at once.
3. How far the log is committed goes along with what is saved, and by itself a moment after the last of it: a node that starts again
   shows its rows at once, whoever else is there. That promises nothing.
4. What is saved says which cluster it belongs to. So a node whose marker is lost, and whose disk is not, goes on.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.cluster.core.configuration import Configuration
from exdbsql.cluster.core.phases import ENDED
from exdbsql.cluster.core.ready import Save

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


class Persistence:
    """Between a core and its disk; idle where there is none."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self._committed = 0
        """What the disk knows to be committed."""
        self._saved_ms = 0

    def load(self) -> bool:
        """Take up what the disk holds. Whether that is something to go on from."""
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
            c.port.install(snapshot.chunks, snapshot.log_index)
        elif not saved.entries and marker is not None:
            c.configurations = [Configuration(0, marker.members)]
        # (Else the first entry tells the list that the cluster was founded with; the marker's is a newer one.)
        for entry in saved.entries:
            c.append(entry)
        c.stable = c.log.last_index
        c.unsaved_from = None
        self._committed = saved.committed
        return True

    def take(self, *, last: bool = False) -> Save | None:
        """What is not saved yet, for a durable node; `last`: it ends, and nothing will come after this."""
        c = self.core
        if not c.config.durable or not c.holds_what_it_promised:
            return None
        if not (c.hard_changed or c.unsaved_from is not None or c.unsaved_snapshot is not None):
            waits = c.phase not in ENDED and not last and c.now < self._saved_ms + c.config.retry_ms
            if c.commit <= self._committed or waits:
                return None
        save = self._since(c.log.last_index + 1 if c.unsaved_from is None else c.unsaved_from)
        c.hard_changed, c.unsaved_from, c.unsaved_snapshot = False, None, None
        self._committed, self._saved_ms = c.commit, c.now
        return save

    def since_applied(self) -> Save:
        """All that the state at the applied index does not tell."""
        return self._since(self.core.applied + 1)._replace(snapshot=None)

    def _since(self, first: int) -> Save:
        c = self.core
        assert first > c.log.base_index, f"entry {first} was never saved, and is compacted away"
        hard = c.term, c.voted_for, c.voted_incarnation
        return Save(*hard, first, c.log.entries_from(first), c.unsaved_snapshot, c.commit, c.cluster)

    def saved(self, save: Save) -> None:
        """The host has synced this; what was replaced in the log since does not count."""
        c = self.core
        for index in range(save.first_index + len(save.entries) - 1, c.stable, -1):
            if index < save.first_index or c.log.term_at(index) == save.entries[index - save.first_index].term:
                c.stable = max(c.stable, min(index, c.log.last_index))
                return

    def repeat(self) -> None:
        """The replica goes on after it had ended: what was taken last may not have come to the disk."""
        c = self.core
        c.hard_changed = True
        if c.stable < c.log.last_index:
            c.unsaved_from = c.stable + 1
