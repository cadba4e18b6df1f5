"""Ordered index scans for a transaction.

A scan reads batches of index entries, and searches again from the last entry for each batch. A batch merges three
sources: the committed entries, those that commits after the snapshot have removed, and those of the transaction's own
rows. It thus contains every entry that has a visible row, whatever commits follow. Rows are then fetched and
validated as in :mod:`exdbsql.engine.mvcc.table`.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, filterfalse, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.atomic import last_of
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.keys import TOP, same
from exdbsql.engine.mvcc.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.versions import Key

if TYPE_CHECKING:
    from exdbsql.engine.txn.reads import Reads

FIRST_BATCH: Final = 12
_BULK_BATCH: Final = 32
_GROWTH: Final = 4
_LARGEST_BATCH: Final = 1024
_NOTHING: Final[dict[Any, Any]] = {}


class RemovedEntries:
    """One transaction's sorted copy of `Index.former_values`."""

    __slots__ = ("_count", "_entries", "_snapshot", "_source")

    def __init__(self) -> None:
        self._source: object = None
        self._snapshot = -1
        self._count = 0
        self._entries = SortedBlocks()

    def current(self, index: Index, snapshot: int) -> SortedBlocks:
        """Add the values that are new since the last call. While a snapshot is open, the source dict only grows."""
        source = index.former_values()
        is_known = source is self._source and snapshot == self._snapshot
        self._source = None  # an interrupted update starts over
        count = len(source)
        values = last_of(source, count - self._count) if is_known else []
        if not is_known or len(source) != count:
            values, self._entries = list(source), SortedBlocks()
            count = len(values)
        if values:
            self._entries.add_sorted(index.order.sorted_entries(values))
        self._count, self._snapshot, self._source = count, snapshot, source
        return self._entries


def read_short(
    index: Index,
    near: Bound,
    far: Bound,
    reverse: bool,
    limit: int,
    whole: bool,
    snapshot: int,
    by_table: Any,
) -> list[Any] | None:
    """Read up to `limit` rows from one batch, and validate them with one version comparison.

    The snapshot need not be registered. Return None if `collect` is needed: the table has changed since the snapshot,
    the batch is too short, or the caller wants the `whole` range and it is longer.
    """
    store = index.store
    if store.changed_at > snapshot:
        return None
    writes = own = _NOTHING
    size = limit
    origin = hidden = None
    if store in by_table:
        overlay = by_table[store]
        writes = overlay.writes
        size += 1
        own = overlay.batch(index, near, far, reverse, size)
        if overlay.indexed:
            origin = (index, near, reverse, store.changed_at)
            near = overlay.skips.get(origin, near)
    entries = index.sorted_part.batch(near, far, reverse, size)
    if own:
        entries = _merged(entries, own, reverse, size)
    if whole and len(entries) >= limit:
        return None
    rows, buckets = store.rows, None if index.is_primary else index.buckets
    found: list[Any] = []
    try:
        for entry in entries:
            key = entry if buckets is None else buckets.get(entry)
            if type(key) is dict:
                if len(key) > _BULK_BATCH:
                    return None
                if len(found) >= limit and not whole:
                    break
                found += committed(index, entry, writes, snapshot, False)
            elif key not in writes and key is not None:
                found.append(rows[key])
            elif not found and entry not in own:
                hidden = entry
            if own and entry in own:
                key = own[entry]
                found += map(writes.get, key) if type(key) is dict else (writes[key],)
    except KeyError:  # a concurrent deletion
        return None
    if store.changed_at > snapshot:
        return None
    if hidden is not None and origin is not None:
        overlay.skips[origin] = (hidden, not reverse)
    if len(found) < limit:
        return found if len(entries) < size else None
    return found if whole or len(found) == limit else found[:limit]


