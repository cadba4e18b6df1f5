"""Ordered index scans for a transaction.

A scan reads batches of index entries, and searches again from the last entry for each batch. A batch merges three
sources: the committed entries, those that commits after the snapshot have removed, and those of the transaction's own
rows. It thus contains every entry that has a visible row, whatever commits follow. Rows are fetched on demand and
validated as in :mod:`exdbsql.engine.mvcc.table`.
"""

from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.atomic import last_of
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.keys import TOP, same
from exdbsql.engine.mvcc.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.versions import Key, Row

if TYPE_CHECKING:
    from exdbsql.engine.txn.reads import Reads

_FIRST_BATCH: Final = 12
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


def scan(txn: "Reads", index: Index, start: Bound, stop: Bound, reverse: bool, with_keys: bool) -> Iterator[Any]:
    """Yield the visible rows between two bounds, or their (key, row) pairs, in the stored order or its reverse."""
    store, snapshot = index.store, txn.snapshot
    rows = store.rows
    is_primary = index.is_primary
    writes = own = _NOTHING
    near, far = (stop, start) if reverse else (start, stop)
    own_near, origin = near, None
    overlay = txn.by_table.get(store)
    if overlay is not None:
        writes = overlay.writes
        if overlay.indexed:
            origin = (index, near, reverse, min(snapshot, store.changed_at))
            skips = overlay.skips
            near = skips.get(origin, near)
    size = _FIRST_BATCH
    while True:
        entries = index.sorted_part.batch(near, far, reverse, size)
        if store.changed_at > snapshot:
            entries = _entries_at_snapshot(txn, index, near, far, reverse, size)
        if overlay is not None:
            own = overlay.batch(index, own_near, far, reverse, size)
            if own:
                entries = _merged(entries, list(own), reverse, size)
        if size > _FIRST_BATCH and not own and (found := _fetch(index, entries, writes, snapshot, with_keys)):
            origin = None
            yield from found
        else:
            for entry in entries:
                bucket = entry if is_primary else index.buckets.get(entry)
                is_shared = type(bucket) is dict
                row = None if is_shared else rows.get(bucket)
                if is_shared or store.changed_at > snapshot:
                    for item in committed_items(index, entry, writes, snapshot):
                        origin = None
                        yield item if with_keys else item[1]
                elif row is not None and (overlay is None or bucket not in writes):
                    origin = None
                    yield (bucket, row) if with_keys else row
                if own and entry in own:
                    bucket = own[entry]
                    for key in list(bucket) if type(bucket) is dict else (bucket,):
                        yield (key, writes[key]) if with_keys else writes[key]
                elif origin is not None:
                    skips[origin] = (entry, not reverse)
        if len(entries) < size:
            return
        near = own_near = (entries[-1], not reverse)
        size = min(size * _GROWTH, _LARGEST_BATCH)


def _merged(entries: list[Any], others: list[Any], reverse: bool, size: int) -> list[Any]:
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
    removed = txn.removed_entries.get(index)
    if removed is None:
        removed = txn.removed_entries[index] = RemovedEntries()
    others = removed.current(index, txn.snapshot).batch(near, far, reverse, size)
    return _merged(entries, others, reverse, size) if others else entries


def _fetch(index: Index, entries: list[Any], writes: dict[Key, Any], snapshot: int, with_keys: bool) -> list[Any]:
    """Fetch the committed rows of a whole batch. Return nothing if the table has changed since the snapshot."""
    store = index.store
    keys = index.keys_in_order(entries)
    if store.changed_at > snapshot:
        return []
    if writes:
        keys = [key for key in keys if key not in writes]
    rows = list(map(store.rows.get, keys))
    if store.changed_at > snapshot:
        return []
    return list(zip(keys, rows, strict=True)) if with_keys else rows


def committed_items(index: Index, value: Any, writes: dict[Key, Any], snapshot: int) -> Iterator[tuple[Key, Row]]:
    """Yield the keys and rows that have an index value at `snapshot`, except for the keys in `writes`."""
    store = index.store
    rows = store.rows
    keys = index.keys(value)
    if store.changed_at > snapshot:
        keys = list(dict.fromkeys(keys + index.gone_keys(value)))
    for key in keys:
        if key in writes:
            continue
        row = rows.get(key)
        if store.changed_at > snapshot:
            row = store.row_at(key, row, snapshot)
            if row is not None and not same(index.value_of(row), value):
                continue
        if row is not None:
            yield key, row


def scan_mixed(
    txn: "Reads", index: Index, start: Bound, stop: Bound, fixed: int, reverse: bool, with_keys: bool
) -> Iterator[Any]:
    """Like `scan`, but in the declared order of an index with both ascending and descending columns.

    The first `fixed` columns are constant between the bounds. The scan follows the next column and sorts each batch by
    the others. The last group of a batch may be incomplete, so it is scanned separately.
    """
    order = index.order
    backwards = reverse is not order.descending[fixed]
    if fixed >= order.uniform_from:
        yield from scan(txn, index, start, stop, backwards, with_keys)
        return
    size = _FIRST_BATCH
    while True:
        found = islice(scan(txn, index, start, stop, backwards, with_keys), size)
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
        start, stop = (start, before) if backwards else (after, stop)
        size = min(size * _GROWTH, _LARGEST_BATCH)
