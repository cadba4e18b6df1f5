"""The rows of the statistics views about the node and its replication, by column name.

The LSNs are those of the change stream (:mod:`exdbsql.engine.history.weights`).
"""

from datetime import timedelta
from ipaddress import ip_address

from exdbsql.engine.history.weights import LSN_SHIFT
from exdbsql.monitoring.cluster_status import cluster_status
from exdbsql.monitoring.status_types import ClusterStatus
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.session.session import Session, SessionRegistry
from exdbsql.session.system.statistics_views import Rows


class NodeViews:
    """The figures of one node. Like ``exdb_status()``, they need no privilege."""

    def __init__(self, session: Session, database: SessionRegistry) -> None:
        self._session, self._database = session, database

    def _cluster(self) -> ClusterStatus | None:
        replication = self._database.replication
        return None if replication is None else cluster_status(replication)

    def _standby(self) -> ClusterStatus | None:
        return self._cluster() if self._session.settings.is_standby() else None

    def _lsn_at(self, index: int) -> str:
        return _lsn(self._database.engine.history.log_weights.position(index))

    def identity(self) -> Rows:
        """``pg_control_system``. The system identifier is the ID of the cluster."""
        digits = cluster.cluster_id if (cluster := self._cluster()) else None
        yield {"system_identifier": digits and int.from_bytes(bytes.fromhex(digits), signed=True)}

    def committed_position(self) -> str:
        """``pg_current_wal_lsn``, as a new replication slot of the session would count it."""
        engine = self._database.engine
        if (cluster := self._cluster()) and self._session.settings.get("replication_slot_scope") == "cluster":
            return self._lsn_at(max(cluster.commit, engine.applied_position))  # The status may be older.
        return _lsn(
            engine.history.place.stream_position(of_node=True) + (0 if engine.history.is_recording else engine.head[0])
        )

    def received_position(self) -> str | None:
        """``pg_last_wal_receive_lsn``. It is NULL unless ``pg_is_in_recovery()``."""
        return self._lsn_at(cluster.commit) if (cluster := self._standby()) else None

    def replayed_position(self) -> str | None:
        """``pg_last_wal_replay_lsn``. It is NULL unless ``pg_is_in_recovery()``."""
        return self._lsn_at(cluster.applied) if (cluster := self._standby()) else None

    def pause_state(self) -> str:
        """``pg_get_wal_replay_pause_state``. Nothing can pause a node."""
        if self._standby() is None:
            raise OperationalError("recovery is not in progress", sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE)
        return "not paused"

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
                    "replay_lsn": None if one.applied is None else self._lsn_at(one.applied),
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
                position = {"received_tli": cluster.term, "latest_end_lsn": self._lsn_at(cluster.commit)}
                yield {"status": "streaming", "sender_host": host, "sender_port": port, **position}


def _lsn(position: int) -> str:
    return "{:X}/{:X}".format(*divmod(position << LSN_SHIFT, 2**32))


def _host_and_port(address: str) -> tuple[str, int | None]:
    host, _, port = address.rpartition(":")
    return (host.strip("[]").partition("%")[0], int(port)) if host and port.isdecimal() else (address, None)


def _is_ip_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
