"""Reads ranges of stored keys or index entries at a snapshot."""

from collections.abc import Iterator
from itertools import compress
from typing import NamedTuple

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
    index = None if index is None or index.is_primary else index
    while True:
        size = min(size, contents.batch_rows)
        stretch = _newest(contents, index, bounds, reverse, size, columns)
        if contents.versions.latest > snapshot:
            stretch = _at_snapshot(contents, index, snapshot, bounds, reverse, size, stretch)
        yield stretch
        if stretch.rest is None:
            return
        bounds, size = (bounds[0], stretch.rest) if reverse else (stretch.rest, bounds[1]), size * GROWTH


def beyond(entry: bytes, reverse: bool) -> bytes:
    """Return the bound at which a read continues after an entry."""
    return entry if reverse else entry + b"\0"


def _newest(
    contents: Contents, index: Index | None, bounds: tuple[bytes, bytes], reverse: bool, size: int, columns: Columns
) -> Stretch:
    space = contents.rows if index is None else contents.space_of(index)
    is_cached = index is not None or size < contents.batch_rows or contents.is_small
    writes = contents.cache.writes
    entries, values = batch = (space.read_cached if is_cached else space.read)(*bounds, reverse, size)
    rest = None if is_last(batch, size) else beyond(entries[-1], reverse)
    if not is_cached:
        return Stretch(entries, *contents.layouts.decode_many(values, columns), rest)
    items = contents.cached_items(entries, values, writes) if index is None else contents.items(values)
    if not all(items):  # a concurrent commit
        entries, items = list(compress(entries, items)), list(filter(None, items))
    return Stretch(entries, [key for key, _ in items], [row for _, row in items], rest)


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
