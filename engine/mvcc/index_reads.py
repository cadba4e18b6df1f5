"""Lookups and ordered scans in the indexes of a table in memory.

A scan reads batches of index entries, and searches again from the last entry for each batch. A batch merges three
sources: the committed entries, those that commits after the snapshot have removed, and those of the transaction's own
rows. It thus contains every entry that has a visible row, whatever commits follow. Rows are then fetched and
validated as in :mod:`exdbsql.engine.mvcc.table`.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from itertools import chain, filterfalse, islice
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.atomic import last_of
from exdbsql.engine.mvcc.batches import FIRST_BATCH, GROWTH, LARGEST_BATCH, rows_of_keys
from exdbsql.engine.mvcc.entries import LONG_QUEUE
from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.keys import same
from exdbsql.engine.mvcc.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.storage import NEWEST, View
from exdbsql.engine.mvcc.versions import Key

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore

_BULK_BATCH: Final = 32
_LARGE_BUCKET: Final = 256
_NOTHING: Final[dict[Any, Any]] = {}

_SORTED_AT_ONCE: Final = 50_000
"""A sort holds the GIL, so a longer one would delay the commits of other threads."""


class RemovedEntries:
    """One transaction's sorted copy of `Index._former_values`."""

    __slots__ = ("_count", "_entries", "_snapshot", "_source")

    def __init__(self) -> None:
        self._source: object = None
        self._snapshot = -1
        self._count = 0
        self._entries = SortedBlocks()

    def current(self, index: Index, snapshot: int) -> SortedBlocks:
        """Add the values that are new since the last call. While a snapshot is open, the source dict only grows."""
        source = index._former_values()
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


def lookup(store: "TableStore", index: Index, values: Collection[Any], snapshot: int = NEWEST) -> list[Key]:
    """See `Storage.lookup`."""
    if index.is_primary:
        keys = list(filter(store.newest, values))
    else:
        keys = []
        for value in values:
            if type(bucket := index._buckets.get(value)) is dict:
                keys += bucket
            elif bucket is not None:
                keys.append(bucket)
    if store.changed_at <= snapshot:
        return keys
    return [key for value in values for key, _ in committed(index, value, _NOTHING, snapshot, True)]


def seek(store: "TableStore", view: View, index: Index, value: Any, with_keys: bool) -> Iterable[Any]:
    """See `Storage.seek`."""
    bucket: Any = index._buckets.get(value)
    is_shared = type(bucket) is dict
    if is_shared and len(bucket) > _LARGE_BUCKET and not with_keys:
        return chain.from_iterable(_seek_lazily(view, index, value, bucket))
    if store in view.by_table:
        overlay = view.by_table[store]
        found = committed(index, value, overlay.writes, view.snapshot, with_keys)
        for key in overlay.own_keys(index, value):
            found.append((key, overlay.writes[key]) if with_keys else overlay.writes[key])
        return found
    if not with_keys and index is not store.primary:
        rows = [*map(store.newest, [*bucket])] if is_shared else [] if bucket is None else [store._rows.get(bucket)]
        if store.changed_at <= view.snapshot:
            return rows
    return committed(index, value, _NOTHING, view.snapshot, with_keys)


def _seek_lazily(view: View, index: Index, value: Any, bucket: dict[Key, None]) -> Iterator[Iterable[Any]]:
    """Yield a few rows before the rest, because LIMIT and EXISTS may need no more."""
    store, snapshot, has_writes = index.store, view.snapshot, index.store in view.by_table
    first = first_committed(view, index, value, bucket, FIRST_BATCH)
    yield first.values()
    if first and not has_writes:
        keys = index._keys(value)
        if store.changed_at <= snapshot:
            del keys[: len(first)]
            untrack(keys)
            yield rows_of_keys(store, keys, snapshot)
            return
    yield [row for key, row in seek(store, view, index, value, True) if key not in first]


