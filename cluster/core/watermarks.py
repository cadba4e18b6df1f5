"""Detects a durable node that starts from an older copy of its data directory (diskless recovery, R6 d).

A node's *watermark* is the term and index of a committed entry that its disk has held. Committed entries are never
removed (R5), and a node that recovers receives all of them. A log that ends before its node's watermark is therefore an
older copy. That node has lost votes and acknowledgements, so it recovers like a node without a log. It keeps its rows.

A node raises its watermark once its start is in the log, and when a peer connects or disconnects. Nodes store all
watermarks in their membership files and send them first on each connection, so they precede any vote.

A starting node waits up to 0.6 s for its connected peers to store its watermark before it is ready.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.cluster.core.messages import MAX_MEMBERS, Watermark, Watermarks
from exdbsql.cluster.core.phases import ASKING, NORMAL

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


class RollbackDetector:
    """Exchanges and checks watermarks. Inactive on in-memory nodes."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.is_due = core.config.durable
        """Whether this node's watermark should be raised."""
        marker = core.config.marker
        self._cluster = 0 if marker is None else marker.cluster
        self._marks = {} if marker is None else {mark.node_id: mark for mark in marker.watermarks}
        self._first: Watermark | None = None
        """The first watermark of this incarnation."""
        self._unconfirmed: set[int] = set()
        self._confirm_until = 0

    def _known(self) -> dict[int, Watermark]:
        """The watermarks of the current cluster, by node id."""
        if self._cluster != self.core.cluster:
            self._cluster, self._marks = self.core.cluster, {}
        return self._marks

    def watermarks(self) -> tuple[Watermark, ...]:
        """The watermarks to store and send. If there are too many, the oldest are omitted."""
        return tuple(sorted(self._known().values())[-MAX_MEMBERS:])

    def is_log_outdated(self) -> bool:
        """Whether the log ends before this node's watermark."""
        c = self.core
        own = self._known().get(c.id)
        return own is not None and (c.log.last_term, c.log.last_index) < (own.term, own.log_index)

    @property
    def is_asking(self) -> bool:
        """Whether this node waits for answers (R6 a) with the log of an older copy."""
        return self.core.phase == ASKING and self.core.log.last_index > 0

    def unconfirmed(self) -> list[int]:
        """The peers that have yet to store this start. The node waits briefly for them before it reports ready."""
        c = self.core
        return sorted(self._unconfirmed & c.present.keys()) if c.now < self._confirm_until else []

    def on_connection_change(self, node_id: int) -> None:
        """Send the watermarks to a new peer, and schedule a higher one for this node."""
        c = self.core
        if c.config.durable and not c.sites.is_gated(node_id):
            self.is_due = True
            if node_id in c.present and self._known():
                c.send(node_id, Watermarks(c.cluster, self.watermarks()))

    def advance(self) -> None:
        """Raise this node's watermark to the last applied entry, provided that the disk holds it."""
        c = self.core
        if c.phase != NORMAL or c.unsaved_snapshot is not None:
            return
        self.is_due = False
        mark = Watermark(c.log.term_at(c.applied) or 0, c.applied, c.id)
        if self._first is None:
            self._first, self._unconfirmed = mark, c.sites.trusted()
            self._confirm_until = c.now + 2 * c.config.election_ms + c.round_trips.voters_allowance_ms()
        if len(c.known) > 1:
            self._merge((mark,))

    def on_watermarks(self, sender: int, m: Watermarks) -> None:
        c, first = self.core, self._first
        if not c.config.durable:
            return
        if first is not None and any(mark.node_id == c.id and mark >= first for mark in m.marks):
            self._unconfirmed.discard(sender)
        self._merge(m.marks)
        if c.phase == NORMAL and self.is_log_outdated():
            c.become_follower(None)
            c.recovery.start()

    def _merge(self, marks: tuple[Watermark, ...]) -> None:
        """Store and pass on the watermarks that are higher than the known ones."""
        c, known = self.core, self._known()
        higher = {mark.node_id: mark for mark in marks if mark.node_id not in known or mark > known[mark.node_id]}
        if not higher:
            return
        known.update(higher)
        merged = self.watermarks()
        if c.last_marker is not None and c.last_marker.cluster == c.cluster:
            c.marker = c.last_marker = c.last_marker._replace(watermarks=merged)
        for node_id in sorted(c.sites.trusted()):
            c.send(node_id, Watermarks(c.cluster, merged))
