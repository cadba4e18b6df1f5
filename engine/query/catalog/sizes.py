"""Estimates the rows and the size of tables and indexes on this node.

In memory, a size uses the constants of the memory limit. On disk, it is the size before compression.
"""

from itertools import islice
from math import ceil
from typing import Any, Final

from exdbsql.engine.mvcc.base.row_sizes import KEY_ENTRY_BYTES, row_size_function
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.inverted_index import COMPANION
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.model.objects.table import IndexDef, Table

_PAGE_BYTES: Final = 8192
_SAMPLED_WRITES: Final = 1000
_SAMPLED_ROWS: Final = 64


def _stores(transaction: Any, name: str) -> tuple[StoredTable, StoredTable] | None:
    """The store that has a table's committed rows, and the one that takes its writes. No altered table is filled."""
    for catalog in filter(None, (transaction.temporary, transaction.catalog)):
        if (table := catalog.dictionary.tables.get(name)) is not None:
            store, altered = catalog.store_of(table), catalog.altered.get(table.id)
            return store if altered is None or altered.is_filled or altered.is_emptied else altered.origin, store
    store = transaction.definitions.tables.get(name)  # Another transaction may have dropped it.
    return None if store is None else (store, store)


def committed_store(transaction: Any, table: str) -> StoredTable | None:
    """The store that has a table's committed rows, unless another transaction has dropped it."""
    stores = _stores(transaction, table)
    return None if stores is None else stores[0]


def sampled_rows(transaction: Any, table: Table, size: int) -> list[Row]:
    """Some committed rows, or else some that the transaction wrote. Rows with other columns than `table` are omitted."""
    if (stores := _stores(transaction, table.name)) is None:
        return []
    store, rows = stores[0], stores[0].sample(size)
    if not rows and (store := stores[1]) in transaction.by_table:
        rows = list(islice(filter(None, transaction.by_table[store].writes.values()), size))
    return rows if (store.definition.id, store.definition.columns) == (table.id, table.columns) else []


def row_count(table: str, index: IndexDef | None, transaction: Any) -> float:
    """``reltuples``: the newest committed rows and the transaction's writes. Many writes are sampled."""
    if (stores := _stores(transaction, table)) is None:
        return 0.0
    store, overlay = stores[0], transaction.by_table.get(stores[1])
    partial = store.indexes.get(index.name) if index is not None and index.where is not None else None

    def counts(row: Row | None) -> bool:
        return row is not None and (partial is None or partial.value_of(row) is not OUTSIDE)

    count: float = store.count() if partial is None else _indexed_rows(store, partial)
    if overlay is not None and (some := list(islice(overlay.writes.items(), _SAMPLED_WRITES))):
        count += sum(counts(row) - counts(store.newest(key)) for key, row in some) * len(overlay.writes) / len(some)
    return float(max(round(count), 0))


def _indexed_rows(store: StoredTable, index: Index) -> float:
    if index.is_inverted or index in store.exclusions:
        rows = store.sample(_SAMPLED_ROWS)
        return store.count() * sum(index.value_of(row) is not OUTSIDE for row in rows) / max(len(rows), 1)
    nulls = store.estimate_value(index, None) if index.width == 1 else 0
    return min(store.count(), nulls + store.estimate_range(index, None, None))


def page_count(table: str, index: IndexDef | None, transaction: Any) -> int:
    """``relpages``: about ``pg_relation_size`` in PostgreSQL's pages."""
    count, stores = row_count(table, index, transaction), _stores(transaction, table)
    if index is not None:
        return max(1, ceil(count * KEY_ENTRY_BYTES / _PAGE_BYTES))
    if stores is None or not count:
        return 0
    store = stores[0]
    if store.is_on_disk:
        return max(1, ceil(store.storage.stored_bytes() / _PAGE_BYTES))
    rows = store.sample(_SAMPLED_ROWS)
    if not rows and (store := stores[1]) in transaction.by_table:
        rows = list(islice(filter(None, transaction.by_table[store].writes.values()), _SAMPLED_ROWS))
    size = sum(map(row_size_function(store.definition), rows)) / max(len(rows), 1)
    return max(1, ceil(count * (size - KEY_ENTRY_BYTES * len(store.definition.uniques)) / _PAGE_BYTES))


def table_bytes(transaction: Any, table: str) -> int | None:
    """The size of a table's rows, or None if another transaction has dropped it."""
    if _stores(transaction, table) is None:
        return None
    store: StoredTable = transaction.table(table)
    if store.is_on_disk:
        return store.storage.stored_bytes()
    size, of_keys = row_size_function(store.definition), KEY_ENTRY_BYTES * len(store.definition.uniques)
    return sum(size(row) - of_keys for row in transaction.rows(store))


def index_bytes(transaction: Any, table: str, index: str | None = None) -> int | None:
    """The size of one index of a table, or of all."""
    if _stores(transaction, table) is None:
        return None
    store: StoredTable = transaction.table(table)
    if store.is_on_disk:
        indexes = filter(None, (store.primary, *store.indexes.values()))
        return sum(
            store.storage.stored_bytes(one) for one in indexes if index in (None, one.name.removesuffix(COMPANION))
        )
    rows, key = list(transaction.rows(store)), store.definition.primary_key
    entries = len(rows) if key is not None and index in (None, key.name) else 0
    postings: int = 0
    for one in store.indexes.values():
        if one.is_inverted or one in store.exclusions:
            postings += one.size() if index in (None, one.name.removesuffix(COMPANION)) else 0
        elif index in (None, one.name) and (key is None or one.name != key.name):
            entries += len(rows) if one.where is None else sum(one.value_of(row) is not OUTSIDE for row in rows)
    return entries * KEY_ENTRY_BYTES + postings
