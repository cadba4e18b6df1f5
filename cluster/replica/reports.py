"""Pure functions that convert a replica's status to public values: members, quorum reports and transaction ids."""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final

from exdbsql.cluster.core.configuration import Member, named
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.cluster.information import ClusterState, MemberInfo, QuorumReport
from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.cluster.state_machine import Origin
from exdbsql.schema.errors import ClusterError, NoQuorumError, ProgrammingError
from exdbsql.schema.sqlstate import INSUFFICIENT_PRIVILEGE

Silences = Mapping[int, float]
"""Node id -> for how long a connected node has not answered, in s."""

_NONE: Final[Silences] = MappingProxyType({})


def members_of(status: ReplicaStatus, silences: Silences = _NONE) -> list[MemberInfo]:
    """All members as the node sees them, in order of id."""
    return [
        MemberInfo(
            node_id=member.node_id,
            addr=member.addr,
            qrank=member.rank,
            state=_member_state(status, member),
            is_leader=member.node_id == status.leader,
            is_self=member.node_id == status.node_id,
            counts=member.node_id in status.present - status.without_memory - status.contact.silent,
            silent_s=silences.get(member.node_id, 0.0),
        )
        for member in sorted(status.members)
    ]


def _member_state(status: ReplicaStatus, member: Member) -> str:
    if member.node_id in status.present:
        return "active"
    if member.node_id in status.unlinked:
        return "unlinked"
    return "offline" if member.addr else "unknown"


def report_of(
    status: ReplicaStatus,
    since_ms: int,
    configured: Sequence[Member] = (),
    connected: Sequence[int] = (),
    silences: Silences = _NONE,
) -> QuorumReport:
    """Whether the node may write, and the sum behind it.

    Before there is a member list, the nodes of the configuration stand in for it: with their ranks, and whether a
    connection is there, nothing counts yet.
    """
    members = members_of(status, silences)
    if not members:
        there = {status.node_id, *connected}
        members = [
            MemberInfo(
                node_id=member.node_id,
                addr=member.addr,
                qrank=member.rank,
                state="connected" if member.node_id in there else "offline" if member.addr else "unknown",
                is_self=member.node_id == status.node_id,
            )
            for member in configured
        ]
    return QuorumReport(
        has_quorum=status.has_answering_quorum,
        present_rank=status.present_rank,
        total_rank=status.total_rank or sum(member.qrank for member in members),
        members=tuple(members),
        reason=sum_in_words(status),
        since_ms=since_ms,
        is_unanswered=status.is_unanswered,
    )


def state_of(
    state: str,
    since: float,
    status: ReplicaStatus,
    reasons: tuple[str, ...],
    held_up_by: str = "",
    stops_with: str = "",
    missing_in_barrier: Sequence[int] = (),
) -> ClusterState:
    """The node's state for operators.

    A blocking callback overrides any other state. `stops_with` says what a stopping node waits for.
    `missing_in_barrier` lists the nodes that a barrier waits for.
    """
    meets_with = named(missing_in_barrier)
    otherwise = meets_with and f"barrier() to be called at {meets_with}, as elsewhere"
    if status.is_unanswered and state in ("ready", "catching up"):
        state, otherwise = "without quorum", otherwise or "a quorum that answers"
    waits_for, cause = (
        held_up_by or stops_with or ("" if state in ("detached", "stopped") else text or otherwise)
        for text in (status.waiting_for, status.cause)
    )
    return ClusterState(
        state="held up" if held_up_by else state,
        since=since,
        waits_for=waits_for,
        reasons=reasons,
        cluster_id=status.cluster,
        incarnation=status.incarnation,
        phase=status.phase,
        role=status.role,
        term=status.term,
        leader=status.leader,
        last_index=status.last_index,
        commit=status.commit,
        applied=status.applied,
        change=_change_in_words(status),
        cause=cause,
    )


def _change_in_words(status: ReplicaStatus) -> str:
    if status.outgoing is None:
        return ""
    before, after = {m.node_id: m for m in status.outgoing}, {m.node_id: m for m in status.members}
    gone = [f"node {i} is taken off" for i in sorted(before.keys() - after.keys())]
    come = [f"node {i} joins with rank {after[i].rank}" for i in sorted(after.keys() - before.keys())]
    other = [
        f"node {i} gets rank {after[i].rank}, before {before[i].rank}"
        for i in sorted(before.keys() & after.keys())
        if before[i].rank != after[i].rank
    ]
    return "; ".join([*gone, *come, *other]) or "a node has another address"


def why_no_leader(status: ReplicaStatus, silences: Silences) -> str:
    """Describe the unreachable nodes if this node has no leader; otherwise return ""."""
    if status.leader is not None:
        return ""
    silent = ", ".join(f"node {i} for {s:.0f} s" for i, s in sorted(silences.items()))
    absent = {m.node_id for m in status.members} - status.present - status.unlinked
    away = named(absent)
    told_already = not status.has_quorum  # the sum names them
    parts = (silent and f"no answer from {silent}", "" if told_already else away and f"no connection with {away}")
    return "; ".join(filter(None, parts))


def sum_in_words(status: ReplicaStatus) -> str:
    """One sentence: the verdict, the sum, and what the node waits for."""
    if not status.members:
        return f"no quorum: this node is in no cluster yet; it waits for {status.waiting_for or 'attach()'}"
    if status.asks_application and status.phase not in IN_CLUSTER:
        sentence = "no quorum: this node is not in a running cluster"
    elif status.asks_application:
        sentence = (
            "quorum: quorumCallback says yes" if status.has_answering_quorum else "no quorum: quorumCallback says no"
        )
    else:
        verdict = "quorum" if status.has_answering_quorum else "no quorum"
        sentence = f"{verdict}: ranks present {status.present_rank} of {status.total_rank}, more than half is needed"
    if status.forgotten:
        sentence += f"; {status.forgotten}"
    lacks_only_ranks = status.phase in IN_CLUSTER and not status.has_quorum  # then the sum has said it all
    if status.waiting_for and not lacks_only_ranks:
        return f"{sentence}; this node waits for {status.waiting_for}"
    return sentence


def no_quorum_error(report: QuorumReport) -> NoQuorumError:
    """The error that says the sum and who is missing."""
    missing = ", ".join(f"node {member.node_id} (rank {member.qrank})" for member in report.missing)
    return NoQuorumError(report.reason, detail=f"missing: {missing}" if missing else None)


def divergence_error(status: ReplicaStatus) -> NoQuorumError | None:
    """The error of a node that has diverged, or None. Its class makes clients try another node."""
    found = status.divergence
    if found is None:
        return None
    return NoQuorumError(f"node {status.node_id} has diverged: {found.reason}", hint=found.remedy)


def read_transaction_id(text: str) -> Origin:
    """The proposal that a transaction id names.

    Raises:
        ClusterError: it is no such id.
    """
    try:
        node_id, incarnation, number = text.split("-")
        return Origin(int(node_id), int(incarnation, 16), int(number))
    except ValueError:
        raise ClusterError(f"{text!r} is not a valid transaction id", hint="It looks like 0-1f3a-17.") from None


def confined_error(node_id: int, what: str) -> ProgrammingError:
    """The error for something that only a trusted node can do."""
    return ProgrammingError(
        f"node {node_id} is a confined site, and cannot {what}",
        sqlstate=INSUFFICIENT_PRIVILEGE,
        hint="Run the statement on the hub.",
    )
