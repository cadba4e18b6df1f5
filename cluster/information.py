"""Immutable values that describe a cluster to applications: nodes, counters, state, quorum and exchange results."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, Literal

CONNECTED: Final = "connected"

ExchangeNodes = Sequence[int] | Literal["connected"] | None
"""The other nodes of an exchange: these IDs, the nodes that are connected, or with None all members.

A member that has detached does not count. On a site, only the voters do.
"""


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """One node: its id, its address ``host:port`` and its rank in the quorum."""

    node_id: int
    addr: str
    qrank: int


@dataclass(frozen=True, slots=True)
class ClusterInfo:
    """Counters of one node.

    ``rtrans_*`` count transactions that came from other nodes; bytes are of all connections.
    """

    node_id: int
    n_active_nodes: int
    rtrans_commit: int
    rtrans_rback: int
    bytes_sent: int
    bytes_recv: int


@dataclass(frozen=True, slots=True)
class ClusterState:
    """What a node is doing in its cluster, for operators.

    Attributes:
        state: one of :data:`exdbsql.cluster.host.listener.STATES`.
        since: when that began, in s since the epoch.
        waits_for: what it waits for, in words; "" where it is ready.
        reasons: what other nodes say against this one while it waits.
        cluster_id: the cluster's, 0 where the node is in none.
        incarnation: the identity of this start of the node (R6).
        phase, role, term, leader: consensus, as in ``ReplicaStatus``.
        last_index, commit, applied: log positions: the newest entry here, the newest committed, the newest applied.
        change: the change of members that is under way, in words; else "".
        cause: `waits_for` without its advice.
    """

    state: str
    since: float
    waits_for: str
    reasons: tuple[str, ...]
    cluster_id: int
    incarnation: int
    phase: str
    role: str
    term: int
    leader: int | None
    last_index: int
    commit: int
    applied: int
    change: str = ""
    cause: str = ""


@dataclass(frozen=True, slots=True)
class MemberInfo:
    """One member as this node sees it now.

    Attributes:
        state: "active" (connected, or this node itself), "offline", or "unknown" (address not known here, or this node
            is detached). A ``hub_only`` node shows the other nodes of rank 0 as "unlinked".
        counts: its rank counts in the quorum now. That of an active node does not if the node is silent, or if it has
            lost its state and too few others have theirs (R6).
        silent_s: for how long a node has not answered that counts as active still, in s; else 0.
    """

    node_id: int
    addr: str
    qrank: int
    state: str
    is_leader: bool = False
    is_self: bool = False
    counts: bool = False
    silent_s: float = 0.0


@dataclass(frozen=True, slots=True)
class QuorumReport:
    """Whether this node may write to replicated tables, and the sum that says so.

    Attributes:
        has_quorum: the members that answer are a quorum, so a write can complete now.
        present_rank: the sum of the ranks that count, including this node's.
        total_rank: sum of the ranks of all members.
        members: every member with its state.
        reason: one sentence for people.
        since_ms: for how long it has been so, in ms.
        is_unanswered: only silent members are missing from the quorum. The node still takes writes, and they wait.
    """

    has_quorum: bool
    present_rank: int
    total_rank: int
    members: tuple[MemberInfo, ...]
    reason: str
    since_ms: int = 0
    is_unanswered: bool = False

    @property
    def missing(self) -> tuple[MemberInfo, ...]:
        """The members that are not there."""
        return tuple(member for member in self.members if member.state not in ("active", "unlinked"))


@dataclass(frozen=True, slots=True)
class ExchangeReport:
    """What one scatter or gather moved, or one eviction removed.

    Attributes:
        travelled: (table, from node, to node) -> rows and tombstones that travelled; without the zeros.
        taken: (table, from node, to node) -> how many of these were new at the receiver; without the zeros.
        evicted: table -> rows that an eviction removed.
        kept: table -> rows that match the condition of an eviction, but are not received yet or are in use.
        replaced: (table, node) -> rows that writes to evicted keys replaced. A client gets warnings instead.
        overruled: (table, node) -> other rows that lost values in a conflict. A client gets warnings instead.
        quarantined: (table, node) -> changes that the node set aside. A client gets warnings instead.
        resolved: table -> changes that QUARANTINE took out of the quarantine. `kept` counts the others.
        unconfirmed: the targets that may not have applied a committed scatter yet. A client gets warnings instead.
    """

    travelled: dict[tuple[str, int, int], int] = field(default_factory=dict)
    taken: dict[tuple[str, int, int], int] = field(default_factory=dict)
    evicted: dict[str, int] = field(default_factory=dict)
    kept: dict[str, int] = field(default_factory=dict)
    replaced: dict[tuple[str, int], int] = field(default_factory=dict, repr=False)
    quarantined: dict[tuple[str, int], int] = field(default_factory=dict, repr=False)
    resolved: dict[str, int] = field(default_factory=dict, repr=False)
    unconfirmed: set[int] = field(default_factory=set, repr=False)
    overruled: dict[tuple[str, int], int] = field(default_factory=dict, repr=False)

    @property
    def total(self) -> int:
        """All rows that travelled."""
        return sum(self.travelled.values())
