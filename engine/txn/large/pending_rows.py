"""Holds the rows that a statement has read or computed, and has yet to write."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.disk.record_file import RecordFile
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.large.spilling import (
    Measure,
    measure_of,
    must_spill,
    replaced_bytes,
    review_early,
    sampled_size,
    spill_table,
)
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.types.column_batches import BATCH_ROWS, pack_batches, unpack_batch

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

BATCH_BYTES: Final = 1 << 20
ONE_BATCH: Final = 128
"""A list of up to so many target rows is not divided."""
_FIRST_ROWS: Final = 16
_MOST_ROWS: Final = 512


class PendingRows:
    """Rows for a table, in memory or, once they are too large, in a file. Either all or none have a label.

    Attributes:
        size: their estimated bytes.
    """

    def __init__(self, database: EngineState, table: Table) -> None:
        self._database, self._table = database, table
        self._held: list[tuple[list[Row], Sequence[Any] | None]] = []
        self._file: RecordFile | None = None
        self._count = self.size = 0

    def __len__(self) -> int:
        return self._count

    @property
    def is_spilled(self) -> bool:
        """Whether the rows are in the file."""
        return self._file is not None

    def add(self, rows: list[Row], size: int, labels: Sequence[Any] | None = None) -> None:
        """Take over a batch of rows."""
        self._held.append((rows, labels))
        self._count += len(rows)
        self.size += size
        if self._file is None and self._table.columns and must_spill(self._database, self._table, self.size):
            self._file = RecordFile(self._database.disk)
        if self._file is not None:
            for held, their_labels in self._held:
                for record in pack_batches(their_labels, held):
                    self._file.append(record)
            self._held.clear()

    def batches(self) -> Iterator[tuple[list[Row], Iterable[Any]]]:
        """Yield rows with their labels, in their order. All rows in memory are one batch."""
        if self._file is None:
            rows = list(chain.from_iterable(rows for rows, _ in self._held))
            yield rows, chain.from_iterable(labels or () for _, labels in self._held)
            return
        for labels, columns in map(unpack_batch, self._file):
            if preempted:
                give_way()
            yield list(zip(*columns, strict=True)), labels or ()

    def rows(self) -> Iterator[Row]:
        """Iterate over all rows."""
        return chain.from_iterable(rows for rows, _ in self.batches())


def sized_batches(rows: Iterable[Row], measure: Measure) -> Iterator[tuple[list[Row], int]]:
    """Yield batches of about `BATCH_BYTES` at most, with their sizes."""
    rest, count = iter(rows), _FIRST_ROWS
    while batch := list(islice(rest, count)):
        yield batch, (size := sampled_size(batch, measure))
        count = min(BATCH_ROWS, BATCH_BYTES * len(batch) // (size + 1) + 1)


def may_spill(txn: Transaction, store: StoredTable | None) -> bool:
    """Whether a change may use the disk. None stands for a view, whose triggers can write to any table."""
    placement, disk = txn._database.placement, txn._database.disk
    return (disk.is_open or placement.budget is not None) if store is None else placement.allows_disk(store.definition)


def _batch_rows(store: StoredTable | None) -> int:
    """How many stored rows of a table may be in one batch."""
    return min(_MOST_ROWS, 1 + BATCH_BYTES // ((store and replaced_bytes(store, 1)) or 1))


def target_batches(txn: Transaction, store: StoredTable | None, items: Iterable[Any]) -> Iterator[Iterable[Any]]:
    """Divide the items of a change into batches that write about `BATCH_BYTES`. No item is read before its turn."""
    if not may_spill(txn, store):
        yield items
        return
    rest, count = iter(items), min(_FIRST_ROWS, ONE_BATCH)
    for first in rest:
        give_way()
        before = sum(overlay.size for overlay in txn.by_table.values())
        yield chain((first,), islice(rest, count - 1))
        size = sum(overlay.size for overlay in txn.by_table.values()) - before
        if not txn.has_spilled:  # The events of the statement stay in memory until its writes spill.
            review_early(txn)
        count = min(_batch_rows(store), 1 + BATCH_BYTES * count // size if size > 0 else ONE_BATCH)


def source_batches(txn: Transaction, store: StoredTable, rows: Iterable[Row], reads: bool) -> Iterator[list[Row]]:
    """Yield the source rows of an INSERT: as one batch, or in bounded ones if they must spill.

    A source that `reads` the database is exhausted first, so that neither the writes nor a wait can affect it.
    """
    if not txn._database.placement.allows_disk(store.definition):
        yield store.sharing.many(rows)
        return
    pending, batches = PendingRows(txn._database, store.definition), sized_batches(rows, measure_of(store))
    for batch, size in batches:
        pending.add(batch if store.is_on_disk or pending.is_spilled else store.sharing.many(batch), size)
        if pending.is_spilled and not reads:
            break
    if pending.is_spilled:
        spill_table(txn, store)
    for batch, _ in chain(pending.batches(), batches):
        yield batch
