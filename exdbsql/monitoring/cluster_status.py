"""Collects one node's view of its cluster: the members, the quorum and the verdict. It never waits for the network."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.health_states import FULL, HEALTHY, SLOW
from exdbsql.cluster.core.phases import NORMAL
from exdbsql.monitoring.status_types import ClusterStatus, MemberStatus, QuorumStatus
from exdbsql.monitoring.verdict import Evidence, verdict_of

if TYPE_CHECKING:
    from exdbsql.cluster.host.node import ClusterNode
    from exdbsql.cluster.replica.status import ReplicaStatus
    from exdbsql.replication.replicator import Replication

_SAVING: Final = (HEALTHY, FULL, SLOW)
"""The states of health in which a voter saves and acknowledges new entries. A recovering node is catching up."""


def cluster_status(replication: Replication) -> ClusterStatus:
    """The cluster as a node sees it."""
    node: ClusterNode = replication.node
    report, state, info = node.quorum_report(), node.cluster_state(), node.info()
    status, foreign = node.status(), node.member_progress.foreign.clusters
    health = {**status.health, node.node_id: node.health()}
    available = available_nodes(status, health)
    round_trips_s = {node.node_id: 0.0} | {one: round(ms / 1000, 6) for one, ms in node.round_trips.measured_ms.items()}
    members = tuple(
        MemberStatus(
            *(one.node_id, one.addr, one.qrank, one.state, one.is_leader, one.is_self, one.counts, one.silent_s),
            *node.progress_of(one.node_id),
            health.get(one.node_id) if one.state == "active" else None,
            round_trips_s.get(one.node_id) if one.state == "active" and not one.silent_s else None,
            one.state == "active" and one.node_id in available if one.qrank else None,
            f"{foreign[one.node_id]:016x}" if one.node_id in foreign else None,
            one.node_id in status.contact.half_connected,
        )
        for one in report.members
    )
    margin = spare_voters(status, available)
    # A quorum that needs a full voter refuses writes.
    tolerated = spare_voters(status, {node_id for node_id in available if health[node_id] != FULL})
    evidence = Evidence(
        state="ready" if state.state == "stopping" and node.is_draining else state.state,
        waits_for=state.cause,
        members=members,
        has_quorum=report.has_quorum,
        reason=report.reason,
        advice=status.advice,
        has_available_quorum=margin is None or margin >= 0,
        is_alone=replication.is_detached,
        is_confined=replication.confined,
        is_left_behind=node.is_left_behind,
        lacks_room=replication.room_shortage() is not None,
        is_unanswered=report.is_unanswered,
    )
    return ClusterStatus(
        cluster_id=f"{state.cluster_id:016x}" if state.cluster_id else None,
        node_id=info.node_id,
        state=state.state,
        waits_for=state.waits_for,
        term=state.term,
        leader=state.leader,
        commit=state.commit,
        applied=state.applied,
        feature_level=node.feature_level,
        quorum=QuorumStatus(
            *(report.has_quorum, report.present_rank, report.total_rank // 2 + 1, report.total_rank, report.reason),
            tolerated and max(tolerated, 0) if report.has_quorum else 0,
        ),
        verdict=verdict_of(evidence),
        members=members,
        remote_commits=info.rtrans_commit,
        remote_rollbacks=info.rtrans_rback,
        bytes_sent=info.bytes_sent,
        bytes_received=info.bytes_recv,
    )


def available_nodes(status: ReplicaStatus, health: Mapping[int, str]) -> set[int]:
    """The nodes on which a quorum could rely now. `health` has the states of the connected ones."""
    saving = {node_id for node_id, state in health.items() if state in _SAVING}
    available = saving - status.without_memory - status.contact.silent
    return available if status.phase == NORMAL else available - {status.node_id}


def spare_voters(status: ReplicaStatus, available: Collection[int]) -> int | None:
    """The number of available voters that may fail, whichever they are, or -1 if they are no quorum.

    It is None under a `quorumCallback`. During a change of members, both lists must keep their quorum (R7).
    """
    if status.asks_application:
        return None
    return min(_spare(members, available) for members in (status.members, status.outgoing or status.members))


def _spare(members: Iterable[Member], available: Collection[int]) -> int:
    """In the worst case, the highest ranks fail first."""
    ranks = {member.node_id: member.rank for member in members if member.rank}
    present = sorted((rank for node_id, rank in ranks.items() if node_id in available), reverse=True)
    spare = sum(present) - (sum(ranks.values()) // 2 + 1)
    return sum(lost <= spare for lost in accumulate(present, initial=0)) - 1
