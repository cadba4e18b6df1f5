"""Implements ``pg_locks`` and ``pg_blocking_pids`` for the sessions of several nodes.

Each node reports what its own sessions hold and await, which includes the locks that it has granted under a loan (R22).
Who waits for whom comes from the lock tables: the leader's, and that of each node for its node-local tables. The leader
knows every holder that delays a request, because that request has recalled the loan.

The keys of row locks stay on their nodes. A waiter and the holders that delay it get the same number in `page`.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from exdbsql.cluster.locks.table import LockInfo, LockWait, Owner, has_listed_keys
from exdbsql.schema.isolation.lock_modes import RELATIONS
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.session.session import Session, SessionRegistry
from exdbsql.session.system.lock_status import Locker, blocking_pids, lock_rows, lock_type, locked_relation, lockers_of


class LockReport(NamedTuple):
    """The locks of one node.

    Attributes:
        lockers: its sessions.
        locks: their brief listing.
        waits: the waits in its own lock table.
        term: the term in which it serves the cluster's locks, or 0.
        cluster_waits: the waits in that lock table.
    """

    lockers: list[tuple[Owner, Locker]]
    locks: list[LockInfo]
    waits: list[LockWait]
    term: int
    cluster_waits: list[LockWait]


def lock_report(database: SessionRegistry, check: Callable[[], None], with_ahead: bool) -> LockReport:
    """The report of this node. `check` can end a wait for the listener. Only `blocking_pids` needs `with_ahead`."""
    locks, cluster = database.locks, database.locks.cluster
    lockers, listing = [*lockers_of(database).items()], locks.listing(is_brief=True, check=check)
    term, waits = (0, []) if cluster is None else cluster.waits(check, with_ahead)
    return LockReport(lockers, listing, locks.local.waits(with_ahead), term, waits)


class ClusterLocks:
    """The merged reports of the nodes. Those of other nodes consist of plain tuples."""

    def __init__(self, database: SessionRegistry, received: Iterable[Any]) -> None:
        reports = [*map(LockReport._make, received)]
        leader = max(reports, key=lambda report: report.term)
        self._database, self._has_leader = database, leader.term > 0
        self._lockers = {owner: Locker._make(one) for report in reports for owner, one in report.lockers}
        self._owners = {locker.pid: owner for owner, locker in self._lockers.items()}
        self._locks = [LockInfo._make(one) for report in reports for one in report.locks]
        waits = map(LockWait._make, [*leader.cluster_waits, *(one for report in reports for one in report.waits)])
        waiting = {owner for owner, locker in self._lockers.items() if locker.waits_since is not None}
        self._waits = {wait.owner: wait for wait in waits if wait.owner in waiting}

    def blocking_pids(self, pid: int, contested: Callable[[], list[LockInfo]]) -> list[int]:
        """``pg_blocking_pids``. Without the leader's report, this node still knows the waits among its own sessions."""
        if (wait := self._waits.get(self._owners.get(pid, (-1, -1)))) is None:
            return [] if self._has_leader else blocking_pids(self._database, pid, contested)
        owners = {*wait.ahead, *(owner for owner, _ in wait.holders)}
        return sorted(self._lockers[owner].pid for owner in owners if owner in self._lockers)

    def awaited(self) -> dict[int, list[tuple[str, str | None]]]:
        """By pid, the type of each lock that a session awaits, and the stored name of its relation, if it has one."""
        found: dict[int, dict[tuple[str, str | None], None]] = {}
        for lock in self._locks:
            wait = self._waits.get(lock.owner)
            if not lock.granted and lock.owner in self._lockers and (wait is None or wait.space == lock.space):
                target = lock_type(lock.space), locked_relation(self._database, lock)
                found.setdefault(self._lockers[lock.owner].pid, {})[target] = None
        return {pid: list(targets) for pid, targets in found.items()}

    def rows(self, reader: Session) -> list[dict[str, object]]:
        """``pg_locks``."""
        return lock_rows(self._database, self._lockers, self._with_pages(), reader)

    def _with_pages(self) -> Iterator[tuple[LockInfo, int | None]]:
        awaited = [lock for lock in self._locks if not lock.granted]
        pages = {owner: page for page, owner in enumerate(dict.fromkeys(lock.owner for lock in awaited))}
        waits = [wait for wait in self._waits.values() if wait.owner in pages and not has_listed_keys(wait.space)]
        delaying = {(owner, wait.space, mode) for wait in waits for owner, mode in wait.holders}
        node_local = {lock.key for lock in awaited if lock.space == RELATIONS and self._is_node_local(lock.key)}
        for lock in self._locks:
            if not lock.granted and lock.owner in self._waits and self._waits[lock.owner].space != lock.space:
                continue  # It is another part of the same call.
            if has_listed_keys(lock.space):
                yield lock, lock.owner[0] if lock.space == RELATIONS and lock.key in node_local else None
            elif not lock.granted:
                yield lock, pages[lock.owner]
            elif lock.key and (lock.key != 1 or (lock.owner, lock.space, lock.mode) not in delaying):
                yield lock, None
        for wait in waits:
            for owner, mode in dict(sorted(wait.holders)).items():  # the strongest mode of each
                yield LockInfo(owner, wait.space, 1, mode, False, True), pages[wait.owner]

    def _is_node_local(self, table_id: Any) -> bool:
        """The locks of such a table conflict only within a node."""
        store = self._database.engine.tables_by_id.get(table_id)
        return store is not None and store.kind is not REPLICATED
