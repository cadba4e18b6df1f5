"""Implements ``pg_locks`` and ``pg_blocking_pids`` for the sessions of one node."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Final, NamedTuple

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import LockInfo, LockRequest, Owner, Space
from exdbsql.schema.catalogs.declarations import CATALOGS
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.threads.preemption import yielding
from exdbsql.session.session import Session, SessionRegistry

_ROW_MODES: Final = {modes.KEY_SHARE: "AccessShareLock", modes.SHARED: "ShareLock", modes.PROBE: "ShareLock"}


def lock_type(space: Space) -> str:
    """PostgreSQL's name for the kind of a lock."""
    if space[0] in ("row", "unique", modes.EXCLUSION):
        return "tuple"
    return "object" if space == modes.CATALOG else str(space[0])


class Locker(NamedTuple):
    """What ``pg_locks`` shows of a session.

    Attributes:
        database: the OID of its database.
        transaction: a number that tells its transaction from its other ones.
        waits_since: the Unix time at which it began to wait for a lock, or None.
    """

    pid: int
    database: int
    transaction: int
    transaction_id: int | None
    waits_since: float | None

    def columns(self) -> dict[str, object]:
        """The columns that identify its transaction."""
        return {"pid": self.pid, "virtualtransaction": f"{self.pid}/{self.transaction}", "fastpath": False}


def lockers_of(database: SessionRegistry) -> dict[Owner, Locker]:
    """The sessions of this node."""
    dictionary = database.engine.dictionary
    return {session.coordination.owner: _locker(session, dictionary) for session in database.sessions()}


def _locker(session: Session, dictionary: Dictionary) -> Locker:
    database, awaited = dictionary.oid_of.database(session.coordination.database_name), session.coordination.awaited
    number = int(session.block.started * 1_000_000) % 2**32
    return Locker(session.pid, database, number, transaction_id(session), None if awaited is None else awaited[1])


def lock_status(database: SessionRegistry, reader: Session) -> list[dict[str, object]]:
    """The rows of ``pg_locks`` for this node.

    The row locks of a session appear once per table and mode. An awaited row appears separately, with a number in
    `page` that its holders and waiters share.
    """
    sessions = {session.coordination.owner for session in database.sessions()}
    locks = [lock for lock in database.locks.listing() if lock.owner in sessions]
    whole = {lock.space for lock in locks if lock.key is ALL}
    pages = {
        (lock.space, ALL if lock.space in whole else lock.key): number
        for number, lock in enumerate(lock for lock in locks if not lock.granted)
    }
    distinct: dict[tuple[LockInfo, int | None], None] = {}
    for lock in locks:
        if lock_type(lock.space) != "tuple":
            distinct[lock, None] = None
        elif (
            page := pages.get((lock.space, ALL if lock.space in whole else lock.key))
        ) is not None or lock.key is not ALL:
            distinct[lock._replace(key=None), page] = None
    return lock_rows(database, lockers_of(database), distinct, reader)


def lock_rows(
    database: SessionRegistry,
    lockers: Mapping[Owner, Locker],
    locks: Iterable[tuple[LockInfo, int | None]],
    reader: Session,
) -> list[dict[str, object]]:
    """The distinct rows of locks with their `page`. Tools expect at least the reader's lock on ``pg_locks`` itself."""
    rows = {}
    for lock, page in yielding(locks):
        if (locker := lockers.get(lock.owner)) is None:
            continue
        since = None if lock.granted else locker.waits_since
        row: dict[str, object] = {
            "locktype": lock_type(lock.space),
            "database": locker.database,
            "page": page,
            **locker.columns(),
            "mode": modes.NAMES.get(lock.mode, "ShareLock" if lock.mode == modes.AWAIT_WRITERS else "ExclusiveLock"),
            "granted": lock.granted,
            "waitstart": since and datetime.fromtimestamp(since, UTC),
        }
        if row["locktype"] == "tuple":
            row["mode"] = _ROW_MODES.get(lock.mode, "ExclusiveLock")
        elif isinstance(lock.key, tuple):
            high, low = lock.key if len(lock.key) == 2 else divmod(lock.key[0], 2**32)
            row |= {"classid": high % 2**32, "objid": low % 2**32, "objsubid": len(lock.key)}
        if (relation := locked_relation(database, lock)) is not None:
            row["relation"] = database.engine.dictionary.oid_of.relation(relation)
        rows[tuple(row.items())] = row
    own = _locker(reader, reader.dictionary)
    own_lock = {"locktype": "relation", "database": own.database, "relation": CATALOGS["pg_locks"]}
    own_lock |= {"mode": "AccessShareLock", "granted": True}
    return [*rows.values(), *_id_locks(lockers.values()), own.columns() | own_lock]


def locked_relation(database: SessionRegistry, lock: LockInfo) -> str | None:
    """The stored name of the table or sequence that a lock covers, wholly or in part."""
    table_id = (
        lock.space[1] if lock_type(lock.space) == "tuple" else lock.key if lock.space == modes.RELATIONS else None
    )
    if not isinstance(table_id, int):
        return None
    relation = database.engine.tables_by_id.get(table_id) or database.engine.dictionary.sequence_by_id(table_id)
    return None if relation is None else relation.name


def _id_locks(lockers: Iterable[Locker]) -> Iterator[dict[str, object]]:
    """As in PostgreSQL, a transaction holds its own ID."""
    for locker in lockers:
        if (own := locker.transaction_id) is not None:
            lock = {"locktype": "transactionid", "transactionid": own, "mode": "ExclusiveLock", "granted": True}
            yield locker.columns() | lock


def transaction_id(session: Session) -> int | None:
    """The ``xid`` of a session's transaction, if it has asked for one."""
    own = session.coordination.ids.own
    return None if own is None else own.id % 2**32


def contested_locks(database: SessionRegistry, check: Callable[[], None]) -> list[LockInfo]:
    """The cluster-wide locks of this node's sessions that can delay one of them. The event loop lists every key."""
    cluster = database.locks.cluster
    locks = [] if cluster is None else cluster.listing(check=check)
    awaited = {(lock.space, lock.key) for lock in locks if not lock.granted}
    whole = {space for space, key in awaited if key is ALL or space[0] == modes.EXCLUSION}
    return [lock for lock in locks if lock.key is ALL or lock.space in whole or (lock.space, lock.key) in awaited]


def blocking_pids(database: SessionRegistry, pid: int, contested: Callable[[], list[LockInfo]]) -> list[int]:
    """The sessions that hold a lock that conflicts with a session's request, or wait for one ahead of it.

    `contested` returns `contested_locks`, which a caller should compute once for all sessions.
    """
    waiting = database.pids.sessions.get(pid)
    awaited = None if waiting is None else waiting.coordination.awaited
    if awaited is None or not awaited[0][0].waits:  # NOWAIT and SKIP LOCKED wait only for the leader's answer.
        return []
    requests, waiter, is_behind = awaited[0], awaited[0][0].owner, False
    owners = set(database.locks.local.blockers(waiter))
    locks = () if owners or database.locks.cluster is None else contested()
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
    return sorted(session.pid for session in database.sessions() if session.coordination.owner in owners)


def _conflicts(request: LockRequest, lock: LockInfo) -> bool:
    """Whether a lock excludes a request. Another thread owns the request, so its keys are copied."""
    if lock.space != request.space or not lock.mode & modes.CONFLICTS[request.mode]:
        return False
    if lock.key is ALL or ALL in request.keys:
        return True
    return not LockRequest(lock.owner, lock.space, (lock.key,), lock.mode).keys.isdisjoint(tuple(request.keys))
