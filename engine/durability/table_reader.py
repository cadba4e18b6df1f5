"""Encodes a table at a snapshot in small steps, without copying its rows.

A table with a primary key is read through that index. Other tables have no order that survives a commit, so their row
ids are listed first, which takes 8 bytes per row.
"""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.sorted_set import Bound
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.index_scan import RemovedEntries
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.table import Table
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.column_batches import BY_COLUMN, pack_batches
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import rows_fit

LISTED_ROWS: Final = 100_000
"""The keys of any table up to this size are listed, which takes a millisecond and keeps the order of its rows."""
SORTED_CHANGES: Final = 50_000
"""An index scan must sort the changed keys. If more than these change at once, the remaining keys are listed instead."""

_Batch = tuple[list[Key] | None, list[Row]]

_CHUNK_COST: Final = 4000
"""In units of one integer column. It is about half a millisecond."""
_COLUMN_SPEEDUP: Final = 4
_FASTER_BY_COLUMN: Final = frozenset(
    {"numeric", "date", "timestamp with time zone", "timestamp without time zone", "uuid", "jsonb"}
)


def rows_per_chunk(table: Table, by_column: bool = False) -> int:
    """Return how many rows are encoded in a short step."""
    kinds = [column.type for column in table.columns]
    costs = (_cost(kind) // (_COLUMN_SPEEDUP if by_column and kind.name in _FASTER_BY_COLUMN else 1) for kind in kinds)
    return max(_CHUNK_COST // (3 + sum(costs)), 1)


def _cost(kind: SqlType) -> int:
    if kind.is_integer or kind.is_float or kind.is_text or kind.name in ("boolean", "bytea"):
        return 1
    return 30 if kind.is_json or kind.is_array or kind.is_record else 8


def row_chunks(
    transaction: Transaction, store: TableStore, max_rows: int, max_bytes: int, by_column: bool = False
) -> Iterator[tuple[bytes, int]]:
    """Yield the "rows" chunks of an image, each with its number of rows. The transaction has written nothing."""
    if store.primary is not None and len(store.rows) > LISTED_ROWS:
        batches = _by_index(transaction.snapshot, store.primary, max_rows)
    else:
        batches = _by_key_list(transaction.snapshot, store, max_rows)
    for keys, rows in batches:
        if rows:
            yield from _packed(store.definition.id, keys if store.primary is None else None, rows, max_bytes, by_column)


def _by_index(snapshot: int, index: Index, size: int) -> Iterator[_Batch]:
    """Like :func:`exdbsql.engine.txn.index_scan.collect`, but it resolves versions by batch and not by row."""
    store, removed, sorted_keys = index.store, RemovedEntries(), 0
    after: Bound = None
    while True:
        keys = index.sorted_part.batch(after, None, False, size, copy=True)
        if store.changed_at > snapshot:
            if len(store.chains) > sorted_keys + SORTED_CHANGES:
                yield from _by_key_list(snapshot, store, size, after)
                return
            sorted_keys = len(store.chains)
            until = (keys[-1], True) if len(keys) == size else None
            if missed := set(removed.current(index, snapshot).batch(after, until, False, size)).difference(keys):
                keys = sorted([*keys, *missed])[:size]
        if not keys:
            return
        yield _visible(snapshot, store, keys)
        after = keys[-1], True


def _by_key_list(snapshot: int, store: TableStore, size: int, after: Bound = None) -> Iterator[_Batch]:
    for keys in _listed_keys(snapshot, store, size):
        yield _visible(snapshot, store, keys if after is None else [key for key in keys if after[0] < key])


def _listed_keys(snapshot: int, store: TableStore, size: int) -> Iterator[list[Key]]:
    keys = list(store.rows)
    untrack(keys)
    # A key that was deleted between the snapshot and the list has a chain.
    unlisted = set(store.chains) if store.changed_at > snapshot else set()
    untrack(unlisted)
    keys.reverse()
    while keys:
        some = keys[: -size - 1 : -1]
        del keys[-size:]
        if unlisted:
            unlisted.difference_update(some)
        yield some
    while unlisted:
        yield [unlisted.pop() for _ in range(min(size, len(unlisted)))]


def _visible(snapshot: int, store: TableStore, keys: list[Key]) -> _Batch:
    rows = list(map(store.rows.get, keys))
    if store.changed_at > snapshot:
        chains = store.chains
        rows = [store.row_at(key, row, snapshot) if key in chains else row for key, row in zip(keys, rows, strict=True)]
        keys = [key for key, row in zip(keys, rows, strict=True) if row is not None]
    return keys, [row for row in rows if row is not None]


def _packed(
    table_id: int, keys: list[Key] | None, rows: list[Row], max_bytes: int, by_column: bool
) -> Iterator[tuple[bytes, int]]:
    if len(rows) == 1 or rows_fit(rows, max_bytes):
        content = (BY_COLUMN, pack_batches(keys, rows)) if by_column else (keys, rows)
        yield pack(["rows", table_id, *content]), len(rows)
        return
    middle = len(rows) // 2
    for half in (slice(middle), slice(middle, None)):
        yield from _packed(table_id, None if keys is None else keys[half], rows[half], max_bytes, by_column)
