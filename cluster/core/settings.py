"""The immutable settings of a replica."""

from collections.abc import Callable

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.core.quorum import QuorumCallback
from exdbsql.cluster.core.ready import Marker, Saved
from exdbsql.cluster.core.spool import IndexedSpool
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

_NO_SITES = Confinement()


@lazy_dataclass(frozen=True)
class ReplicaConfig:
    """What a replica is started with. Times in ms; the host ticks every 10 to 50 ms.

    Attributes:
        node_id: this node's id, from 0.
        addr: its own address, told to the others.
        rank: its own rank, told to the others when it joins.
        incarnation: random number of up to 64 bits, never 0, new at each start (R6).
        seed: for the spread of election time-outs; any number, e.g. random.
        members: the list as this node knows it, itself included; a node whose address is "" is not known to it.
        marker: what the state folder holds, or None (R8).
        left_marker: the marker that this node kept when it left its cluster; None if `marker` is set.
        saved: what a durable node's disk holds, or None.
        durable: Ready carries a `save`, and nothing counts before `saved()`.
        heartbeat_ms: between heartbeats of a leader.
        site_heartbeat_ms: between its heartbeats to a site (``sites.py``).
        hub_only: this node is a site.
        confined: this node is a confined site.
        confinement: the rules for the confined sites among its peers.
        election_ms: a round of an election lasts for election_ms to 2 × election_ms, unless it has to adapt.
        leader_timeout_ms: the silence after which a connected leader is replaced, if it exceeds `election_ms`.
        stall_ms: a node without progress for so long is stalled (R19); 0 for no health states and fixed timeouts.
        retry_ms: between repeated questions (hello, ask, join, unanswered proposals).
        lease_ms: the duration of a short read lease (R12), the same on all nodes; 0 for no leases.
        max_append_entries, max_append_bytes: bounds of one Append message.
        max_inflight: Append messages on the way to one node before it has answered.
        compact_entries, compact_bytes: the log keeps at most about so much of what is applied.
        new_spool: makes a place for bulk data.
        backlog_bytes: by how much the entries for a lagging follower may exceed its snapshot (``backlog.py``).
        resume_ms: for how long an interrupted snapshot can continue.
        snapshot_pace_bytes: of a snapshot for one node between two ticks, while others commit (``leader.py``).
        max_outstanding: submitted and not yet settled; `submit` beyond it raises.
        lazy: a leader tells followers which nobody waits at of what is committed with the next entries, when the host
            calls `tell`, or at the next tick; else at once.
        debug: check what must hold (``invariants.py``) after every turn.
        quorum_callback: replaces the rank rule; gets the ids of the other nodes in question.
        founds: takes part in founding a cluster where it finds none. False: it comes back to the one that it left, and
            waits for that.
        founds_with_all: a first bootstrap needs the answer of every node in `members` that it is empty.
        has_provisional_id: `node_id` holds only for a first bootstrap, or in a cluster that lists it with `addr`.
    """

    node_id: int
    addr: str
    rank: int
    incarnation: int
    seed: int
    members: tuple[Member, ...]
    marker: Marker | None = None
    saved: Saved | None = None
    durable: bool = False
    heartbeat_ms: int = 50
    site_heartbeat_ms: int = 1000
    hub_only: bool = False
    confined: bool = False
    confinement: Confinement = _NO_SITES
    election_ms: int = 300
    leader_timeout_ms: int = 0
    stall_ms: int = 0
    retry_ms: int = 200
    lease_ms: int = 0
    max_append_entries: int = 2000
    max_append_bytes: int = 1 << 20
    max_inflight: int = 64
    compact_entries: int = 200_000
    compact_bytes: int = 64 << 20
    new_spool: Callable[[], IndexedSpool] = list
    backlog_bytes: int = 0
    resume_ms: int = 60_000
    snapshot_pace_bytes: int = 384 << 10
    max_outstanding: int = 100_000
    lazy: bool = False
    debug: bool = False
    quorum_callback: QuorumCallback | None = None
    founds: bool = True
    founds_with_all: bool = False
    has_provisional_id: bool = False
    left_marker: Marker | None = None

    @property
    def founds_after(self) -> frozenset[int]:
        """The other members of the cluster that this node left. A first bootstrap waits for their answers."""
        members = () if self.left_marker is None else self.left_marker.members
        return frozenset(member.node_id for member in members if member.addr) - {self.node_id}
