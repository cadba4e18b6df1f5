"""Reads a whole table in memory in batches, without copying its rows.

An export reads a table with a primary key through that index. Other tables have no order that survives a commit, so
their row ids are listed first, which takes 8 bytes per row.
"""

from collections.abc import Callable, Iterator
from itertools import chain, islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.batches import CACHED_ROWS
from exdbsql.engine.mvcc.base.expression_errors import ROW_ERRORS
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.memory.index_reads import RemovedEntries
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import AFTER_ALL, Select
from exdbsql.schema.memory.gc_untracking import untrack

LISTED_ROWS: Final = 100_000
"""The keys of any table up to this size are listed, which takes a millisecond and keeps the order of its rows."""
SORTED_CHANGES: Final = 50_000
"""An index scan must sort the changed keys. If more than these change at once, the remaining keys are listed instead."""

_Batch = tuple[list[Key], list[Row]]


def scan(
    store: MemoryRows,
    snapshot: int,
    select: Select,
    with_keys: bool,
    key_of: Callable[[Any], Key],
    columns: frozenset[int] | None = None,
) -> Iterator[list[Any]]:
    """See `Storage.scan`. After a concurrent commit, one batch has all remaining rows."""
    left = len(store._rows)
    rows, given = iter(store._rows.items() if with_keys else store._rows.values()), []
    while store.table.changed_at <= snapshot:
        if left <= 0:
            return
        try:
            found = select(islice(rows, CACHED_ROWS))
        except (RuntimeError, *ROW_ERRORS):  # a concurrent commit may have resized the table or added the row
            if store.table.changed_at <= snapshot:
                raise
        if store.table.changed_at <= snapshot:
            given.append(found)
            yield found
            left -= CACHED_ROWS
    seen, visible = set(map(key_of, chain.from_iterable(given))), store.rows_at(snapshot)
    yield [row for row in select(visible.items() if with_keys else visible.values()) if key_of(row) not in seen]


def export(store: MemoryRows, snapshot: int, size: int) -> Iterator[_Batch]:
    """See `Storage.export`."""
    if store.table.primary is not None and len(store._rows) > LISTED_ROWS:
        return _by_index(snapshot, store, store.table.primary, size)
    return _by_key_list(snapshot, store, size)


def _by_index(snapshot: int, store: MemoryRows, index: Index, size: int) -> Iterator[_Batch]:
    """Like `Storage.read_range`, but it resolves versions by batch and not by row."""
    removed, sorted_keys = RemovedEntries(), 0
    after: Bound = None
    left = 2 * len(store._rows)  # After so many entries the keys are listed, or steady inserts could outrun the scan.
    while True:
        keys = index._sorted_part.batch(after, None, False, size, copy=True)
        if store.table.changed_at > snapshot:
            if store.table.changed_at == AFTER_ALL or len(store._chains) > sorted_keys + SORTED_CHANGES or left < 0:
                yield from _by_key_list(snapshot, store, size, after)
                return
            sorted_keys = len(store._chains)
            until = (keys[-1], True) if len(keys) == size else None
            if missed := set(removed.current(store, index, snapshot).batch(after, until, False, size)).difference(keys):
                keys = sorted([*keys, *missed])[:size]
        if not keys:
            return
        yield _visible(snapshot, store, keys)
        after, left = (keys[-1], True), left - size


def _by_key_list(snapshot: int, store: MemoryRows, size: int, after: Bound = None) -> Iterator[_Batch]:
    for keys in _listed_keys(snapshot, store, size):
        yield _visible(snapshot, store, keys if after is None else [key for key in keys if after[0] < key])


def _listed_keys(snapshot: int, store: MemoryRows, size: int) -> Iterator[list[Key]]:
    keys = list(store._rows)
    untrack(keys)
    # A key that was deleted between the snapshot and the list has a chain.
    unlisted = set(store._chains) if store.table.changed_at > snapshot else set()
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


def _visible(snapshot: int, store: MemoryRows, keys: list[Key]) -> _Batch:
    rows = store.get_many(keys, snapshot)
    if all(rows):
        return keys, rows
    if store.table.changed_at > snapshot:
        keys = [key for key, row in zip(keys, rows, strict=True) if row is not None]
    return keys, [row for row in rows if row is not None]
