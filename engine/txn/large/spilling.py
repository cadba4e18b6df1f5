"""Decides when the writes of a transaction move to disk, and bounds what else it keeps for each row.

A transaction is *bulk* once it has written `BULK_BYTES` to spilled buffers. From then on:

1. Without waiting locks, it locks no new keys or values. The commit finds a collision.
2. SERIALIZABLE counts very many reads of one table as a scan.

A load into a partitioned table has one write buffer for each leaf.
"""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from itertools import batched, islice
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

from exdbsql.engine.disk.key_space import BATCH_KEYS
from exdbsql.engine.mvcc.base.row_sizes import COLUMN_BYTES, ROW_BYTES, encoded_size, rows_size_function
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.sizes import added_bytes, bytes_in_memory
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.threads.preemption import yielding

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState
    from exdbsql.engine.txn.transaction import Transaction

BULK_BYTES: Final = 1 << 20
MOST_KEYS: Final = 20_000
"""The limit of rule 2, and of other keys that a transaction keeps in memory."""

UNMEASURED_ROWS: Final = 32
"""Without a memory limit, a buffer is measured only after it has gained more keys."""

_GRACE: Final = 4
"""Rows for a table that stays in memory may take so many times `spill_bytes`. They would only be read back."""
_EARLY_BYTES: Final = 8 << 20
"""More memory gains nothing for rows that go to disk anyway."""
_COPIES: Final = 3
_SAMPLE_STEP: Final = 13

Measure = Callable[[Iterable[Row]], int]
_measures: Final[WeakKeyDictionary[StoredTable, Measure]] = WeakKeyDictionary()


def measure_of(store: StoredTable) -> Measure:
    """Return a function that estimates the bytes of rows, also without a memory limit."""
    if store.size_of is not None:
        return store.size_of_rows
    return _measures.get(store) or _measures.setdefault(store, rows_size_function(store.definition))


def sampled_size(rows: list[Row], measure: Measure) -> int:
    """Estimate the bytes of rows from a sample."""
    sample = rows[::_SAMPLE_STEP]
    return measure(sample) * len(rows) // len(sample) if rows else 0


def replaced_bytes(store: StoredTable, count: int) -> int:
    """Estimate the old rows of a table on disk that a commit reads into memory, unless its writes are spilled."""
    if not store.is_on_disk:
        return 0
    return count * (
        ROW_BYTES + COLUMN_BYTES * len(store.definition.columns) + store.storage.stored_bytes() // (store.count() or 1)
    )


def unmeasured_bytes(database: EngineState, overlay: Overlay, latest: Writes) -> int:
    """Estimate what a buffer has gained since the last call, from its latest writes. Return 0 if it cannot spill."""
    store, count = overlay.store, max(len(overlay.writes) - overlay.measured, len(latest))
    overlay.measured = len(overlay.writes)
    if not database.placement.allows_disk(store.definition):
        return 0
    size = sampled_size([*filter(None, latest.values())], measure_of(store)) * count // len(latest)
    return max(size, replaced_bytes(store, count))


def must_spill(database: EngineState, table: Table, size: int) -> bool:
    """Whether so many estimated bytes of uncommitted rows belong on disk."""
    placement = database.placement
    if size <= min(placement.spill_bytes, _EARLY_BYTES) or not placement.allows_disk(table):
        return False
    store = database.tables.get(table.name)
    if (store is not None and store.is_on_disk) or database.memory.allowed_growth is not None:
        return True
    if size <= placement.spill_bytes:
        return False
    if size > _GRACE * placement.spill_bytes:
        return True
    replaceable = 0 if store is None else bytes_in_memory(store)
    return placement.wants_disk(table, size - replaceable)


