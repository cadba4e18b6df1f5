"""Lookups and ordered scans in the indexes of a table on disk, merged with the reader's own writes."""

from collections.abc import Collection, Iterator
from itertools import chain, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final
from weakref import ref

from exdbsql.engine.mvcc.batches import FIRST_BATCH
from exdbsql.engine.mvcc.disk.entry_keys import END, NULL_HIGH, Resumption, encode_bounds, encode_value
from exdbsql.engine.mvcc.disk.ranges import beyond, stretches
from exdbsql.engine.mvcc.entries import keys_of_bucket
from exdbsql.engine.mvcc.index import OUTSIDE, Index
from exdbsql.engine.mvcc.overlay import Overlay
from exdbsql.engine.mvcc.sorted_set import Bound
from exdbsql.engine.mvcc.storage import NEWEST, View
from exdbsql.engine.mvcc.versions import Key

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.disk.store import DiskStore

_Found = tuple[bytes, Key, Any]
"""A position in an index, a key and its row."""
_position: Final = itemgetter(0)
_item: Final = itemgetter(1, 2)
_row: Final = itemgetter(2)


def bounds_of(index: Index, value: Any) -> tuple[bytes, bytes]:
    """Return the range of the entries of one value."""
    if value is OUTSIDE:
        return END, END
    start = encode_value(index, value)
    return start, start + END


def lookup(store: "DiskStore", index: Index, values: Collection[Any], snapshot: int = NEWEST) -> list[Key]:
    """See `Storage.lookup`."""
    if index.is_primary:
        return [key for key, row in zip(values, store.get_many(values, snapshot), strict=True) if row is not None]
    contents, keys = store._contents.at(snapshot), []
    for value in values:
        for stretch in stretches(contents, index, snapshot, bounds_of(index, value), FIRST_BATCH):
            keys += stretch.keys
    return keys


def may_contain(store: "DiskStore", index: Index, values: Collection[Any], snapshot: int = NEWEST) -> bool:
    """See `Storage.may_contain`."""
    contents = store._contents
    if contents.versions.latest > NEWEST:  # The stored rows are not all its own (:mod:`.successors`).
        return bool(store.lookup(index, values, snapshot))
    if index.is_primary:
        return any(contents.rows.get_many(list(map(contents.encode, values)))) or bool(
            store.changed_keys(snapshot, values)
        )
    space = contents.space_of(index)
    return any(space.read_cached(*bounds_of(index, value), False, 1)[0] for value in values) or store.changed_at > snapshot


def seek(store: "DiskStore", view: View, index: Index, value: Any, with_keys: bool) -> Iterator[Any] | list[Any]:
    """See `Storage.seek`. Few rows come as a list, and many are read on demand."""
    overlay = view.by_table.get(store)
    rest = _committed(store, view, index, bounds_of(index, value), False, FIRST_BATCH)
    first = list(islice(rest, FIRST_BATCH))
    own = [] if overlay is None else [(END, key, overlay.writes[key]) for key in overlay.own_keys(index, value)]
    result = _item if with_keys else _row
    return list(map(result, first + own)) if len(first) < FIRST_BATCH else map(result, chain(first, rest, own))


def read_range(
    store: "DiskStore",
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
    found = list(islice(_committed(store, view, index, bounds, reverse, size), size))
    if (overlay := view.by_table.get(store)) is not None:
        own = _own(overlay, index, near, far, reverse, size + 1)
        found += [one for one in own if bounds[0] <= one[0] < bounds[1]]
        found.sort(key=_position, reverse=reverse)
        found[size:] = [one for one in found[size:] if one[0] == found[size - 1][0]]
    rest = None
    if len(found) >= size and not last:
        rest = Resumption((index.entry_of(found[-1][2]), reverse))
        rest.position, rest.read_range = beyond(found[-1][0], reverse), read_range
    return list(map(_item if with_keys else _row, found)), rest


def _own(overlay: Overlay, index: Index, near: Bound, far: Bound, reverse: bool, size: int) -> Iterator[_Found]:
    """The own rows of a value share one position, after its committed rows."""
    for entry, bucket in overlay.batch(index, near, far, reverse, size).items():
        position = encode_value(index, entry) + NULL_HIGH
        for key in keys_of_bucket(bucket):
            yield position, key, overlay.writes[key]


def _committed(
    store: "DiskStore", view: View, index: Index, bounds: tuple[bytes, bytes], reverse: bool, size: int
) -> Iterator[_Found]:
    """Iterate over the rows of the snapshot that the reader has not written.

    `Overlay.skips` remembers where the written rows at the start of the range end.
    """
    snapshot, overlay = view.snapshot, view.by_table.get(store)
    skips = overlay.skips if overlay is not None and overlay.indexed else {}
    origin = (index, bounds, reverse, min(store.changed_at, snapshot))
    bounds, is_at_start = skips.get(origin, bounds), True
    for stretch in stretches(store._contents.at(snapshot), index, snapshot, bounds, size, reverse):
        found = list(zip(stretch.entries, stretch.keys, stretch.rows, strict=True))
        if overlay is not None:
            found = [one for one in found if one[1] not in overlay.writes]
            is_at_start = is_at_start and not found
            if is_at_start and stretch.rest is not None:
                skips[origin] = (bounds[0], stretch.rest) if reverse else (stretch.rest, bounds[1])
        yield from found


class Buckets:
    """Answers the templates of :mod:`exdbsql.engine.mvcc.shortcuts`, which read the hash part of an index."""

    __slots__ = ("_index",)

    def __init__(self, index: Index) -> None:
        self._index = ref(index)

    def get(self, value: Any, default: Any = None) -> Any:
        """Return the key of the only newest row with a value, a dict of several keys, or `default`."""
        index: Any = self._index()
        keys = index.store.lookup(index, (value,))
        return dict.fromkeys(keys) if len(keys) > 1 else keys[0] if keys else default
