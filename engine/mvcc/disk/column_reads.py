"""Reads some columns of the newest rows of a range: from the column cache, from the index alone, or from the rows."""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import compress
from typing import Final

from exdbsql.engine.disk.range_cache import is_last
from exdbsql.engine.mvcc.disk.column_cache import ENTRIES, Bounds, first_part
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.entry_values import EntryValues
from exdbsql.engine.mvcc.disk.read_ahead import read_ahead
from exdbsql.engine.mvcc.encoding.entry_keys import END
from exdbsql.engine.mvcc.encoding.layouts import StoredColumns
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.row_encoding import unpacked

_FEWEST_ENTRIES: Final = 32
"""A gap before a segment stays uncached until it has so many, or else each insertion would leave a segment."""


def read_columns(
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
    found = from_entries(contents, index, entries, values, positions - {ENTRIES}) if index else None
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


def from_entries(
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
