"""Does the long work of a commit with spilled writes before it takes the commit lock."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from exdbsql.engine.mvcc.base.row_sizes import ROW_BYTES
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.sizes import added_bytes, bytes_in_memory
from exdbsql.engine.txn.large.spilling import spill_table

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState
    from exdbsql.engine.txn.transaction import Transaction


MOST_UNSTAGED: Final = 10_000
"""A commit writes at most so many rows and index entries on disk under the commit lock."""
_IN_MEMORY_PER_DISK: Final = 12
_VALUES_PER_DISK: Final = 48
"""For a table in memory, so many rows or entries, and so many logged values, count as one of them."""

_COPIED_PER_WRITTEN: Final = 10
"""An altered table with spilled writes is copied. That is worth it for up to so many rows for each written one."""


def spill_for_commit(transaction: "Transaction") -> None:
    """Spill the writes that fit in memory, but would keep the commit lock for long."""
    total = 0
    for store, overlay in transaction.by_table.items():
        if not overlay.is_spilled:
            cost = (rows := len(overlay.writes)) * store.row_cost
            if not store.is_on_disk:
                cost = cost // _IN_MEMORY_PER_DISK + rows * len(store.definition.columns) // _VALUES_PER_DISK
            total += cost
            if total > MOST_UNSTAGED and _may_stage(transaction._database, store, rows):
                run_cancellable(transaction, partial(spill_table, transaction, store))
                total -= cost


def _may_stage(database: "EngineState", store: StoredTable, rows: int) -> bool:
    """Below feature level 4, certification lists no staged keys, which aborts more of the other commits."""
    if not (store.is_on_disk or (database.placement.allows_disk(store.definition) and database.has_other_writers())):
        return False
    return database.has_level_4() and (store.is_committed or store.count() < _COPIED_PER_WRITTEN * rows)


def must_move(database: "EngineState", store: StoredTable, writes: SpilledWrites, freed: int = 0) -> bool:
    """Whether a table must move to disk before it takes the writes. The commit's DDL has `freed` some bytes."""
    if store.is_on_disk:
        return False
    sampled = added_bytes(store, writes) if writes.has_form_of(store) else 0  # DDL may have changed the columns.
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
