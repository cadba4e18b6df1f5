"""Does the long work of a commit with spilled writes before it takes the commit lock.

For a table in memory, the last step merges the prepared rows, so it grows slowly with their number. The preparation may
add new rows in the order of their keys. A standalone database with only one session omits the preparation,
as do recovery and a node that is closing.

Other commits wait only for the last step. That step takes time for each row in these cases:

- The table cannot move to disk, and the node is full. Without a cluster or without temporary files, this applies once
  the memory limit leaves no room for four copies of the written rows.
- The transaction alters a table in memory and writes less than a tenth of it, and a copy of the table would not fit.
- Others outdate the preparation three times, or just before the last step. That takes DDL on one of its tables, or,
  under `row_locks = optimistic`, writes to a table that the transaction alters.
- In a cluster, the commit fails on a constraint after it has entered the log.
"""

from collections.abc import Callable, Mapping
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final

from exdbsql.engine.builds.builder import BULK_CHANGE
from exdbsql.engine.mvcc.base.row_sizes import ROW_BYTES
from exdbsql.engine.mvcc.dots.version_vectors import DotRun
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.placement import STAGED_COPIES
from exdbsql.engine.placement.sizes import added_bytes, bytes_in_memory
from exdbsql.engine.txn.large.late_dots import STEP_DOTS
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.schema.threads.preemption import yielding

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState
    from exdbsql.engine.txn.transaction import Transaction


MOST_UNSTAGED: Final = 10_000
"""A commit writes at most so many rows and index entries on disk under the commit lock."""
_IN_MEMORY_PER_DISK: Final = 12
_VALUES_PER_DISK: Final = 48
_BYTES_PER_DISK: Final = 4096
"""For a table in memory, so many rows or entries, and so many logged values or bytes, count as one of them."""
_ENTRIES_PER_DOT: Final = 4
"""In memory, the dot of a DISTRIBUTED row costs as much as so many index entries."""
_SAMPLED_ROWS: Final = 101

_COPIED_PER_WRITTEN: Final = 10
"""An altered table in memory with spilled writes is copied. With more rows for each written one, the copy must fit."""
_ALTERED_COST: Final = 3
"""A write to an altered table costs so many times as much, because the commit first removes the old row."""


def spill_for_commit(transaction: "Transaction") -> None:
    """Spill the writes that fit in memory, but would keep the commit lock for long."""
    bound = 0  # It limits the `total` below, and is cheaper to compute.
    for store, overlay in transaction.by_table.items():
        bound += len(overlay.writes) * (store.row_cost + len(store.definition.columns)) + overlay.size
    if 2 * bound * _ALTERED_COST <= MOST_UNSTAGED:
        return
    total, database, catalog = 0, transaction._database, transaction.catalog
    for store, overlay in transaction.by_table.items():
        if not overlay.is_spilled:
            cost = (rows := len(writes := overlay.writes)) * store.row_cost
            is_on_disk = (store if catalog is None else catalog.origin_of(store)).is_on_disk or store.is_on_disk
            if is_on_disk:
                cost += rows * len(store.unique_indexes)  # Each value is looked up first.
            else:
                if (
                    rows > max(MOST_UNSTAGED, _SAMPLED_ROWS)
                    and not database.in_cluster
                    and _keeps_entries(store, writes)
                ):
                    cost = rows
                if store.distributed is not None:
                    cost += rows * _ENTRIES_PER_DOT
                cost //= _IN_MEMORY_PER_DISK
                if database.in_cluster or database.redo is not None:
                    cost += rows * len(store.definition.columns) // _VALUES_PER_DISK + overlay.size // _BYTES_PER_DISK
            if not store.is_committed and store.count():
                cost *= _ALTERED_COST
            total += cost
            if total > MOST_UNSTAGED and _may_stage(transaction, store, rows, is_on_disk):
                run_cancellable(transaction, partial(_spill, transaction, store, is_on_disk))
                total -= cost


