"""The statistics views, and the functions that signal sessions or read segments.

:mod:`exdbsql.session.system.activity` implements them.
"""

from operator import attrgetter
from typing import Any, Final

from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTEA,
    DOUBLE,
    INET,
    INTEGER,
    JSON,
    JSONB,
    NAME,
    OID,
    SMALLINT,
    TEXT,
    TIMESTAMPTZ,
    SqlType,
    array_of,
)

_Columns = tuple[tuple[str, SqlType], ...]


def _columns(*groups: tuple[str, SqlType]) -> _Columns:
    return tuple((name, kind) for names, kind in groups for name in names.split())


_ACTIVITY: Final = _columns(
    *(("datid", BIGINT), ("datname", TEXT), ("pid leader_pid", INTEGER), ("usesysid", BIGINT)),
    *(("usename application_name", TEXT), ("client_addr", INET), ("client_hostname", TEXT), ("client_port", INTEGER)),
    *(("backend_start xact_start query_start state_change", TIMESTAMPTZ), ("wait_event_type wait_event state", TEXT)),
    *(("backend_xid backend_xmin query_id", BIGINT), ("query backend_type", TEXT)),
)
_LOCKS: Final = _columns(
    *(("locktype", TEXT), ("database relation", BIGINT), ("page", INTEGER), ("tuple", SMALLINT), ("virtualxid", TEXT)),
    *(("transactionid classid objid", BIGINT), ("objsubid", SMALLINT), ("virtualtransaction", TEXT), ("pid", INTEGER)),
    *(("mode", TEXT), ("granted fastpath", BOOLEAN), ("waitstart", TIMESTAMPTZ)),
)
_PLANNING: Final = _columns(
    ("plans", BIGINT), ("total_plan_time min_plan_time max_plan_time mean_plan_time stddev_plan_time", DOUBLE)
)
_BLOCKS: Final = _columns(
    ("shared_blks_hit shared_blks_read shared_blks_dirtied shared_blks_written", BIGINT),
    ("local_blks_hit local_blks_read local_blks_dirtied local_blks_written temp_blks_read temp_blks_written", BIGINT),
    ("blk_read_time blk_write_time temp_blk_read_time temp_blk_write_time", DOUBLE),
)
_STATEMENTS: Final = _columns(
    *(("userid dbid", BIGINT), ("toplevel", BOOLEAN), ("queryid", BIGINT), ("query", TEXT), *_PLANNING),
    *(("calls", BIGINT), ("total_exec_time min_exec_time max_exec_time mean_exec_time stddev_exec_time", DOUBLE)),
    *(("rows", BIGINT), *_BLOCKS),
)
_INFO: Final = _columns(("dealloc", BIGINT), ("stats_reset", TIMESTAMPTZ))
_DATABASES: Final = _columns(
    *(("datid", BIGINT), ("datname", TEXT), ("numbackends", INTEGER)),
    *(("xact_commit xact_rollback blks_read blks_hit conflicts temp_files temp_bytes deadlocks", BIGINT),),
    ("stats_reset", TIMESTAMPTZ),
)
_CURSORS: Final = _columns(
    ("name statement", TEXT), ("is_holdable is_binary is_scrollable", BOOLEAN), ("creation_time", TIMESTAMPTZ)
)
_TABLES: Final = _columns(
    *(("relid", OID), ("schemaname relname", NAME), ("seq_scan seq_tup_read idx_scan idx_tup_fetch", BIGINT)),
    ("n_tup_ins n_tup_upd n_tup_del n_tup_hot_upd n_live_tup n_dead_tup", BIGINT),
    ("n_mod_since_analyze n_ins_since_vacuum", BIGINT),
    ("last_vacuum last_autovacuum last_analyze last_autoanalyze", TIMESTAMPTZ),
    ("vacuum_count autovacuum_count analyze_count autoanalyze_count conflicts", BIGINT),
)
_PREPARED: Final = _columns(
    *(("name statement", TEXT), ("prepare_time", TIMESTAMPTZ), ("parameter_types", array_of(TEXT))),
    *(("from_sql", BOOLEAN), ("generic_plans custom_plans", BIGINT)),
)
_CONFLICTS: Final = _columns(
    *(("resolved_at", TIMESTAMPTZ), ("schemaname relname", NAME), ("key losing_row winning_row", JSONB)),
    *(("losing_node winning_node", INTEGER), ("rule", TEXT)),
)
_DDL_PROGRESS: Final = _columns(("pid", INTEGER), ("phase", TEXT), ("rows_done rows_total", BIGINT))
_MEMBERS: Final = _columns(("node", INTEGER), ("address problem", TEXT))
_SEGMENT_ROWS: Final = _columns(("count", INTEGER), ("keys dots data", BYTEA))
_SEGMENT_CHANGES: Final = _columns(("vector", BYTEA), ("position", INTEGER), ("key", TEXT))
_ZEROS: Final = dict.fromkeys(
    (*(name for name, _ in (*_PLANNING, *_BLOCKS)), "blks_read", "blks_hit", "temp_files", "temp_bytes"), 0
)
"""There are no disk blocks or temporary files. Planning is not tracked, which is also PostgreSQL's default."""

