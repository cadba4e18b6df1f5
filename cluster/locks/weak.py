"""The weak table locks of a node's sessions, which need neither the lock table nor a message (R22).

1. A session adds its locks to `WeakHolder.entries`, and then reads `WeakLocks.contested`.
2. A strong request marks its table as contested, and then reads the entries of all sessions. It copies their locks on
   that table into the lock table, where waits and deadlocks are handled as for any lock.
3. While a table is contested, sessions request their weak locks on it from the lock table.

Each side writes before it reads, so at least one of them sees the other.

A session does not wait for its release to be sent, and may begin its next transaction first. The report of that
transaction's locks must follow the release, which would otherwise free them. See `WeakLocks.calls`.
"""

from collections import deque
from collections.abc import Callable, Collection, Hashable

from exdbsql.cluster.locks.table import LockRequest, Owner
from exdbsql.schema.isolation.lock_modes import RELATIONS, TableLocks
from exdbsql.schema.threads.locks import new_lock


class WeakHolder:
    """The weak locks of one session's transaction.

    Attributes:
        entries: the locks of its statements, in order.
        registered: the (table id, mode) that are in a lock table, and whether that is the leader's.
    """

    __slots__ = ("entries", "owner", "registered")

    def __init__(self, owner: Owner) -> None:
        self.owner = owner
        self.entries: dict[TableLocks, None] = {}
        self.registered: dict[tuple[int, int], bool] = {}

    def unregistered(self) -> set[tuple[int, int]]:
        """The locks that no lock table knows. Any thread may call it."""
        return set().union(*list(self.entries)).difference(self.registered)


class WeakLocks:
    """The weak locks of a node. Thread-safe.

    Attributes:
        contested: the tables with strong locks, and whether these are in the leader's lock table.
        holders: the sessions.
        mutex: protects `WeakHolder.registered`.
        calls: the sessions' calls of the lock client that have yet to run, in order.
    """

    def __init__(self) -> None:
        self.contested: dict[Hashable, bool] = {}
        self.holders: dict[Owner, WeakHolder] = {}
        self.mutex = new_lock()
        self.calls: deque[Callable[[], object]] = deque()

    def run_calls(self) -> None:
        """Run the queued calls. The caller must be the one that may use the lock client."""
        while self.calls:
            self.calls.popleft()()

    def contest(self, tables: Collection[Hashable], *, cluster_wide: bool) -> list[LockRequest]:
        """Mark tables as contested. Return the weak locks on them, which the caller must put into the lock table.

        The lock client contests cluster-wide, and the calls that precede those locks run first.
        """
        found = []
        with self.mutex:
            self.contested.update(dict.fromkeys(tables, cluster_wide))
            for holder in list(self.holders.values()):
                for table, mode in sorted(holder.unregistered()) if holder.entries else ():
                    if table in tables:
                        holder.registered[table, mode] = cluster_wide
                        found.append(LockRequest(holder.owner, RELATIONS, {table}, mode, False))
            earlier = len(self.calls) if cluster_wide else 0  # a release of the found locks needs the mutex
        for _ in range(earlier):
            self.calls.popleft()()
        return found

    def keep_contested(self, tables: Collection[Hashable], *, cluster_wide: bool) -> None:
        """End the contest of all other tables of one lock table."""
        with self.mutex:
            for table, is_wide in list(self.contested.items()):
                if is_wide == cluster_wide and table not in tables:
                    del self.contested[table]

    def to_request(self, holder: WeakHolder, wanted: TableLocks) -> list[tuple[LockRequest, bool]]:
        """Return the new locks on contested tables, and whether each is cluster-wide. The caller must acquire them."""
        found = []
        with self.mutex:
            for table, mode in sorted(wanted.difference(holder.registered)):
                if table in self.contested:
                    holder.registered[table, mode] = self.contested[table]
                    found.append((LockRequest(holder.owner, RELATIONS, {table}, mode), self.contested[table]))
        return found

    def to_release(self, holder: WeakHolder) -> list[tuple[LockRequest, bool]]:
        """Return the registered locks whose entries are gone. The caller must release them."""
        with self.mutex:
            gone = holder.registered.keys() - set().union(*holder.entries)
            return [
                (LockRequest(holder.owner, RELATIONS, {table}, mode), holder.registered.pop((table, mode)))
                for table, mode in gone
            ]
