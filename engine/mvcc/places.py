"""Makes tables in memory or on disk, for code that does not know the classes of their stores."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.row_cache import cache_of
from exdbsql.engine.mvcc.disk.store import DiskStore, disk_store
from exdbsql.engine.mvcc.disk.successors import borrow
from exdbsql.engine.mvcc.dots.dot_moves import move_dots
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.memory.borrowed_store import BorrowedStore, BorrowedTable
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.model.objects.table import Table


def new_table(definition: Table, version: int, disk: Disk | None = None, *, sized: bool = False) -> StoredTable:
    """Return an empty table on a disk, or in memory for None."""
    table = StoredTable(
        definition, version, MemoryStore if disk is None else partial(DiskStore, disk=disk), sized=sized
    )
    move_dots(table.distributed, disk)
    return table


def place_on_disk(table: StoredTable, disk: Disk) -> None:
    """Put an empty table that nobody reads yet on a disk."""
    table.use(DiskStore(table, disk))


def reset_dots(table: StoredTable) -> Dots:
    """Give a DISTRIBUTED table new, empty dots in the place of its rows."""
    dots = table.distributed = Dots()
    move_dots(dots, table.storage.disk)
    return dots


def borrowed_table(
    definition: Table,
    origin: StoredTable,
    snapshot: int,
    projection: Projection,
    add_indexes: Callable[[StoredTable], Mapping[Index, Index]],
) -> StoredTable:
    """Return a read-only table that shows the rows of an open snapshot under another definition, without a copy.

    `add_indexes` gives the table its indexes, and returns the index of `origin` for those that can read its entries.
    """
    if isinstance(lender := origin.storage, DiskStore):
        table = new_table(definition, 0, lender.disk, sized=origin.size_of is not None)
        borrow(disk_store(table), lender, snapshot, projection, add_indexes(table))
    else:
        assert isinstance(lender, MemoryStore)
        table = BorrowedTable(definition, origin, snapshot)
        table.use(BorrowedStore(table, lender, snapshot, projection, add_indexes(table)))
    origin._note_derived(table)
    return table


def frozen_copy(table: StoredTable, version: int) -> StoredTable:
    """Return a table for reading the newest rows by key. The caller holds the commit lock."""
    copy = new_table(table.definition, version, table.storage.disk, sized=table.size_of is not None)
    if isinstance(store := table.storage, DiskStore):
        contents = store._contents.pinned()
        contents.spaces.update({one: contents.space_of(table.indexes[name]) for name, one in copy.indexes.items()})
        disk_store(copy)._begin_generation(version, contents)
    else:
        copy.storage.load(table.rows_at())
        if copy.primary is not None:
            copy.storage.rebuild_index(copy.primary)
    return copy


def saved_rows(table: StoredTable) -> list[Any] | None:
    """Return what a checkpoint records in place of rows on disk. The caller holds the commit lock."""
    return store._contents.to_wire(table) if isinstance(store := table.storage, DiskStore) else None


def open_saved(table: StoredTable, disk: Disk, state: Sequence[Any]) -> None:
    """Give an empty table that nobody reads yet the rows that `saved_rows` has described."""
    table.use(DiskStore(table, disk, Contents.from_wire(table, disk, state)))
    move_dots(table.distributed, disk)


def row_cache_counts(disk: Disk) -> tuple[int, int]:
    """Return the hits and misses of the cache that the tables of a disk share."""
    cache = cache_of(disk)
    return max(cache.reads - cache.misses, 0), cache.misses
