"""The rows of the statistics views about the node and its replication, by column name.

A log position is the index of an entry in the cluster's log, and not a number of bytes.
"""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from exdbsql.monitoring.status import cluster_status
from exdbsql.monitoring.status_types import ClusterStatus
from exdbsql.session.session import SessionRegistry
from exdbsql.session.system.statistics_views import Rows


class NodeViews:
    """The figures of one node. Like ``exdb_status()``, they need no privilege."""

    def __init__(self, database: SessionRegistry) -> None:
        self._database = database

    def _cluster(self) -> ClusterStatus | None:
        replication = self._database.replication
        return None if replication is None else cluster_status(replication.node)

    def unmeasured(self) -> Rows:
        """The single row of a view whose counters are all NULL."""
        yield {"stats_reset": datetime.fromtimestamp(self._database.statistics.started_at, UTC)}

    def archiver(self) -> Rows:
        """``pg_stat_archiver``. No log file is ever archived."""
        return (one | {"archived_count": 0, "failed_count": 0} for one in self.unmeasured())

    def followers(self) -> Rows:
        """``pg_stat_replication``: on the leader, the other connected members."""
        cluster = self._cluster()
        for one in cluster.members if cluster is not None and cluster.leader == cluster.node_id else ():
            if one.state == "active" and not one.is_self:
                host, port = _host_and_port(one.address)
                yield {
                    "application_name": f"node {one.node_id}",
                    "client_addr" if _is_ip_address(host) else "client_hostname": host,
                    "client_port": port,
                    "state": "streaming",
                    "replay_lsn": None if one.applied is None else _lsn(one.applied),
                    "replay_lag": None if one.lag_s is None else timedelta(seconds=one.lag_s),
                    "sync_priority": one.rank,
                    "sync_state": "quorum" if one.rank else "async",
                }

    def leader(self) -> Rows:
        """``pg_stat_wal_receiver``: on a follower, its leader."""
        if (cluster := self._cluster()) is None:
            return
        for one in cluster.members:
            if one.is_leader and one.state == "active" and not one.is_self:
                host, port = _host_and_port(one.address)
                position = {"received_tli": cluster.term, "latest_end_lsn": _lsn(cluster.commit)}
                yield {"status": "streaming", "sender_host": host, "sender_port": port, **position}


def _lsn(index: int) -> str:
    return "{:X}/{:X}".format(*divmod(index, 2**32))


def _host_and_port(address: str) -> tuple[str, int | None]:
    host, _, port = address.rpartition(":")
    return (host.strip("[]").partition("%")[0], int(port)) if host and port.isdecimal() else (address, None)


def _is_ip_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
