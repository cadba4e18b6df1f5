"""Names the reason why a node is not ready. The reasons are fixed words, which clients may see without a login."""

from typing import Final

from exdbsql.monitoring.status_types import ClusterStatus

INITIALIZING: Final = "initializing"
STOPPING: Final = "stopping"
NOT_HOME: Final = "not the home"
MAX_LAG_S: Final = 10.0
"""The limit for a node that its leader does not monitor, such as a site."""

_BY_STATE: Final = {
    "not listening": "joining",
    "waiting": "joining",
    "recovering": "joining",
    "without quorum": "no quorum",
    "held up": "blocked",
}


def why_not_ready(cluster: ClusterStatus | None, *, is_closed: bool, has_disk_failure: bool, sickness: str = "") -> str:
    """The reason, or "" if the node has caught up and can write.

    `sickness` is the state of health of a node that clients should avoid.
    """
    if has_disk_failure:
        return "disk failure"
    if is_closed:
        return "stopped"
    if cluster is None:
        return sickness
    if cluster.state != "ready":
        return _BY_STATE.get(cluster.state, cluster.state)
    if not cluster.quorum.has_quorum:
        return "no quorum"
    if sickness:
        return sickness
    is_behind = any(member.is_self and (member.lag_s or 0) > MAX_LAG_S for member in cluster.members)
    return "catching up" if is_behind else ""
