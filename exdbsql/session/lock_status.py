"""The rows of ``pg_locks``: the table and advisory locks of one node's sessions."""

from typing import Any

from exdbsql.cluster.locks import modes
from exdbsql.engine.query.catalog.oids import class_oid, database_oid
from exdbsql.engine.query.functions.coordination_functions import LOCK_COLUMNS
from exdbsql.session.owner import SessionOwner


def lock_status(database: SessionOwner) -> list[tuple[Any, ...]]:
    """One row for each held or awaited lock."""
    sessions = {session.coordination.owner: session for session in database.sessions()}
    rows = []
    for lock in database.locks.listing():
        session = sessions.get(lock.owner)
        if session is None or not lock.mode & modes.OBJECT_LOCKS:
            continue
        row: dict[str, object] = {
            "locktype": lock.space[0],
            "database": database_oid(session.coordination.database_name),
            "pid": session.activity.pid,
            "mode": modes.NAMES[lock.mode],
            "granted": lock.granted,
            "fastpath": False,
        }
        if isinstance(lock.key, tuple):
            high, low = lock.key if len(lock.key) == 2 else divmod(lock.key[0], 2**32)
            row |= {"classid": high % 2**32, "objid": low % 2**32, "objsubid": len(lock.key)}
        elif isinstance(lock.key, int) and (store := database.engine.tables_by_id.get(lock.key)) is not None:
            row["relation"] = class_oid(store.name)
        rows.append(tuple(row.get(name) for name, _ in LOCK_COLUMNS))
    return list(dict.fromkeys(rows))
