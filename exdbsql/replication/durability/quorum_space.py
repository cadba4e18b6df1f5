"""Refuses a commit before it is proposed, if the nodes that must save it have no room."""

from exdbsql.cluster.core.health_states import FULL, STALLED
from exdbsql.cluster.replica.status import ReplicaStatus
from exdbsql.engine.disk.reserve import HINT
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DISK_FULL


def quorum_shortage(status: ReplicaStatus, is_nearly_full: bool) -> OperationalError | None:
    """Return the error for a write, if no majority exists without the full nodes.

    A node that `is_nearly_full` stops with the first full voter. Further commits would gain little, and would use up
    the reserve that this voter needs for a DROP.
    """
    health = status.health
    if FULL not in health.values():
        return None
    full = [one.node_id for one in status.members if one.rank and health.get(one.node_id) == FULL]
    with_room = sum(one.rank for one in status.members if health.get(one.node_id, STALLED) not in (FULL, STALLED))
    if not full or (2 * with_room > status.total_rank and not is_nearly_full):
        return None
    return OperationalError(
        "could not write to a quorum of nodes: No space left on device",
        sqlstate=DISK_FULL,
        detail=f"These nodes have a full disk: {', '.join(map(str, full))}.",
        hint=HINT,
    )
