"""Commits spilled writes. They go to a table on disk in bulk, and are read back for a table that fits in memory."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.disk.bulk_commit import apply_steps
from exdbsql.engine.mvcc.disk.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.storage import Writes
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.placement.sizes import added_bytes

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState


def must_move(database: "EngineState", store: TableStore, writes: SpilledWrites) -> bool:
    """Whether a table must move to disk before it takes the writes."""
    return not store.is_on_disk and database.placement.wants_disk(store.definition, added_bytes(store, writes))


@contextmanager
def preparing(database: "EngineState", changes: Sequence[tuple[TableStore, Writes]]) -> Iterator[None]:
    """Move tables and log parts for the commit in the block, before it takes the commit lock."""
    for store, writes in changes:
        if (
            type(writes) is SpilledWrites
            and store.is_committed
            and store.count()
            and must_move(database, store, writes)
        ):
            database.placement.move_to_disk(store)
    database.disk.require_room(sum(writes.size for _, writes in changes if type(writes) is SpilledWrites))
    with nullcontext() if database.redo is None else database.redo.parts_ahead(changes, database.commit_lock):
        yield


def apply_spilled(store: TableStore, version: int, writes: SpilledWrites, *, is_repeated: bool = False) -> int:
    """Like `Storage.apply`, or like `apply_again` if the call `is_repeated`."""
    if store.is_on_disk:
        for _ in apply_steps(store, version, writes):
            pass
    elif is_repeated:
        store.apply_again(version, dict(writes.items()))
    else:
        return store.apply(store, version, dict(writes.items()))
    return 0
