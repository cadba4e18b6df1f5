"""Judges a cluster from one node: which members are in trouble, whether writes succeed, and what to do.

The status page, ``exdbsql status``, SHOW CLUSTER and the warnings all show the results of this module.

A node cannot tell a dead peer from a hung one or a broken network. Without a quorum, the remedy therefore begins with a
look at the other nodes. cluster/replica/advice.py decides when the evidence supports a forced recovery.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from exdbsql.cluster.core.health_states import DAMAGED, FULL, HEALTHY, SLOW, STALLED
from exdbsql.cluster.host.foreign_members import foreign_member_warning
from exdbsql.monitoring.status_types import ClusterStatus, MemberStatus, Verdict

ACCEPTED: Final = "accepted"
DELAYED: Final = "delayed"
REFUSED: Final = "refused"
LOCAL: Final = "local"

_EFFECTS: Final = {
    ACCEPTED: "The cluster has a quorum and accepts writes.",
    DELAYED: "Writes to replicated tables wait on this node, and may fail.",
    REFUSED: "This node refuses writes to replicated tables.",
    LOCAL: "Writes stay on this node, and are not replicated.",
}
_UNANSWERED: Final = (
    "No write to replicated tables can complete on this node now. One that waits may still commit, or fail."
)

_OFFLINE: Final = "offline"
_SILENT: Final = "not answering"
_HALF_CONNECTED: Final = "connected in one direction only"
_FOREIGN: Final = "in another cluster"
_EMPTY: Final = "without memory"
_UNREACHED: Final = (_OFFLINE, _SILENT, _HALF_CONNECTED)

_REMEDIES: Final = {
    _OFFLINE: "Start {nodes}, restart a process that hangs, or repair the network.",
    _SILENT: "Check the process and the network of {nodes}, and restart a process that hangs.",
    _HALF_CONNECTED: "Check the firewalls and the advertised addresses of this node and of {nodes}.",
    FULL: "Free disk space on {nodes}.",
    SLOW: "Check the disk of {nodes}.",
    STALLED: "Check the disk and the process of {nodes}, and restart a process that hangs.",
    DAMAGED: "Check the disk and the log of {nodes}.",
}
"""The other troubles pass by themselves, or have their remedy in a warning or in what the node waits for."""

_APART: Final = ("not listening", "held up", "stopping", "detached", "diverged", "stopped")
"""In these states, a node cannot judge the other members."""

_LAST_RESORT: Final = (
    "The other nodes may have a quorum without this one, so check their status. Force a recovery only if they are lost "
    "for good."
)


class Evidence(NamedTuple):
    """What a node knows.

    Attributes:
        state, waits_for: as in SHOW CLUSTER, but without `advice`. A draining node still commits, and is "ready".
        has_quorum, reason: whether the members that answer are a quorum, and the explanation.
        advice: the replica's remedy for the lack of a quorum, or "".
        has_available_quorum: whether the voters that save new entries now are a quorum.
        is_alone: the node is detached, and commits by itself.
        is_left_behind: the other nodes have continued without this one for several seconds.
        lacks_room: a quorum needs nodes whose disks are full.
        is_unanswered: only silent members are missing from the quorum. Writes wait until their connections close.
    """

    state: str
    waits_for: str
    members: Sequence[MemberStatus]
    has_quorum: bool
    reason: str
    advice: str
    has_available_quorum: bool
    is_alone: bool
    is_confined: bool
    is_left_behind: bool
    lacks_room: bool
    is_unanswered: bool = False


def trouble_of(member: MemberStatus) -> str:
    """The words that complete "the node is", or "" for a member that is well or that this node does not monitor."""
    if member.foreign_cluster_id:
        return _FOREIGN
    if member.state == "offline":
        return _HALF_CONNECTED if member.is_half_connected else _OFFLINE
    if member.state != "active":
        return ""
    if member.silent_s:
        return _SILENT
    if not member.counts:
        return _EMPTY
    return "" if member.health in (None, HEALTHY) else str(member.health)


def verdict_of(evidence: Evidence) -> Verdict:
    """Judge the evidence. A site or a learner that is away is named, but does not degrade the cluster."""
    troubled = [one for one in evidence.members if trouble_of(one)]
    relevant = [one for one in troubled if one.rank or trouble_of(one) not in _UNREACHED]
    writes = _writes(evidence)
    is_working, names_wait = writes == ACCEPTED, False
    causes = [f"{_nodes(ids).capitalize()} {'are' if ids[1:] else 'is'} {one}." for one, ids in _grouped(troubled)]
    remedies = [_REMEDIES[one].format(nodes=_nodes(ids)) for one, ids in _grouped(relevant) if one in _REMEDIES]
    if evidence.state == "without quorum":
        causes.insert(0, "It has no quorum.")
        is_voter = any(one.is_self and one.rank for one in evidence.members)
        if is_voter and any(trouble_of(one) in _UNREACHED for one in relevant):
            remedies.append(_LAST_RESORT)
    elif evidence.state != "ready":
        names_wait = bool(evidence.waits_for)
        causes = [f"It waits for {evidence.waits_for}." if names_wait else f"It is {evidence.state}."]
        if evidence.state in _APART:
            remedies = []
    elif not evidence.has_quorum:
        causes.insert(0, _sentence(evidence.reason))
    elif evidence.is_confined:
        causes, is_working = ["It is a confined site.", *causes], True
    if evidence.advice and evidence.state not in _APART:
        remedies = [_sentence(evidence.advice)]
    state = "unavailable" if not is_working else "degraded" if relevant else "healthy"
    effect = _UNANSWERED if writes == DELAYED and evidence.is_unanswered else _EFFECTS[writes]
    return Verdict(state, writes, effect, " ".join(causes), " ".join(remedies), names_wait)


def _writes(evidence: Evidence) -> str:
    own = next((one.health for one in evidence.members if one.is_self), None)
    if evidence.is_alone and evidence.state in ("detached", "diverged", "stopped"):
        return LOCAL
    if not (evidence.has_quorum or evidence.is_unanswered) or evidence.is_confined or evidence.state == "stopping":
        return REFUSED
    if evidence.lacks_room or own == FULL or (evidence.is_left_behind and own != HEALTHY):
        return REFUSED
    return ACCEPTED if evidence.state == "ready" and own != STALLED and evidence.has_available_quorum else DELAYED


def _sentence(clause: str) -> str:
    return f"{clause[0].upper()}{clause[1:]}."


def _grouped(members: Iterable[MemberStatus]) -> Iterable[tuple[str, list[int]]]:
    groups = defaultdict(list)
    for one in members:
        groups[trouble_of(one)].append(one.node_id)
    return groups.items()


def _nodes(ids: Sequence[int]) -> str:
    return f"nodes {', '.join(map(str, ids[:-1]))} and {ids[-1]}" if ids[1:] else f"node {ids[0]}"


def cluster_warnings(cluster: ClusterStatus) -> Iterator[str]:
    """The warnings about members that need a decision. A node without a quorum cannot tell which members are gone."""
    for one in cluster.members:
        if one.foreign_cluster_id and cluster.cluster_id:
            yield foreign_member_warning(one.node_id, one.address, one.foreign_cluster_id, cluster.cluster_id)
    for one in cluster.members:
        if cluster.quorum.has_quorum and one.rank and one.state != "active" and trouble_of(one) in (_OFFLINE, ""):
            yield (
                f"Voter {one.node_id} at {one.address or 'an unknown address'} is offline, and still raises the rank that "
                f"a quorum needs. If it will not return, run ALTER CLUSTER REMOVE NODE {one.node_id}."
            )
