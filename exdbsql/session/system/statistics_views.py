"""The rows of the statistics views, by column name, as one session may see them."""

import json
from collections.abc import Iterator
from dataclasses import asdict
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from time import time
from typing import Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.violations import scan_rows
from exdbsql.engine.distributed.resolution import column_names
from exdbsql.engine.log.counters import LogCounters
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.tables.row_counts import RowCounts
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.monitoring.query_text import HIDDEN
from exdbsql.monitoring.status import database_status, may_read_statements
from exdbsql.replication.conflict_file import conflict_row, document_of
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.lexer.stored_names import schema_of, split_name, without_prefixes
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.row_security import may_see_reported_rows
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.column_decoding import EPOCH_UTC
from exdbsql.session.session import Session, SessionRegistry

Rows = Iterator[dict[str, object]]
_NO_BLOCKS: Final[dict[str, object]] = dict.fromkeys(
    (
        *(
            f"{kind}_blks_{use}"
            for kind in ("shared", "local", "temp")
            for use in ("hit", "read", "dirtied", "written")
        ),
        *(f"{kind}_{use}_time" for kind in ("blk", "temp_blk") for use in ("read", "write")),
        *("blks_read", "blks_hit", "temp_files", "temp_bytes"),
    ),
    0,
)
"""PostgreSQL's buffers do not exist, and temporary files are counted only for each database."""
_NO_PLANS: Final = dict.fromkeys(("plans", *(f"{of}_plan_time" for of in ("total", "min", "max", "mean", "stddev"))), 0)
"""Planning is not tracked, which is also PostgreSQL's default."""


