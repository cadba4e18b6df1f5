"""Lookups, ordered scans and searches in the indexes of a table in memory.

A scan reads batches of index entries, and searches again from the last entry for each batch. A batch merges three
sources: the committed entries, those that commits after the snapshot have removed, and those of the transaction's own
rows. It thus contains every entry that has a visible row, whatever commits follow. Rows are then fetched and
validated as in :mod:`exdbsql.engine.mvcc.memory.rows`.

What a snapshot sees never changes. A reader that has passed many invisible entries therefore remembers the outcome.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, filterfalse, islice
from sys import maxsize
from typing import Any, Final
from weakref import ref

from exdbsql.engine.mvcc.base.atomic import first_of, last_of
from exdbsql.engine.mvcc.base.batches import FIRST_BATCH, GROWTH, LARGEST_BATCH, rows_of_keys
from exdbsql.engine.mvcc.base.keys import same
from exdbsql.engine.mvcc.base.sorted_set import Bound, Resumption, SortedBlocks
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.indexing.entries import LONG_QUEUE, keys_of_bucket
from exdbsql.engine.mvcc.indexing.term_search import Condition, find
from exdbsql.engine.mvcc.memory.recent_commits import MANY_VERSIONS, keys_since
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex, SearchedEntries
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_scan import Branch, overlap_probe, own_candidates
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.storage import NEWEST, View, Writes, scan_state
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.threads.preemption import yielding

_BULK_BATCH: Final = 32
_LARGE_BUCKET: Final = 256
_MANY_INVISIBLE: Final = 64
_MOST_REMEMBERED: Final = 1024
_NOTHING: Final[dict[Any, Any]] = {}

_SORTED_AT_ONCE: Final = 50_000
"""A sort holds the GIL, so a longer one would delay the commits of other threads."""


class RemovedEntries:
    """One transaction's sorted copy of `Index._former_values`."""

    __slots__ = ("_counts", "_entries", "_snapshot", "_sources", "_version")

    def __init__(self) -> None:
        self._sources: list[dict[Any, Any]] = []
        self._snapshot = -1
        self._version: object = None
        self._counts: list[int] = []
        self._entries = SortedBlocks()

    def current(self, store: MemoryRows, index: Index, snapshot: int) -> SortedBlocks:
        """Add the values that are new since the last call. While a snapshot is open, a source dict only grows."""
        if not self._sources and self._follow_recent_commits(store, index, snapshot):
            return self._entries
        sources = store._former_values(index, snapshot)
        is_known = sources and snapshot == self._snapshot and list(map(id, sources)) == list(map(id, self._sources))
        self._sources, self._version = [], None  # an interrupted update starts over
        counts, values = list(map(len, sources)), []
        for source, count, known in zip(sources, counts, self._counts, strict=True) if is_known else ():
            values += [one for one in last_of(source, count - known) if sum(one in other for other in sources) == 1]
        if not is_known or list(map(len, sources)) != counts:
            listed, self._entries = list(map(list, sources)), SortedBlocks()
            counts = list(map(len, listed))
            values = listed[0] if len(listed) == 1 else list(dict.fromkeys(yielding(chain(*listed))))
        if index.is_primary and counts[0] > _SORTED_AT_ONCE:  # The snapshot sees no key that was inserted after it.
            chains = sources[0]
            values = [key for key in values if (link := chains[key])[1] is not None or link[2] or link[0] <= snapshot]
        for start in range(0, len(values), _SORTED_AT_ONCE):
            self._entries.add_sorted(index.order.sorted_entries(values[start : start + _SORTED_AT_ONCE]))
        self._counts, self._snapshot, self._sources = counts, snapshot, sources
        return self._entries

    def _follow_recent_commits(self, store: MemoryRows, index: Index, snapshot: int) -> bool:
        """Take the entries from the rows that have changed since a recent snapshot. Return whether these are known."""
        version = store.table.changed_at, store._recent
        if (version, snapshot) == (self._version, self._snapshot):
            return True
        self._version = None
        keys = (
            None
            if index.is_costly or index.is_functional
            else keys_since(store.table.changed_at, store._recent, snapshot)
        )
        if keys is None:
            return False
        values = filter(index.holds, map(index.value_of, filter(None, store.get_many(keys, snapshot))))
        self._entries = SortedBlocks(index.order.sorted_entries(list(dict.fromkeys(values))))
        self._snapshot, self._version = snapshot, version
        return True


