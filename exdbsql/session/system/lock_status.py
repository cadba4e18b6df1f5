"""Implements ``pg_locks`` and ``pg_blocking_pids`` for the sessions of one node."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import LockInfo, LockRequest, Space
from exdbsql.schema.catalogs.declarations import CATALOGS
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.session.session import Session, SessionRegistry

_ROW_MODES: Final = {modes.KEY_SHARE: "AccessShareLock", modes.SHARED: "ShareLock", modes.PROBE: "ShareLock"}


def lock_type(space: Space) -> str:
    """PostgreSQL's name for the kind of a lock."""
    if space[0] in ("row", "unique", modes.EXCLUSION):
        return "tuple"
    return "object" if space == modes.CATALOG else str(space[0])


def lock_status(database: SessionRegistry, reader: Session) -> list[dict[str, object]]:
    """One row for each held or awaited lock.

    The row locks of a session appear once per table and mode. An awaited row appears separately, with a number in
    `page` that its holders and waiters share. Tools expect at least the reader's lock on ``pg_locks`` itself.
    """
    sessions = {session.coordination.owner: session for session in database.sessions()}
    locks = [lock for lock in database.locks.listing() if lock.owner in sessions]
    whole = {lock.space for lock in locks if lock.key is ALL}
    pages = {
        (lock.space, ALL if lock.space in whole else lock.key): number
        for number, lock in enumerate(lock for lock in locks if not lock.granted)
    }
    distinct: dict[LockInfo, None] = {}
    for lock in locks:
        if lock_type(lock.space) != "tuple":
            distinct[lock._replace(for_session=False)] = None
        elif (
            page := pages.get((lock.space, ALL if lock.space in whole else lock.key))
        ) is not None or lock.key is not ALL:
            distinct[lock._replace(key=page)] = None
    rows = {}
    for lock in distinct:
        session = sessions[lock.owner]
        awaited = None if lock.granted else session.coordination.awaited
        row: dict[str, object] = {
            "locktype": lock_type(lock.space),
            "database": database.engine.dictionary.oid_of.database(session.coordination.database_name),
            **_holder(session),
            "mode": modes.NAMES.get(lock.mode, "ShareLock" if lock.mode == modes.AWAIT_WRITERS else "ExclusiveLock"),
            "granted": lock.granted,
            "waitstart": awaited and datetime.fromtimestamp(awaited[1], UTC),
        }
        table_id = lock.key if lock.space == modes.RELATIONS else None
        if row["locktype"] == "tuple":
            table_id = lock.space[1]
            row |= {"page": lock.key, "mode": _ROW_MODES.get(lock.mode, "ExclusiveLock")}
        elif isinstance(lock.key, tuple):
            high, low = lock.key if len(lock.key) == 2 else divmod(lock.key[0], 2**32)
            row |= {"classid": high % 2**32, "objid": low % 2**32, "objsubid": len(lock.key)}
        if isinstance(table_id, int):
            relation = database.engine.tables_by_id.get(table_id) or database.engine.dictionary.sequence_by_id(table_id)
            row["relation"] = None if relation is None else database.engine.dictionary.oid_of.relation(relation.name)
        rows[tuple(row.items())] = row
    own = _holder(reader) | {"locktype": "relation", "mode": "AccessShareLock", "granted": True}
    own |= {"database": reader.dictionary.oid_of.database(reader.path.database), "relation": CATALOGS["pg_locks"]}
    return [*rows.values(), *_id_locks(sessions.values()), own]


def _holder(session: Session) -> dict[str, object]:
    """The columns that identify a transaction. Its start time tells it from the session's other transactions."""
    number = int(session.block.started * 1_000_000) % 2**32
    return {"pid": session.pid, "virtualtransaction": f"{session.pid}/{number}", "fastpath": False}


def _id_locks(sessions: Iterable[Session]) -> Iterator[dict[str, object]]:
    """As in PostgreSQL, a transaction holds its own ID."""
    for session in sessions:
        if (own := transaction_id(session)) is not None:
            lock = {"locktype": "transactionid", "transactionid": own, "mode": "ExclusiveLock", "granted": True}
            yield _holder(session) | lock


def transaction_id(session: Session) -> int | None:
    """The ``xid`` of a session's transaction, if it has asked for one."""
    own = session.coordination.ids.own
    return None if own is None else own.id % 2**32


def blocking_pids(database: SessionRegistry, pid: int) -> list[int]:
    """The sessions that hold a lock that conflicts with a session's request, or wait for one ahead of it."""
    sessions = database.sessions()
    awaited = next((session.coordination.awaited for session in sessions if session.pid == pid), None)
    if awaited is None or not awaited[0][0].waits:  # NOWAIT and SKIP LOCKED wait only for the leader's answer.
        return []
    requests, waiter, is_behind = awaited[0], awaited[0][0].owner, False
    owners = set(database.locks.local.blockers(waiter))
    cluster = database.locks.cluster
    locks = () if owners or cluster is None else cluster.listing()
    held: dict[object, int] = defaultdict(int)
    for lock in locks:
        if lock.owner == waiter and lock.granted:
            held[lock.space, lock.key] |= lock.mode
    for lock in locks:  # the waiting ones are in order of arrival
        if lock.owner == waiter:
            is_behind |= not lock.granted
        elif not lock.granted and held[lock.space, lock.key] & modes.CONFLICTS[lock.mode]:
            continue  # A session overtakes those that wait for it.
        elif (lock.granted or not is_behind) and any(_conflicts(request, lock) for request in requests):
            owners.add(lock.owner)
    return sorted(session.pid for session in sessions if session.coordination.owner in owners)


def _conflicts(request: LockRequest, lock: LockInfo) -> bool:
    """Whether a lock excludes a request. Another thread owns the request, so its keys are copied."""
    if lock.space != request.space or not lock.mode & modes.CONFLICTS[request.mode]:
        return False
    if lock.key is ALL or ALL in request.keys:
        return True
    return not LockRequest(lock.owner, lock.space, (lock.key,), lock.mode).keys.isdisjoint(tuple(request.keys))