def read_range(
    store: "TableStore",
    view: View,
    index: Index,
    near: Bound,
    far: Bound,
    reverse: bool,
    with_keys: bool,
    size: int,
    last: bool,
) -> tuple[list[Any], Bound]:
    """See `Storage.read_range`."""
    snapshot = view.snapshot
    rows = store._rows
    buckets = None if index.is_primary else index._buckets
    writes = own = _NOTHING
    own_near, origin, wanted = near, None, size
    overlay = view.by_table.get(store)
    if overlay is not None:
        writes = overlay.writes
        size += 1
        if overlay.indexed and (last or wanted < _BULK_BATCH):
            origin = (index, near, reverse, min(store.changed_at, snapshot))
            skips = overlay.skips
            near = skips.get(origin, near)
    found: list[Any] = []
    while True:
        if overlay is not None:
            own = overlay.batch(index, own_near, far, reverse, size)
        if not own and origin is None and store.changed_at <= snapshot and _has_small_buckets(index):
            keys, rest = index._key_batch(near, far, reverse, size)
            fetched = _fetch(index, keys, writes, snapshot, with_keys)
            if fetched is not None:
                found += fetched
                if rest is None or len(found) >= wanted:
                    return found, rest
                near = own_near = rest
                continue
        if store.changed_at <= snapshot:
            entries = index._sorted_part.batch(near, far, reverse, size)
        if store.changed_at > snapshot:
            entries = _entries_at_snapshot(view, index, near, far, reverse, size)
        if own:
            entries = _merged(entries, own, reverse, size)
        for entry in entries:
            key: Any = entry if buckets is None else buckets.get(entry)
            row = _NOTHING if type(key) is dict else rows.get(key)
            if row is _NOTHING or store.changed_at > snapshot:
                if (
                    last
                    and row is _NOTHING
                    and len(first := first_committed(view, index, entry, key, wanted)) == wanted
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
        size = min(size * GROWTH, LARGEST_BATCH)


def _merged(entries: list[Any], others: Iterable[Any], reverse: bool, size: int) -> list[Any]:
    entries += others
    entries.sort(reverse=reverse)
    return list(dict.fromkeys(entries))[:size]


def _entries_at_snapshot(view: View, index: Index, near: Bound, far: Bound, reverse: bool, size: int) -> list[Any]:
    """Read a batch during or after newer commits. An entry that the first step misses is recorded for the second."""
    entries = index._sorted_part.batch(near, far, reverse, size, copy=True)
    if not index._former_values():
        return entries
    if not hasattr(view, "scan_state"):
        view.scan_state = {}
    removed = view.scan_state.get(id(index))  # a reference would keep a dropped index alive
    if removed is None:
        removed = view.scan_state[id(index)] = RemovedEntries()
    others = removed.current(index, view.snapshot).batch(near, far, reverse, size)
    return _merged(entries, others, reverse, size) if others else entries


def _has_small_buckets(index: Index) -> bool:
    return index.is_primary or len(index.store._rows) <= len(index._buckets) * _BULK_BATCH


def _fetch(index: Index, keys: list[Key], writes: dict[Key, Any], snapshot: int, with_keys: bool) -> list[Any] | None:
    """Fetch the committed rows of keys that were just read from the index, or None if the table has changed."""
    store = index.store
    if store.changed_at > snapshot:
        return None
    if writes:
        keys = list(filterfalse(writes.__contains__, keys))
    rows = store.get_many(keys, snapshot)
    return list(zip(keys, rows, strict=True)) if with_keys else rows


def first_committed(view: View, index: Index, value: Any, bucket: Any, count: int) -> dict[Key, Any]:
    """Return the first `count` results of `committed` by key. The cost does not grow with the bucket, or only once."""
    store, snapshot, overlay = index.store, view.snapshot, view.by_table.get(index.store)
    version = store.changed_at
    if len(bucket) > LONG_QUEUE:
        index._note_queue(value)
    if version <= snapshot:
        with suppress(RuntimeError):  # a concurrent commit resized the bucket
            keys = islice(bucket, count) if overlay is None else overlay.first_unwritten(index, bucket, count, version)
            found = {key: store._rows.get(key) for key in keys}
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
    keys = index._keys(value)
    if writes:
        keys = list(filterfalse(writes.__contains__, keys))
    rows = list(map(store.newest, keys))
    if store.changed_at <= snapshot and not index.is_primary:
        return list(zip(keys, rows, strict=True)) if with_keys else rows
    found = []
    for key in dict.fromkeys(keys + index._gone_keys(value)):
        row = store.get(key, snapshot)
        if row is not None and key not in writes and same(index.value_of(row), value):
            found.append((key, row) if with_keys else row)
    return found