class StatisticsViews:
    """One session's access to the statistics of its node."""

    def __init__(self, session: Session, database: SessionRegistry) -> None:
        self._session = session
        self._database = database
        self._statistics = database.statistics

    @property
    def _user(self) -> str:
        return self._session.block.given_values.current_user

    def status(self) -> str:
        """``exdb_status()``."""
        return json.dumps(asdict(database_status(self._database, self._user)))

    def conflicts(self) -> Rows:
        """``exdb_conflicts``."""
        return _conflict_rows(self._database.engine, self._session.path.database, self._user)

    def quarantine(self) -> Rows:
        """``exdb_quarantine``."""
        return _quarantine_rows(self._database.engine, self._session.path.database, self._user)

    def violations(self) -> Rows:
        """``exdb_violations``."""
        return _violation_rows(self._database.engine, self._session.path.database, self._user)

    def start_time(self) -> datetime:
        """When the database was opened."""
        return datetime.fromtimestamp(self._statistics.started_at, UTC)

    def queue_usage(self) -> float:
        """``pg_notification_queue_usage``: that of the node's fullest listener."""
        return max((queue.usage for queue in self._database.broker.queues.copy()), default=0.0)

    def statements(self, show_text: bool = True) -> Rows:
        """``pg_stat_statements``."""
        access = self._database.engine.dictionary.access
        for key, usage in self._statistics.statements.entries().items():
            if usage.timed:
                is_visible = may_read_statements(access, self._user, key.role_id)
                yield usage.columns() | {
                    **_NO_BLOCKS,
                    **_NO_PLANS,
                    "userid": key.role_id,
                    "dbid": self._database.engine.dictionary.oid_of.database(key.database),
                    "toplevel": True,
                    "queryid": key.query_id if is_visible else None,
                    "query": None if not show_text else usage.query if is_visible else HIDDEN,
                }

    def statements_info(self) -> Rows:
        """``pg_stat_statements_info``."""
        statements = self._statistics.statements
        yield {"dealloc": statements.evictions, "stats_reset": datetime.fromtimestamp(statements.reset_at, UTC)}

    def reset_statements(self, role_id: int = 0, database_id: int = 0, query_id: int = 0) -> str:
        """``pg_stat_statements_reset``. 0 matches every entry."""
        self._session.require_superuser("reset the statement statistics")
        statements = self._statistics.statements
        if role_id or database_id or query_id:
            keys = [
                key
                for key in statements.entries()
                if database_id in (0, self._database.engine.dictionary.oid_of.database(key.database))
            ]
            statements.remove([key for key in keys if role_id in (0, key.role_id) and query_id in (0, key.query_id)])
        else:
            statements.reset()
        return ""

    def databases(self) -> Rows:
        """``pg_stat_database``."""
        for name in self._database.engine.dictionary.database_names():
            counters = self._statistics.since_reset(name)
            rows = self._database.engine.row_counts.total(name, self._stores_in(name))
            yield {
                **_NO_BLOCKS,
                **self._database.engine.disk.temporary_files.totals[name],
                "datid": self._database.engine.dictionary.oid_of.database(name),
                "datname": name or self._database.name,
                "numbackends": len(self._database.sessions_in(name)),
                "xact_commit": counters.commits,
                "xact_rollback": counters.rollbacks,
                "conflicts": counters.conflicts,
                "deadlocks": counters.deadlocks,
                "tup_inserted": rows.inserted,
                "tup_updated": rows.updated,
                "tup_deleted": rows.deleted,
                "stats_reset": counters.reset_at or self.start_time(),
            }

    def reset(self) -> str:
        """``pg_stat_reset``: the counters of the session's database and of its tables."""
        self._session.require_superuser("reset statistics")
        database = self._session.path.database
        self._reset_tables(self._stores_in(database))
        temporary = self._session.block.temporary_catalog
        for store in temporary.own.values() if temporary else ():
            store.counts = RowCounts()
        self._database.engine.row_counts.forget(database)
        self._database.engine.disk.temporary_files.totals[database].clear()
        self._statistics.reset(database)
        return ""

    def reset_table(self, oid: int) -> str:
        """``pg_stat_reset_single_table_counters``."""
        self._session.require_superuser("reset statistics")
        oid_of, stores = self._session.dictionary.oid_of, self._stores_in(self._session.path.database)
        self._reset_tables([store for store in stores if oid_of.relation(store.name) == oid])
        return ""

    def _stores_in(self, database: str) -> list[StoredTable]:
        return [store for name, store in self._database.engine.tables.items() if split_name(name)[0] == database]

    def _reset_tables(self, stores: list[StoredTable]) -> None:
        for store in stores:
            self._database.engine.row_counts.retire(store)
            self._statistics.conflicts.pop(store.definition.id, None)

    def reset_unmeasured(self, target: object) -> str:
        """The functions that reset figures which are always NULL."""
        self._session.require_superuser("reset statistics")
        return ""

    def recovery_conflicts(self) -> Rows:
        """``pg_stat_database_conflicts``. Applying the log cancels no query."""
        causes = ("tablespace", "lock", "snapshot", "bufferpin", "deadlock")
        return (one | {f"confl_{cause}": 0 for cause in causes} for one in self.databases())

    def _log_counters(self) -> LogCounters:
        return LogCounters() if self._database.storage is None else self._database.storage.counters

    def _reset_time(self, target: str) -> datetime:
        return datetime.fromtimestamp(self._statistics.shared_reset_at[target], UTC)

    def reset_shared(self, target: str) -> str:
        """``pg_stat_reset_shared``."""
        self._session.require_superuser("reset statistics")
        if target not in self._statistics.shared_reset_at:
            raise invalid_argument(f'unrecognized reset target: "{target}"')
        self._statistics.shared_reset_at[target] = time()
        if target == "wal":
            self._log_counters().reset_writes()
        elif target == "bgwriter":
            self._log_counters().reset_checkpoints()
        elif target == "archiver":
            self._database.backups.archive_figures.clear()
        return ""

    def archiver(self) -> Rows:
        """``pg_stat_archiver``. It counts the uploads of commits."""
        figures = self._database.backups.archive_figures
        yield {"archived_count": 0, "failed_count": 0, **figures, "stats_reset": self._reset_time("archiver")}

    def prefetches(self) -> Rows:
        """``pg_stat_recovery_prefetch``. Recovery prefetches no blocks."""
        counters = "prefetch hit skip_init skip_new skip_fpw skip_rep wal_distance block_distance io_depth"
        yield {**dict.fromkeys(counters.split(), 0), "stats_reset": self._reset_time("recovery_prefetch")}

    def checkpoints(self) -> Rows:
        """``pg_stat_bgwriter``. Checkpoints have no fixed interval, and PostgreSQL's buffers do not exist."""
        counters = self._log_counters()
        yield {
            **{f"buffers_{use}": 0 for use in ("checkpoint", "clean", "backend", "backend_fsync", "alloc")},
            "maxwritten_clean": 0,
            "checkpoints_timed": 0,
            "checkpoints_req": counters.checkpoints,
            "checkpoint_write_time": float(round(counters.checkpoint_write_s * 1000)),
            "checkpoint_sync_time": float(round(counters.checkpoint_sync_s * 1000)),
            "stats_reset": self._reset_time("bgwriter"),
        }

    def log_writes(self) -> Rows:
        """``pg_stat_wal``. Each record is one write. The times are 0, because ``track_wal_io_timing`` is off."""
        counters = self._log_counters()
        yield {
            "wal_records": counters.records,
            "wal_fpi": 0,
            "wal_bytes": Decimal(counters.record_bytes),
            "wal_buffers_full": 0,
            "wal_write": counters.records,
            "wal_sync": counters.syncs,
            "wal_write_time": 0.0,
            "wal_sync_time": 0.0,
            "stats_reset": self._reset_time("wal"),
        }

    def conflicts_of(self, table_id: int) -> int:
        """The number of conflicts on a table that the node's sessions lost."""
        return self._statistics.conflicts.get(table_id, 0)