def collect(
    txn: "Reads",
    index: Index,
    near: Bound,
    far: Bound,
    reverse: bool,
    with_keys: bool,
    wanted: int,
    is_final: bool = False,
) -> tuple[list[Any], Bound]:
    """Read at least `wanted` visible rows, or (key, row) pairs, from `near` towards `far`.

    With `is_final`, the caller does not continue, so the result may end among the rows of one entry.

    Returns:
        The rows, and the bound at which to continue. The bound is None if the range is exhausted.
    """
    store, snapshot = index.store, txn.snapshot
    rows = store.rows
    buckets = None if index.is_primary else index.buckets
    writes = own = _NOTHING
    own_near, origin, size = near, None, wanted
    overlay = txn.by_table.get(store)
    if overlay is not None:
        writes = overlay.writes
        size += 1
        if overlay.indexed:
            origin = (index, near, reverse, min(store.changed_at, snapshot))
            skips = overlay.skips
            near = skips.get(origin, near)
    found: list[Any] = []
    while True:
        entries = index.sorted_part.batch(near, far, reverse, size)
        if store.changed_at > snapshot:
            entries = _entries_at_snapshot(txn, index, near, far, reverse, size)
        if overlay is not None and (own := overlay.batch(index, own_near, far, reverse, size)):
            entries = _merged(entries, own, reverse, size)
        elif (
            wanted >= _BULK_BATCH
            and _has_small_buckets(index)
            and (fetched := _fetch(index, entries, writes, snapshot, with_keys))
        ):
            found += fetched
            origin = None
            if len(entries) < size:
                return found, None
            near = own_near = (entries[-1], not reverse)
            if len(found) >= wanted:
                return found, near
            continue
        for entry in entries:
            key: Any = entry if buckets is None else buckets.get(entry)
            row = _NOTHING if type(key) is dict else rows.get(key)
            if row is _NOTHING or store.changed_at > snapshot:
                if is_final and row is _NOTHING and (first := first_committed(index, key, writes, snapshot, wanted)):
                    return [*found, *(first.items() if with_keys else first.values())], None
                found += committed(index, entry, writes, snapshot, with_keys)
            elif row is not None and key not in writes:
                found.append((key, row) if with_keys else row)
            if own and entry in own:
                bucket = own[entry]
                for key in bucket if type(bucket) is dict else (bucket,):
                    found.append((key, writes[key]) if with_keys else writes[key])
            if len(found) >= wanted:
                return found, (entry, not reverse)
            if origin is not None and not found:
                skips[origin] = (entry, not reverse)
        if len(entries) < size:
            return found, None
        near = own_near = (entries[-1], not reverse)
        size = min(size * _GROWTH, _LARGEST_BATCH)


def scan(txn: "Reads", index: Index, near: Bound, far: Bound, reverse: bool, with_keys: bool) -> Iterator[Any]:
    """Iterate lazily over what `collect` reads."""

    def batches(near: Bound) -> Iterator[list[Any]]:
        wanted = FIRST_BATCH
        while True:
            found, near = collect(txn, index, near, far, reverse, with_keys, wanted)
            yield found
            if near is None:
                return
            wanted = min(wanted * _GROWTH, _LARGEST_BATCH)

    return chain.from_iterable(batches(near))


def _merged(entries: list[Any], others: Iterable[Any], reverse: bool, size: int) -> list[Any]:
    entries += others
    entries.sort(reverse=reverse)
    return list(dict.fromkeys(entries))[:size]


def _entries_at_snapshot(txn: "Reads", index: Index, near: Bound, far: Bound, reverse: bool, size: int) -> list[Any]:
    """Read a batch during or after newer commits. An entry that the first step misses is recorded for the second."""
    entries = index.sorted_part.batch(near, far, reverse, size, copy=True)
    if not index.former_values():
        return entries
    if not hasattr(txn, "removed_entries"):
        txn.removed_entries = {}
    removed = txn.removed_entries.get(id(index))  # a reference would keep a dropped index alive
    if removed is None:
        removed = txn.removed_entries[id(index)] = RemovedEntries()
    others = removed.current(index, txn.snapshot).batch(near, far, reverse, size)
    return _merged(entries, others, reverse, size) if others else entries


