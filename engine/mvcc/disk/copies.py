"""Copies the rows of a table, wherever it is, without loading a table on disk."""

from collections.abc import Iterator, Mapping
from itertools import islice

from exdbsql.engine.mvcc.disk.pinned_rows import PinnedRows
from exdbsql.engine.mvcc.disk.store import DiskStore, staged_like
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row


def frozen_copy(store: TableStore, version: int) -> TableStore:
    """Return a store for reading the newest rows by key. The caller holds the commit lock."""
    sized = store.size_of is not None
    if isinstance(store, DiskStore):
        pinned = staged_like(store, store.disk)
        pinned._contents = store._contents.pinned()
        on_disk = DiskStore(store.definition, version, store.disk, sized=sized)
        on_disk.replace_contents(version, pinned)
        return on_disk
    copy = TableStore(store.definition, version, sized=sized)
    copy.load(store.rows_at())
    if copy.primary is not None:
        copy.primary.rebuild()
    return copy


def row_batches(rows: Mapping[Key, Row], size: int) -> Iterator[tuple[list[Key], list[Row]]]:
    """Yield a result of `Storage.rows_at` in batches of at most `size`. Those from disk are also bounded in bytes."""
    for all_keys, all_rows in rows.batches() if isinstance(rows, PinnedRows) else [(rows.keys(), rows.values())]:
        keys, values = iter(all_keys), iter(all_rows)
        while batch := list(islice(values, size)):
            yield list(islice(keys, size)), batch