def _conflict_rows(engine: Engine, database: str, user: str) -> Iterator[dict[str, object]]:
    """Yield the resolved conflicts of the tables that a user may read in one database."""
    for schema, name, log in _readable_logs(engine, database, user):
        with engine.commit_lock:
            conflicts = iter(log)
        yield from (conflict_row(schema, name, one) for one in conflicts)


def _quarantine_rows(engine: Engine, database: str, user: str) -> Iterator[dict[str, object]]:
    """Yield the quarantined changes of the tables that a user may read in one database."""
    for schema, name, log in _readable_logs(engine, database, user):
        for one in log.quarantine:
            yield {
                "quarantined_at": EPOCH_UTC + timedelta(microseconds=one.time_us),
                "schemaname": schema,
                "relname": name,
                "node": one.sender,
                "action": one.action,
                "key": document_of(one, one.row, one.key_columns),
                "row_data": document_of(one, one.row, one.columns),
                "sqlstate": one.sqlstate,
                "reason": f"{one.reason.removesuffix('.')}; it waits for {one.cause}" if one.cause else one.reason,
            }


def _readable_logs(engine: Engine, database: str, user: str) -> Iterator[tuple[str, str, ConflictLog]]:
    for store in list(engine.tables.values()):
        its_database, schema, name = split_name(store.name)
        if store.distributed is not None and its_database == database and _may_read(engine, user, store.name):
            yield schema, name, store.distributed.conflicts


def _violation_rows(engine: Engine, database: str, user: str) -> Iterator[dict[str, object]]:
    """Yield the rows that break a late constraint, in the tables that a user may read in one database."""
    for table in list(engine.dictionary.tables.values()):
        its_database, schema, name = split_name(table.name)
        if table.has_late_constraints and its_database == database and _may_read(engine, user, table.name):
            for store, row, error in yielding(scan_rows(engine, table.id)):
                if error is not None:
                    names = column_names(store.definition)
                    yield {
                        "schemaname": schema,
                        "relname": name,
                        "key": document_of(names, row, names.key_columns),
                        "row_data": document_of(names, row, names.columns),
                        "sqlstate": error.sqlstate,
                        "reason": without_prefixes(": ".join(filter(None, (error.message, error.detail)))),
                    }


def _may_read(engine: Engine, user: str, table: str) -> bool:
    allows = engine.dictionary.access.allows
    return may_see_reported_rows(engine.dictionary, table, user) and allows(
        user, ObjectKey("schema", schema_of(table)), "USAGE"
    )
