"""Log entries and the messages on the commit path: Propose, Append and AppendReply.

The rules of :mod:`.messages` apply. Instances must not be modified. They are not frozen, because a frozen dataclass
is slow to create.
"""

from typing import Final

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

# Kinds of log entry. COMMAND goes to the state machine; the others are the cluster's own.
NOOP: Final = 0
COMMAND: Final = 1
CONFIG: Final = 2
RECOVERY: Final = 3
MEETING: Final = 4
VERDICT: Final = 5
READ_MARK: Final = 6
FENCE: Final = 7
REVOKE: Final = 8
ENTRY_KINDS: Final = ("noop", "command", "config", "recovery", "meeting", "verdict", "read mark", "fence", "revoke")


@lazy_dataclass(unsafe_hash=True)
class Entry:
    """One entry of the replicated log."""

    term: int
    kind: int
    """One of NOOP, COMMAND, CONFIG, RECOVERY, MEETING, VERDICT, READ_MARK, FENCE, REVOKE."""
    node_id: int
    """Who proposed it (R4); the leader for entries of its own; for REVOKE the node that loses its locks."""
    incarnation: int
    """The start of that node; for RECOVERY the incarnation that the mark is for."""
    number: int
    """The proposer's number for it, from 1; 0 for entries that are not recognised again."""
    low: int
    """The proposer will never again propose a number up to this one; bounds the memory that R4 needs."""
    data: bytes


@lazy_dataclass(unsafe_hash=True)
class Proposal:
    """An entry on its way to the leader; the leader adds the term, the message says who asks."""

    kind: int
    number: int
    low: int
    data: bytes


@lazy_dataclass(unsafe_hash=True)
class Propose:
    """Proposals of one node for the leader, in the order of their numbers."""

    cluster: int
    incarnation: int
    proposals: tuple[Proposal, ...]


@lazy_dataclass(unsafe_hash=True)
class Append:
    """Entries that follow (prev_index, prev_term) in the leader's log."""

    cluster: int
    term: int
    prev_index: int
    prev_term: int
    entries: tuple[Entry, ...]
    commit: int
    prev_leader: int
    """Incarnation of the leader that began prev_term in the sender's log, 0 where that is not known (R5)."""

    def repeats(self, other: Append) -> bool:
        """Whether this certainly equals another message, judged without comparing entry contents."""
        return (
            self.entries is other.entries
            and type(self) is type(other)
            and self.prev_index == other.prev_index
            and self.commit == other.commit
            and self.term == other.term
            and self.prev_term == other.prev_term
            and self.prev_leader == other.prev_leader
            and self.cluster == other.cluster
        )


class GuardedAppend(Append):
    """An Append whose entries the follower may not commit early (R12).

    Without entries, it tells a lease holder the commit index, and the reply may wait for the next heartbeat.
    """

    __slots__ = ()


@lazy_dataclass(unsafe_hash=True)
class AppendReply:
    """A follower's answer to an Append."""

    cluster: int
    term: int
    incarnation: int
    recovering: bool
    success: bool
    match: int
    """On success: the log equals the leader's up to here. Else: the index to try next is at most one above."""
    commit: int
