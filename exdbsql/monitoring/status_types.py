"""The status of a database as plain data. `dataclasses.asdict` gives valid JSON. Times are seconds since the epoch."""

from dataclasses import field

from exdbsql.backup.information import ArchiveStatus, ScheduleStatus
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class MemberStatus:
    """A member as the reporting node sees it. Unknown values are None.

    Attributes:
        state: "active", "offline", "unlinked" or "unknown".
        counts: whether its rank counts towards the quorum now.
        silent_s: how long a connected member has not answered.
        applied: the last log position that it is known to have applied.
        lag_entries, lag_s: the number of committed entries after that position, and the age of the oldest.
        health: the state of an active member, such as "healthy" or "stalled".
        round_trip_s: the least time that an active member took to answer one of the last five pings.
        is_available: whether a quorum could rely on this voter now. It is None for rank 0.
        foreign_cluster_id: the other cluster whose data it holds.
        is_half_connected: an offline member is running, but one of the two nodes cannot dial the other.
    """

    node_id: int
    address: str
    rank: int
    state: str
    is_leader: bool
    is_self: bool
    counts: bool
    silent_s: float
    version: str | None
    applied: int | None
    lag_entries: int | None
    lag_s: float | None
    health: str | None = None
    round_trip_s: float | None = None
    is_available: bool | None = None
    foreign_cluster_id: str | None = None
    is_half_connected: bool = False


@lazy_dataclass(frozen=True)
class QuorumStatus:
    """The sums of the ranks. A silent member does not count.

    Attributes:
        tolerated_failures: how many more voters may fail, whichever they are. It is None under a `quorumCallback`.
    """

    has_quorum: bool
    present_rank: int
    needed_rank: int
    total_rank: int
    reason: str
    tolerated_failures: int | None = None


@lazy_dataclass(frozen=True)
class Verdict:
    """The health of the cluster, as far as the reporting node can tell. Effect, cause and remedy are sentences.

    Attributes:
        state: "healthy", "degraded" or "unavailable".
        writes: whether this node's writes to replicated tables are "accepted", "delayed", "refused" or "local".
        effect: the same for people.
        cause, remedy: what is wrong, and what to do. Each may be "".
        names_wait: the cause says what the node waits for.
    """

    state: str
    writes: str
    effect: str
    cause: str
    remedy: str
    names_wait: bool = False


@lazy_dataclass(frozen=True)
class ClusterStatus:
    """The cluster as the reporting node sees it. `state` and `waits_for` are those of SHOW CLUSTER."""

    cluster_id: str | None
    node_id: int
    state: str
    waits_for: str
    term: int
    leader: int | None
    commit: int
    applied: int
    feature_level: int
    quorum: QuorumStatus
    verdict: Verdict
    members: tuple[MemberStatus, ...]
    remote_commits: int
    remote_rollbacks: int
    bytes_sent: int
    bytes_received: int


@lazy_dataclass(frozen=True)
class TableStatus:
    """A table. The figures are None if the role lacks SELECT.

    Attributes:
        kind: "replicated", "distributed" or "local".
        memory_bytes: an estimate from a sample of rows.
        unshipped: the changed rows of a DISTRIBUTED table that each other member lacks, by node id.
        storage: "memory" or "disk", on this node.
        disk_bytes: an estimate for its rows and index entries, before compression.
        moved_rows: the progress of a move to the other place, or None.
        on_conflict: the conflict policy of a DISTRIBUTED table.
        resolved_conflicts: its rows that have lost a conflict in an exchange on this node.
        strict_conflicts, on_error, counters: the table parameters.
        quarantined: the changes that this node has set aside, by the id of their sender.
    """

    database: str
    schema: str
    name: str
    kind: str
    rows: int | None
    memory_bytes: int | None
    conflicts: int | None
    unshipped: dict[int, int]
    storage: str = "memory"
    disk_bytes: int | None = 0
    moved_rows: int | None = None
    on_conflict: str | None = None
    resolved_conflicts: int | None = None
    strict_conflicts: bool = False
    on_error: str = "abort"
    quarantined: dict[int, int] = field(default_factory=dict)
    counters: tuple[str, ...] = ()


@lazy_dataclass(frozen=True)
class DiskStatus:
    """The tables on disk.

    Attributes:
        file_bytes: the size of the table files, without those that only a checkpoint keeps.
        cache_bytes: the memory for caches and memtables.
        cache_hits, cache_misses: the rows that were read by key from the cache of decoded rows, and past it.
    """

    file_bytes: int
    cache_bytes: int
    cache_hits: int
    cache_misses: int


@lazy_dataclass(frozen=True)
class ConnectionStatus:
    """The node's sessions by state. `waiting` counts the active ones that wait for a lock."""

    total: int
    active: int
    waiting: int
    idle: int
    idle_in_transaction: int


@lazy_dataclass(frozen=True)
class Counters:
    """Totals of the node's sessions since the database was opened. They never decrease."""

    commits: int
    rollbacks: int
    conflicts: int
    deadlocks: int
    sessions: int
    slow_statements: int


