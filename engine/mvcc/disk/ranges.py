"""Reads ranges of stored keys or index entries at a snapshot."""

from collections.abc import Iterator
from itertools import compress
from typing import NamedTuple

from exdbsql.engine.disk.key_space import BATCH_KEYS
from exdbsql.engine.disk.range_cache import is_last
from exdbsql.engine.mvcc.batches import GROWTH
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.layouts import Columns
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.versions import Key, Row


class Stretch(NamedTuple):
    """All visible rows of a part of a range, in order. `rest` is where the range continues, or None at its end."""

    entries: list[bytes]
    keys: list[Key]
    rows: list[Row]
    rest: bytes | None


def stretches(
    contents: Contents,
    index: Index | None,
    snapshot: int,
    bounds: tuple[bytes, bytes],
    size: int,
    reverse: bool = False,
    columns: Columns = None,
) -> Iterator[Stretch]:
    """Yield a range of an index, or of the table for None, in stretches that grow from `size` rows."""
    while True:
        stretch = read_stretch(contents, index, snapshot, bounds, size, reverse, columns)
        yield stretch
        if stretch.rest is None:
            return
        bounds = (bounds[0], stretch.rest) if reverse else (stretch.rest, bounds[1])
        size = min(size * GROWTH, BATCH_KEYS)


def beyond(entry: bytes, reverse: bool) -> bytes:
    """Return the bound at which a read continues after an entry."""
    return entry if reverse else entry + b"\0"


def read_stretch(
    contents: Contents,
    index: Index | None,
    snapshot: int,
    bounds: tuple[bytes, bytes],
    size: int,
    reverse: bool = False,
    columns: Columns = None,
) -> Stretch:
    """Return the first of the `stretches`. Full batches of a large table belong to a scan, and bypass the caches."""
    index = None if index is None or index.is_primary else index
    space, is_cached = contents.rows if index is None else contents.space_of(index), True
    if size > 1 and size >= (most := contents.batch_rows):
        size, is_cached = most, index is not None or contents.is_small
    writes = contents.cache.writes
    entries, values = batch = (space.read_cached if is_cached else space.read)(bounds[0], bounds[1], reverse, size)
    rest = None if is_last(batch, size) else beyond(entries[-1], reverse)
    if is_cached:
        items = contents.cached_items(entries, values, writes) if index is None else contents.items(values)
        if not all(items):  # a concurrent commit
            entries, items = list(compress(entries, items)), list(filter(None, items))
        newest = Stretch(entries, [key for key, _ in items], [row for _, row in items], rest)
    else:
        newest = Stretch(entries, *contents.layouts.decode_many(values, columns), rest)
    if contents.versions.latest > snapshot:
        return _at_snapshot(contents, index, snapshot, bounds, reverse, size, newest)
    return newest


def _at_snapshot(
    contents: Contents,
    index: Index | None,
    snapshot: int,
    bounds: tuple[bytes, bytes],
    reverse: bool,
    size: int,
    newest: Stretch,
) -> Stretch:
    """A row that changes between the two steps is found by both, under the same entry."""
    versions, rest = contents.versions, newest.rest
    changed = {key for key in filter(versions.chains.__contains__, newest.keys) if versions.has_changed(key, snapshot)}
    if rest is not None:
        bounds = (rest, bounds[1]) if reverse else (bounds[0], rest)
    found = versions.former_entries(index, snapshot, contents.encode, bounds, reverse, size)
    if not (changed or found):
        return newest
    found.update({entry: (key, row) for entry, key, row in zip(*newest[:3], strict=True) if key not in changed})
    entries = sorted(found, reverse=reverse)[:size]
    if len(entries) == size:
        rest = beyond(entries[-1], reverse)
    return Stretch(entries, [found[entry][0] for entry in entries], [found[entry][1] for entry in entries], rest)
