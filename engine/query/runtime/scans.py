"""Reads that avoid a list of all rows. A SERIALIZABLE transaction must record its reads, and so uses its own methods."""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final

from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.scan_cache import ROWS
from exdbsql.engine.mvcc.sorted_set import Bound
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.reads import Reads
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.short_scan import count_short
from exdbsql.schema.errors import DataError, ProgrammingError

ROW_ERRORS: Final = (DataError, ProgrammingError, ArithmeticError, ValueError)
"""The errors of an expression. A read that is not validated yet repeats the work instead of reporting them."""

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
        rows = list(filter(None, map(writes.get, batch, batch.values()))) if writes else batch.values()
        yield rows
        seen |= batch
        given += len(rows)
        size *= 2
    rest = txn.scan(store)
    if not seen or store.changed_at <= txn.snapshot:
        yield islice(rest, given, None)
    else:
        yield [row for key, row in txn.items(store) if key not in seen]


def filtered(txn: Reads, store: TableStore, select: Callable[[Iterable[Any]], list[Row]], with_keys: bool) -> list[Row]:
    """Apply `select` to all visible rows, or (key, row) pairs. It must have no effects, because it may run twice.

    The first attempt reads the table itself instead of a copy, and is validated afterwards.
    """
    if not (isinstance(txn, SerializableTransaction) or store in txn.by_table or store.changed_at > txn.snapshot):
        try:
            found = select(store.rows.items() if with_keys else store.rows.values())
        except (RuntimeError, *ROW_ERRORS):
            if store.changed_at <= txn.snapshot:
                raise
        else:
            if store.changed_at <= txn.snapshot:
                return found
    return select(txn.items(store) if with_keys else txn.scan(store))


def count_in_index(txn: Reads, index: Index, prefix: Any, start: Bound, stop: Bound) -> int | None:
    """Like `count_short`, for a transaction."""
    if isinstance(txn, SerializableTransaction):
        return None
    return count_short(index, prefix, start, stop, txn.snapshot, txn.by_table)
