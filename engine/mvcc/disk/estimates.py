"""Estimates for a table on disk. A short range is counted, and a long one is judged by a sample of the rows."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import compress
from typing import Any, Final
from weakref import ref

from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.index_reads import bounds_of
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.encoding.entry_keys import END, encode_bounds, entry_keys
from exdbsql.engine.mvcc.indexing.entry_counts import positions
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.overlay import Overlay

_COUNTED: Final = 32
_ENOUGH_HITS: Final = 16
"""With so many sampled entries in a range, it is not counted."""
_FEW_SAMPLED: Final = 64
_STALE_SHARE: Final = 10
"""Statistics last until one in so many rows has changed."""
_LONGEST_ENTRY: Final = 128


def _remembered[T](contents: Contents, name: object, make: Callable[[], T]) -> T:
    known: tuple[int, T] | None = contents.statistics.get(name)
    if known is None or known[0] < contents.written:
        known = contents.statistics[name] = contents.written + contents.versions.count // _STALE_SHARE, make()
    return known[1]


def _sampled(contents: Contents, size: int) -> Iterator[tuple[bytes, Row]]:
    keys = sorted(contents.sample.keys.copy())
    if len(keys) < min(_FEW_SAMPLED, contents.versions.count):  # The table has shrunk, or its keys are long.
        keys = contents.rows.read_cached(b"", END, False, contents.batch_rows)[0]
    keys = [keys[at] for at in positions(len(keys), min(size, 2 * contents.batch_rows))]
    values = contents.rows.get_many(keys)
    return zip(compress(keys, values), contents.layouts.decode_many(list(filter(None, values)))[1], strict=True)


def sample(store: DiskRows, size: int) -> list[Row]:
    """See `Storage.sample`."""
    return [row for _, row in _sampled(store._contents, size)]


def _sampled_entries(contents: Contents, index: Index) -> tuple[list[bytes], int]:
    """Return the sorted entries of the sampled rows, and the number of these rows."""

    def make() -> tuple[list[bytes], int]:
        found = [
            entry_keys(index, key, row, index.value_of) for key, row in _sampled(contents, contents.versions.count)
        ]
        return sorted(entry[:_LONGEST_ENTRY] for entries in found for entry in entries), len(found) or 1

    return _remembered(contents, ref(index), make)


def _between(contents: Contents, index: Index, start: bytes, stop: bytes) -> int:
    entries, rows = _sampled_entries(contents, index)
    hits = bisect_left(entries, stop) - bisect_left(entries, start)
    estimate = hits * contents.versions.count // rows
    if hits >= _ENOUGH_HITS:
        return estimate
    count = len(contents.space_of(index).read_cached(start, stop, False, _COUNTED)[0])
    return count if count < _COUNTED else max(count, estimate)


def estimate_value(store: DiskRows, index: Index, value: Any, overlay: Overlay | None = None) -> int:
    """See `Storage.estimate_value`."""
    if index.is_primary:
        return 1
    count = _between(store._contents, index, *bounds_of(index, value))
    return count if overlay is None else count + overlay.estimate_value(index, value)


def estimate_range(store: DiskRows, index: Index, start: Bound, stop: Bound, overlay: Overlay | None = None) -> int:
    """See `Storage.estimate_range`."""
    count = _between(store._contents, index, *encode_bounds(index, start, stop))
    return count if overlay is None else count + overlay.estimate_range(index, start, stop)


def distinct(store: DiskRows, index: Index, columns: int) -> int | None:
    """See `Storage.distinct`. The estimator is Duj1 (Haas and Stokes, 1998), as in PostgreSQL's ANALYZE."""
    contents, count = store._contents, store.count()
    if index.is_inverted:
        return None
    if index.is_primary and columns == index.width:
        return count

    def make() -> int:
        values = [index.value_of(row) for _, row in _sampled(contents, count)]
        held = [value if index.width == 1 else value[:columns] for value in values if value is not OUTSIDE]
        if not held:
            return 0
        times, total = list(Counter(held).values()), max(len(held), count * len(held) / len(values))
        once = times.count(1)
        return round(len(held) * len(times) / (len(held) - once + once * len(held) / total))

    return _remembered(contents, (ref(index), columns), make)


def stored_bytes(store: DiskRows, index: Index | None = None) -> int:
    """Estimate the bytes of the rows, or of the entries of an index, before compression."""
    contents = store._contents
    if index is None:
        return contents.row_bytes

    def per_row() -> float:
        rows = _sampled(contents, contents.versions.count)
        sizes = [sum(map(len, entry_keys(index, key, row, index.value_of))) for key, row in rows]
        return sum(sizes) / (len(sizes) or 1)

    return round(_remembered(contents, (ref(index), "bytes"), per_row) * contents.versions.count)
