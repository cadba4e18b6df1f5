"""Ordered index scans for a transaction.

A scan reads batches of index entries, and searches again from the last entry for each batch. A batch merges three
sources: the committed entries, those that commits after the snapshot have removed, and those of the transaction's own
rows. It thus contains every entry that has a visible row, whatever commits follow. Rows are then fetched and
validated as in :mod:`exdbsql.engine.mvcc.table`.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, filterfalse, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.atomic import last_of
from exdbsql.engine.mvcc.entries import LONG_QUEUE, keys_of_buckets
from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.keys import TOP, same
from exdbsql.engine.mvcc.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.table import CACHED_ROWS
from exdbsql.engine.mvcc.versions import Key

if TYPE_CHECKING:
    from exdbsql.engine.txn.reads import Reads

FIRST_BATCH: Final = 12
_BULK_BATCH: Final = 32
_GROWTH: Final = 4
_LARGEST_BATCH: Final = 1024
_ORDERED: Final = 256
"""A shorter range is always read in index order, so that ties and sums agree with those of `read_short`."""
_NOTHING: Final[dict[Any, Any]] = {}

_SORTED_AT_ONCE: Final = 50_000
"""A sort holds the GIL, so a longer one would delay the commits of other threads."""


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
        if index.is_primary and count > _SORTED_AT_ONCE:  # the snapshot does not see a key that was inserted after it
            values = [key for key in values if (link := source[key])[1] is not None or link[2] or link[0] <= snapshot]
        for start in range(0, len(values), _SORTED_AT_ONCE):
            self._entries.add_sorted(index.order.sorted_entries(values[start : start + _SORTED_AT_ONCE]))
        self._count, self._snapshot, self._source = count, snapshot, source
        return self._entries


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
        if overlay.indexed and (is_final or wanted < _BULK_BATCH):
            origin = (index, near, reverse, min(store.changed_at, snapshot))
            skips = overlay.skips
            near = skips.get(origin, near)
    found: list[Any] = []
    while True:
        if overlay is not None:
            own = overlay.batch(index, own_near, far, reverse, size)
        if not own and origin is None and store.changed_at <= snapshot and _has_small_buckets(index):
            keys, rest = index.key_batch(near, far, reverse, size)
            fetched = _fetch(index, keys, writes, snapshot, with_keys)
            if fetched is not None:
                found += fetched
                if rest is None or len(found) >= wanted:
                    return found, rest
                near = own_near = rest
                continue
        if store.changed_at <= snapshot:
            entries = index.sorted_part.batch(near, far, reverse, size)
        if store.changed_at > snapshot:
            entries = _entries_at_snapshot(txn, index, near, far, reverse, size)
        if own:
            entries = _merged(entries, own, reverse, size)
        for entry in entries:
            key: Any = entry if buckets is None else buckets.get(entry)
            row = _NOTHING if type(key) is dict else rows.get(key)
            if row is _NOTHING or store.changed_at > snapshot:
                if (
                    is_final
                    and row is _NOTHING
                    and len(first := first_committed(txn, index, entry, key, wanted)) == wanted
                ):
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


def read_whole(txn: "Reads", index: Index, start: Bound, stop: Bound) -> Iterable[Any] | None:
    """Return the rows that `scan` reads, in any order, or None if the table has changed since the snapshot."""
    store, snapshot = index.store, txn.snapshot
    if store.changed_at > snapshot:
        return None
    keys, rest = index.key_batch(start, stop, False, _ORDERED)
    if rest is not None:
        buckets = index.buckets_between(start, stop)
        keys = keys_of_buckets(buckets) if index.has_duplicates() else buckets
        untrack(keys)
    if store.changed_at > snapshot:
        return None
    overlay = txn.by_table.get(store)
    if overlay is None:
        return rows_of_keys(index, keys, snapshot)
    own = overlay.first_rows(index, ALL_GROUPS, start, stop, False, len(overlay.writes))
    return chain(rows_of_keys(index, list(filterfalse(overlay.writes.__contains__, keys)), snapshot), own)


def rows_of_keys(index: Index, keys: list[Key], snapshot: int) -> Iterable[Any]:
    """Fetch committed rows that `snapshot` sees, in batches that stay in the processor's cache."""
    store = index.store

    def batch(at: int) -> list[Any]:
        part = keys[at : at + CACHED_ROWS]
        found = _fetch(index, part, _NOTHING, snapshot, False)
        return found or [store.row_at(key, store.rows.get(key), snapshot) for key in part]

    return batch(0) if len(keys) <= CACHED_ROWS else chain.from_iterable(map(batch, range(0, len(keys), CACHED_ROWS)))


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


def _fetch(index: Index, keys: list[Key], writes: dict[Key, Any], snapshot: int, with_keys: bool) -> list[Any] | None:
    """Fetch the committed rows of keys that were just read from the index, or None if the table has changed."""
    store = index.store
    if store.changed_at > snapshot:
        return None
    if writes:
        keys = list(filterfalse(writes.__contains__, keys))
    try:
        rows = list(itemgetter(*keys)(store.rows) if len(keys) > 1 else map(store.rows.get, keys))
    except KeyError:  # a concurrent deletion
        return None
    if store.changed_at > snapshot:
        return None
    return list(zip(keys, rows, strict=True)) if with_keys else rows


def first_committed(txn: "Reads", index: Index, value: Any, bucket: Any, count: int) -> dict[Key, Any]:
    """Return the first `count` results of `committed` by key. The cost does not grow with the bucket, or only once."""
    store, snapshot, overlay = index.store, txn.snapshot, txn.by_table.get(index.store)
    version = store.changed_at
    if len(bucket) > LONG_QUEUE:
        index.note_queue(value)
    if version <= snapshot:
        with suppress(RuntimeError):  # a concurrent commit resized the bucket
            keys = islice(bucket, count) if overlay is None else overlay.first_unwritten(index, bucket, count, version)
            found = {key: store.rows.get(key) for key in keys}
            if store.changed_at <= snapshot:
                return found
    kept = overlay.skips if overlay is not None and overlay.indexed else {}
    rows = kept.get((index, value, snapshot))
    if rows is None:
        rows = kept[index, value, snapshot] = dict(committed(index, value, _NOTHING, snapshot, True))
    keys = islice(rows, count) if overlay is None else overlay.first_unwritten(index, rows, count, snapshot)
    return {key: rows[key] for key in keys}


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
    the others. The last group of a batch may be incomplete, so the next batch begins with it. A group that fills a
    batch is scanned separately.
    """
    order = index.order
    backwards = reverse is not order.descending[fixed]
    near, far = (stop, start) if backwards else (start, stop)
    if fixed >= order.uniform_from:
        yield from scan(txn, index, near, far, backwards, with_keys)
        return
    size = FIRST_BATCH
    while True:
        found, rest = collect(txn, index, near, far, backwards, with_keys, size)
        values = map(index.value_of, map(itemgetter(1), found) if with_keys else found)
        batch = [(*entry, item) for entry, item in zip(map(order.entry, values), found, strict=True)]
        last = None if rest is None else batch[-1][: fixed + 1]
        while batch and batch[-1][: fixed + 1] == last:
            batch.pop()
        order.sort_as_declared(batch, fixed, reverse)
        yield from map(itemgetter(-1), batch)
        if last is None:
            return
        before, after = (last, False), ((*last, TOP), False)
        if batch:
            near = after if backwards else before
        else:
            yield from scan_mixed(txn, index, before, after, fixed + 1, reverse, with_keys)
            near = before if backwards else after
        size = min(2 * size, _LARGEST_BATCH)
