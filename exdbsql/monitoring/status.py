"""Collects the status of a database. Any thread may do so. It never waits for the network."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain
from time import monotonic, perf_counter, time
from typing import TYPE_CHECKING, Final, Protocol

from exdbsql.backup.source import BackupSource
from exdbsql.cluster.features import VERSION
from exdbsql.cluster.threads import fibers
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.base.row_sizes import KEY_ENTRY_BYTES, row_size_function
from exdbsql.engine.mvcc.places import row_cache_counts
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.monitoring.certificates import CertificateWatch
from exdbsql.monitoring.cluster_status import cluster_status
from exdbsql.monitoring.homes import home_statuses, home_warnings
from exdbsql.monitoring.query_text import HIDDEN
from exdbsql.monitoring.readiness import STOPPING, why_not_ready
from exdbsql.monitoring.sites import site_statuses
from exdbsql.monitoring.statistics import Statistics
from exdbsql.monitoring.status_types import (
    ConnectionStatus,
    DiskStatus,
    SnapshotStatus,
    Status,
    TableStatus,
    TaskStatus,
)
from exdbsql.monitoring.verdict import cluster_warnings
from exdbsql.monitoring.warnings import certificate_warnings
from exdbsql.replication.durability.storage_health import has_failing_storage, storage_state
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.objects.access import SUPERUSER, Access, ObjectKey
from exdbsql.schema.model.withheld_tables import is_withheld
from exdbsql.schema.threads.preemption import blocking
from exdbsql.schema.threads.supervisor import PROCESS

if TYPE_CHECKING:
    from exdbsql.cluster.host.node import ClusterNode
    from exdbsql.engine.durability.storage import Storage
    from exdbsql.engine.txn.transaction import Transaction
    from exdbsql.replication.durability.node_storage import NodeStorage
    from exdbsql.replication.home_keeper import HomeKeeper
    from exdbsql.replication.replicator import Replication

LOCK_WAIT_S: Final = 0.5
LOCK_POLL_S: Final = 0.02

SAMPLE_ROWS: Final = 32
"""The memory estimate reads this many rows at each end of a table."""


class MonitoredBlock(Protocol):
    """A transaction block. `started` is a time of `perf_counter`, or 0."""

    transaction: Transaction | None
    started: float


class MonitoredSession(Protocol):
    """An open session."""

    pid: int

    @property
    def block(self) -> MonitoredBlock:
        """Its transaction block."""

    @property
    def state(self) -> str:
        """One of "active", "waiting", "idle" and "idle in transaction"."""


class MonitoredDatabase(Protocol):
    """An open database."""

    name: str
    engine: Engine
    replication: Replication | None
    statistics: Statistics
    storage: Storage | NodeStorage | None
    backups: BackupSource
    is_stopping: bool
    home_keeper: HomeKeeper | None
    certificates: CertificateWatch

    @property
    def is_closed(self) -> bool:
        """Whether it has been closed."""

    def sessions(self) -> Sequence[MonitoredSession]:
        """The open sessions."""


def database_status(database: MonitoredDatabase, user: str = SUPERUSER, *, tables: bool = True) -> Status:
    """The status as the role `user` may see it. With ``tables=False``, it lists no tables, sites or certificates."""
    statistics, access = database.statistics, database.engine.dictionary.access
    cluster, role = None, "standalone"
    health, wants_clients = storage_state(database.engine), True
    if database.replication is not None:
        node = database.replication.node
        cluster, role = cluster_status(database.replication), "detached" if node.is_detached else node.status().role
        health, wants_clients = node.health(), node.wants_clients()
    if wants_clients and has_failing_storage(database.engine):
        health, wants_clients = storage_state(database.engine), False
    states = Counter(session.state for session in database.sessions())
    has_disk_failure = database.storage is not None and database.storage.is_failing
    reason = why_not_ready(
        cluster,
        is_closed=database.is_closed,
        has_disk_failure=has_disk_failure,
        sickness="" if wants_clients else health,
    )
    if database.is_stopping:
        reason = STOPPING
    backup, archive = database.backups.schedule, database.backups.archive_status()
    exchanges = tuple(chain(*statistics.exchanges.values()))
    saved = statistics.site_schemas
    sites = tuple(site_statuses(database.engine, node, cluster, exchanges, saved)) if cluster and tables else ()
    certificates = database.certificates.statuses() if tables else ()
    failures = PROCESS.failures | database.engine.supervisor.failures
    tasks = tuple(TaskStatus(name, *failures[name]) for name in sorted(failures))
    homes = (
        () if database.replication is None else tuple(home_statuses(database.engine.dictionary, database.replication))
    )
    problems = {} if database.home_keeper is None else database.home_keeper.problems
    has_quorum = cluster is not None and cluster.quorum.has_quorum
    warnings = (
        *(cluster_warnings(cluster) if cluster else ()),
        *home_warnings(homes, problems if access.is_superuser(user) else dict.fromkeys(problems), has_quorum),
        *certificate_warnings(certificates, sites, time()),
    )
    if not access.is_superuser(user):
        tasks = tuple(replace(one, last_error=None) for one in tasks)
        archive = archive and replace(archive, url=None, last_error=None)
        backup = backup and replace(backup, last_file=None, last_error=None)
        exchanges = tuple(replace(one, last_error=None) for one in exchanges)
        sites = tuple(replace(one, error=None) for one in sites)
    return Status(
        database=database.name,
        version=VERSION,
        taken_at=time(),
        started_at=statistics.started_at,
        role=role,
        ready=not reason,
        why_not_ready=reason,
        health=health,
        backup=backup,
        archive=archive,
        exchanges=exchanges,
        sites=sites,
        certificates=certificates,
        warnings=warnings,
        homes=homes,
        failed_tasks=tasks,
        oldest_snapshot=_oldest_snapshot(database),
        durable=database.storage is not None,
        memory_limit=database.engine.memory.limit,
        table_budget=database.engine.placement.budget,
        disk=_disk(database.engine.disk),
        discarded_files=_discarded_files(database),
        cluster=cluster,
        tables=tuple(_tables(database, user)) if tables else (),
        connections=ConnectionStatus(
            total=states.total(),
            active=states["active"] + states["waiting"],
            waiting=states["waiting"],
            idle=states["idle"],
            idle_in_transaction=states["idle in transaction"],
        ),
        counters=statistics.totals(),
        slow_statements=tuple(
            one if may_read_statements(access, user, role_id) else replace(one, query=HIDDEN)
            for role_id, one in list(statistics.slow)
        ),
    )


def _discarded_files(database: MonitoredDatabase) -> tuple[str, ...]:
    try:
        return () if database.replication is None else database.replication.saved_scripts()
    except OSError as problem:  # The status must still report a failing disk.
        database.engine.disk.noted(problem)
        return ()


def _oldest_snapshot(database: MonitoredDatabase) -> SnapshotStatus | None:
    oldest, newest = database.engine.snapshots.oldest(), database.engine.head[0]
    if oldest is None or oldest[0] == newest:
        return None
    for session in database.sessions():
        if session.block.transaction is oldest[1]:
            return SnapshotStatus(session.pid, perf_counter() - began if (began := session.block.started) else None)
    return SnapshotStatus()


def may_read_statements(access: Access, user: str, role_id: int) -> bool:
    """Whether `user` has the privileges of pg_read_all_stats or of the role that ran a statement."""
    if user not in access.roles:
        return False
    return access.has_role(user, "pg_read_all_stats") or any(
        access.roles[name].id == role_id for name in access.memberships(user, inherited=True) if name in access.roles
    )


def estimated_bytes(store: StoredTable) -> int:
    """The memory of a table's rows and index entries, extrapolated from a sample."""
    if store.is_on_disk:
        return store.size
    sample = store.sample(2 * SAMPLE_ROWS)
    if not sample:
        return 0
    try:
        row_bytes = sum(map(row_size_function(store.definition), sample)) / len(sample)
    except IndexError, TypeError, AttributeError:  # ALTER TABLE is changing the columns
        return 0
    indexes_bytes = sum(index.size() for index in list(store.indexes.values()))
    return round(store.count() * (row_bytes - KEY_ENTRY_BYTES * len(store.definition.uniques))) + indexes_bytes