def _remembered(view: View, index: Index) -> dict[object, Any]:
    """Return what a reader has learned about an index at its current snapshot."""
    known: dict[object, Any] = scan_state(view).setdefault(ref(index), {})  # a dropped index must not stay alive
    if len(known) > _MOST_REMEMBERED:
        known.clear()
    return known


def lookup(store: MemoryRows, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> list[Key]:
    """See `Storage.lookup`."""
    if index.is_primary:
        keys = list(filter(store._rows.get, values))
    else:
        keys = []
        for value in values:
            if type(bucket := index._buckets.get(value)) is dict:
                keys += bucket
            elif bucket is not None:
                keys.append(bucket)
    if store.table.changed_at <= snapshot:
        return keys
    return [key for value in values for key, _ in committed(store, index, value, _NOTHING, snapshot, True)]


def seek(
    store: MemoryRows, view: View, index: Index, value: Any, with_keys: bool, columns: object = None
) -> Iterable[Any]:
    """See `Storage.seek`."""
    bucket: Any = index._buckets.get(value)
    is_shared = type(bucket) is dict
    if not with_keys and (
        (is_shared and len(bucket) > _LARGE_BUCKET)
        or (store.table.changed_at > view.snapshot and _lost_many(index, value, view.snapshot))
    ):
        return chain.from_iterable(_seek_lazily(store, view, index, value, bucket))
    if store.table in view.by_table:
        overlay = view.by_table[store.table]
        found = committed(store, index, value, overlay.writes, view.snapshot, with_keys)
        for key in overlay.own_keys(index, value):
            found.append((key, overlay.writes[key]) if with_keys else overlay.writes[key])
        return found
    if not with_keys and index is not store.table.primary:
        rows = [*map(store._rows.get, [*bucket])] if is_shared else [] if bucket is None else [store._rows.get(bucket)]
        if store.table.changed_at <= view.snapshot:
            return rows
    return committed(store, index, value, _NOTHING, view.snapshot, with_keys)


def _lost_many(index: Index, value: Any, snapshot: int) -> bool:
    sources = () if index.is_primary else index._former_values(snapshot)
    return any(len(gone.get(value, ())) > MANY_VERSIONS for gone in sources)


def _seek_lazily(store: MemoryRows, view: View, index: Index, value: Any, bucket: Any) -> Iterator[Iterable[Any]]:
    """Yield a few rows before the rest, because LIMIT and EXISTS may need no more."""
    snapshot, has_writes = view.snapshot, index.store in view.by_table
    first = first_committed(store, view, index, value, bucket, FIRST_BATCH)
    yield first.values()
    if first and not has_writes:
        keys = index._keys(value)
        if store.table.changed_at <= snapshot:
            del keys[: len(first)]
            untrack(keys)
            yield rows_of_keys(store, keys, snapshot)
            return
    size = FIRST_BATCH
    while (has_writes or store.table.changed_at > snapshot) and size <= len(first) < LARGEST_BATCH:
        size *= GROWTH
        more = first_committed(store, view, index, value, index._buckets.get(value), size)
        yield [row for key, row in more.items() if key not in first]
        first = first | more
    if has_writes or len(first) >= size:
        yield [row for key, row in seek(store, view, index, value, True) if key not in first]


def read_range(
    store: MemoryRows,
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
    if type(near) is Resumption:
        return near.read_range(view, index, near, far, reverse, with_keys, size, last)
    snapshot = view.snapshot
    rows = store._rows
    buckets = None if index.is_primary else index._buckets
    writes: Writes = _NOTHING
    own = _NOTHING
    own_near, origin, place, wanted = near, None, None, size
    overlay = view.by_table.get(store.table)
    if overlay is not None:
        writes = overlay.writes
        size += 1
        if overlay.indexed and (last or wanted < _BULK_BATCH):
            origin = (index, near, reverse, min(store.table.changed_at, snapshot))
            skips = overlay.skips
            near = skips.get(origin, near)
    if origin is None and store.table.changed_at > snapshot:
        place = near, reverse, overlay and (overlay, overlay.rewritten)
        near = _remembered(view, index).get(place, near)
    found: list[Any] = []
    while True:
        if overlay is not None:
            own = overlay.batch(index, own_near, far, reverse, size)
        if not own and origin is None and store.table.changed_at <= snapshot and _has_small_buckets(store, index):
            keys, rest = index._key_batch(near, far, reverse, size, len(rows))
            fetched = _fetch(store, keys, writes, snapshot, with_keys)
            if fetched is not None:
                found += fetched
                if rest is None or len(found) >= wanted:
                    return found, rest
                near = own_near = rest
                continue
        if store.table.changed_at <= snapshot:
            entries = index._sorted_part.batch(near, far, reverse, size)
        if store.table.changed_at > snapshot:
            entries = _entries_at_snapshot(store, view, index, near, far, reverse, size)
        if own:
            entries = _merged(entries, own, reverse, size)
        is_long = place is not None and not found and size > max(wanted + 1, _MANY_INVISIBLE)
        passed = _remembered(view, index) if is_long else None
        for entry in entries:
            key: Any = entry if buckets is None else buckets.get(entry)
            row = _NOTHING if type(key) is dict else rows.get(key)
            if row is _NOTHING or store.table.changed_at > snapshot:
                if (
                    last
                    and (row is _NOTHING or _lost_many(index, entry, view.snapshot))
                    and len(first := first_committed(store, view, index, entry, key, wanted)) == wanted
                ):
                    return [*found, *(first.items() if with_keys else first.values())], None
                found += committed(store, index, entry, writes, snapshot, with_keys)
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
            elif passed is not None and not found:
                passed[place] = (entry, not reverse)
        if len(entries) < size:
            return found, None
        near = own_near = (entries[-1], not reverse)
        size = min(size * GROWTH, LARGEST_BATCH)


def _merged(entries: list[Any], others: Iterable[Any], reverse: bool, size: int) -> list[Any]:
    entries += others
    entries.sort(reverse=reverse)
    return list(dict.fromkeys(entries))[:size]


def _entries_at_snapshot(
    store: MemoryRows, view: View, index: Index, near: Bound, far: Bound, reverse: bool, size: int
) -> list[Any]:
    """Read a batch during or after newer commits. An entry that the first step misses is recorded for the second."""
    entries = index._sorted_part.batch(near, far, reverse, size, copy=True)
    if not (index.is_primary or index._gone or index._gone_in_bulk):
        return entries
    known = _remembered(view, index)
    removed = known.get(RemovedEntries) or known.setdefault(RemovedEntries, RemovedEntries())
    others = removed.current(store, index, view.snapshot).batch(near, far, reverse, size)
    return _merged(entries, others, reverse, size) if others else entries


def _has_small_buckets(store: MemoryRows, index: Index) -> bool:
    return index.is_primary or len(store._rows) <= len(index._buckets) * _BULK_BATCH


def _fetch(store: MemoryRows, keys: list[Key], writes: Writes, snapshot: int, with_keys: bool) -> list[Any] | None:
    """Fetch the committed rows of keys that were just read from the index, or None if the table has changed."""
    if store.table.changed_at > snapshot:
        return None
    if writes:
        keys = list(filterfalse(writes.__contains__, keys))
    rows = store.get_many(keys, snapshot)
    return list(zip(keys, rows, strict=True)) if with_keys else rows


def first_committed(store: MemoryRows, view: View, index: Index, value: Any, bucket: Any, count: int) -> dict[Key, Any]:
    """Return the first `count` results of `committed` by key. The cost does not grow with the bucket, or only once."""
    snapshot, overlay = view.snapshot, view.by_table.get(index.store)
    version = store.table.changed_at
    if type(bucket) is dict and len(bucket) > LONG_QUEUE:
        index._note_queue(value)
    if version <= snapshot and type(bucket) is dict:
        with suppress(RuntimeError):  # a concurrent commit resized the bucket
            keys = islice(bucket, count) if overlay is None else overlay.first_unwritten(index, bucket, count, version)
            found = {key: store._rows.get(key) for key in keys}
            if store.table.changed_at <= snapshot:
                return found
    known = _remembered(view, index)
    if (rows := known.get((value,))) is None:
        size = 2 * count + _MANY_INVISIBLE
        for some in (count + 1, size):
            candidates = _first_candidates(store, index, value, snapshot, some)
            items = _visible(
                store, index, value, candidates, _NOTHING if overlay is None else overlay.writes, snapshot, True
            )
            if len(items) >= count or len(candidates) < some:
                return dict(items[:count])
        rows = known[value,] = dict(committed(store, index, value, _NOTHING, snapshot, True))
    keys = islice(rows, count) if overlay is None else overlay.first_unwritten(index, rows, count, snapshot)
    return {key: rows[key] for key in keys}


def _first_candidates(store: MemoryRows, index: Index, value: Any, snapshot: int, count: int) -> list[Key]:
    bucket = index._buckets.get(value)
    keys = first_of(bucket, count) if type(bucket) is dict else keys_of_bucket(bucket)
    return keys if len(keys) == count else keys + _gone_keys(store, index, value, snapshot, count - len(keys))


def _gone_keys(store: MemoryRows, index: Index, value: Any, snapshot: int, most: int = maxsize) -> list[Key]:
    """The first of the keys that lost this value and whose former rows the snapshot may see."""
    found: list[Key] = []
    for gone in () if index.is_primary else index._former_values(snapshot):  # `Index._keys` covers a primary key
        if keys := gone.get(value):
            recent = keys_since(store.table.changed_at, store._recent, snapshot) if len(keys) > MANY_VERSIONS else None
            found += first_of(keys if recent is None else filter(keys.__contains__, recent), most - len(found))
    return found


def committed(store: MemoryRows, index: Index, value: Any, writes: Writes, snapshot: int, with_keys: bool) -> list[Any]:
    """Return the rows, or (key, row) pairs, that have an index value at `snapshot` and whose keys are not in `writes`."""
    keys = index._keys(value)
    if writes:
        keys = list(filterfalse(writes.__contains__, keys))
    rows = list(map(store._rows.get, keys))
    if store.table.changed_at <= snapshot and not index.is_primary:
        return list(zip(keys, rows, strict=True)) if with_keys else rows
    return _visible(store, index, value, keys + _gone_keys(store, index, value, snapshot), writes, snapshot, with_keys)


def _visible(
    store: MemoryRows, index: Index, value: Any, keys: list[Key], writes: Writes, snapshot: int, with_keys: bool
) -> list[Any]:
    found = []
    for key in dict.fromkeys(keys):
        row = store.get(key, snapshot)
        if row is not None and key not in writes and same(index.value_of(row), value):
            found.append((key, row) if with_keys else row)
    return found


def search(
    store: MemoryRows, branches: Sequence[Branch], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """Search the inverted indexes and EXCLUDE constraints of a table.

    Return distinct keys that include those of all visible matches, or None if an index may have more than `most`.

    The result is `Matches` only if the transaction sees the committed entries.
    """
    if overlay is not None and overlay.is_spilled:
        return None
    found: list[Key] = []
    for index, conditions in branches:
        if isinstance(index, ExclusionIndex):
            if (keys := _overlapping_keys(index, conditions, snapshot, overlay, most)) is None:
                return None
            found = list(dict.fromkeys(found + keys))
            continue
        keys = find(index._postings, conditions, most)
        if keys is None:
            return None
        if overlay is not None:
            keys += own_candidates(overlay, index, conditions)
        if store.table.changed_at > snapshot:
            keys += index.changed_keys(snapshot)
        elif not found and overlay is None:
            found = keys
            continue
        found = list(dict.fromkeys(found + keys))
    return found


def _overlapping_keys(
    index: ExclusionIndex, conditions: Sequence[Condition], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """Return keys that include those of all visible matches of a query, or None if it must scan the table."""
    entries, probe = index._entries, overlap_probe(index, conditions)
    assert isinstance(entries, SearchedEntries)
    keys = probe and entries.overlapping(*probe, most)
    if keys is not None and overlay is not None:
        keys += own_candidates(overlay, index, conditions)
    if keys is not None and index.store.changed_at > snapshot:
        for gone in index._former_values(snapshot):
            keys += [key for value in list(gone) for key in list(gone[value])]
    return keys
