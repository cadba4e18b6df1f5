"""Members, their ranks, and the member list in force.

During a joint membership change (R7), a set of nodes must satisfy both the old and the new list. Quorum checks
therefore take a :class:`Configuration`, never a bare list of ranks.
"""

from typing import NamedTuple


class Member(NamedTuple):
    """One node of the cluster as the member list names it."""

    node_id: int
    addr: str
    """``"host:port"``; empty where nobody has told it yet."""
    rank: int
    """What the node weighs in a quorum; 0 is a learner that may still originate transactions."""


class Configuration(NamedTuple):
    """The member list that is in force, with the log index that put it there."""

    log_index: int
    """Log index of the entry; 0 for the list that a cluster was founded with."""
    members: tuple[Member, ...]
    outgoing: tuple[Member, ...] | None = None
    """The old list while a change is under way (R7), else None."""
    term: int = 0
    """Term of the entry; 0 for the list that a cluster was founded with."""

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
        every = {m.node_id for m in self.members}
        if self.outgoing is not None:
            every |= {m.node_id for m in self.outgoing}
        return frozenset(every)

    def member(self, node_id: int) -> Member | None:
        """The member with this id. The new list takes precedence."""
        for group in (self.members, self.outgoing or ()):
            for m in group:
                if m.node_id == node_id:
                    return m
        return None

    def rank(self, node_id: int) -> int:
        """The node's rank, the higher one while a change is under way; 0 for a stranger."""
        groups = (self.members, self.outgoing or ())
        return max((m.rank for g in groups for m in g if m.node_id == node_id), default=0)


EMPTY = Configuration(0, ())
