"""Reads the first rows of an index range, if the table has not changed since the snapshot.

One version comparison validates the result, so the snapshot need not be registered. All other reads use
:mod:`exdbsql.engine.txn.index_scan`.
"""

from collections.abc import Callable, Collection
from itertools import islice
from typing import Any, Final

from exdbsql.engine.mvcc.entries import LONG_QUEUE, count_keys
from exdbsql.engine.mvcc.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.sorted_set import Bound
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.overlay import Overlay

SHORT_RANGE: Final = 128
"""Longer ranges are read in batches."""

_READ_AHEAD: Final = 24
_PROBED: Final = 32
"""Looking up each integer of a narrower range is cheaper than searching for its bounds."""


def read_short(
    index: Any, prefix: Any, near: Bound, far: Bound, reverse: bool, limit: int, snapshot: int, by_table: Any
) -> list[Any] | None:
    """Return the first `limit` visible rows from `near` towards `far`, or None if the table has changed.

    With the `prefix` of a group (:mod:`exdbsql.engine.mvcc.grouped_entries`), the bounds apply to its suffixes. With
    `ALL_GROUPS`, they apply to whole entries.
    """
    store = index.store
    version = store.changed_at
    if version > snapshot:
        return None
    rows = store.rows
    try:
        if store in by_table:
            found = _with_writes(index, prefix, near, far, reverse, limit, version, by_table[store])
        elif prefix is ALL_GROUPS and index.is_primary and index.width == 1:
            if (
                near
                and far
                and type(near[0]) is type(far[0]) is int
                and far[0] - near[0] < _PROBED
                and not (reverse or index.order.may_be_nan)
            ):
                found = [*filter(None, map(rows.get, range(near[0] + near[1], far[0] + far[1])))]
            else:
                found = [*map(rows.get, index.sorted_part.batch(near, far, reverse, limit))]
        else:
            if prefix is ALL_GROUPS:
                group, entries = None, index.entries.bucket_batch(near, far, reverse, limit)[0]
            else:
                group, entries = index.entries.group_batch(prefix, near, far, reverse, limit)
            found = []
            for entry in entries:
                bucket = entry if group is None else group[entry]
                if type(bucket) is not dict:
                    found.append(rows[bucket])
                elif len(found) < limit:
                    found += map(rows.get, bucket if len(bucket) < limit else islice(bucket, limit))
    except (KeyError, RuntimeError, TypeError):
        if store.changed_at <= snapshot:
            raise
        return None  # a concurrent commit deleted a row, resized a bucket or moved a row out of the index
    if store.changed_at > snapshot:
        return None
    return found if len(found) <= limit else found[:limit]


def seek_short(index: Index, value: Any, limit: int, snapshot: int, by_table: Any) -> list[Any] | None:
    """Like `read_short`, for one value of a secondary index."""
    store = index.store
    version, bucket = store.changed_at, index.buckets.get(value)
    if version > snapshot:
        return None
    if type(bucket) is not dict:
        bucket = () if bucket is None else (bucket,)
    elif len(bucket) > LONG_QUEUE:
        index.note_queue(value)
    try:
        if store in by_table:
            overlay = by_table[store]
            found = [*map(store.rows.get, overlay.first_unwritten(index, bucket, limit, version))]
            if len(found) < limit:
                found += map(overlay.writes.get, overlay.own_keys(index, value, limit - len(found)))
        else:
            found = [*map(store.rows.get, islice(bucket, limit))]
    except RuntimeError:  # a concurrent commit resized the bucket
        return None
    return None if store.changed_at > snapshot else found


def seek_each_short(index: Index, values: Collection[Any], snapshot: int, by_table: Any) -> list[Any] | None:
    """Return all rows of several distinct values, or None if the table has changed or they are not few."""
    found: list[Any] = []
    for value in values:
        rows = seek_short(index, value, SHORT_RANGE - len(found), snapshot, by_table)
        if rows is None or len(found) + len(rows) >= SHORT_RANGE:
            return None
        found += rows
    return found


def count_short(index: Any, prefix: Any, start: Bound, stop: Bound, snapshot: int, by_table: Any) -> int | None:
    """Count the rows of a range without reading them. Return None if the table has changed or has own writes."""
    store, entries = index.store, index.entries
    if store in by_table or store.changed_at > snapshot:
        return None
    count: int
    if prefix is not ALL_GROUPS:
        count = entries.count_in_group(prefix, start, stop)
    elif index.width == 1 and start and stop and start[0] is stop[0] and start[1] < stop[1] and not index.is_primary:
        bucket = index.buckets.get(start[0])
        count = len(bucket) if type(bucket) is dict else int(bucket is not None)
    elif index.has_duplicates():
        count = count_keys(index.buckets_between(start, stop))
    else:
        count = index.sorted_part.count(start, stop)
    return None if store.changed_at > snapshot else count


def row_getter(store: TableStore, by_table: Any) -> Callable[[Key], Row | None]:
    """Return a function that finds the own or else the newest row of a key. The caller compares the version."""
    if store not in by_table:
        return store.rows.get
    writes = by_table[store].writes
    return lambda key: writes.get(key, store.rows.get(key))


def _with_writes(
    index: Any, prefix: Any, near: Bound, far: Bound, reverse: bool, limit: int, version: int, overlay: Overlay
) -> list[Any]:
    """Merge the first committed rows that the transaction has not written with the first of its own.

    If leading entries are hidden by own writes, the rest of their batch is kept, and the next read begins with it.
    """
    own = overlay.first_rows(index, prefix, near, far, reverse, limit)
    rows, writes = index.store.rows, overlay.writes
    found: list[Any] = []
    origin = known = skip = None
    if overlay.indexed:
        origin = (index, prefix, near, far, reverse, version)
        known, size = overlay.skips.get(origin), limit + 1
    else:
        size = limit + len(writes)
    while True:
        if known:
            buckets, entries = known
        elif prefix is ALL_GROUPS:
            buckets = None if index.is_primary else index.buckets
            entries = index.sorted_part.batch(near, far, reverse, size)
        else:
            buckets, entries = index.entries.group_batch(prefix, near, far, reverse, size)
        hidden = 0
        for entry in entries:
            key = entry if buckets is None else buckets[entry]
            if type(key) is dict:
                found += map(rows.__getitem__, overlay.first_unwritten(index, key, limit, version))
            elif key not in writes:
                found.append(rows[key])
            if not found:
                hidden += 1
            elif len(found) >= limit:
                break
        if hidden:
            skip = buckets, entries[hidden:] or entries[-1:]
        if len(found) >= limit or (len(entries) < size and not known):
            break
        near, size, known = (entries[-1], not reverse), size + _READ_AHEAD, None
    if skip and origin and index.store.changed_at == version:
        overlay.skips[origin] = skip
    if not own:
        return found
    found += own
    try:
        return sorted(found, key=index.value_of, reverse=reverse)
    except TypeError:  # a NULL
        return sorted(found, key=index.entry_of, reverse=reverse)