def _spill(transaction: "Transaction", store: StoredTable, is_on_disk: bool) -> None:
    """A table in memory gets the original rows. In a cluster, they need the order in which the other nodes add them."""
    rows = (overlay := transaction.by_table[store]).writes
    spill_table(transaction, store)
    if type(writes := overlay.writes) is SpilledWrites and not is_on_disk:
        writes.originals = {key: rows[key] for key in yielding(writes)} if transaction._database.in_cluster else rows


def _keeps_entries(store: StoredTable, writes: Writes) -> bool:
    """Whether a sample has only updates of columns without an index."""
    indexed = {at for index in store.secondary_indexes() for at in index.inputs}
    return store.is_committed and all(
        row and (old := store.newest(key)) and all(row[at] is old[at] for at in indexed)
        for key, row in islice(writes.items(), 0, None, len(writes) // _SAMPLED_ROWS)
    )


def _may_stage(transaction: "Transaction", store: StoredTable, rows: int, is_on_disk: bool) -> bool:
    """Staging in memory needs room, and gains nothing without other writers.

    Below feature level 4, certification lists no staged keys, which aborts more of the other commits.
    """
    database, placement = transaction._database, transaction._database.placement
    if not database.features.has_level_4():
        return False
    if is_on_disk or not database.hooks.has_other_writers():
        return is_on_disk
    if (
        transaction.catalog is not None
        and not store.is_committed
        and store.count() >= _COPIED_PER_WRITTEN * rows
        and not placement.fits(bytes_in_memory(transaction.catalog.origin_of(store)))
    ):
        return False
    if placement.allows_disk(store.definition):
        return True
    fits = placement.fits(STAGED_COPIES * max(transaction.bytes_bound, rows * ROW_BYTES))
    return database.memory.allowed_growth is None and (fits or (database.in_cluster and placement.open_files()))


def late_run_to_await(database: "EngineState", transaction: "Transaction") -> DotRun | None:
    """Return the last run of `LateDots` if an unspilled write needs totals that are not recorded yet.

    On finding such a write it calls `spill_for_commit`, because spilled writes queue behind the runs without a wait.
    """
    job = database.jobs.job(BULK_CHANGE)
    for overlay in transaction.overlays:
        keys = iter(overlay.writes if overlay.store.definition.counters and not overlay.is_spilled else ())
        while not overlay.is_spilled and (some := dict.fromkeys(islice(keys, STEP_DOTS))):
            with database.commit_lock:
                late = database.late_dots
                run = late.runs[-1][1] if late.has_totals_for(overlay.store.distributed, some) else None
            if run is not None:
                spill_for_commit(transaction)
                if not overlay.is_spilled:
                    return run
            if len(overlay.writes) > MOST_UNSTAGED:  # Few writes may commit in the event loop, which must not sleep.
                job.pause()
    return None


def must_move(database: "EngineState", store: StoredTable, writes: SpilledWrites, freed: int = 0) -> bool:
    """Whether a table must move to disk before it takes the writes. The commit's DDL has `freed` some bytes."""
    if store.is_on_disk:
        return False
    sampled = added_bytes(store, writes) if writes.has_types_of(store) else 0  # DDL may have changed the columns.
    least = writes.size + writes.row_count * ROW_BYTES - bytes_in_memory(store)  # A sample can miss the long rows.
    return database.placement.wants_disk(store.definition, max(sampled, least) - freed)


def move_tables(database: "EngineState", written: Mapping[int, object]) -> None:
    """Move the tables that `must_move`, beside other commits. `written` has the writes by table id."""
    for table_id, writes in written.items():
        store = database.tables_by_id.get(table_id)
        if type(writes) is SpilledWrites and store is not None and store.count() and must_move(database, store, writes):
            database.placement.move_to_disk(store)


def run_cancellable(transaction: "Transaction", work: Callable[[], None]) -> None:
    """Run a part of a commit that its session can cancel, and whose progress it shows."""
    if (locker := transaction.given_values.locker) is None:
        work()
    else:
        locker.run_ddl(transaction, work)
