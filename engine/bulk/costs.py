"""Decides which writes of a commit are prepared before it takes the commit lock.

Preparation costs several times as much as a plain commit in memory. Such a commit is therefore prepared only if it
would keep the lock for more than about 2 s. A standalone database with only one session omits the preparation, as do
recovery and a node that is closing.

Other commits wait only for the last step of a prepared commit. That step takes time for each row in these cases:

- The table is on disk on this node, but the origin has it in memory and does not prepare the commit.
- The table cannot move to disk, and the node is full. Without a cluster or without temporary files, this applies once
  the memory limit leaves no room for four copies of the written rows.
- The transaction alters a table in memory and writes less than a tenth of it, and a copy of the table would not fit.
- Others outdate the preparation three times, or just before the last step. That takes DDL on one of its tables, or,
  under `row_locks = optimistic`, writes to a table that the transaction alters.
- In a cluster, the commit fails on a constraint after it has entered the log.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from exdbsql.engine.mvcc.base.row_sizes import COLUMN_BYTES, KEY_ENTRY_BYTES, ROW_BYTES
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.placement import STAGED_COPIES
from exdbsql.engine.placement.sizes import added_bytes, bytes_in_memory
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction

MOST_ON_DISK: Final = 10_000
"""A commit writes at most so many rows and index entries on disk under the commit lock."""
MOST_IN_MEMORY: Final = 2_000_000
"""The same limit in memory, where a row or an index entry takes about a microsecond."""
LONG_COMMIT: Final = 200_000
"""Above this cost in memory, a node must keep up its heartbeats during the commit (R19)."""

_DOT_COST: Final = 4
_LOGGING_COST: Final = 2
_VALUE_BYTES: Final = 5
_LOGGED_BYTES_PER_COST: Final = 20
_COPIED_PER_WRITTEN: Final = 10
"""An altered table in memory with spilled writes is copied. With more rows for each written one, the copy must fit."""
_ALTERED_COST: Final = 3
"""A write to an altered table costs so many times as much, because the commit first removes the old row."""


def spill_for_commit(transaction: Transaction) -> bool:
    """Spill the writes that would keep the commit lock for too long. Return whether the rest is a `LONG_COMMIT`."""
    bound = 0  # It limits the costs below, and is cheaper to compute.
    for store, overlay in transaction.by_table.items():
        bound += len(overlay.writes) * (store.row_cost + len(store.definition.columns)) + overlay.size
    if 2 * bound * _ALTERED_COST <= MOST_ON_DISK:
        return False
    on_disk = in_memory = 0
    database, catalog = transaction._database, transaction.catalog
    for store, overlay in transaction.by_table.items():
        if overlay.is_spilled:
            continue
        rows, factor = len(overlay.writes), _ALTERED_COST if not store.is_committed and store.count() else 1
        is_on_disk = (store if catalog is None else catalog.origin_of(store)).is_on_disk or store.is_on_disk
        if is_on_disk:  # Each unique value is looked up first.
            cost = rows * factor * (store.row_cost + len(store.unique_indexes))
            is_too_much = on_disk + cost > MOST_ON_DISK
        else:
            cost = rows * factor * (store.row_cost + (0 if store.distributed is None else _DOT_COST))
            if database.in_cluster or database.redo is not None:
                cost += rows * _LOGGING_COST + _logged_bytes(overlay) // _LOGGED_BYTES_PER_COST
            is_too_much = in_memory + cost > MOST_IN_MEMORY or (cost > LONG_COMMIT and _lacks_memory(database, overlay))
        if is_too_much and _may_stage(transaction, store, rows, is_on_disk):
            run_cancellable(transaction, partial(spill_table, transaction, store))
        elif is_on_disk:
            on_disk += cost
        else:
            in_memory += cost
    return in_memory > LONG_COMMIT


def _logged_bytes(overlay: Overlay) -> int:
    """Estimate the encoded size of the writes. `overlay.size` also counts the overhead of Python's objects."""
    rows, table = len(overlay.writes), overlay.store.definition
    overhead = ROW_BYTES + COLUMN_BYTES * len(table.columns) + KEY_ENTRY_BYTES * len(table.uniques)
    return rows * len(table.columns) * _VALUE_BYTES + max(overlay.size - rows * overhead, 0)


def _lacks_memory(database: EngineState, overlay: Overlay) -> bool:
    """Whether the table will move to disk, or a cluster node has no room for the copies of a whole entry."""
    placement, store, logged = database.placement, overlay.store, _logged_bytes(overlay)
    if placement.wants_disk(store.definition, added_bytes(store, overlay.writes)):
        return True
    return database.in_cluster and (
        logged > placement.spill_bytes or not placement.fits(overlay.size + STAGED_COPIES * logged)
    )


def _may_stage(transaction: Transaction, store: StoredTable, rows: int, is_on_disk: bool) -> bool:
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


def run_cancellable(transaction: Transaction, work: Callable[[], None]) -> None:
    """Run a part of a commit that its session can cancel, and whose progress it shows."""
    if (locker := transaction.given_values.locker) is None:
        work()
    else:
        locker.run_ddl(transaction, work)
