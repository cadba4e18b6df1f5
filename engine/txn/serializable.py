"""SERIALIZABLE transactions, which record their reads and validate them at commit.

The method is backward validation (Kung and Robinson, "On Optimistic Methods for Concurrency Control", 1981). A writing
transaction commits only if nothing that it read changed after its snapshot. The commit order is therefore a serial
order. A transaction without writes sees one state of that order and needs no validation. With `read_only`, it is an
ordinary transaction.

The old row versions that the snapshot preserves also tell which keys have changed. A separate class keeps the cost of
recording out of the other isolation levels.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.reading.read_set import Range, ReadSet, TableReads
from exdbsql.engine.txn.reading.reads import primary_of
from exdbsql.engine.txn.transaction import Savepoint, Transaction
from exdbsql.schema.model.objects.table import TableKind

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

MOST_DISK_KEYS: Final = 100_000
"""After so many rows from indexes, all of a table on disk counts as read."""

Changed = Sequence[tuple[StoredTable, Mapping[Key, Row | None]]]


class SerializableTransaction(Transaction):
    """A transaction that remembers what it reads; made by ``Database.begin``.

    Attributes:
        reads: what it has read, by committed table.
    """

    __slots__ = ("_altered", "reads")

    def __init__(self, database: EngineState, read_only: bool, isolation: str) -> None:
        self.reads: ReadSet = {}
        self._altered: dict[StoredTable, int] = {}
        """For each table, the index in `catalog.steps` of the last statement that altered it."""
        super().__init__(database, read_only, isolation)

    def _observed_stores(self) -> list[StoredTable | None]:
        return [*super()._observed_stores(), *self.reads]

    def limit_reads(self, most: int) -> None:
        """Count more than `most` reads of a table as a scan."""
        for reads in self.reads.values():
            if reads.number > most:
                reads.read_all()

    def note_alteration(self, store: StoredTable) -> None:
        """Remember a table whose rows DDL may validate. They count as read only if a savepoint undoes the DDL."""
        if store.is_committed:
            self._altered[store] = self._count_ddl()

    def rollback_to(self, mark: Savepoint) -> None:
        """Undo changes. Undone DDL counts as a scan, because the commit will not repeat its validation."""
        super().rollback_to(mark)
        for store, earlier in self._altered.items():
            if earlier >= self._count_ddl():
                self.record_scan(store)

    def _count_ddl(self) -> int:
        return 0 if self.catalog is None else len(self.catalog.steps)

    def _reads_of(self, store: StoredTable) -> TableReads:
        reads = self.reads.get(store)
        if reads is None:
            if not store.is_committed:
                return self._scan_original(store)
            reads = self.reads[store] = TableReads()
        return reads

    def _scan_original(self, private: StoredTable) -> TableReads:
        """Count any read of an altered table as a scan of the committed one. Reads of a new table cannot conflict.

        The mapping happens now, because a savepoint can undo the DDL before the commit, and the reads still count.
        While the first DDL statement runs, the transaction has no catalog yet.
        """
        scan = TableReads()
        scan.read_all()
        shared = self._database.tables_by_id if self.catalog is None else self.catalog.shared
        if (original := shared.get(private.definition.id)) is not None:
            self.reads[original] = scan
        return scan

    # Reads: each says what it depends on before it looks

    def get(self, store: StoredTable, key: Key) -> Row | None:
        """The row with this key, or None."""
        reads = self._reads_of(store)
        if not reads.whole:
            reads.keys.add(key)
        return super().get(store, key)

    def get_many(self, store: StoredTable, keys: Collection[Key]) -> list[Row]:
        """The rows with these keys."""
        reads = self._reads_of(store)
        if not reads.whole:
            reads.keys.update(keys)
        return super().get_many(store, keys)

    def get_each(self, store: StoredTable, keys: Collection[Key]) -> list[Row | None]:
        """The row of each key, or None."""
        reads = self._reads_of(store)
        if not reads.whole:
            reads.keys.update(keys)
        return super().get_each(store, keys)

    def record_scan(self, store: StoredTable) -> None:
        """Record that a result depends on all rows of a table."""
        self._reads_of(store).read_all()

    def seek(self, index: Index, value: Any, columns: frozenset[int] | None = None) -> Iterable[Row]:
        """Rows whose key in `index` equals `value`."""
        items = self.seek_items(index, value, columns)
        return [row for _, row in items] if type(items) is list else (row for _, row in items)

    def seek_many(self, index: Index, values: Collection[Any]) -> list[Row]:
        """As `seek`, for several values."""
        return [row for value in values for row in self.seek(index, value)]

    def seek_many_items(self, index: Index, values: Collection[Any]) -> list[tuple[Key, Row]]:
        """As `seek_items`, for several values."""
        return [item for value in values for item in self.seek_items(index, value)]

    def seek_items(self, index: Index, value: Any, columns: frozenset[int] | None = None) -> Iterable[tuple[Key, Row]]:
        """As `seek`, with the keys."""
        reads = self._reads_of(index.store)
        if reads.whole:
            return super().seek_items(index, value, columns)
        reads.values.setdefault(index, set()).add(value)
        items = super().seek_items(index, value, columns)
        if type(items) is not list:
            return self._noted(reads, items, index.store)
        reads.keys.update([key for key, _ in items])
        return items

    def range(
        self,
        index: Index | StoredTable,
        low: Any = None,
        high: Any = None,
        low_inclusive: bool = True,
        high_inclusive: bool = True,
        reverse: bool = False,
        nulls: bool = True,
        limit: int | None = None,
        any_order: bool = False,
        with_keys: bool = False,
        columns: frozenset[int] | None = None,
    ) -> Iterable[Any]:
        """Rows whose key in `index` lies between `low` and `high`; all of the range counts as read."""
        if not isinstance(index, Index):
            index = primary_of(index)
        reads = self._reads_of(index.store)
        if low is None and high is None:
            reads.read_all()
        elif not reads.whole:
            bounds: Range = (low, high, low_inclusive, high_inclusive)
            reads.ranges.setdefault(index, {})[bounds] = None
        items = super().range(
            index, low, high, low_inclusive, high_inclusive, reverse, nulls, with_keys=True, columns=columns
        )
        items = islice(self._noted(reads, items, index.store), limit)
        return items if with_keys else (row for _, row in items)

    @staticmethod
    def _noted(reads: TableReads, items: Iterable[tuple[Key, Row]], store: StoredTable) -> Iterable[tuple[Key, Row]]:
        rest, add = iter(items), reads.keys.add
        if not reads.whole:
            most = MOST_DISK_KEYS if store.is_on_disk else None
            for item in islice(rest, most):
                add(item[0])
                yield item
            if most and len(reads.keys) >= most:
                reads.read_all()
        yield from rest


def check_reads(database: EngineState, transaction: SerializableTransaction) -> None:
    """What a transaction has read must not have changed since its snapshot; call it under the commit lock.

    Raises:
        ConflictError: it has changed, or a table is gone.
    """
    reads = transaction.reads
    for store in reads:
        if store.is_obsolete:
            raise constraints.missing_table_conflict(store.name)
    snapshot = transaction.snapshot
    for store, found in reads.items():
        if store.changed_at <= snapshot:
            continue
        if store.is_on_disk and snapshot < database.ddl_versions.state_replaced_at:
            raise constraints.replaced_state_conflict()  # a snapshot replaces such a table without listing its changes
        has_only_keys = not (found.whole or found.values or found.ranges)
        if not has_only_keys and _has_too_many_changes(store, snapshot):
            raise constraints.many_changes_conflict(store.name)
        key = found.first_changed(store.changed_keys(snapshot, found.keys if has_only_keys else None), store.newest)
        if key is not None:
            raise constraints.read_conflict(store, key, store.winner_of(key))


def _has_too_many_changes(store: StoredTable, snapshot: int) -> bool:
    """Whether the keys that have changed in a table on disk might not fit into memory."""
    storage = store.storage
    return storage.has_bulk_change_after(snapshot) or (
        storage.is_frozen_at(snapshot) and storage.version_count() > MOST_DISK_KEYS
    )


def check_pending(pending: Iterable[ReadSet], own: Changed, reads: ReadSet | None, holder: object) -> None:
    """Check LOCAL and DISTRIBUTED rows against this node's pending commits.

    A pending commit may be ordered after this transaction. The transaction must therefore not write what a pending
    SERIALIZABLE commit has read. If it becomes pending itself (`reads` is given), it must not have read what a pending
    commit writes.

    Raises:
        ConflictError: naming the row.
    """
    for others in pending:
        for store, writes in own:
            read = others.get(store)
            if read is None:
                continue
            key = read.first_changed(writes, writes.get)
            if key is not None:
                raise constraints.pending_conflict(store, constraints.key_text(store, key))
    for store, read in (reads or {}).items():
        if not store.reserved:
            continue
        for key in store.reserved.keys_of_others(holder) if read.whole or read.values or read.ranges else read.keys:
            if store.reserved.key_taken(key, holder):
                raise constraints.pending_conflict(store, constraints.key_text(store, key))


def local_part(reads: ReadSet) -> ReadSet:
    """Return the reads of non-replicated tables."""
    return {store: read for store, read in reads.items() if store.kind is not TableKind.REPLICATED}
