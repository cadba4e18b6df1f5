"""Frees the rows and indexes that DDL, a rollback or the end of a session has discarded.

A job starts once enough has been discarded.

1. It waits for a *grace period*, until the transactions and cursors that were open at its start have ended.
2. It then empties the dropped, truncated and rewritten tables (:mod:`exdbsql.engine.mvcc.freeing`).
3. If storage remains after a moment, it releases the stale plans and runs a full collection. Rows are untracked, so
   they never start one themselves. This frees dropped indexes, the tables of a rollback, and the tables that `note`
   excludes. During a long grace period, it also frees the tables that no open transaction uses.
"""

import gc
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, cast
from weakref import WeakKeyDictionary, ref

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.snapshots import Keeper
from exdbsql.engine.mvcc.freeing import free_table
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.memory.collector import COLLECTION, collect_all
from exdbsql.schema.memory.lazy_free import Footprint, LazyFree
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.threads.jobs import LOW
from exdbsql.schema.threads.on_demand import OnDemand, run_if_due
from exdbsql.schema.threads.steps import BLOCKED, Steps

WORTH_BYTES: Final = 4 * 2**20
"""Less is left to the next statement and the collector's own runs, unless the disk is full."""

_POLL_S: Final = 0.05
_POLLS_BEFORE_COLLECTIONS: Final = (4, 20, 100)
"""A series of attempts. The statement that discarded the storage holds it for a moment longer."""


class _GracePeriod:
    """Some dropped tables, and those who may still read them. It begins under the commit lock."""

    def __init__(self, engine: Engine, tables: list[ref[StoredTable]], transactions: Iterable[Keeper | None]) -> None:
        self.tables, self._snapshots, self._version = tables, engine.snapshots, engine.head[0]
        self.readers = [*cast(Iterable[Keeper], engine.snapshots.holders.copy()), *filter(None, transactions)]

    def is_over(self) -> bool:
        """A reader may have passed its snapshot to a cursor or another transaction, so the floor is read last."""
        self.readers = [reader for reader in self.readers if reader.is_open]
        return not self.readers and ((floor := self._snapshots.oldest_floor()) is None or floor >= self._version)


class Reclaimer:
    """Frees the discarded storage of one database.

    Args:
        engine: that database.
        release_plans: discards the plans that hold dropped tables or indexes.
        transactions: lists those of the sessions. One that moves its snapshot is unregistered for a moment.
        is_node: whether the database belongs to a cluster, also while it is detached.
    """

    def __init__(
        self,
        engine: Engine,
        release_plans: Callable[[], None],
        transactions: Callable[[], Iterable[Keeper | None]],
        *,
        is_node: bool,
    ) -> None:
        self._engine, self._release_plans, self._transactions = engine, release_plans, transactions
        self._reported: deque[tuple[ref[LazyFree], int]] = deque()
        self._reported_bytes, self._is_node = 0, is_node
        self._dropped: set[ref[StoredTable]] = set()
        self._grace: _GracePeriod | None = None
        self._needs_grace = False
        self._job = OnDemand(engine.jobs, "reclaim", LOW._replace(longest_s=_POLL_S, blocked_s=_POLL_S), self._steps)
        self._collection = engine.jobs.job(COLLECTION, LOW)

    def note(self, discarded: Footprint, dropped: Iterable[StoredTable]) -> None:
        """Have storage freed. This method never blocks, so a commit or a destructor may call it.

        A cluster's LOCAL and DISTRIBUTED tables are never emptied. A node ships, saves or restores their rows without a
        transaction, also after their drop.
        """
        for table in dropped:
            if table.kind is REPLICATED or table.definition.is_temporary or not self._is_node:
                self._dropped.add(ref(table, self._dropped.discard))
        self._reported.extend((ref(lazy_free), size) for lazy_free, size in discarded.items() if size)
        self._reported_bytes += sum(discarded.values())
        if self._reported_bytes >= self._worth_bytes():
            self._job.request()

    def collect(self) -> bool:
        """Take step 3. Return False instead if the last collection is too recent."""
        return run_if_due(self._collection, self._collect)

    def _collect(self) -> None:
        self._release_plans()
        if gc.isenabled():
            collect_all(self._engine.created_at)

    def _worth_bytes(self) -> int:
        return 1 if self._engine.disk.shortage else WORTH_BYTES

    def _steps(self) -> Steps[None]:
        """A series of collections begins with each report, and whenever a reader ends."""
        held: WeakKeyDictionary[LazyFree, int] = WeakKeyDictionary()
        series: list[int] = []
        polls = 0
        while True:
            is_reported = self._take_reported(held)
            if self._advance_grace() or is_reported:
                series = list(_POLLS_BEFORE_COLLECTIONS)
            if sum(held.values()) < self._worth_bytes():
                self.note(dict(held), ())
                break
            if not (series or self._grace or self._needs_grace):
                break
            if series and (polls := polls + 1) > series[0] and self.collect():
                series, polls = series[1:], 0
            yield BLOCKED
            self._job.take_request()
        self._grace = None  # Its transactions must not stay in memory.

    def _take_reported(self, held: WeakKeyDictionary[LazyFree, int]) -> bool:
        if self._reported_bytes < self._worth_bytes():
            return False
        self._reported_bytes, self._needs_grace = 0, True
        while self._reported:
            reference, size = self._reported.popleft()
            if (lazy_free := reference()) is not None:
                held[lazy_free] = size
        return True

    def _advance_grace(self) -> bool:
        """Take steps 1 and 2 as far as possible. Return whether a reader or the grace period has ended."""
        if self._grace is None and self._needs_grace:
            self._under_commit_lock(self._begin_grace)
        if (grace := self._grace) is None:
            return False
        readers = len(grace.readers)
        if grace.is_over():
            self._under_commit_lock(lambda: self._end_grace(grace))
        return self._grace is None or len(grace.readers) < readers

    def _under_commit_lock(self, work: Callable[[], None]) -> None:
        """Skip the work if the lock stays taken. Its holder may wait for the disk space that a collection frees."""
        if (lock := self._engine.commit_lock).acquire(timeout=_POLL_S):
            try:
                work()
            finally:
                lock.release()
            self._engine.pruner.prune_if_wanted()

    def _begin_grace(self) -> None:
        tables = list(self._dropped.copy())
        self._grace, self._needs_grace = _GracePeriod(self._engine, tables, self._transactions()), False

    def _end_grace(self, grace: _GracePeriod) -> None:
        self._grace = None
        self._engine.pruner.prune_tables()  # Their successors keep them for old snapshots.
        for reference in grace.tables:
            self._dropped.discard(reference)
            if (table := reference()) is not None:
                free_table(table)