def room_to_spill(txn: Transaction, store: StoredTable, rows: Writes) -> AbstractContextManager[object]:
    """Reserve the memory for the copies that spilling makes of the largest batch. No limit can interrupt that."""
    reserving = txn.given_values.reserving
    if reserving is None or not txn._database.placement.allows_disk(store.definition):
        return nullcontext()
    batches = yielding(batched(rows.values(), BATCH_KEYS, strict=False))
    return reserving(_COPIES * max(store.size_of_rows(filter(None, batch)) for batch in batches), "a write")


def spill_table(txn: Transaction, store: StoredTable) -> None:
    """Keep the writes to a table in key spaces from now on."""
    if store.definition.partition_key is not None:  # `review` finds the leaves that get the rows.
        return
    overlay = txn.by_table.setdefault(store, Overlay(store))
    if not overlay.is_spilled:
        writes = SpilledWrites(txn._database.placement.spaces_for(store.definition), store)
        items = iter(yielding(overlay.writes.items()))
        while batch := dict(islice(items, BATCH_KEYS)):
            writes.update(batch)
        overlay.writes, overlay.indexed, txn.has_spilled = writes, None, True
        _schedule_review(txn)


def _schedule_review(txn: Transaction) -> None:
    """The next review comes when `bytes_bound` exceeds `review_offset` by `spill_bytes`."""
    earlier = max(txn._database.placement.spill_bytes - _EARLY_BYTES, 0) if txn.has_spilled else 0
    txn.review_offset = txn.bytes_bound - earlier


def review_early(txn: Transaction) -> None:
    """Call `review` if the rows for tables on disk can spill already."""
    if sum(one.size for one in txn.by_table.values() if one.store.is_on_disk) > _EARLY_BYTES:
        review(txn)


def review(txn: Transaction) -> None:
    """Spill the largest buffers if all together are too large, and then the journal."""
    database, overlays = txn._database, txn.by_table.values()
    movable = [one for one in overlays if not one.is_spilled and database.placement.allows_disk(one.store.definition)]
    for overlay in movable:
        if overlay.rewritten:
            size = measure_of(overlay.store)(filter(None, overlay.writes.values()))
            overlay.size = max(size, replaced_bytes(overlay.store, len(overlay.writes)))
    size = sum(overlay.size for overlay in movable)
    for overlay in sorted(movable, key=lambda one: -one.size):
        if overlay.size * len(movable) >= size and must_spill(database, overlay.store.definition, size):
            spill_table(txn, overlay.store)
            size -= overlay.size
    txn.bytes_bound = sum(one.size for one in overlays if not one.is_spilled)
    _schedule_review(txn)
    if spilled := sum(one.size for one in overlays if one.is_spilled):
        if txn.journal:
            txn.journal.spill(database.disk)
        if spilled >= BULK_BYTES:
            txn.is_bulk = True
            txn.limit_reads(MOST_KEYS)


def largest_piece(txn: Transaction) -> int:
    """Estimate the most bytes that a commit encodes at once: its widest row, unless all its rows are small together."""
    size = 0
    for overlay in txn.by_table.values():
        if isinstance(overlay.writes, SpilledWrites):
            size = max(size, overlay.writes.widest)
        elif overlay.size > BULK_BYTES and (size_of := overlay.store.size_of) is not None:
            size = max(
                size, encoded_size(max(filter(None, yielding(overlay.writes.values())), key=size_of, default=()))
            )
    return max(size, min(txn.bytes_bound, BULK_BYTES))


def must_move(database: EngineState, store: StoredTable, writes: SpilledWrites, freed: int = 0) -> bool:
    """Whether a table must move to disk before it takes the writes. The commit's DDL has `freed` some bytes."""
    if store.is_on_disk:
        return False
    sampled = added_bytes(store, writes) if writes.has_types_of(store) else 0  # DDL may have changed the columns.
    least = writes.size + writes.row_count * ROW_BYTES - bytes_in_memory(store)  # A sample can miss the long rows.
    return database.placement.wants_disk(store.definition, max(sampled, least) - freed)
