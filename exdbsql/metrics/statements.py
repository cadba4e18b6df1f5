"""The content of ``/statements.json``: the running statements, their blockers, and the costliest statements.

The texts follow the rules of the slow statements. A running statement belongs to the role that logged in.
"""

from datetime import datetime
from heapq import nlargest
from time import time
from typing import Any, Final

from exdbsql.database.database import Database
from exdbsql.monitoring.query_text import HIDDEN, for_log, normalize
from exdbsql.monitoring.status import may_read_statements
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.objects.access import ObjectKey

MAX_SESSIONS: Final = 100
MAX_COSTLIEST: Final = 10
_CUT_LENGTH: Final = 1023
"""The length at which ``pg_stat_activity`` cuts a text."""


def statements_report(database: Database, role: str) -> dict[str, object]:
    """The report as `role` may see it. It can wait for other nodes."""
    try:
        sessions, omitted = database.activity.overview(role)
    except Error as error:
        sessions, omitted = [], {database.node_id or 0: error.message}
    blockers, now = {pid for row in sessions for pid in row["blocked_by"]}, time()
    busy = [row for row in sessions if row["pid"] in blockers or row["blocked_by"] or _is_running(row)]
    # The sessions that others wait for come first, so that the limit never removes the cause of a queue.
    busy.sort(key=lambda row: (row["pid"] not in blockers, bool(row["blocked_by"]), -(_age_s(row, now) or 0)))
    return {
        "scope": database.activity.scope,
        "omitted_nodes": omitted,
        "sessions": [_session(row, now) | {"awaits": _awaited(database, role, row)} for row in busy[:MAX_SESSIONS]],
        "unlisted_sessions": len(busy[MAX_SESSIONS:]),
        "hidden_sessions": sum("state" not in row for row in sessions),
        "costliest": _costliest(database, role),
    }


def _is_running(row: dict[str, Any]) -> bool:
    return row.get("state") == "active" and row.get("backend_type") != "walsender"


def _age_s(row: dict[str, Any], now: float, column: str = "state_change") -> float | None:
    """The clock of another node can be ahead."""
    began: datetime | None = row.get(column)
    return None if began is None else max(0.0, now - began.timestamp())


def _session(row: dict[str, Any], now: float) -> dict[str, object]:
    query = row["query"]
    return {
        "pid": row["pid"],
        "node_id": row["node"],
        "user": row.get("usename"),
        "database": row["datname"],
        "application": row["application_name"],
        "state": row.get("state"),
        "state_s": _age_s(row, now),
        "transaction_s": _age_s(row, now, "xact_start"),
        "waits_for_lock": row.get("wait_event_type") == "Lock" or bool(row["blocked_by"]),
        "blocked_by": row["blocked_by"],
        # The missing end of a cut text may mention a password.
        "query": for_log(query) if len(query) < _CUT_LENGTH else normalize(query)[1] + "…",
    }


def _awaited(database: Database, role: str, row: dict[str, Any]) -> list[dict[str, str | None]]:
    """The locks that a session awaits. As in the status, the name of a table needs CONNECT on its database."""

    def shown(stored_name: str) -> str | None:
        its_database, schema, name = split_name(stored_name)
        if not database.dictionary.access.allows(role, ObjectKey("database", its_database), "CONNECT"):
            return None
        return name if schema == "public" else f"{schema}.{name}"

    return [{"type": kind, "table": relation and shown(relation)} for kind, relation in row["awaits"]]


def _costliest(database: Database, role: str) -> list[dict[str, object]]:
    """The entries of this node's ``pg_stat_statements`` with the most time."""
    access, entries = database.dictionary.access, database.statistics.statements.entries()
    names = {one.id: name for name, one in access.roles.items()}
    return [
        {
            "user": names.get(key.role_id),
            "database": key.database or database.name,
            "query": entries[key].query if may_read_statements(access, role, key.role_id) else HIDDEN,
            **entries[key].columns(),
        }
        for key in nlargest(MAX_COSTLIEST, entries, key=lambda key: entries[key].total_s)
        if entries[key].timed
    ]
