"""Does the long work of a commit with spilled writes before it takes the commit lock."""

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from exdbsql.engine.builds.builder import Rehearsal
from exdbsql.engine.mvcc.disk.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.disk.staged_batch import stage
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.placement.sizes import added_bytes

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState
    from exdbsql.engine.txn.transaction import Transaction


def must_move(database: "EngineState", store: TableStore, writes: SpilledWrites) -> bool:
    """Whether a table must move to disk before it takes the writes."""
    return not store.is_on_disk and database.placement.wants_disk(store.definition, added_bytes(store, writes))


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


def stage_writes(store: TableStore, writes: SpilledWrites, indexes: Iterable[Index], rehearsal: Rehearsal) -> None:
    """Prepare the writes for a table that will have these indexes."""
    steps = stage(store, writes, list(indexes), rehearsal.built)
    rehearsal.run(f"staging rows of table {store.name}", len(writes), steps)
