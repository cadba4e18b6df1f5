"""The functions that report on the node, signal sessions or read segments.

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
    INTEGER,
    JSON,
    TEXT,
    TIMESTAMPTZ,
    SqlType,
    array_of,
)

_Columns = tuple[tuple[str, SqlType], ...]


def _columns(*groups: tuple[str, SqlType]) -> _Columns:
    return tuple((name, kind) for names, kind in groups for name in names.split())


_DDL_PROGRESS: Final = _columns(("pid", INTEGER), ("phase", TEXT), ("rows_done rows_total", BIGINT))
_MEMBERS: Final = _columns(("node", INTEGER), ("address problem", TEXT))
_SEGMENT_ROWS: Final = _columns(("count", INTEGER), ("keys dots data", BYTEA))
_SEGMENT_CHANGES: Final = _columns(("vector", BYTEA), ("position", INTEGER), ("key", TEXT))


def activity_function(
    name: str, args: tuple[SqlType, ...], result: SqlType | _Columns, method: str, **more: Any
) -> Function:
    """A function that calls a method of the session's `Activity`. The use of ``txn.`` marks it as volatile."""

    def run(settings: Any, *values: Any) -> Any:
        if settings is None or settings.activity is None:
            raise NotSupportedError("session information is not available in this context")
        outcome = attrgetter(method)(settings.activity)(*values)
        if isinstance(result, SqlType):
            return result.coerce(outcome)
        return [tuple(t.coerce(row.get(column)) for column, t in result) for row in outcome]

    slots = "".join(f", {{{i}}}" for i in range(len(args)))
    template, names = f"{name}(txn and txn.given_values.settings{slots})", ((name, run),)
    if isinstance(result, SqlType):
        return Function(name, args, result, template, names=names, **more)
    more["nullable"] = True
    return Function(name, args, TEXT, template, names=names, rows=result, **more)


FUNCTIONS: Final = [
    Function("pg_trigger_depth", (), INTEGER, "(txn.trigger_depth if txn else 0)"),
    activity_function("current_query", (), TEXT, "current_query", volatility="volatile"),
    activity_function("exdb_cancel_job", (BIGINT,), BOOLEAN, "jobs.cancel", volatility="volatile"),
    activity_function("exdb_ddl_progress", (), _DDL_PROGRESS, "jobs.ddl_progress"),
    activity_function("exdb_members", (), _MEMBERS, "segments.members"),
    activity_function("exdb_segment", (TEXT,), JSON, "segments.describe"),
    activity_function("exdb_segment_changes", (TEXT, TEXT, BYTEA, BYTEA), _SEGMENT_CHANGES, "segments.changes"),
    activity_function("exdb_segment_rows", (TEXT, TEXT, array_of(TEXT), TEXT, BYTEA), _SEGMENT_ROWS, "segments.rows"),
    activity_function("exdb_segment_samples", (TEXT, BIGINT), (("key", BYTEA),), "segments.samples"),
    activity_function("exdb_status", (), JSON, "views.status"),
    activity_function("pg_backend_pid", (), INTEGER, "backend_pid", volatility="volatile"),
    activity_function("pg_blocking_pids", (INTEGER,), array_of(INTEGER), "scope.blocking_pids"),
    activity_function("pg_cancel_backend", (INTEGER,), BOOLEAN, "scope.cancel", volatility="volatile"),
    activity_function("pg_export_snapshot", (), TEXT, "snapshots.export", volatility="volatile"),
    activity_function(
        "pg_isolation_test_session_is_blocked", (INTEGER, array_of(INTEGER)), BOOLEAN, "scope.is_blocked_by"
    ),
    activity_function("pg_postmaster_start_time", (), TIMESTAMPTZ, "views.start_time"),
    activity_function("pg_stat_clear_snapshot", (), TEXT, "scope.clear_snapshot"),
    *(
        activity_function(
            "pg_stat_statements_reset", (BIGINT,) * n, TEXT, "views.reset_statements", volatility="volatile"
        )
        for n in range(4)
    ),
    *(
        activity_function("pg_terminate_backend", args, BOOLEAN, "scope.terminate", volatility="volatile")
        for args in ((INTEGER,), (INTEGER, BIGINT))
    ),
]
