"""Lets the nodes of an application change their owners one at a time.

Web servers replace their workers without regard to each other, and each change of owner restarts a node. Two restarts
at once would cost a cluster of three its quorum. An owner therefore keeps serving until it has an advisory lock, and
until the other voters have a quorum without it. Its stop releases the lock, and the next owner in line then waits for
its return.
"""

from collections.abc import Callable
from contextlib import suppress
from time import monotonic, sleep
from typing import Final

from exdbsql.cluster.host.node import ClusterNode
from exdbsql.database.database import Database
from exdbsql.schema.errors import Error

HANDOVER_WAIT_S: Final = 20.0
"""The limit for an owner that leaves other processes behind. With the drain, it stays below gunicorn's timeout."""
LAST_WAIT_S: Final = 4.0
"""The limit for the last process. It covers another node's change of owner, and delays a stop of all nodes."""
_POLL_S: Final = 0.05
_TAKE: Final = "SELECT pg_catalog.pg_try_advisory_lock(1702388834, 1)"
"""The first key spells "exdb"."""


def await_turn(database: Database, has_links: Callable[[], bool]) -> None:
    """Return when this node can stop without ending the quorum, or when waiting cannot help."""
    assert database.replication is not None
    node, began, has_lock = database.replication.node, monotonic(), False
    with suppress(Error):
        session = database.open_session()  # It ends with the database.
        session.autocommit = True
        session.run(f"SET statement_timeout = {LAST_WAIT_S * 1000:.0f}")
        while monotonic() < began + (HANDOVER_WAIT_S if has_links() else LAST_WAIT_S) and _may_be_needed(node):
            has_lock = has_lock or session.execute(_TAKE).rows == [(True,)]
            if has_lock and _has_quorum_without(node):
                return
            sleep(_POLL_S)


def _may_be_needed(node: ClusterNode) -> bool:
    """Whether this is a voter in a quorum that could go on without it, if all others were there.

    A silent member may answer again, so its silence does not end the wait.
    """
    report = node.quorum_report()
    own_rank = sum(one.qrank for one in report.members if one.is_self)
    return node.can_commit() and (report.has_quorum or report.is_unanswered) and 0 < 2 * own_rank < report.total_rank


def _has_quorum_without(node: ClusterNode) -> bool:
    """Whether the others could commit alone. A silent member acknowledges nothing, so it does not count."""
    report, leaving = node.quorum_report(), {node.node_id, *node.draining_voters}
    staying = sum(one.qrank for one in report.members if one.counts and one.node_id not in leaving)
    return 2 * staying > report.total_rank
