"""Reads the first rows of a table or an index range, if the table has not changed since the snapshot.

One version comparison validates the result, so the snapshot need not be registered. All other reads use
:mod:`exdbsql.engine.mvcc.memory.index_reads`.
"""

from itertools import islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.atomic import first_of
from exdbsql.engine.mvcc.base.keys import canonical
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.entries import LONG_QUEUE, count_keys, keys_of_buckets
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.shortcuts import SHORT_RANGE
from exdbsql.schema.memory.gc_untracking import untrack

_ORDERED: Final = 256
"""A shorter range is always listed in index order, so that ties and sums agree with those of `read_short`."""
_READ_AHEAD: Final = 24
_PROBED: Final = 32
"""Looking up each integer of a narrower range is cheaper than searching for its bounds."""


def scan_short(store: MemoryRows, offset: int, limit: int, snapshot: int) -> dict[Key, Row] | None:
    """See `Shortcuts.scan_short`."""
    try:
        rows = dict(islice(store._rows.items(), offset, offset + limit))
    except RuntimeError:  # a concurrent commit resized the table
        return None
    return None if store.table.changed_at > snapshot else rows


def first_keys(store: MemoryRows, count: int) -> list[Key] | None:
    """See `Shortcuts.first_keys`."""
    keys = first_of(store._rows, count)
    return keys + first_of(store._chains, count - len(keys))


def read_short(
    store: MemoryRows,
    index: Any,
    prefix: Any,
    near: Bound,
    far: Bound,
    reverse: bool,
    limit: int,
    snapshot: int,
    own: Any,
) -> list[Any] | None:
    """See `Shortcuts.read_short`."""
    version = store.table.changed_at
    if version > snapshot:
        return None
    rows = store._rows
    try:
        if store.table in own:
            if type(own[store.table].writes) is not dict:
                return None
            found = _with_writes(rows, index, prefix, near, far, reverse, limit, version, own[store.table])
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
                found = [*map(rows.get, index._sorted_part.batch(near, far, reverse, limit))]
        else:
            if prefix is ALL_GROUPS:
                group, entries = None, index._entries.bucket_batch(near, far, reverse, limit)[0]
            else:
                group, entries = index._entries.group_batch(prefix, near, far, reverse, limit)
            found = []
            for entry in entries:
                bucket = entry if group is None else group[entry]
                if type(bucket) is not dict:
                    found.append(rows[bucket])
                elif len(found) < limit:
                    found += map(rows.get, bucket if len(bucket) < limit else islice(bucket, limit))
    except KeyError, RuntimeError, TypeError:
        if store.table.changed_at <= snapshot and store.table.storage is store:
            raise
        return None  # a concurrent commit deleted a row, resized a bucket or moved a row out of the index
    if store.table.changed_at > snapshot or store.table.storage is not store:
        return None
    return found if len(found) <= limit else found[:limit]


def read_group(
    store: MemoryRows, index: Any, values: Row, reverse: bool, limit: int | None, snapshot: int, own: Any
) -> list[Row] | None:
    """See `Shortcuts.read_group`."""
    prefix = (tuple(map(canonical, values)) if index.order.may_be_nan else values)[index._entries.head]
    if limit is None and prefix in index._entries.suffixes:
        return None
    if limit is not None and not 0 < limit <= SHORT_RANGE:
        return None
    found = read_short(store, index, prefix, None, None, reverse, limit or SHORT_RANGE, snapshot, own)
    return found if limit or found is None or len(found) < SHORT_RANGE else None


def list_keys(store: MemoryRows, index: Index | None, start: Bound, stop: Bound, snapshot: int) -> list[Key] | None:
    """See `Shortcuts.list_keys`."""
    if store.table.changed_at > snapshot:
        return None
    if index is None:
        keys = list(store._rows)
    else:
        keys, rest = index._key_batch(start, stop, False, _ORDERED, len(store._rows))
        if rest is not None:
            buckets = index._buckets_between(start, stop)
            keys = keys_of_buckets(buckets) if index._has_duplicates(len(store._rows)) else buckets
    if len(keys) > _ORDERED:
        untrack(keys)  # the caller's allocations would make the collector visit every key
    return None if store.table.changed_at > snapshot else keys


def seek_short(store: MemoryRows, index: Index, value: Any, limit: int, snapshot: int, own: Any) -> list[Any] | None:
    """Like `read_short`, for one value of a secondary index."""
    version, bucket = store.table.changed_at, index._buckets.get(value)
    if version > snapshot:
        return None
    if type(bucket) is not dict:
        bucket = () if bucket is None else (bucket,)
    elif len(bucket) > LONG_QUEUE:
        index._note_queue(value)
    try:
        if store.table in own:
            overlay = own[store.table]
            found = [*map(store._rows.get, overlay.first_unwritten(index, bucket, limit, version))]
            if len(found) < limit:
                found += map(overlay.writes.get, overlay.own_keys(index, value, limit - len(found)))
        else:
            found = [*map(store._rows.get, islice(bucket, limit))]
    except RuntimeError:  # a concurrent commit resized the bucket
        return None
    return None if store.table.changed_at > snapshot or store.table.storage is not store else found


def count_short(
    store: MemoryRows, index: Any, prefix: Any, start: Bound, stop: Bound, snapshot: int, own: Any
) -> int | None:
    """Count the rows of a range without reading them. Return None if the table has changed or has own writes."""
    if store.table in own or store.table.changed_at > snapshot:
        return None
    count: int
    if prefix is not ALL_GROUPS:
        count = index._entries.count_in_group(prefix, start, stop)
    elif index.width == 1 and start and stop and start[0] is stop[0] and start[1] < stop[1] and not index.is_primary:
        bucket = index._buckets.get(start[0])
        count = len(bucket) if type(bucket) is dict else int(bucket is not None)
    elif index._has_duplicates(len(store._rows)):
        count = count_keys(index._buckets_between(start, stop))
    else:
        count = index._sorted_part.count(start, stop)
    return None if store.table.changed_at > snapshot or store.table.storage is not store else count


def _with_writes(
    rows: dict[Key, Row],
    index: Any,
    prefix: Any,
    near: Bound,
    far: Bound,
    reverse: bool,
    limit: int,
    version: int,
    overlay: Overlay,
) -> list[Any]:
    """Merge the first committed rows that the transaction has not written with the first of its own.

    If leading entries are hidden by own writes, the rest of their batch is kept, and the next read begins with it.
    """
    own = overlay.first_rows(index, prefix, near, far, reverse, limit)
    writes = overlay.writes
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
            buckets = None if index.is_primary else index._buckets
            entries = index._sorted_part.batch(near, far, reverse, size)
        else:
            buckets, entries = index._entries.group_batch(prefix, near, far, reverse, size)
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
