"""Removes the row versions that no open snapshot needs. Commits and ending readers do this under the commit lock.

Pruning can pass the snapshot of a READ COMMITTED transaction that is between two statements (`IdleSnapshots`).
The next statement of such a transaction takes a new snapshot. The old one serves only to find the written rows that
others have changed. When old versions accumulate, the pruning thread finds these *stale* keys and *releases* the snapshot.

1. The transaction keeps its version and log position, so its conflicts and its certification stay the same. A stale key
   is a conflict for as long as the transaction has a write to it.
2. A released transaction calls `refresh` before it reads again, also at its commit. The search for the locks of
   its writes also reads rows.
3. The pruning thread holds the commit lock. It sets `Transaction.released`, and then tests whether the session is idle.
   A session becomes busy, and then tests `released`. If that is set, it waits for the lock before it changes its writes.
4. Cursors, unfinished results, exported snapshots and open large objects keep their versions.
5. After DDL, `refresh` may decline to move the snapshot. The pruning thread therefore moves it instead, if `refresh`
   would do the same.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from exdbsql.engine.mvcc.old_snapshots import OldSnapshots
from exdbsql.engine.mvcc.tables.overlay import changed_among
from exdbsql.engine.mvcc.tables.table import StoredTable, footprint_of
from exdbsql.engine.txn.transaction import Released, Transaction
from exdbsql.schema.errors import Error
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_FEW_CHAINS: Final = 64
_PRUNE_EVERY: Final = 16
"""While snapshots are open and no table has old versions of more than `_FEW_CHAINS` rows, few versions prune."""

LEAST_CHANGES: Final = 48
CHANGES_PER_SNAPSHOT: Final = 16
"""A release visits every snapshot. It waits for so many changed rows, so its cost for each is constant."""

_MANY_INTERVALS: Final = 8
_MOVE_BYTES: Final = 80
"""One key in `TableIdentity.moves`."""


class Pruner:
    """Tracks the tables with old row versions or rows of an earlier layout, and decides when to clean them.

    Attributes:
        unpruned: tables that retain old row versions, and the first of `converting`.
        converting: the tables with rows of an earlier layout. Each pruning takes a step for one of them.
        is_wanted: a snapshot ended during a commit, which must prune after it releases the lock.
    """

    __slots__ = ("_database", "_old_snapshots", "_snapshots", "converting", "idle_snapshots", "is_wanted", "unpruned")

    def __init__(self, database: EngineState) -> None:
        self.unpruned: dict[StoredTable, None] = {}
        self.converting: dict[StoredTable, None] = {}
        self.is_wanted = False
        self.idle_snapshots = IdleSnapshots()
        self._database = database
        self._snapshots = database.snapshots
        self._old_snapshots = OldSnapshots(database.disk, database.snapshots)

    def prune(self) -> None:
        """Remove row versions that no snapshot needs, or leave that to a commit in progress."""
        self.is_wanted = True
        while self.is_wanted and not self._database.commit_lock.locked():
            with self._database.commit_lock:
                self.is_wanted = False
                self.prune_if_worthwhile()

    def prune_if_worthwhile(self) -> None:
        """Prune at intervals, or if a table has many old versions. The caller holds the commit lock."""
        version, replaced_at = self._database.head[0], self._database.ddl_versions.replaced_at
        is_due = not self._snapshots.holders or not version % _PRUNE_EVERY or replaced_at == version
        for store in self.unpruned:
            if is_due or store.version_count() > _FEW_CHAINS:
                self.prune_locked()
                return

    def prune_if_wanted(self) -> None:
        """Prune for a reader that ended during a commit. Call this after releasing the commit lock."""
        if self.is_wanted:
            self.prune()

    def prune_locked(self) -> None:
        """Drop what no open snapshot needs; the caller holds the commit lock."""
        self.prune_tables()
        if self.unpruned:
            self.idle_snapshots.release_if_due(self._database)
            if self._old_snapshots.is_due:
                self._old_snapshots.review(self.unpruned.keys() - self._database.installing, self._database.head[0])
        if self.converting:
            self.convert_some(next(iter(self.converting)))

    def prune_tables(self, *, is_urgent: bool = False) -> None:
        """Drop the row versions before the oldest floor. The caller holds the commit lock."""
        floor = self._snapshots.oldest_floor() if self._snapshots.holders else None
        kept: dict[StoredTable, None] = {}
        for store in self.unpruned:
            has_past = store.identity.past and not store.identity.prune(floor)
            if not store.storage.prune(floor, is_urgent) or has_past:
                kept[store] = None
        self.unpruned = kept

    def thin(self, stores: Iterable[StoredTable]) -> None:
        """Drop the row versions between the open snapshots. The caller holds the commit lock."""
        if (readers := self._snapshots.readers(self._database.head[0])) is not None:
            is_read = readers.overlap_test()
            for store in stores:
                if store not in self._database.installing:  # Its chains have a future version.
                    store.storage.thin(is_read)

    def old_bytes(self) -> int:
        """Estimate the memory that only old snapshots need. Any thread may ask."""
        tables = list(self.unpruned)
        replaced = {step.old for table in tables for step in table.identity.past}
        size = sum(one.size for one in replaced) + sum(one.storage.old_bytes() for one in {*tables, *replaced})
        moves = [keys for table in tables for _, keys in table.identity.moves[:] if isinstance(keys, dict)]
        size += _MOVE_BYTES * sum(len(keys) + 2 for keys in moves)
        return size

    def convert_some(self, store: StoredTable, least: int = 0) -> None:
        """Rewrite some rows of a table in `converting`, and move it to the end. The caller holds the commit lock."""
        earlier = store.lazy_frees()[0]
        self._database.memory.used += store.storage.convert_some(least)
        del self.converting[store]
        if store.storage.is_converting:
            self.converting[store] = None
        else:
            self._database.hooks.on_discarded({earlier: footprint_of([store]).get(store.lazy_frees()[0], 0)}, ())
        if self.converting:
            self.unpruned[next(iter(self.converting))] = None


class IdleSnapshots:
    """Decides when to release. `written_rows` counts since the last release, and the rest is the state after it."""

    def __init__(self) -> None:
        self.written_rows = self._version = self._rows = self._holders = 0

    def release_if_due(self, database: EngineState) -> None:
        """Release the idle snapshots and prune again. The caller holds the commit lock, and has just pruned."""
        snapshots, rows = database.snapshots, _rows_with_versions(database)
        interval = LEAST_CHANGES + CHANGES_PER_SNAPSHOT * len(snapshots.holders)
        self._rows = min(self._rows, rows)
        has_fewer_holders = len(snapshots.holders) < self._holders
        is_due = (
            max(rows - self._rows, self.written_rows) >= interval
            or database.ddl_versions.replaced_at > self._version
            or (
                has_fewer_holders
                and (rows > _MANY_INTERVALS * interval or database.ddl_versions.replaced_at > snapshots.least_floor)
            )
        )
        if not is_due or database.in_force is None:
            return
        floors = [database.head[0]]
        for holder in list(snapshots.holders):
            if (floor := snapshots.holders.get(holder)) is not None:
                floors.append(max(floor, _release(database, holder)) if isinstance(holder, Transaction) else floor)
        snapshots.least_floor = max(snapshots.least_floor, min(floors))
        database.pruner.prune_tables()
        self.written_rows = 0
        self._version, self._rows, self._holders = database.head[0], _rows_with_versions(database), len(snapshots)


def _rows_with_versions(database: EngineState) -> int:
    return sum([store.version_count() for store in database.pruner.unpruned])


def _release(database: EngineState, txn: Transaction) -> int:
    """Release a snapshot if that is possible. Return the version up to which it has been released, or -1."""
    version = database.head[0]
    if txn.isolation != READ_COMMITTED or not hasattr(txn, "locker"):
        return -1
    if txn.is_aborted and txn.locker.is_idle:
        return version
    released = txn.released = txn.released or Released()
    is_idle = txn.locker.is_idle
    snapshot, has_ddl, has_writes = txn.snapshot, bool(txn.catalog or txn.emptied), txn.has_writes
    # A transaction without writes does not wait. If it has taken a new snapshot meanwhile, `released` is gone.
    if not is_idle or txn.released is not released or txn.descriptors or database.snapshots.keeps(snapshot):
        return released.version
    with suppress(Error):  # The transaction keeps its versions, and meets the conflict or the disk error itself.
        if snapshot == version or (
            _move(database, txn) if has_ddl else not has_writes or _note_stale_keys(txn, released)
        ):
            released.version = version
    return released.version


def _note_stale_keys(txn: Transaction, released: Released) -> bool:
    since = max(txn.snapshot, released.version)
    for overlay in txn.overlays:
        store = overlay.store
        if store.is_obsolete:  # `follow_remote_ddl` compares its rows with those of its replacement.
            return False
        if store.changed_at > since and (keys := changed_among(store, since, overlay.writes)):
            released.stale.setdefault(store, {}).update(dict.fromkeys(keys))
    return True


def _move(database: EngineState, txn: Transaction) -> bool:
    """Rule 5. A catalog that must follow other DDL does so before `refresh`, without waiting."""
    is_current = txn.catalog is None or txn.catalog.base is database.dictionary
    if not is_current or txn.newer_rows or not txn.may_move():
        return False
    if txn.has_one_snapshot:
        txn.has_one_snapshot, txn.first_snapshot = False, txn.snapshot
    txn.position = database.head[1]
    txn.snapshot = database.head[0]  # This comes last, because a statement that sees it does not wait.
    return True
