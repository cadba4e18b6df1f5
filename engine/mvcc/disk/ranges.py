"""Reads ranges of stored keys or index entries at a snapshot."""

from collections.abc import Iterator
from itertools import compress
from typing import Final, NamedTuple

from exdbsql.engine.disk.key_space import BATCH_KEYS
from exdbsql.engine.disk.masked_space import MaskedSpace
from exdbsql.engine.disk.range_cache import is_last
from exdbsql.engine.mvcc.base.batches import GROWTH
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.disk.column_cache import ENTRIES
from exdbsql.engine.mvcc.disk.column_reads import from_entries, read_columns
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.read_ahead import read_ahead
from exdbsql.engine.mvcc.encoding.layouts import Columns
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.shortcuts import FilteredColumns
from exdbsql.engine.mvcc.tables.storage import NEWEST

_LONG_READ: Final = 128
_FEW_ROWS: Final = 4
"""So many rows come from the row cache even if the index has their values, which is faster when the read is repeated."""
_FEW_COLUMNS: Final = 4
"""For more columns of a small table, the row cache is faster than the column cache."""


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
    with_keys: bool = True,
) -> Iterator[Stretch]:
    """Yield a range of an index, or of the table for None, in stretches that grow from `size` rows.

    Values outside `columns` may be None, and a stretch may then exceed its size. It needs entries and keys only `with_keys`.
    """
    matched = 0  # The filter is tried ever more rarely while it omits nothing.
    while True:
        stretch = None
        if isinstance(columns, FilteredColumns) and size >= _LONG_READ and (matched := matched + 1).bit_count() == 1:
            _, _, rows, rest = read_stretch(contents, index, snapshot, bounds, size, reverse, columns.tested, False)
            if not columns.select(rows):
                stretch, matched = Stretch([], [], [], rest), 0
        stretch = stretch or read_stretch(contents, index, snapshot, bounds, size, reverse, columns, with_keys)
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
    with_keys: bool = True,
) -> Stretch:
    """Return the first of the `stretches`."""
    index = None if index is None or index.is_primary else index
    layouts, versions = contents.layouts, contents.versions
    with_keys = with_keys or versions.latest > snapshot
    if type(contents.rows) is MaskedSpace:  # The indexes still have the entries of the hidden rows.
        columns = None
    if columns is not None and with_keys:
        columns |= layouts.key_positions
    # A read at NEWEST may see a bulk change in progress, which evicts no chunks.
    is_long = size >= _LONG_READ and snapshot < NEWEST and bounds[0] < bounds[1]
    if columns is None or not is_long or (len(columns) > _FEW_COLUMNS and contents.is_small):
        newest = _by_rows(contents, index, bounds, size, reverse, columns, with_keys)
    else:
        found, count, part = read_columns(
            contents, index, bounds, reverse, columns | {ENTRIES} if with_keys else columns
        )
        rest = None if part == bounds else part[not reverse]
        newest = Stretch(list(found[ENTRIES][1]) if with_keys else [], *layouts.join(found, count, with_keys), rest)
        for values in newest[:3] if reverse else ():
            values.reverse()
    if versions.latest <= snapshot:
        return newest
    if not with_keys:  # A commit has begun meanwhile.
        return read_stretch(contents, index, snapshot, bounds, size, reverse, columns)
    return _at_snapshot(contents, index, snapshot, bounds, reverse, min(size, contents.batch_rows), newest)


def _by_rows(
    contents: Contents,
    index: Index | None,
    bounds: tuple[bytes, bytes],
    size: int,
    reverse: bool,
    columns: Columns,
    with_keys: bool,
) -> Stretch:
    """Full batches of a large table belong to a scan, and bypass the caches."""
    space, is_cached = contents.rows if index is None else contents.space_of(index), True
    if size > 1 and size >= (most := contents.batch_rows):
        size, is_cached = most, index is not None or contents.is_small
    if index is None and not (is_cached and contents.disk.ranges.covers(space.number, bounds[reverse], reverse)):
        read_ahead(contents, bounds, reverse, size)
    writes = contents.cache.writes
    entries, values = batch = (space.read_cached if is_cached else space.read)(bounds[0], bounds[1], reverse, size)
    rest = None if is_last(batch, size) else beyond(entries[-1], reverse)
    if not is_cached:
        return Stretch(entries, *contents.layouts.decode_many(values, columns), rest)
    if (
        index
        and columns is not None
        and (len(values) > _FEW_ROWS or not columns)
        and not all(map(contents.cache.young.get, values))
    ):
        found = from_entries(contents, index, entries, values, columns)
        if found is not None:
            return Stretch(entries, *contents.layouts.join(found, len(entries), with_keys), rest)
    items = contents.cached_items(entries, values, writes) if index is None else contents.items(values)
    if not all(items):  # a concurrent commit, or a mask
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
