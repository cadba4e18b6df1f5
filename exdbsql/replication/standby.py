"""Decides whether a node presents itself as a standby, which PostgreSQL's clients skip when they look for a primary.

The answer only informs clients. It forbids nothing, so LOCAL and DISTRIBUTED tables stay writable (R9).
"""

from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import ClusterError


def is_standby(replication: Replication) -> bool:
    """Whether the node cannot commit to its cluster. A short election does not count, because commits wait for it."""
    if replication.is_detached or not replication.has_synchronised:
        return True
    try:
        replication.node.require_quorum()
    except ClusterError:
        return True
    return bool(replication.node.reads.is_cut_off)  # silent members still count towards the quorum
