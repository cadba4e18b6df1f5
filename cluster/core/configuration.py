"""Members, their ranks, and the member list in force.

During a joint membership change (R7), a set of nodes must satisfy both the old and the new list. Quorum checks
therefore take a :class:`Configuration`, never a bare list of ranks.
"""

from collections.abc import Collection
from functools import cached_property
from typing import NamedTuple


class Member(NamedTuple):
    """One node of the cluster as the member list names it."""

    node_id: int
    addr: str
    """``"host:port"``; empty where nobody has told it yet."""
    rank: int
    """What the node weighs in a quorum; 0 is a learner that may still originate transactions."""


class _Lists(NamedTuple):
    log_index: int
    """Log index of the entry; 0 for the list that a cluster was founded with."""
    members: tuple[Member, ...]
    outgoing: tuple[Member, ...] | None = None
    """The old list while a change is under way (R7), else None."""
    term: int = 0
    """Term of the entry; 0 for the list that a cluster was founded with."""


class Configuration(_Lists):
    """The member list that is in force, with the log index that put it there."""

    @property
    def is_joint(self) -> bool:
        return self.outgoing is not None

    @property
    def place(self) -> tuple[int, int]:
        """What makes one list newer than another: term first. (A list with a higher index may come from a leader of an
        earlier term, and never be committed.)"""
        return self.term, self.log_index

    def ids(self) -> frozenset[int]:
        """All nodes that take part: of the new list and, during a change, of the old one."""
        return self._ids

    def member(self, node_id: int) -> Member | None:
        """The member with this id. The new list takes precedence."""
        return self._by_id.get(node_id)

    def rank(self, node_id: int) -> int:
        """The node's rank, the higher one while a change is under way; 0 for a stranger."""
        return self._ranks.get(node_id, 0)

    @cached_property
    def voters(self) -> Configuration:
        """The same without the learners."""
        outgoing = self.outgoing and tuple(m for m in self.outgoing if m.rank)
        return self._replace(members=tuple(m for m in self.members if m.rank), outgoing=outgoing)

    @cached_property
    def _by_id(self) -> dict[int, Member]:
        return {m.node_id: m for m in (*(self.outgoing or ()), *self.members)}

    @cached_property
    def _ids(self) -> frozenset[int]:
        return frozenset(self._by_id)

    @cached_property
    def _ranks(self) -> dict[int, int]:
        return dict(sorted((m.node_id, m.rank) for m in (*self.members, *(self.outgoing or ())) if m.rank))


EMPTY = Configuration(0, ())


def named(ids: Collection[int]) -> str:
    """The nodes in order of ID, such as "node 0, node 2"."""
    return ", ".join(f"node {node_id}" for node_id in sorted(ids))
