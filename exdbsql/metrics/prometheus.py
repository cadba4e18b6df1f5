"""Converts a status to Prometheus metrics. Unknown and hidden values have no sample."""

from collections.abc import Iterable
from functools import partial
from typing import Final

from prometheus_client import PROCESS_COLLECTOR, CollectorRegistry, Metric, generate_latest
from prometheus_client.core import HistogramMetricFamily
from prometheus_client.registry import Collector

from exdbsql.backup.information import ArchiveStatus, ScheduleStatus
from exdbsql.cluster.core.health_states import HEALTHY, STATES
from exdbsql.monitoring.statements import BOUNDS_S, Histogram
from exdbsql.monitoring.status_types import ClusterStatus, ExchangeStatus, MemberStatus, SiteStatus, Status, TableStatus

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


def exposition(status: Status, durations: Histogram | None = None) -> bytes:
    """The body of ``/metrics``. It does not use the default registry, which belongs to the application."""
    registry = CollectorRegistry()
    registry.register(_StatusCollector(status, durations))
    registry.register(PROCESS_COLLECTOR)
    return generate_latest(registry)


class _StatusCollector(Collector):
    def __init__(self, status: Status, durations: Histogram | None) -> None:
        self._families: dict[str, Metric] = {}
        self._node(status)
        self._sessions(status)
        if durations is not None:
            self._durations(durations)
        if status.cluster is not None:
            self._cluster(status.cluster)
            self._add("discarded_files", len(status.discarded_files), "Files with discarded rows in state_dir.")
        if status.backup is not None:
            self._backup(status.backup)
        if status.archive is not None:
            self._archive(status.archive)
        for exchange in status.exchanges:
            self._exchange(exchange)
        for site in status.sites:
            self._site(site)
        for one in status.certificates:
            labels = {"port": one.port, "kind": one.kind, "subject": one.subject}
            self._add("certificate_expiry_timestamp_seconds", one.expires_at, "Unix time of its end.", **labels)
        for task in status.failed_tasks:
            self._add("task_failures_total", task.failures, "Failures of a background task.", task=task.name)
        for table in status.tables:
            self._table(table)

    def collect(self) -> Iterable[Metric]:
        return self._families.values()

    def _add(self, name: str, value: float | None, description: str, /, **labels: str) -> None:
        """Add a sample. A name that ends in ``_total`` is a counter, and any other is a gauge."""
        if value is None:
            return
        name = f"exdbsql_{name}"
        if name not in self._families:
            kind = "counter" if name.endswith("_total") else "gauge"
            self._families[name] = Metric(name.removesuffix("_total"), description, kind)
        # A name may contain lone surrogates, which UTF-8 cannot encode.
        labels = {key: text.encode(errors="backslashreplace").decode() for key, text in labels.items()}
        self._families[name].add_sample(name, labels, value)

    def _node(self, status: Status) -> None:
        add = self._add
        add("info", 1, "The database name and the version.", database=status.database, version=status.version)
        add("ready", status.ready, "Whether the node has caught up and can write.")
        for state in STATES:
            add("health", status.health == state, "Whether the node is in this state of health.", state=state)
        add("start_time_seconds", status.started_at, "When the database was opened, as Unix time.")
        add("memory_limit_bytes", status.memory_limit, "The memory limit for rows.")
        add("table_budget_bytes", status.table_budget, "The memory beyond which tables move to disk.")
        age_s = status.oldest_snapshot.age_s if status.oldest_snapshot else 0
        add("oldest_snapshot_seconds", age_s, "The age of the transaction with the oldest snapshot.")
        if (disk := status.disk) is not None:
            add("disk_file_bytes", disk.file_bytes, "The size of the table files.")
            add("disk_cache_bytes", disk.cache_bytes, "The memory for caches and memtables of tables on disk.")
            add("disk_cache_hits_total", disk.cache_hits, "Rows of tables on disk that the row cache supplied.")
            add("disk_cache_misses_total", disk.cache_misses, "Rows of tables on disk that the row cache lacked.")

    def _sessions(self, status: Status) -> None:
        add, counters, connections = self._add, status.counters, status.connections
        add("commits_total", counters.commits, "Transactions that this node's sessions committed.")
        add("rollbacks_total", counters.rollbacks, "Transactions that this node's sessions rolled back.")
        add("conflicts_total", counters.conflicts, "Conflicts that this node's sessions lost.")
        add("deadlocks_total", counters.deadlocks, "Deadlocks that this node's sessions lost.")
        add("sessions_total", counters.sessions, "Sessions opened.")
        add("slow_statements_total", counters.slow_statements, "Slow statements.")
        for state, count in (
            ("active", connections.active - connections.waiting),
            ("waiting", connections.waiting),
            ("idle", connections.idle),
            ("idle_in_transaction", connections.idle_in_transaction),
        ):
            add("connections", count, "Open sessions by state.", state=state)

    def _durations(self, durations: Histogram) -> None:
        name, description = "exdbsql_statement_duration_seconds", "The durations of this node's statements and commits."
        buckets = list(zip((*map(str, BOUNDS_S), "+Inf"), durations.published_counts(), strict=True))
        self._families[name] = HistogramMetricFamily(name, description, buckets, durations.sum_s)

    def _cluster(self, cluster: ClusterStatus) -> None:
        add, quorum = self._add, cluster.quorum
        add("is_leader", cluster.leader == cluster.node_id, "Whether this node is the leader.")
        add("has_leader", cluster.leader is not None, "Whether this node knows a leader.")
        add("has_quorum", quorum.has_quorum, "Whether this node is part of a quorum.")
        add("quorum_present_rank", quorum.present_rank, "The sum of the ranks that count towards the quorum.")
        add("quorum_needed_rank", quorum.needed_rank, "The smallest sum of ranks that is a quorum.")
        add("quorum_configured_rank", quorum.total_rank, "The sum of the ranks of all members.")
        add("quorum_tolerated_failures", quorum.tolerated_failures, "How many more voters may fail.")
        add("raft_term", cluster.term, "The election term.")
        add("raft_commit_index", cluster.commit, "The last committed log position.")
        add("raft_applied_index", cluster.applied, "The last applied log position.")
        add("remote_commits_total", cluster.remote_commits, "Transactions of other nodes that committed.")
        add("remote_rollbacks_total", cluster.remote_rollbacks, "Transactions of other nodes that were rejected.")
        add("cluster_sent_bytes_total", cluster.bytes_sent, "Bytes sent to other nodes.")
        add("cluster_received_bytes_total", cluster.bytes_received, "Bytes received from other nodes.")
        for member in cluster.members:
            self._member(member, cluster.cluster_id or "")

    def _member(self, member: MemberStatus, cluster_id: str) -> None:
        add = partial(self._add, member=str(member.node_id))
        add("member_info", 1, "A member's address and version.", address=member.address, version=member.version or "")
        if member.state != "unlinked":
            add("member_up", member.state == "active", "Whether the member is active.")
        if member.health is not None:
            add("member_healthy", member.health == HEALTHY, "Whether the active member is healthy.")
        add("voter_available", member.is_available, "Whether a quorum can rely on the voter.", address=member.address)
        if member.foreign_cluster_id:
            labels = {
                "address": member.address,
                "cluster_id": cluster_id,
                "member_cluster_id": member.foreign_cluster_id,
            }
            add("member_in_another_cluster", 1, "A member that holds the data of another cluster.", **labels)
        add("member_rank", member.rank, "The member's voting weight.")
        add("member_lag_entries", member.lag_entries, "Committed log entries that the member has not applied.")
        add("member_lag_seconds", member.lag_s, "The age of the oldest entry that the member has not applied.")
        add("member_round_trip_seconds", member.round_trip_s, "The network round trip to the member.")

    def _backup(self, backup: ScheduleStatus) -> None:
        add = self._add
        add("backup_successes_total", backup.successes, "Scheduled backups that succeeded.")
        add("backup_failures_total", backup.failures, "Scheduled backups that failed.")
        add("backup_last_success_timestamp_seconds", backup.last_success or 0, "Unix time of the last backup, or 0.")
        add("backup_last_failure_timestamp_seconds", backup.last_failure or 0, "Unix time of the last failure, or 0.")

    def _archive(self, archive: ArchiveStatus) -> None:
        add = self._add
        add("archive_lag_seconds", archive.lag_s, "Time since the archive had all commits of the node.")
        add("archive_gaps_total", archive.gaps, "Gaps in the node's archived commits.")
        add("archive_failures_total", archive.failures, "Failed attempts to archive.")
        add("archive_last_backup_timestamp_seconds", archive.last_backup or 0, "Unix time of the last backup, or 0.")

    def _exchange(self, one: ExchangeStatus) -> None:
        add = partial(self._add, schedule=one.schedule, command=one.command, member=str(one.node_id))
        add("exchange_failing", one.is_failing, "Whether the last scheduled exchange failed.")
        add("exchange_successes_total", one.successes, "Scheduled exchanges that succeeded.")
        add("exchange_failures_total", one.failures, "Scheduled exchanges that failed.")
        add("exchange_conflicts_total", one.conflicts, "Scheduled exchanges that failed on conflicting rows.")
        add("exchange_rows_total", one.rows, "Rows that scheduled exchanges transferred or evicted.")
        add("exchange_last_success_timestamp_seconds", one.last_success or 0, "Unix time of the last success, or 0.")
        add("exchange_last_failure_timestamp_seconds", one.last_failure or 0, "Unix time of the last failure, or 0.")

    def _site(self, site: SiteStatus) -> None:
        add = partial(self._add, member=str(site.node_id))
        add("site_last_success_timestamp_seconds", site.last_success or 0, "Unix time of the last success, or 0.")
        add("site_backlog_rows", site.backlog, "The site's changes that this node lacks.")
        add("site_schema_lag_statements", site.schema_lag, "The DDL statements that the site lacks.")
        add("site_certificate_expiry_timestamp_seconds", site.certificate_expires_at, "Unix time of the earliest end.")
        add("site_failing", site.is_failing, "Whether a schedule between the site and this node fails.")
        for place, rows in (("hub", site.quarantined), ("site", site.quarantined_on_site)):
            add("site_quarantined_rows", rows, "Changes from or to the site that are set aside.", place=place)

    def _table(self, table: TableStatus) -> None:
        add = partial(self._add, database=table.database, schema=table.schema, table=table.name, kind=table.kind)
        add("table_rows", table.rows, "The table's rows on this node.")
        add("table_memory_bytes", table.memory_bytes, "The estimated memory of the table and its indexes.")
        if table.rows is not None:
            add("table_on_disk", table.storage == "disk", "Whether this node keeps the table on disk.")
        add("table_disk_bytes", table.disk_bytes, "The estimated size of the table on disk, before compression.")
        add("table_conflicts_total", table.conflicts, "Conflicts on the table that this node's sessions lost.")
        add("table_resolved_conflicts_total", table.resolved_conflicts, "Rows that lost a conflict in an exchange.")
        for member, rows in table.unshipped.items():
            add("table_unshipped_rows", rows, "Changed DISTRIBUTED rows that the member lacks.", member=str(member))
        for member, rows in table.quarantined.items():
            add(
                "table_quarantined_rows", rows, "The member's changes that this node has set aside.", member=str(member)
            )
