"""Tells from a node's knowledge which versions of a row it has seen (R10 in docs/internals/consensus.md)."""

from collections.abc import Callable
from dataclasses import replace

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.origins import is_resolution, node_of
from exdbsql.engine.mvcc.dots.version_vectors import covers, is_other_provenance
from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot
from exdbsql.schema.distribution.knowledge import UNSEEN, Knowledge, is_site_filter
from exdbsql.schema.distribution.shipment import RowFilter
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.conflict_policy import NEWEST_WINS
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class Causality:
    """One node's view of one table. The methods read their row arguments only if the node has used filters."""

    node_id: int
    knowledge: Knowledge
    compile_filter: Callable[[str], RowFilter]

    def has_seen(self, dot: Dot, row: Row | None) -> bool:
        """Whether the node has received this version of a row, or a later one."""
        if dot in self.knowledge.received:
            return True
        for text, dots in self.knowledge.filtered.items():  # noqa: SIM110  A generator would double the time.
            if dot in dots and self.matches(text, row):
                return True
        return False

    def supersedes(self, dot: Dot, row: Row | None, other_dot: Dot, other_row: Row | None) -> bool:
        """Whether the version that the node holds replaces another version of that row.

        A node may have seen the other version without keeping it: it has evicted the row, or a filter has brought the
        tombstone of a row that it lacked. It could not compare later arrivals with that version. Only its users' changes
        therefore replace it, and not the winners of its conflicts.
        """
        if not is_resolution(dot):
            if dot[0] == other_dot[0]:
                return dot[1] > other_dot[1]
            if node_of(dot[0]) == self.node_id:
                return self.has_seen(other_dot, row if other_row is None else other_row)
        return self.holds(other_dot, other_row)

    def is_blind_write(self, dot: Dot, other_dot: Dot, other_row: Row | None) -> bool:
        """Whether a version that supersedes a row may do so only because a node has evicted the row and written its key.

        If this node has received the row and not evicted it, the two have met before, here or on an earlier sender.
        """
        return other_row is not None and is_other_provenance(dot, other_dot) and not self.holds(other_dot, other_row)

    def replaces(self, dot: Dot, row: Row | None, other_dot: Dot, other_row: Row | None) -> bool:
        """Whether the version that the node holds supersedes another one, and is no blind write."""
        return self.supersedes(dot, row, other_dot, other_row) and not self.is_blind_write(dot, other_dot, other_row)

    def holds(self, dot: Dot, row: Row | None) -> bool:
        """Whether the node has this version of a row or a later one, and certainly has not evicted it."""
        return not covers(self.knowledge.evicted, dot) and self.has_seen(dot, row)

    def continues(self, dot: Dot, earlier: Dot) -> bool:
        """Whether a user of the node has changed a version that the node itself had made.

        Having received a version is not enough, because a sender may have evicted its successor and shipped neither.
        """
        is_own = node_of(dot[0]) == node_of(earlier[0]) == self.node_id
        return is_own and not is_resolution(dot) and self.supersedes(dot, None, earlier, None)

    def may_skip(self, dot: Dot) -> bool:
        """Whether shipments to the node may omit a change, although it lacks that version of the row."""
        return covers(self.knowledge.evicted, dot) or any(dot in dots for dots in self.knowledge.filtered.values())

    def matches(self, text: str, row: Row | None) -> bool:
        """Whether a row passes a filter. It does not if the filter fails for it, or reads a dropped column."""
        try:
            return row is not None and self.compile_filter(text).matches(row)
        except Error:
            return False


def without_unseen(knowledge: Knowledge, table: Table) -> Knowledge:
    """Omit the versions with which a confined site's changes must conflict, although its filter covers them.

    The site has dropped them for another voter's, or they were hidden when it had already changed their rows.
    """
    unseen = knowledge.due.get(UNSEEN, NO_DOTS)
    displaced = {} if table.on_conflict == NEWEST_WINS else knowledge.due
    if not (unseen or any(map(is_site_filter, displaced))):
        return knowledge
    filtered = {
        text: dots - unseen - displaced.get(text, NO_DOTS) if is_site_filter(text) else dots
        for text, dots in knowledge.filtered.items()
    }
    return replace(knowledge, filtered=filtered)
