"""Validates an operator's request to remove a member, change its rank or make it the leader. Runs in the listener thread.

A joint membership change (R7, cluster/core/membership.py) waits if it lacks a quorum. This module instead rejects a
change that cannot complete now, with an error that gives the cause and the remedy.
"""

from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.health_states import HEALTHY
from exdbsql.cluster.core.phases import NORMAL
from exdbsql.cluster.parameters import MAX_RANK
from exdbsql.cluster.replica.replica import Replica
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError, InvalidParameterError, NoQuorumError


def remove(replica: Replica, node_id: int) -> None:
    """Propose to take a member off.

    Raises:
        ClusterError: no such member (42704); this node itself, or one that is connected (55000); nobody of rank would
            be left.
        NoQuorumError: there is no quorum to decide it.
    """
    member = _member(replica, node_id)
    if node_id == replica.core.id:
        raise ClusterError(f"node {node_id} is this node", hint="ALTER CLUSTER DETACH takes it out of the cluster.")
    _refuse_unlinked(replica, node_id)
    if node_id in replica.core.present:
        raise ClusterError(
            f"node {node_id} at {member.addr} is connected",
            hint=f"Run ALTER CLUSTER DETACH at node {node_id}, or stop its process first.",
        )
    _refuse_unbearable(replica, tuple(m for m in replica.core.configuration.members if m is not member))
    replica.remove_member(node_id)


def change_rank(replica: Replica, node_id: int, rank: int) -> None:
    """Propose another rank for a member. Nothing happens where it has that rank.

    Raises:
        InvalidParameterError: the rank is out of range.
        ClusterError: no such member (42704); with the new rank the nodes that are there would be no quorum (55000).
        NoQuorumError: there is no quorum to decide it.
    """
    member = _member(replica, node_id)
    if not 0 <= rank <= MAX_RANK:
        raise InvalidParameterError(f"rank: {rank} is out of range", hint=f"A rank is from 0 to {MAX_RANK}.")
    if rank == member.rank:
        replica.withdraw_change(node_id)  # somebody may have wished for another one, which waits
        return
    _refuse_unlinked(replica, node_id)
    if rank and node_id in replica.core.sites.confined:
        raise ClusterError(f"node {node_id} is a confined site, so it cannot vote")
    if node_id in replica.core.sites.ids:
        raise ClusterError(f"node {node_id} is hub_only, so it cannot vote", hint="Restart it without hub_only first.")
    changed = member._replace(rank=rank)
    _refuse_unbearable(replica, tuple(changed if m is member else m for m in replica.core.configuration.members))
    replica.change_member(changed)


def check_may_lead(replica: Replica, node_id: int, *, at_once: bool) -> None:
    """Raise an error unless a node is a voter and, with `at_once`, is connected and healthy.

    Raises:
        ClusterError: no such member (42704); it cannot lead (55000).
        NoQuorumError: there is no quorum or no leader.
    """
    core, member = replica.core, _member(replica, node_id, "a change of the leader")
    if node_id in core.sites.ids | core.sites.confined or (node_id == core.id and replica.config.hub_only):
        raise ClusterError(f"node {node_id} cannot lead: it is a site")
    if not member.rank:
        hint = f"ALTER CLUSTER NODE {node_id} RANK 1 makes it a voter."
        raise ClusterError(f"node {node_id} cannot lead: its rank is 0", hint=hint)
    if at_once and node_id != core.id and node_id not in core.present:
        raise ClusterError(f"node {node_id} cannot lead: it is offline, or this node cannot reach it", retryable=True)
    if at_once and (state := core.health.state_of(node_id)) != HEALTHY:
        raise ClusterError(f"node {node_id} cannot lead: it is {state}", retryable=True)


def give_up(replica: Replica, node_id: int, waited_s: float) -> ClusterError:
    """Withdraw an undecided change of a member, and return the error that reports it."""
    replica.withdraw_change(node_id)
    if replica.core.is_changing:  # perhaps for others
        message = (
            f"a membership change is in progress, and the change of node {node_id} was not decided within "
            f"{waited_s:g} s"
        )
        return ClusterError(message, hint="SHOW CLUSTER reports its progress.", retryable=True)
    return ClusterError(
        f"node {node_id} could not be changed within {waited_s:g} s, and the change was withdrawn",
        hint="The responding nodes must also be a quorum of the new member list. SHOW NODES lists unresponsive nodes.",
        retryable=True,
    )


def is_off(replica: Replica, node_id: int) -> bool:
    """Whether the list without this node is in force, and decided."""
    return node_id not in replica.core.configuration.ids() and not replica.core.is_changing


def has_rank(replica: Replica, node_id: int, rank: int) -> bool:
    """Whether the list with this rank is in force, and decided."""
    member = replica.core.configuration.member(node_id)
    return member is not None and member.rank == rank and not replica.core.is_changing


def _member(replica: Replica, node_id: int, what: str = "a membership change") -> Member:
    core = replica.core
    if core.phase != NORMAL or core.leader is None or not replica.has_quorum():
        waits_for = replica.status().waiting_for or "a leader"
        raise NoQuorumError(f"{what} requires a quorum; this node waits for {waits_for}")
    member = next((m for m in core.configuration.members if m.node_id == node_id), None)
    if member is None:
        members = ", ".join(str(m.node_id) for m in core.configuration.members)
        raise ClusterError(
            f"node {node_id} is not a member", hint=f"The members are {members}.", sqlstate=sqlstate.UNDEFINED_OBJECT
        )
    return member


def _refuse_unlinked(replica: Replica, node_id: int) -> None:
    if node_id in replica.core.sites.unlinked():
        raise ClusterError(f"this node is hub_only and cannot see node {node_id}", hint="Run the statement on a voter.")


def _refuse_unbearable(replica: Replica, members: tuple[Member, ...]) -> None:
    """The nodes that are there must be a quorum of the new list too: else nobody could write, or change it back."""
    core = replica.core
    there = {core.id, *core.present}
    if core.rule.is_quorum(Configuration(0, members), there):
        return
    present, total = sum(m.rank for m in members if m.node_id in there), sum(m.rank for m in members)
    raise ClusterError(
        "this would leave no quorum",
        detail=f"The ranks present would be {present} of {total}; more than half is needed.",
        hint="Start the nodes that are down, or change their ranks first.",
    )
