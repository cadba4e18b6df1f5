"""Reads ranges of stored keys or index entries at a snapshot.

A read of some columns takes the newest values from the column cache, from the index alone, or from the rows.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import compress
from typing import Final, NamedTuple

from exdbsql.engine.disk.key_space import BATCH_KEYS
from exdbsql.engine.disk.masked_space import MaskedSpace
from exdbsql.engine.disk.range_cache import is_last
from exdbsql.engine.mvcc.base.batches import GROWTH
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.disk.column_cache import ENTRIES, Bounds, first_part
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.entry_values import EntryValues
from exdbsql.engine.mvcc.disk.read_ahead import read_ahead
from exdbsql.engine.mvcc.encoding.entry_keys import END
from exdbsql.engine.mvcc.encoding.layouts import Columns, StoredColumns
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.shortcuts import FilteredColumns
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.row_encoding import unpacked

_LONG_READ: Final = 128
_FEW_ROWS: Final = 4
"""So many rows come from the row cache even if the index has their values, which is faster when the read is repeated."""
_FEW_COLUMNS: Final = 4
"""For more columns of a small table, the row cache is faster than the column cache."""

_FEWEST_ENTRIES: Final = 32
"""A gap before a segment stays uncached until it has so many, or else each insertion would leave a segment."""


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
        found, count, part = _read_columns(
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
        found = _from_entries(contents, index, entries, values, columns)
        if found is not None:
            return Stretch(entries, *contents.layouts.join(found, len(entries), with_keys), rest)
    items = contents.cached_items(entries, values, writes) if index is None else contents.items(values)
    if not all(items):  # a concurrent commit, or a mask
        entries, items = list(compress(entries, items)), list(filter(None, items))
    return Stretch(entries, [key for key, _ in items], [row for _, row in items], rest)


def _read_columns(
    contents: Contents, index: Index | None, bounds: Bounds, reverse: bool, positions: frozenset[int]
) -> tuple[StoredColumns, int, Bounds]:
    """Return the columns of the first part of a range in ascending order, their length, and the bounds of that part."""
    cache, shared = contents.cache, contents.cache.shared
    space = contents.rows if index is None else contents.space_of(index)
    with shared.lock:
        writes = cache.read_at = cache.writes
        segments = cache.segments.setdefault(space.number, [])
        segment, part = first_part(segments, bounds, reverse)
        chunks = shared.columns.get(segment, positions) if segment else {}
    if segment and chunks.keys() >= positions | {ENTRIES} and contents.disk.failure is None:
        first, end = 0, segment.count
        if part != (segment.start, segment.stop):
            entries = unpacked(chunks[ENTRIES][1])
            first, end = bisect_left(entries, part[0]), bisect_left(entries, part[1])
        return {at: (chunks[at][0], unpacked(chunks[at][1])[first:end]) for at in positions}, end - first, part
    size = segment.count + 1 if segment else contents.batch_rows
    if index is None:
        read_ahead(contents, part, reverse, size)
    entries, values = batch = space.read(*part, reverse, size)
    is_kept = bool(segment) or part == bounds or len(entries) >= _FEWEST_ENTRIES
    if not is_last(batch, size):
        part = (entries[-1], part[1]) if reverse else (part[0], entries[-1] + b"\0")
    if reverse:
        entries, values = entries[::-1], values[::-1]
    found = _from_entries(contents, index, entries, values, positions - {ENTRIES}) if index else None
    if found is None:
        if index and not all(values := contents.rows.get_many(values)):  # a concurrent commit
            entries, values = list(compress(entries, values)), list(filter(None, values))
        found = contents.layouts.split(values, positions - {ENTRIES})
    found[ENTRIES] = list, entries
    if is_kept:
        chunks = {at: (decode, pack(stored)) for at, (decode, stored) in found.items()}
        # A table scan that cannot fit would only evict everything else.
        scanned = contents.versions.count // (len(entries) + 1) if index is None and bounds[1] == END else 1
        with shared.lock:
            if (
                writes == cache.writes
                and scanned * sum(len(one[1]) for one in chunks.values()) < shared.columns.capacity
            ):
                shared.columns.add(segments, part, len(entries), chunks)
    return found, len(entries), part


def _from_entries(
    contents: Contents, index: Index, entries: Sequence[bytes], stored_keys: Sequence[bytes], positions: frozenset[int]
) -> StoredColumns | None:
    """Return columns without reading a row, or None if the index and the primary key do not have them all."""
    if (readers := contents.entry_values.get(index)) is None:
        readers = contents.entry_values[index] = EntryValues(index), EntryValues(index.store.primary)
    in_key = positions.difference(readers[0].parts)
    if not in_key.issubset(readers[1].parts):
        return None
    found = readers[0].columns(entries, positions) | readers[1].columns(stored_keys, in_key)
    decoders = contents.layouts.decoders
    return {at: (decoders[at], stored) for at, stored in found.items()} if len(found) == len(positions) else None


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
