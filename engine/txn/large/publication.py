"""Prepares the commit of spilled writes: moves their tables to disk, and logs their parts."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from typing import TYPE_CHECKING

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
    if any(any(writes.values()) for _, writes in changes):  # a TRUNCATE of a few wide rows can spill too
        database.disk.require_room(sum(writes.size for _, writes in changes if type(writes) is SpilledWrites))
    with nullcontext() if database.redo is None else database.redo.parts_ahead(changes, database.commit_lock):
        yield