def _has_small_buckets(index: Index) -> bool:
    return index.is_primary or len(index.store.rows) <= len(index.buckets) * _BULK_BATCH


def _fetch(index: Index, entries: list[Any], writes: dict[Key, Any], snapshot: int, with_keys: bool) -> list[Any]:
    """Fetch the committed rows of a whole batch. Return nothing if the table has changed since the snapshot."""
    store = index.store
    keys = index.keys_in_order(entries)
    if store.changed_at > snapshot:
        return []
    if writes:
        keys = [key for key in keys if key not in writes]
    try:
        rows = list(itemgetter(*keys)(store.rows) if len(keys) > 1 else map(store.rows.get, keys))
    except KeyError:  # a concurrent deletion
        return []
    if store.changed_at > snapshot:
        return []
    return list(zip(keys, rows, strict=True)) if with_keys else rows


def first_committed(index: Index, bucket: Any, writes: dict[Key, Any], snapshot: int, count: int) -> dict[Key, Any]:
    """Return the first `count` results of `committed` by key, without copying the bucket.

    Return nothing if there are fewer, or if the table has changed since the snapshot.
    """
    store = index.store
    try:
        found = {key: store.rows.get(key) for key in islice(filterfalse(writes.__contains__, bucket), count)}
    except RuntimeError:  # a concurrent commit resized the bucket
        return {}
    return found if len(found) == count and store.changed_at <= snapshot else {}


def committed(index: Index, value: Any, writes: dict[Key, Any], snapshot: int, with_keys: bool) -> list[Any]:
    """Return the rows, or (key, row) pairs, that have an index value at `snapshot` and whose keys are not in `writes`."""
    store = index.store
    keys = index.keys(value)
    if writes:
        keys = list(filterfalse(writes.__contains__, keys))
    rows = list(map(store.rows.get, keys))
    if store.changed_at <= snapshot and not index.is_primary:
        return list(zip(keys, rows, strict=True)) if with_keys else rows
    found = []
    for key in dict.fromkeys(keys + index.gone_keys(value)):
        row = store.row_at(key, store.rows.get(key), snapshot)
        if row is not None and key not in writes and same(index.value_of(row), value):
            found.append((key, row) if with_keys else row)
    return found


def scan_mixed(
    txn: "Reads", index: Index, start: Bound, stop: Bound, fixed: int, reverse: bool, with_keys: bool
) -> Iterator[Any]:
    """Like `scan`, but in the declared order of an index with both ascending and descending columns.

    The first `fixed` columns are constant between the bounds. The scan follows the next column and sorts each batch by
    the others. The last group of a batch may be incomplete, so it is scanned separately.
    """
    order = index.order
    backwards = reverse is not order.descending[fixed]
    near, far = (stop, start) if backwards else (start, stop)
    if fixed >= order.uniform_from:
        yield from scan(txn, index, near, far, backwards, with_keys)
        return
    size = FIRST_BATCH
    while True:
        found = islice(scan(txn, index, near, far, backwards, with_keys), size)
        batch = [(*order.entry(index.value_of(item[1] if with_keys else item)), item) for item in found]
        last = batch[-1][: fixed + 1] if len(batch) == size else None
        while batch and batch[-1][: fixed + 1] == last:
            batch.pop()
        order.sort_as_declared(batch, fixed, reverse)
        yield from [decorated[-1] for decorated in batch]
        if last is None:
            return
        before, after = (last, False), ((*last, TOP), False)
        yield from scan_mixed(txn, index, before, after, fixed + 1, reverse, with_keys)
        near = before if backwards else after
        size = min(size * _GROWTH, _LARGEST_BATCH)
