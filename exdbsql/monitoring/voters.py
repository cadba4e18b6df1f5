"""Counts how many more voters may fail before the cluster loses its quorum."""

from collections.abc import Collection, Iterable, Mapping
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.health_states import FULL, HEALTHY, SLOW
from exdbsql.cluster.core.phases import NORMAL

if TYPE_CHECKING:  # An embedded database without a cluster must not load consensus.
    from exdbsql.cluster.replica.status import ReplicaStatus

_SAVING: Final = (HEALTHY, FULL, SLOW)
"""The states of health in which a voter saves and acknowledges new entries. A recovering node is catching up."""


def available_nodes(status: "ReplicaStatus", health: Mapping[int, str]) -> set[int]:
    """The nodes on which a quorum could rely now. `health` has the states of the connected ones."""
    available = {node_id for node_id, state in health.items() if state in _SAVING} - status.without_memory
    return available if status.phase == NORMAL else available - {status.node_id}


def tolerated_failures(status: "ReplicaStatus", available: Collection[int], *, has_quorum: bool) -> int | None:
    """The number of available voters that may fail, whichever they are. It is None under a `quorumCallback`.

    During a change of members, both lists must keep their quorum (R7).
    """
    if not has_quorum:
        return 0
    if status.asks_application:
        return None
    return min(_tolerated(members, available) for members in (status.members, status.outgoing or status.members))


def _tolerated(members: Iterable[Member], available: Collection[int]) -> int:
    """In the worst case, the highest ranks fail first."""
    ranks = {member.node_id: member.rank for member in members if member.rank}
    present = sorted((rank for node_id, rank in ranks.items() if node_id in available), reverse=True)
    spare = sum(present) - (sum(ranks.values()) // 2 + 1)
    return sum(lost <= spare for lost in accumulate(present))
