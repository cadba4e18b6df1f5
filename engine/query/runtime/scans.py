"""Reads that avoid a list of all rows. A SERIALIZABLE transaction must record its reads, and so uses its own methods."""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.scan_cache import ROWS
from exdbsql.engine.mvcc.sorted_set import Bound
from exdbsql.engine.mvcc.table import CACHED_ROWS, TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.index_scan import rows_of_keys
from exdbsql.engine.txn.reads import Reads
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.short_scan import count_short
from exdbsql.schema.errors import DataError, ProgrammingError

ROW_ERRORS: Final = (DataError, ProgrammingError, ArithmeticError, ValueError)
"""The errors of expressions, which must not be reported for a row that may be invisible."""

Select = Callable[[Iterable[Any]], list[Any]]

_FIRST_BATCH: Final = 8
_LAZY_SHARE: Final = 32
"""A lazy scan uses the table's cached list once a batch would have more than one row in this many."""


def scan_lazily(txn: Reads, store: TableStore) -> Iterable[Row]:
    """Like `Reads.scan`, for a caller that may need only the first rows."""
    if isinstance(txn, SerializableTransaction):
        return txn.scan(store)
    scans = store.scans
    if scans is not None and scans.version == store.changed_at and ROWS in scans.lists and store not in txn.by_table:
        return txn.scan(store)
    return chain.from_iterable(_batches(txn, store))


def _batches(txn: Reads, store: TableStore) -> Iterator[Iterable[Row]]:
    writes = txn.by_table[store].writes if store in txn.by_table else {}
    items, size, given = iter(store.rows.items()), _FIRST_BATCH, 0
    seen: dict[Key, Row] = {}
    while size * _LAZY_SHARE < len(store.rows):
        try:
            batch = dict(islice(items, size))
        except RuntimeError:  # a concurrent commit resized the table
            break
        if store.changed_at > txn.snapshot:
            break
        rows = [row for row in map(writes.get, batch, batch.values()) if row is not None] if writes else batch.values()
        yield rows
        seen |= batch
        given += len(rows)
        size *= 2
    rest = txn.scan(store)
    if not seen or store.changed_at <= txn.snapshot:
        yield islice(rest, given, None)
    else:
        yield [row for key, row in txn.items(store) if key not in seen]


def filtered(txn: Reads, store: TableStore, select: Select, with_keys: bool) -> Iterable[Row]:
    """Apply a filter to all visible rows, or (key, row) pairs. It must have no effects, because it may run twice.

    The table is read in batches, so that the rows are still in the processor's cache when the caller uses them.
    """

    def whole() -> list[Row]:
        return select(txn.items(store) if with_keys else txn.scan(store))

    def batches() -> Iterator[list[Row]]:
        rows, given = iter(store.rows.items() if with_keys else store.rows.values()), []
        for _ in range(len(store.rows) // CACHED_ROWS + 1):
            try:
                found = select(islice(rows, CACHED_ROWS))
            except (RuntimeError, *ROW_ERRORS):  # a concurrent commit may have resized the table or added the row
                if store.changed_at <= txn.snapshot:
                    raise
            if store.changed_at > txn.snapshot:
                break
            given.append(found)
            yield found
        else:
            return
        seen = set(map(key_of, chain.from_iterable(given)))
        yield [row for row in whole() if key_of(row) not in seen]

    key_of: Any = itemgetter(-1) if with_keys else store.key_of
    if isinstance(txn, SerializableTransaction) or store in txn.by_table or key_of is None:
        return whole()
    return chain.from_iterable(batches())


def filtered_by_key(txn: Reads, store: TableStore, select: Select, start: Bound, stop: Bound) -> Iterable[Row] | None:
    """Apply a filter to a range of primary keys, and fetch only the rows that pass.

    Return None if the index does not have the keys that the transaction sees.
    """
    if isinstance(txn, SerializableTransaction) or store in txn.by_table or store.primary is None:
        return None
    keys = store.primary.buckets_between(start, stop) if start or stop else list(store.rows)
    if store.changed_at > txn.snapshot:
        return None
    untrack(keys)  # the caller's allocations would make the collector visit every key
    batches = (select(keys[at : at + CACHED_ROWS]) for at in range(0, len(keys), CACHED_ROWS))
    return chain.from_iterable(rows_of_keys(store.primary, batch, txn.snapshot) for batch in batches)


def count_in_index(txn: Reads, index: Index, prefix: Any, start: Bound, stop: Bound) -> int | None:
    """Like `count_short`, for a transaction."""
    if isinstance(txn, SerializableTransaction):
        return None
    return count_short(index, prefix, start, stop, txn.snapshot, txn.by_table)
