"""Computes a replica's status, including its rank totals and what it is waiting for. It modifies nothing."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.health_states import CATCHING_UP
from exdbsql.cluster.core.phases import ASKING, ENDED, FOUNDED, IN_CLUSTER, NORMAL, WAITING
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.ready import OutcomesDiffer
from exdbsql.cluster.replica.advice import FULL_CONTACT, Contact, advice, obstacles

_REPORTED_BYTES: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class ReplicaStatus:
    """The state of a replica at one moment.

    Attributes:
        phase: waiting, founded, asking, recovering, normal, left, halted or stopped.
        role: follower, pre-candidate, candidate, confirming or leader.
        leader: the leader's id, this node's own if it leads, or None.
        members: the list in force.
        outgoing: the list before, while a change is under way, else None.
        present: ids of members connected, this node included.
        without_memory: those of them that do not count, because they came back without memory and nobody leads.
        forgotten: in words, how the lack of a quorum comes of what nodes have forgotten; else "".
        asks_application: its callback says whether there is a quorum, and not the ranks.
        ready: a member, synchronised, with a leader and a quorum: what wait_ready() waits for.
        waiting_for: while it is not ready: what it waits for, in words, with the nodes named; else "".
        divergence: why the node must not serve its replicated tables, or None.
        unlinked: the members to which this node, a site, is not meant to connect.
        sites: the connected members that are sites.
        health: the state of each present member (R19).
        lost: the present members that nothing waits for.
        present_rank: the sum of the ranks that count. Those of silent members do not.
        has_quorum: the core's view, which counts a silent member until its connection is closed.
        is_unanswered: the core has a quorum only because it counts silent members.
        cause, advice: the two parts of `waiting_for`. The second is the remedy for the lack of a quorum, or "".
    """

    node_id: int
    incarnation: int
    cluster: int
    phase: str
    role: str
    term: int
    leader: int | None
    commit: int
    applied: int
    last_index: int
    members: tuple[Member, ...]
    outgoing: tuple[Member, ...] | None
    present: frozenset[int]
    without_memory: frozenset[int]
    forgotten: str
    present_rank: int
    total_rank: int
    has_quorum: bool
    asks_application: bool
    ready: bool
    waiting_for: str
    divergence: OutcomesDiffer | None = None
    unlinked: frozenset[int] = frozenset()
    sites: frozenset[int] = frozenset()
    confined: frozenset[int] = frozenset()
    health: Mapping[int, str] = field(default_factory=dict)
    lost: frozenset[int] = frozenset()
    contact: Contact = FULL_CONTACT
    is_unanswered: bool = False
    cause: str = ""
    advice: str = ""

    @property
    def has_answering_quorum(self) -> bool:
        """Whether the members that answer now are a quorum. Reports use this, and decisions use `has_quorum`."""
        return self.has_quorum and not self.is_unanswered

    @property
    def awaited(self) -> frozenset[int]:
        """The members for which other nodes may wait."""
        return self.present - self.lost - self.confined

    @property
    def learners(self) -> frozenset[int]:
        """The members without a rank. They include the sites, whether connected or not."""
        return frozenset(member.node_id for member in self.members if not member.rank)


@dataclass(frozen=True, slots=True)
class QuorumCount:
    """The quorum arithmetic of this moment; text is one sentence for NoQuorumError.

    Attributes:
        present, missing: members by whether this node is connected to them (itself is present).
        without_memory, forgotten, present_rank, is_unanswered: as in :class:`ReplicaStatus`.
    """

    has_quorum: bool
    present: tuple[Member, ...]
    missing: tuple[Member, ...]
    without_memory: tuple[Member, ...]
    forgotten: str
    present_rank: int
    total_rank: int
    text: str
    is_unanswered: bool


def status_of(
    core: Core, caught_up: bool, may_propose: bool, divergence: OutcomesDiffer | None, contact: Contact
) -> ReplicaStatus:
    """The core's current status.

    Args:
        core: of the replica.
        caught_up: an entry of the term that is going on has been applied here.
        may_propose: the log that is applied here says that this incarnation of the node has begun.
        divergence: the finding of the comparison of outcomes.
        contact: the host's view of the connections.
    """
    count = count_of(core, contact)
    cause, remedy = _waiting_for(core, caught_up, may_propose, count, contact), ""
    if not count.has_quorum and core.phase not in ENDED:
        remedy = "; ".join(filter(None, (*obstacles(core, contact), advice(core, contact))))
    if core.repair.needed and core.phase not in ENDED:
        cause = "a sound leader to repair its damaged files" + (cause and f", and {cause}")
    waiting_for = cause + (remedy and f"; {remedy}")
    if divergence is not None:
        waiting_for = cause = f"an operator, because {divergence.reason}. {divergence.remedy.removesuffix('.')}"
    return ReplicaStatus(
        node_id=core.id,
        incarnation=core.incarnation,
        cluster=core.cluster,
        phase=core.phase,
        role=core.role,
        term=core.term,
        leader=core.leader,
        commit=core.commit,
        applied=core.applied,
        last_index=core.log.last_index,
        members=core.configuration.members,
        outgoing=core.configuration.outgoing,
        present=frozenset({core.id, *core.present}) & core.configuration.ids(),
        without_memory=frozenset(m.node_id for m in count.without_memory),
        forgotten=count.forgotten,
        present_rank=count.present_rank,
        total_rank=count.total_rank,
        has_quorum=count.has_quorum,
        asks_application=core.rule.callback is not None,
        ready=not waiting_for,
        waiting_for=waiting_for,
        divergence=divergence,
        unlinked=core.sites.unlinked(),
        sites=core.sites.ids,
        confined=core.sites.confined,
        health={member.node_id: core.health.state_of(member.node_id) for member in count.present},
        lost=core.health.lost(),
        contact=contact,
        is_unanswered=count.is_unanswered,
        cause=cause,
        advice=remedy,
    )


def _waiting_for(core: Core, caught_up: bool, may_propose: bool, count: QuorumCount, contact: Contact) -> str:
    if core.phase in ENDED:
        return f"its next start: it is {core.phase}"
    if core.phase in (WAITING, FOUNDED, ASKING):
        return core.bootstrap.waiting_text(contact.half_connected)
    if not count.has_quorum:
        return f"a quorum: {count.text}"
    if core.leader is None:
        return "a quorum that answers" if count.is_unanswered else "the end of an election"
    if (incoming := core.following.incoming) is not None and incoming.size >= _REPORTED_BYTES:
        return f"its state, which comes from node {core.leader}: {incoming.size / 1e6:.0f} MB received"
    if core.phase != NORMAL:
        return f"its state, which comes from node {core.leader}"
    if core.id not in core.configuration.ids():
        return f"node {core.leader} to put it on the list of members"
    if not caught_up:
        return f"the rest of the log from node {core.leader}: {core.commit} of {core.log.last_index} entries are committed here"
    if not may_propose:
        return f"node {core.leader} to put this start of the node into the log"
    if unconfirmed := core.rollback.unconfirmed():
        return f"node {unconfirmed[0]} to record this start of the node"
    if core.health.state_of(core.id) == CATCHING_UP:
        return f"the rest of the log from node {core.leader}"
    return ""


def count_of(core: Core, contact: Contact) -> QuorumCount:
    """The core's current quorum arithmetic."""
    here, counting = {core.id, *core.present}, core.counting() - contact.silent
    members = core.configuration.members
    present = tuple(m for m in members if m.node_id in here)
    missing = tuple(m for m in members if m.node_id not in here and (m.rank or not core.config.hub_only))
    without_memory = tuple(m for m in present if m.node_id not in counting and m.node_id not in contact.silent)
    present_rank = sum(m.rank for m in members if m.node_id in counting)
    total_rank = sum(m.rank for m in members)
    has = core.has_quorum()
    if core.phase not in IN_CLUSTER:
        text = f"this node is {core.phase}: it is not in a running cluster"
    elif core.rule.callback is not None:
        text = f"quorumCallback says {'yes' if has else 'no'}"
    else:
        text = f"ranks present {present_rank} of {total_rank}, more than {total_rank / 2:g} needed"
    if missing:
        text += f"; missing: {_named(missing)}"
    if silent := [m for m in present if m.node_id in contact.silent]:
        text += f"; silent: {_named(silent)}"
    is_unanswered = has and bool(silent) and not core.rule.is_quorum(core.configuration, counting)
    forgotten = "" if has else _forgotten(core, without_memory, 2 * present_rank > total_rank)
    if forgotten:
        text += f"; {forgotten}"
    return QuorumCount(has, present, missing, without_memory, forgotten, present_rank, total_rank, text, is_unanswered)


def _forgotten(core: Core, without_memory: Sequence[Member], enough_ranks: bool) -> str:
    """Describe how members that have lost their state prevent a quorum, or return ""."""
    if without_memory:
        return f"without memory, and not counted before enough others remember: {_named(without_memory)}"
    if not enough_ranks or core.phase not in IN_CLUSTER or core.rule.callback is not None:
        return ""
    members = core.configuration.members
    sound = sum(m.rank for m in members if m.node_id in core.remembering())
    half = sum(m.rank for m in members) / 2
    return f"recovering nodes do not count, which leaves a rank of {sound}, and an election needs {half:g}"


def _named(members: Sequence[Member]) -> str:
    return ", ".join(f"node {m.node_id} (rank {m.rank})" for m in members)
