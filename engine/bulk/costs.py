"""Decides which writes of a commit are prepared before it takes the commit lock.

Preparation costs several times as much as a plain commit in memory. Such a commit is therefore prepared only if it
would keep the lock for more than about 2 s, or if it is long and some node may lack the memory for one step.
A standalone database with only one session omits the preparation, as do recovery and a node that is closing.

Other commits wait only for the last step of a prepared commit. That step does the whole work in these cases:

- The table is on disk on this node, but the origin has it in memory and the commit is no `LONG_COMMIT`.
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
from typing import Final

from exdbsql.engine.mvcc.base.row_sizes import COLUMN_BYTES, KEY_ENTRY_BYTES, ROW_BYTES
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.placement import STAGED_COPIES
from exdbsql.engine.placement.sizes import Demand, added_bytes, bytes_in_memory
from exdbsql.engine.txn.large.spilling import measure_of, sampled_size, spill_table
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.objects.table import REPLICATED

MOST_ON_DISK: Final = 10_000
"""A commit writes at most so many rows and index entries on disk under the commit lock."""
MOST_IN_MEMORY: Final = 2_000_000
"""The same limit in memory, where a row, an index entry or the check of a foreign key takes about a microsecond."""
LONG_COMMIT: Final = 200_000
"""Above this cost in memory, a node must keep up its heartbeats during the commit (R19)."""

_DOT_COST: Final = 4
_LOGGING_COST: Final = 2
_VALUE_BYTES: Final = 5
_LOGGED_BYTES_PER_COST: Final = 20
_SAMPLED_ROWS: Final = 32
_TERM_BYTES: Final = 6
"""An inverted index has an entry for about so many bytes of a row."""
_COPIED_PER_WRITTEN: Final = 10
"""An altered table in memory with spilled writes is copied. With more rows for each written one, the copy must fit."""
_ALTERED_COST: Final = 3
"""A write to an altered table costs so many times as much, because the commit first removes the old row."""


def spill_for_commit(transaction: Transaction) -> bool:
    """Spill the writes that would keep the commit lock for too long. Return whether the rest is a `LONG_COMMIT`."""
    bound = 0  # A cheap test that lets small commits skip the estimates.
    for store, overlay in transaction.by_table.items():
        bound += len(overlay.writes) * (store.row_cost + len(store.definition.columns)) + overlay.size
    if 2 * bound * _ALTERED_COST <= MOST_ON_DISK:
        return False
    database, catalog = transaction._database, transaction.catalog
    on_disk, in_memory = dict[StoredTable, int](), dict[StoredTable, int]()
    for store, overlay in transaction.by_table.items():
        if overlay.is_spilled or not overlay.writes:
            continue
        factor = _ALTERED_COST if not store.is_committed and store.count() else 1
        if (store if catalog is None else catalog.origin_of(store)).is_on_disk or store.is_on_disk:
            lookups = len(store.unique_indexes)
            on_disk[store] = len(overlay.writes) * factor * (store.row_cost + lookups)
        else:
            in_memory[store] = _cost_in_memory(database, overlay, factor)
    _spill_beyond(transaction, on_disk, MOST_ON_DISK, is_on_disk=True)
    total = _spill_beyond(transaction, in_memory, MOST_IN_MEMORY, is_on_disk=False)

    def spill_without_room() -> None:
        nonlocal total
        left = {store: cost for store, cost in in_memory.items() if not transaction.by_table[store].is_spilled}
        if not _all_have_room(database, [transaction.by_table[store] for store in left]):
            total = _spill_beyond(transaction, left, LONG_COMMIT, is_on_disk=False)

    if total > LONG_COMMIT:
        run_cancellable(transaction, spill_without_room)
    return total > LONG_COMMIT


def _spill_beyond(transaction: Transaction, costs: Mapping[StoredTable, int], most: int, *, is_on_disk: bool) -> int:
    """Spill the tables that take the total above `most`. Return the cost of the others."""
    total = 0
    for store, cost in costs.items():
        if total + cost > most and _may_stage(transaction, store, len(transaction.by_table[store].writes), is_on_disk):
            run_cancellable(transaction, partial(spill_table, transaction, store))
        else:
            total += cost
    return total


def _cost_in_memory(database: EngineState, overlay: Overlay, factor: int) -> int:
    store, rows, links = overlay.store, len(overlay.writes), database.links
    references = len(links.outgoing.get(store, ())) + len(links.incoming.get(store, ()))
    cost = rows * factor * (store.row_cost + references + (0 if store.distributed is None else _DOT_COST))
    if inverted := sum(index.is_inverted for index in store.indexes.values()):
        sample = list(islice(overlay.writes.items(), 0, None, 1 + rows // _SAMPLED_ROWS))
        indexed = [found for key, row in sample if (found := row or store.newest(key))]
        size = measure_of(store)(indexed) * rows // len(sample)
        cost += inverted * _encoded_bytes(overlay, size) // _TERM_BYTES
    if database.in_cluster or database.redo is not None:
        cost += rows * _LOGGING_COST + _encoded_bytes(overlay, _size_of(overlay)) // _LOGGED_BYTES_PER_COST
    return cost


def _size_of(overlay: Overlay) -> int:
    """Without a memory limit, statements do not measure the writes that cannot spill."""
    return overlay.size or sampled_size([*filter(None, overlay.writes.values())], measure_of(overlay.store))


def _encoded_bytes(overlay: Overlay, size: int) -> int:
    """Estimate the encoded size of the writes from their `size` as Python objects."""
    rows, table = len(overlay.writes), overlay.store.definition
    overhead = ROW_BYTES + COLUMN_BYTES * len(table.columns) + KEY_ENTRY_BYTES * len(table.uniques)
    return rows * len(table.columns) * _VALUE_BYTES + max(size - rows * overhead, 0)


def _demand_of(overlays: list[Overlay]) -> Demand:
    sizes = list(map(_size_of, overlays))
    added = sum(added_bytes(one.store, one.writes) for one in overlays)
    return Demand(added, sum(sizes), sum(map(_encoded_bytes, overlays, sizes)))


def _all_have_room(database: EngineState, overlays: list[Overlay]) -> bool:
    """Whether every node that gets some of the writes can take them in one step."""
    demand = _demand_of(overlays)
    if database.placement.wants_any_on_disk([one.store.definition for one in overlays], demand.added):
        return False
    if not database.in_cluster:
        return True
    sent = [one for one in overlays if one.store.kind is REPLICATED and not one.store.definition.is_temporary]
    return database.placement.fits_entry(demand) and (
        not sent or database.hooks.members_have_room([one.store.definition.id for one in sent], _demand_of(sent))
    )


def _may_stage(transaction: Transaction, store: StoredTable, rows: int, is_on_disk: bool) -> bool:
    """Staging in memory needs room, and gains nothing without other writers."""
    database, placement = transaction._database, transaction._database.placement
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
