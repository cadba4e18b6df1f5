"""ALTER CLUSTER: cluster operations as SQL statements, available to superusers.

::

    ALTER CLUSTER DETACH                          leave the cluster and allow local writes
    ALTER CLUSTER ATTACH                          rejoin; fails if local changes would be lost
    ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES    save local changes to a file on the node, then rejoin
    ALTER CLUSTER JOIN 'id' [DISCARD ...]         move to the cluster that a restore or forced recovery has started
    ALTER CLUSTER STOP                            stop the cluster together with all active nodes
    ALTER CLUSTER REMOVE NODE 2                   remove a permanently unavailable member
    ALTER CLUSTER ADMIT SITE 3 AS role ...        confine a site: [KEY '...'] [LOGINS (role, ...)] [RELAY]
    ALTER CLUSTER NODE 2 RANK 0                   change a member's rank
    ALTER CLUSTER TRANSFER LEADERSHIP TO NODE 2   make a voter the leader now
    ALTER CLUSTER PREFER LEADER {2, 0 | NONE}     store the nodes that should lead, the best first
    ALTER CLUSTER MOVE HOME OF app TO NODE 2      make a voter serve a database; FORCE goes on without a lost one
    ALTER CLUSTER UPGRADE [SKIP ABSENT SITES] [WITHHOLD TABLES]
                                                  activate this version's feature level, which is permanent
    ALTER CLUSTER FORCE RECOVERY                  continue from this node's data after losing the others
"""

from exdbsql.commands.cluster_calls import ClusterSession
from exdbsql.commands.syntax.cluster_syntax import AlterCluster


def alter_cluster(session: ClusterSession, statement: AlterCluster) -> None:
    """Execute ALTER CLUSTER, and report through notices.

    Raises:
        Error: the cluster's; see :class:`~exdbsql.dbapi.connection.Connection`.
    """
    calls = session.cluster.for_statement()
    match statement.action:
        case "DETACH":
            calls.detach()
        case "ATTACH":
            for name in calls.attach(None, "discard" if statement.discard else "error"):
                session.notice(f"NOTICE: discarded local changes were saved in {name}")
        case "JOIN":
            for name in calls.join(statement.cluster_id, discard=statement.discard):
                session.notice(f"NOTICE: this node's former replicated rows were saved in {name}")
        case "STOP":
            calls.stop()
        case "UPGRADE":
            for warning in calls.upgrade(
                skips_absent_sites=statement.skips_absent_sites, withholds_tables=statement.withholds_tables
            ):
                session.notice(f"WARNING: {warning}")
        case "REMOVE NODE":
            calls.remove_node(statement.node)
        case "ADMIT SITE":
            assert statement.admission is not None
            calls.admit_site(statement.admission)
        case "NODE RANK":
            calls.set_rank(statement.node, statement.rank)
        case "TRANSFER LEADERSHIP":
            calls.transfer_leadership(statement.node)
        case "PREFER LEADER":
            calls.prefer_leaders(statement.nodes)
        case "MOVE HOME":
            for warning in calls.move_home(statement.database, statement.node, force=statement.force):
                session.notice(f"WARNING: {warning}")
        case _:
            session.notice(f"WARNING: {calls.force_recovery()}")