VIEWS: Final = {
    "exdb_conflicts": "exdb_conflicts",
    "pg_cursors": "pg_cursor",
    "pg_prepared_statements": "pg_prepared_statement",
    "pg_stat_activity": "pg_stat_get_activity",
    "pg_stat_all_tables": "pg_stat_get_tables",
    "pg_stat_database": "pg_stat_get_databases",
    "pg_stat_statements": "pg_stat_statements",
    "pg_stat_statements_info": "pg_stat_statements_info",
    "pg_stat_user_tables": "pg_stat_get_tables",
}


def _function(name: str, args: tuple[SqlType, ...], result: SqlType | _Columns, method: str, **more: Any) -> Function:
    """A function that calls a method of the session's `Activity`. The use of ``txn.`` marks it as volatile."""

    def run(settings: Any, *values: Any) -> Any:
        if settings is None or settings.activity is None:
            raise NotSupportedError("session information is not available in this context")
        outcome = attrgetter(method)(settings.activity)(*values)
        if isinstance(result, SqlType):
            return result.coerce(outcome)
        return [tuple(t.coerce(row.get(column, _ZEROS.get(column))) for column, t in result) for row in outcome]

    slots = "".join(f", {{{i}}}" for i in range(len(args)))
    template, names = f"{name}(txn and txn.given_values.settings{slots})", ((name, run),)
    if isinstance(result, SqlType):
        return Function(name, args, result, template, names=names, **more)
    return Function(name, args, TEXT, template, names=names, nullable=True, rows=result, **more)


FUNCTIONS: Final = [
    Function("pg_trigger_depth", (), INTEGER, "(txn.trigger_depth if txn else 0)"),
    _function("current_query", (), TEXT, "current_query", volatility="volatile"),
    _function("exdb_conflicts", (), _CONFLICTS, "views.conflicts"),
    _function("exdb_ddl_progress", (), _DDL_PROGRESS, "views.ddl_progress"),
    _function("exdb_members", (), _MEMBERS, "segments.members"),
    _function("exdb_segment", (TEXT,), JSON, "segments.describe"),
    _function("exdb_segment_changes", (TEXT, TEXT, BYTEA, BYTEA), _SEGMENT_CHANGES, "segments.changes"),
    _function("exdb_segment_rows", (TEXT, TEXT, array_of(TEXT), TEXT, BYTEA), _SEGMENT_ROWS, "segments.rows"),
    _function("exdb_segment_samples", (TEXT, BIGINT), (("key", BYTEA),), "segments.samples"),
    _function("exdb_status", (), JSON, "views.status"),
    _function("pg_backend_pid", (), INTEGER, "backend_pid", volatility="volatile"),
    _function("pg_blocking_pids", (INTEGER,), array_of(INTEGER), "blocking_pids"),
    _function("pg_cancel_backend", (INTEGER,), BOOLEAN, "cancel", volatility="volatile"),
    _function("pg_cursor", (), _CURSORS, "statement_views.cursors"),
    _function("pg_export_snapshot", (), TEXT, "snapshots.export", volatility="volatile"),
    _function("pg_isolation_test_session_is_blocked", (INTEGER, array_of(INTEGER)), BOOLEAN, "is_blocked_by"),
    _function("pg_lock_status", (), _LOCKS, "locks"),
    _function("pg_postmaster_start_time", (), TIMESTAMPTZ, "views.start_time"),
    _function("pg_prepared_statement", (), _PREPARED, "statement_views.prepared"),
    _function("pg_stat_clear_snapshot", (), TEXT, "views.clear_snapshot"),
    _function("pg_stat_get_activity", (), _ACTIVITY, "describe", volatility="volatile"),
    _function("pg_stat_get_databases", (), _DATABASES, "views.databases"),
    _function("pg_stat_get_tables", (), _TABLES, "views.tables"),
    _function("pg_stat_statements_info", (), _INFO, "views.statements_info"),
    *(_function("pg_stat_statements", args, _STATEMENTS, "views.statements") for args in ((), (BOOLEAN,))),
    *(_function("pg_stat_statements_reset", (BIGINT,) * n, TEXT, "views.reset_statements") for n in range(4)),
    *(_function("pg_terminate_backend", args, BOOLEAN, "terminate") for args in ((INTEGER,), (INTEGER, BIGINT))),
]