def _tables(database: MonitoredDatabase, user: str) -> Iterator[TableStatus]:
    access = database.engine.dictionary.access
    if user not in access.roles:
        return
    unshipped: dict[str, dict[int, int]] = {}
    if database.replication is not None:
        gate = database.replication.homes
        is_site = gate.node_id not in gate.voters()
        for (table, node_id), count in _unshipped(database.engine, database.replication.node).items():
            if not is_site or node_id in gate.scheduled_peers(split_name(table)[0], [node_id]):
                unshipped.setdefault(table, {})[node_id] = count
    for store in sorted(database.engine.tables.values(), key=lambda store: split_name(store.name)):
        its_database, schema, name = split_name(store.name)
        if not access.allows(user, ObjectKey("database", its_database), "CONNECT"):
            continue
        identity = its_database or database.name, schema, name, store.kind.value.lower()
        place = "disk" if store.is_on_disk else "memory"
        policy = None if store.distributed is None else str(store.definition.on_conflict)
        rules, counters = (store.definition.strict_conflicts, store.definition.on_error), store.definition.counters
        is_stored = not is_withheld(database.engine.dictionary, store.definition)
        if is_stored and access.allows(user, ObjectKey("table", store.name), "SELECT"):
            conflicts = database.statistics.conflicts.get(store.definition.id, 0)
            figures = store.count(), estimated_bytes(store), conflicts, unshipped.get(store.name, {})
            move = database.engine.placement.moves.get(store)
            moved = None if move is None else min(move.done, store.count())
            resolved = None if store.distributed is None else store.distributed.conflicts.total
            senders = {} if store.distributed is None else dict(store.distributed.conflicts.quarantine.counts())
            yield TableStatus(
                *identity, *figures, place, _disk_bytes(store), moved, policy, resolved, *rules, senders, counters
            )
        else:
            yield TableStatus(*identity, None, None, None, {}, place, None, None, policy, None, *rules, {}, counters)


def _unshipped(engine: Engine, node: ClusterNode) -> dict[tuple[str, int], int]:
    """Counting needs the commit lock, which a hung write can hold. The status then omits the counts."""
    deadline = monotonic() + LOCK_WAIT_S
    while engine.commit_lock.locked() and engine.exchange.distributed_tables():
        if monotonic() > deadline:
            return {}
        with blocking():
            fibers.sleep(LOCK_POLL_S)
    return node.exchange.unshipped()


def _disk_bytes(store: StoredTable) -> int | None:
    try:
        return sum(map(store.storage.stored_bytes, {None, store.primary, *store.indexes.values()}))
    except DiskError:  # The status must work while a file is damaged.
        return None


def _disk(disk: Disk) -> DiskStatus | None:
    if not disk.is_open:
        return None
    return DiskStatus(disk.file_bytes(), disk.memory_bytes, *row_cache_counts(disk))
