"""Reads that avoid a list of all rows. A SERIALIZABLE transaction must still record what it reads."""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.batches import CACHED_ROWS
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import Select, Storage
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.txn.reading.table_scan import is_large, reads_disk
from exdbsql.engine.txn.serializable import SerializableTransaction

_FIRST_BATCH: Final = 8
_LAZY_SHARE: Final = 32
"""A lazy scan uses the table's cached list once a batch would have more than one row in this many."""


def scan_lazily(txn: Reads, store: StoredTable) -> Iterable[Row]:
    """Like `Reads.scan`, for a caller that may need only the first rows."""
    storage = store.storage
    if reads_disk(txn, store):
        return txn.scan_in_batches(store)
    is_cached = storage.has_cached_rows() and store not in txn.by_table and store.changed_at <= txn.snapshot
    if is_cached:
        return txn.scan(store)
    txn.record_scan(store)
    return chain.from_iterable(_batches(txn, store, storage))


def _batches(txn: Reads, store: StoredTable, storage: Storage) -> Iterator[Iterable[Row]]:
    writes = txn.by_table[store].writes if store in txn.by_table else {}
    size, given = _FIRST_BATCH, 0
    seen: dict[Key, Row | None] = {}
    while size * _LAZY_SHARE < store.count() and (batch := store.storage.scan_short(len(seen), size, txn.snapshot)):
        rows = [row for row in map(writes.get, batch, batch.values()) if row is not None] if writes else batch.values()
        yield rows
        seen |= batch
        given += len(rows)
        size *= 2
    if store.changed_at <= txn.snapshot and store.storage is storage:
        rest = txn.scan(store)
        if not seen or (store.changed_at <= txn.snapshot and store.storage is storage):  # A move changes the order.
            yield islice(rest, given, None)
            return
    while size * _LAZY_SHARE < store.count() + store.version_count() and (first := store.storage.first_keys(size)):
        keys = dict.fromkeys(key for key in first if key not in seen)
        yield [row for row in txn.get_each(store, keys) if row is not None]
        seen |= keys
        size *= 2
    yield (row for key, row in txn.items(store) if key not in seen) if seen else txn.scan(store)


def filtered(txn: Reads, store: StoredTable, select: Select, with_keys: bool) -> Iterable[Row]:
    """Apply a filter to all visible rows, or (key, row) pairs. It must have no effects, because it may run twice.

    The table is read in batches, so that the rows are still in the processor's cache when the caller uses them.
    """
    key_of: Any = itemgetter(-1) if with_keys else store.key_of
    if isinstance(txn, SerializableTransaction) or store in txn.by_table or key_of is None:
        scan = txn.scan_in_batches if is_large(store) else txn.scan
        return select(txn.items(store) if with_keys else scan(store))
    return chain.from_iterable(store.scan(txn.snapshot, select, with_keys, key_of))


def filtered_by_key(txn: Reads, store: StoredTable, select: Select, start: Bound, stop: Bound) -> Iterable[Row] | None:
    """Apply a filter to a range of primary keys, and fetch only the rows that pass.

    Return None if the index does not have the keys that the transaction sees.
    """
    if isinstance(txn, SerializableTransaction) or store in txn.by_table or store.primary is None:
        return None
    keys = store.storage.list_keys(store.primary if start or stop else None, start, stop, txn.snapshot)
    if keys is None:
        return None
    batches = (select(keys[at : at + CACHED_ROWS]) for at in range(0, len(keys), CACHED_ROWS))
    return chain.from_iterable(store.get_many(batch, txn.snapshot) for batch in batches)


def count_in_index(txn: Reads, index: Index, prefix: Any, start: Bound, stop: Bound) -> int | None:
    """Like `count_short`, for a transaction."""
    if isinstance(txn, SerializableTransaction):
        return None
    return index.store.storage.count_short(index, prefix, start, stop, txn.snapshot, txn.by_table)


def row_getter(store: StoredTable, by_table: Any) -> Callable[[Key], Row | None]:
    """Return a function that finds the own or else the newest row of a key. The caller compares the version."""
    if store not in by_table:
        return store.newest
    writes = by_table[store].writes
    return lambda key: writes.get(key, store.newest(key))