@lazy_dataclass(frozen=True)
class SlowStatement:
    """A slow statement. `query` contains no passwords."""

    finished_at: float
    duration_ms: float
    pid: int
    user: str
    database: str
    query: str


@lazy_dataclass(frozen=True)
class ExchangeStatus:
    """The runs of one scheduled SCATTER, GATHER or EVICT with one other node, since this node started.

    Attributes:
        command: "scatter", "gather" or "evict". An eviction has the same status for each of its nodes.
        is_failing: whether the last run failed or skipped a table.
        last_error: only superusers see it, because it names tables and keys.
        conflicts: the failures that were caused by rows that both nodes had changed.
        rows: the inserts, updates and deletes that travelled, or the evicted rows.
    """

    schedule: str
    command: str
    node_id: int
    interval_s: float
    is_failing: bool = False
    last_success: float | None = None
    last_failure: float | None = None
    last_error: str | None = None
    successes: int = 0
    failures: int = 0
    conflicts: int = 0
    rows: int = 0


@lazy_dataclass(frozen=True)
class SiteStatus:
    """A site as a node of the hub sees it. A figure is None until the site has reported it to this node.

    Attributes:
        last_success: since then, each scheduled SCATTER and GATHER between the two nodes has succeeded.
        backlog: the site's own changes that this node lacked at the last report.
        error: those of the failing schedules. Only superusers see it.
        quarantined, quarantined_on_site: the site's changes that this node has set aside, and those that the site has.
        certificate_expires_at: the earliest end among the certificates of the site.
        schema_lag: the DDL statements that this node has applied and the site lacked at its last report.
    """

    node_id: int
    is_connected: bool
    is_confined: bool
    last_success: float | None
    backlog: int | None
    is_failing: bool
    error: str | None
    quarantined: int
    quarantined_on_site: int | None
    certificate_expires_at: float | None = None
    schema_lag: int | None = None


@lazy_dataclass(frozen=True)
class CertificateStatus:
    """A certificate that new connections depend on.

    Attributes:
        port: "cluster", or "sql", which includes HTTP.
        kind: "leaf", "intermediate" or "authority".
    """

    port: str
    kind: str
    subject: str
    expires_at: float


@lazy_dataclass(frozen=True)
class TaskStatus:
    """A background task that has failed. Only superusers see the error."""

    name: str
    failures: int
    last_failure: float
    last_error: str | None


@lazy_dataclass(frozen=True)
class SnapshotStatus:
    """An open snapshot.

    Attributes:
        pid: the session whose transaction has it. It is None for a cursor, a backup and other work of the node.
        age_s: the age of that transaction, if it is known.
    """

    pid: int | None = None
    age_s: float | None = None


@lazy_dataclass(frozen=True)
class HomeStatus:
    """The home of a database whose new tables are DISTRIBUTED by default.

    Attributes:
        node_id: None while the state is "pending".
        state: "open", "moving", "offline", "lost" if the node is no voter any more, or "pending".
    """

    database: str
    node_id: int | None
    state: str


@lazy_dataclass(frozen=True)
class Status:
    """The status of one node or standalone database.

    Attributes:
        role: "standalone", "detached" or the Raft role, such as "leader" or "follower".
        ready: whether it has caught up and can write.
        why_not_ready: the reason, such as "no quorum", or "".
        health: the node's state of health.
        backup: the scheduled backups, if configured. Only superusers see the file name and the error.
        archive: the archiving, if configured. Only superusers see the URL and the error.
        slow_statements: the most recent ones, newest first.
        exchanges: the scheduled exchanges.
        table_budget: the bytes beyond which tables move to disk, or None if the database is not durable.
        disk: None until something is on disk.
        discarded_files: the names of the scripts with discarded rows in `state_dir`.
        failed_tasks: the background tasks of the database and its process that have ever failed.
        oldest_snapshot: None if no snapshot keeps old rows.
        warnings: the problems with members, homes and certificates, each with its remedy.
    """

    database: str
    version: str
    taken_at: float
    started_at: float
    role: str
    ready: bool
    durable: bool
    memory_limit: int | None
    cluster: ClusterStatus | None
    tables: tuple[TableStatus, ...]
    connections: ConnectionStatus
    counters: Counters
    slow_statements: tuple[SlowStatement, ...]
    why_not_ready: str = ""
    backup: ScheduleStatus | None = None
    exchanges: tuple[ExchangeStatus, ...] = ()
    table_budget: int | None = None
    disk: DiskStatus | None = None
    discarded_files: tuple[str, ...] = ()
    failed_tasks: tuple[TaskStatus, ...] = ()
    health: str = "healthy"
    oldest_snapshot: SnapshotStatus | None = None
    sites: tuple[SiteStatus, ...] = ()
    archive: ArchiveStatus | None = None
    certificates: tuple[CertificateStatus, ...] = ()
    warnings: tuple[str, ...] = ()
    homes: tuple[HomeStatus, ...] = ()
