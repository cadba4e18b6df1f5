"""Lookups, ordered scans and searches in the indexes of a table on disk.

They are merged with the reader's own writes. The short reads (:mod:`.tables.shortcuts`) instead decline if the reader
has written to the table.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from heapq import merge
from itertools import chain, compress, islice
from operator import attrgetter, itemgetter
from typing import Any, Final

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.disk.range_cache import is_last
from exdbsql.engine.mvcc.base.batches import FIRST_BATCH
from exdbsql.engine.mvcc.base.keys import TOP
from exdbsql.engine.mvcc.base.sorted_set import Bound, Resumption
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.ranges import Stretch, beyond, read_stretch, stretches
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.encoding.conflicts import find_overlapping
from exdbsql.engine.mvcc.encoding.entry_keys import END, NULL_HIGH, encode_bounds, encode_value, find_values
from exdbsql.engine.mvcc.encoding.layouts import Columns
from exdbsql.engine.mvcc.encoding.term_search import find
from exdbsql.engine.mvcc.indexing.entries import keys_of_bucket
from exdbsql.engine.mvcc.indexing.term_search import Matches
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS, OUTSIDE, Index
from exdbsql.engine.mvcc.tables.inverted_scan import Branch, overlap_probe, own_candidates
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.shortcuts import SHORT_RANGE
from exdbsql.engine.mvcc.tables.storage import NEWEST, View
from exdbsql.schema.threads.preemption import give_way, yielding

_Found = tuple[bytes, Key, Any]
"""A position in an index, a key and its row."""
_MOST_SKIPS: Final = 10_000
_FEW_OWN: Final = 32
_FEW_VALUES: Final = 100
"""More values bypass the cache of ranges."""
_position: Final = itemgetter(0)
_item: Final = itemgetter(1, 2)
_row: Final = itemgetter(2)
_rows: Final[Callable[[Stretch], list[Any]]] = attrgetter("rows")

_MOST_COUNTED: Final = 4096
"""A short read cannot be cancelled."""

_MOST_FOUND_KEYS: Final = 100_000
"""The result is a list, so a search for more rows scans the table."""


def bounds_of(index: Index, value: Any) -> tuple[bytes, bytes]:
    """Return the range of the entries of one value."""
    if value is OUTSIDE:
        return END, END
    start = encode_value(index, value)
    return start, start + END


def lookup(store: DiskRows, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> list[Key]:
    """See `Storage.lookup`."""
    if index.is_primary:
        return [key for key, row in zip(values, store.get_many(values, snapshot), strict=True) if row is not None]
    contents, keys = store._contents.at(snapshot), []
    if len(values) > _FEW_VALUES and index.unique and contents.versions.latest <= snapshot < NEWEST:
        items = contents.items([key for _, key in sorted(find_values(contents.space_of(index), index, values))])
        if contents.versions.latest <= snapshot:
            return [key for key, _ in filter(None, items)]
    for value in values:
        for stretch in stretches(contents, index, snapshot, bounds_of(index, value), FIRST_BATCH):
            keys += stretch.keys
    return keys


def may_contain(store: DiskRows, index: Index, values: Collection[Any], snapshot: int = NEWEST) -> bool:
    """See `Storage.may_contain`."""
    contents = store._contents
    if contents.versions.latest > NEWEST:  # The stored rows are not all its own (:mod:`.successors`).
        return bool(store.lookup(index, values, snapshot))
    if index.is_primary:
        return any(contents.rows.get_many(list(map(contents.encode, values)))) or bool(
            store.changed_keys(snapshot, values)
        )
    space = contents.space_of(index)
    if len(values) > _FEW_VALUES:
        rows = (contents.rows.get(key) for _, key in find_values(space, index, values))  # A mask may hide them.
        return any(rows) or store.table.changed_at > snapshot
    return (
        any(space.read_cached(*bounds_of(index, value), False, 1)[0] for value in values)
        or store.table.changed_at > snapshot
    )


def seek(
    store: DiskRows, view: View, index: Index, value: Any, with_keys: bool, columns: Columns = None
) -> Iterator[Any] | list[Any]:
    """See `Storage.seek`. Few rows come as a list, and many are read on demand."""
    overlay = view.by_table.get(store.table)
    parts = _committed(store, view, index, bounds_of(index, value), False, FIRST_BATCH, columns, with_keys)
    own: list[Any] = []
    if overlay is not None:
        if not isinstance(writes := overlay.writes, dict):
            rest = map(_item if with_keys else _row, writes.between(index, *bounds_of(index, value), False, _FEW_OWN))
            found = _joined(parts, with_keys, own := [*islice(rest, _FEW_OWN)])
            return found if len(own) < _FEW_OWN else chain(found, rest)
        own = [(key, writes[key]) if with_keys else writes[key] for key in overlay.own_keys(index, value)]
    return _joined(parts, with_keys, own)


def read_columns(
    store: DiskRows,
    view: View,
    index: Index,
    near: Bound,
    far: Bound,
    reverse: bool,
    with_keys: bool,
    columns: Columns,
) -> Iterator[Any] | list[Any] | None:
    """See `Shortcuts.read_columns`. It declines if the range has many own rows."""
    bounds = encode_bounds(index, far, near) if reverse else encode_bounds(index, near, far)
    overlay = view.by_table.get(store.table)
    if overlay is not None and overlay.is_spilled:
        return None
    own = [] if overlay is None else list(islice(_own(overlay, index, near, far, reverse, _FEW_OWN), _FEW_OWN))
    if len(own) == _FEW_OWN:
        return None
    parts = _committed(store, view, index, bounds, reverse, FIRST_BATCH, columns, with_keys)
    if not own:
        return _joined(parts, with_keys, [])
    own = sorted((one for one in own if bounds[0] <= one[0] < bounds[1]), key=_position, reverse=reverse)
    committed = chain.from_iterable(zip(*part[:3], strict=True) for part in parts)
    return map(_item if with_keys else _row, merge(committed, own, key=_position, reverse=reverse))


def _joined(parts: Iterator[Stretch], with_keys: bool, own: list[Any]) -> Iterator[Any] | list[Any]:
    result = _items if with_keys else _rows
    found = result(first := next(parts))
    while first.rest is not None and len(found) < FIRST_BATCH:
        found += result(first := next(parts))
    return found + own if first.rest is None else chain(found, chain.from_iterable(map(result, parts)), own)


def _items(stretch: Stretch) -> list[Any]:
    return list(zip(stretch.keys, stretch.rows, strict=True))


def read_range(
    store: DiskRows,
    view: View,
    index: Index,
    near: Bound,
    far: Bound,
    reverse: bool,
    with_keys: bool,
    size: int,
    last: bool,
) -> tuple[list[Any], Bound]:
    """See `Storage.read_range`. A batch may end among the committed rows of one value."""
    bounds = encode_bounds(index, far, near) if reverse else encode_bounds(index, near, far)
    found: list[_Found] = []
    own: list[_Found] = []
    if (overlay := view.by_table.get(store.table)) is not None and not isinstance(overlay.writes, dict):
        own = [*islice(overlay.writes.between(index, *bounds, reverse, size), size)]
    elif overlay is not None:
        own = [one for one in _own(overlay, index, near, far, reverse, size + 1) if bounds[0] <= one[0] < bounds[1]]
        own.sort(key=_position, reverse=reverse)
    for entries, keys, rows, reached in _committed(store, view, index, bounds, reverse, size):
        found += zip(entries, keys, rows, strict=True)
        if len(found) >= size:
            del found[size:]
            break
        if len(own) >= size and reached and (reached <= own[size - 1][0]) is reverse:
            break  # Own rows fill the batch. Otherwise each batch would pass all the rows that they replace.
    if own:
        found += own
        found.sort(key=_position, reverse=reverse)
        found[size:] = [one for one in found[size:] if one[0] == found[size - 1][0]]
    rest = None
    if len(found) >= size and not last:
        rest = Resumption((index.entry_of(found[-1][2]), reverse))
        rest.position, rest.read_range = beyond(found[-1][0], reverse), store.read_range
    return list(map(_item if with_keys else _row, found)), rest


def _own(overlay: Overlay, index: Index, near: Bound, far: Bound, reverse: bool, size: int) -> Iterator[_Found]:
    """The own rows of a value share one position, after its committed rows."""
    for entry, bucket in overlay.batch(index, near, far, reverse, size).items():
        position = encode_value(index, entry) + NULL_HIGH
        for key in keys_of_bucket(bucket):
            yield position, key, overlay.writes[key]


def _committed(
    store: DiskRows,
    view: View,
    index: Index,
    bounds: tuple[bytes, bytes],
    reverse: bool,
    size: int,
    columns: Columns = None,
    with_keys: bool = True,
) -> Iterator[Stretch]:
    """Iterate over the rows of the snapshot that the reader has not written."""
    snapshot, overlay = view.snapshot, view.by_table.get(store.table)
    if overlay is None:
        return stretches(store._contents.at(snapshot), index, snapshot, bounds, size, reverse, columns, with_keys)
    return _unwritten(store, snapshot, overlay, index, bounds, reverse, size, columns)


def _unwritten(
    store: DiskRows,
    snapshot: int,
    overlay: Overlay,
    index: Index,
    bounds: tuple[bytes, bytes],
    reverse: bool,
    size: int,
    columns: Columns,
) -> Iterator[Stretch]:
    """`Overlay.skips` remembers where the written rows at the start of the range end."""
    skips = overlay.skips if overlay.indexed else {} if isinstance(overlay.writes, dict) else overlay.writes.skips
    origin = (index, bounds, reverse, min(store.table.changed_at, snapshot))
    bounds, is_at_start = skips.get(origin, bounds), True
    for entries, keys, rows, rest in stretches(
        store._contents.at(snapshot), index, snapshot, bounds, size, reverse, columns
    ):
        written = overlay.writes if isinstance(overlay.writes, dict) else overlay.writes.held(keys)
        kept = [key not in written for key in keys]
        is_at_start = is_at_start and not any(kept)
        if is_at_start and rest is not None:
            if len(skips) > _MOST_SKIPS:
                skips.clear()
            skips[origin] = (bounds[0], rest) if reverse else (rest, bounds[1])
        yield Stretch([*compress(entries, kept)], [*compress(keys, kept)], [*compress(rows, kept)], rest)


def read_short(
    store: DiskRows,
    index: Index,
    prefix: Any,
    near: Bound,
    far: Bound,
    reverse: bool,
    limit: int,
    snapshot: int,
    own: Any,
) -> list[Row] | None:
    """See `Shortcuts.read_short`."""
    if store.table in own:
        return None
    bounds = _range_bounds(index, prefix, far, near) if reverse else _range_bounds(index, prefix, near, far)
    return _first_rows(store, index, bounds, reverse, limit, snapshot)


def read_group(
    store: DiskRows, index: Index, values: Row, reverse: bool, limit: int | None, snapshot: int, own: Any
) -> list[Row] | None:
    """See `Shortcuts.read_group`."""
    size = FIRST_BATCH if limit is None else limit
    if store.table in own or size > SHORT_RANGE:
        return None
    found = _first_rows(store, index, bounds_of(index, values), reverse, size, snapshot)
    return found if limit or found is None or len(found) < size else None


def seek_short(store: DiskRows, index: Index, value: Any, limit: int, snapshot: int, own: Any) -> list[Row] | None:
    """See `Shortcuts.seek_short`."""
    return None if store.table in own else _first_rows(store, index, bounds_of(index, value), False, limit, snapshot)


def count_short(
    store: DiskRows, index: Index, prefix: Any, start: Bound, stop: Bound, snapshot: int, own: Any
) -> int | None:
    """See `Shortcuts.count_short`."""
    contents = store._contents
    if store.table in own or store.table.changed_at > snapshot or contents.versions.latest > snapshot:
        return None
    batch = contents.space_of(index).read_cached(*_range_bounds(index, prefix, start, stop), False, _MOST_COUNTED)
    return len(batch[0]) if is_last(batch, _MOST_COUNTED) and store.table.changed_at <= snapshot else None


def _first_rows(
    store: DiskRows, index: Index, bounds: tuple[bytes, bytes], reverse: bool, limit: int, snapshot: int
) -> list[Row] | None:
    contents = store._contents
    if store.table.changed_at > snapshot or limit < 1:
        return None
    _, _, rows, rest = read_stretch(contents, index, snapshot, bounds, limit, reverse)
    return rows if (rest is None or len(rows) == limit) and store.table.changed_at <= snapshot else None


def _range_bounds(index: Index, prefix: Any, start: Bound, stop: Bound) -> tuple[bytes, bytes]:
    if prefix is not ALL_GROUPS:
        head, is_scalar = (prefix,) if index.split == 1 else prefix, index.split == index.width - 1
        start = (head + (start[:1] if is_scalar else start[0]), start[1]) if start else (head, False)
        stop = (head + (stop[:1] if is_scalar else stop[0]), stop[1]) if stop else ((*head, TOP), False)
    return encode_bounds(index, start, stop)


def search(
    store: DiskRows, branches: Sequence[Branch], snapshot: int, overlay: Overlay | None, most: int
) -> list[Key] | None:
    """See `Storage.search`. It reads the newest entries, and then the keys that have changed since the snapshot."""
    contents = store._contents.at(snapshot)
    keys: dict[Key, object] = {}
    is_exact = len(branches) == 1 and overlay is None
    for branch in branches:
        index, room = branch[0], max(0, min(most, _MOST_FOUND_KEYS - len(keys)))
        if (found := _search_branch(contents.space_of(index), branch, room)) is None:
            return None
        is_exact = is_exact and type(found) is Matches
        keys.update(dict.fromkeys(_keys_of(contents, found)))
        if overlay is not None and type(writes := overlay.writes) is SpilledWrites:
            if (own := _search_branch(writes.entries(index).space, branch, room)) is None:
                return None
            keys.update(dict.fromkeys(writes.item(stored_key)[0] for stored_key in yielding(own)))
        elif overlay is not None:
            keys.update(dict.fromkeys(own_candidates(overlay, *branch)))
    if contents.versions.latest > snapshot:
        return list(keys | contents.versions.former_rows(snapshot))
    return Matches(keys) if is_exact else list(keys)


def _search_branch(space: KeySpace, branch: Branch, most: int) -> list[bytes] | None:
    index, conditions = branch
    if not isinstance(index, ExclusionIndex):
        return find(space, conditions, most)
    probe = overlap_probe(index, conditions)
    return probe and find_overlapping(space, *probe, most)


def _keys_of(contents: Contents, stored_keys: list[bytes]) -> list[Key]:
    """A key comes from its row. Few rows go through the cache, because the caller reads them next."""
    step, keys = contents.batch_rows, []
    if len(stored_keys) <= step // 2:
        return [key for key, _ in filter(None, contents.items(stored_keys))]
    for at in range(0, len(stored_keys), step):
        give_way()
        datas = contents.rows.get_many(stored_keys[at : at + step])
        keys += contents.layouts.decode_many(list(filter(None, datas)), frozenset())[0]
    return keys
