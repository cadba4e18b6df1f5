"""The rules for *sites*: learners that connect only to the voters, over links that may be slow (``hub_only``).

A site is in no quorum, so these rules affect only timing and traffic:

1. The leader sends it few heartbeats, and it waits longer for them. A confined site holds no locks that could expire,
   so it gets even fewer while it lacks nothing.
2. It receives entries in batches, unless it waits for them.
3. It asks for no read lease, because commits wait for the holder of one.
4. Data in flight is resent after a reconnection, and otherwise only after a long time. The transport loses nothing
   while a site is connected, and duplicates would fill its link. Probes carry no entries, so they are cheap to repeat.
5. No node dials it. It therefore learns of new voters from those that it reaches, and a leader without a rank
   transfers its leadership.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.budget import Budget
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.entries import COMMAND, Entry
from exdbsql.cluster.core.messages import Hello

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

LEADER_TIMEOUT_BEATS: Final = 5
"""A site has no leader after so many heartbeat intervals of silence."""

QUIET_BEATS: Final = 15
"""A confined site that lacks nothing gets one in this many heartbeats. Its timeout allows one lost heartbeat."""

DOUBT_BEATS: Final = 2
"""After so many heartbeat intervals of silence, a site must confirm its advisory locks.

The leader begins to revoke them half an interval later.
"""

SITES_PER_RETRY: Final = 100
"""With more sites than this, the interval between batches grows in proportion."""

START_BURST: Final = 16
START_BEATS: Final = 10
"""A confined site can cause `START_BURST` costly steps at once, and then one in so many heartbeat intervals."""

SNAPSHOT_GRACES: Final = 5
SNAPSHOT_BYTES_PER_MS: Final = 4
"""After `SNAPSHOT_GRACES` times `resume_ms`, a confined site must take its snapshot at this rate."""


class Sites:
    """One node's view of the sites.

    Attributes:
        ids: the connected sites, including this node if it is one. A node with a rank never counts as a site. The set
            is replaced and never modified, so any thread may read it.
        confined: the nodes that have an admission, whether connected or not (R21). It is replaced likewise.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.ids: frozenset[int] = frozenset()
        self.confined: frozenset[int] = frozenset()
        self._starts: dict[int, Budget] = {}
        self._snapshot_at: dict[int, int] = {}
        self._announced = {core.id} if core.config.hub_only else set()

    def note(self, node_id: int, is_connected_site: bool) -> None:
        """Record a change of a connection."""
        (self._announced.add if is_connected_site else self._announced.discard)(node_id)
        self.refresh()

    def is_quiet(self, node_id: int | None) -> bool:
        """Whether heartbeats between this node and that one can be rare."""
        return node_id is not None and self.is_gated(node_id)

    def refresh(self) -> None:
        """Follow the ranks of the configuration."""
        self.ids = frozenset(i for i in self._announced if not self.core.configuration.rank(i))

    def is_gated(self, node_id: int) -> bool:
        """Whether this node or that one is a confined site."""
        return self.core.config.confined or node_id in self.confined

    def trusted(self) -> set[int]:
        """The connected nodes that trust this one, and that it trusts."""
        return set() if self.core.config.confined else self.core.present.keys() - self.confined

    # ---- on the leader ----

    def batch_ms(self) -> int:
        """The interval between the batches of rule 2."""
        return self.core.config.retry_ms * max(SITES_PER_RETRY, len(self.ids)) // SITES_PER_RETRY

    def count_visible(self, site: int, first: int, entries: tuple[Entry, ...]) -> int:
        """How many of the entries from the index `first` on a confined site may get now (R21)."""
        c = self.core
        needs_snapshot = c.config.confinement.needs_snapshot
        for index, entry in enumerate(entries, first):
            if index > c.applied or (entry.kind == COMMAND and needs_snapshot(site, index, entry.data)):
                return index - first
        return len(entries)

    def may_start(self, node_id: int, replaced: int = 0) -> bool:
        """Count a snapshot, or an entry for a node's start. Return False if it must wait.

        The first snapshot in place of the entry `replaced` does not count, because the site has not caused it.
        """
        if node_id not in self.confined:
            return True
        c = self.core
        if c.config.confinement.has_confidential_state():
            return False
        if replaced > self._snapshot_at.get(node_id, 0):
            self._snapshot_at[node_id] = c.applied
            return True
        budget = self._starts.setdefault(
            node_id, Budget(START_BURST - 1, 1 / (START_BEATS * c.config.site_heartbeat_ms))
        )
        return budget.take(c.now)

    def end_slow_snapshots(self) -> None:
        """A transfer keeps old row versions, so a confined site must not hold one open."""
        c = self.core
        for node_id, p in (*c.leading.progress.items(), *c.repair.transfers.items()):
            if (transfer := p.transfer) is not None and node_id in self.confined:
                earned_ms = (transfer.made_bytes - transfer.kept_bytes) // SNAPSHOT_BYTES_PER_MS
                if c.now > transfer.began_ms + SNAPSHOT_GRACES * c.config.resume_ms + earned_ms:
                    p.probe()

    def silent(self) -> set[int]:
        """The connected sites that have stopped answering. Locks should not wait for the failure detector."""
        c, progress = self.core, self.core.leading.progress
        since_ms = c.now - (DOUBT_BEATS + 0.5) * c.config.site_heartbeat_ms
        return {i for i in self.ids if i in progress and progress[i].heard_ms < since_ms}

    def need_another_leader(self) -> bool:
        """Whether this leader has lost its rank, and has members that may be sites (rule 5)."""
        c = self.core
        if c.configuration.rank(c.id) or c.is_changing or c.rule.callback is not None:
            return False
        return any(not m.rank and m.node_id != c.id for m in c.configuration.members)

    # ---- on a site ----

    def leader_timeout_ms(self) -> int:
        """The silence after which this site has no leader."""
        beats = LEADER_TIMEOUT_BEATS + 2 * QUIET_BEATS * self.is_quiet(self.core.leader)
        return beats * self.core.config.site_heartbeat_ms

    def misses_leader(self) -> bool:
        """Whether this node is a site that its leader may soon count as `silent`."""
        return self._has_not_heard_for(DOUBT_BEATS)

    def awaits_heartbeat(self) -> bool:
        """Whether this node is a site whose next heartbeat is due. Any thread may call this."""
        return self._has_not_heard_for(1)

    def _has_not_heard_for(self, beats: int) -> bool:
        c = self.core
        return c.id in self.ids and c.now > c.heard_leader_ms + beats * c.config.site_heartbeat_ms

    def unlinked(self) -> frozenset[int]:
        """The members to which this node is not meant to connect."""
        c, configuration = self.core, self.core.configuration
        if not c.config.hub_only:
            return frozenset()
        voters = {m.node_id for m in (*configuration.members, *(configuration.outgoing or ())) if m.rank}
        return configuration.ids().difference(voters, c.present, [c.id])

    def hub(self) -> dict[int, Member]:
        """The nodes to dial. Without a leader, the member list may be outdated, so all known voters are tried."""
        c = self.core
        return {
            i: member
            for i, member in c.known.items()
            if c.configuration.rank(i) or i == c.leader or (member.rank and c.leader is None)
        }

    def learn_voters(self, hello: Hello) -> None:
        """Record the voters of a peer's newer member list (rule 5)."""
        c = self.core
        if c.config.hub_only and hello.cluster == c.cluster and hello.configuration.place > c.configuration.place:
            for member in hello.configuration.members:
                if member.rank and member.addr and member.node_id != c.id:
                    c.learn_peer(member)
