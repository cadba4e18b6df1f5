"""The short reads (:mod:`.tables.shortcuts`) of a table on disk. They decline if the reader has written to it."""

from typing import Any, Final

from exdbsql.engine.disk.range_cache import is_last
from exdbsql.engine.mvcc.base.batches import FIRST_BATCH
from exdbsql.engine.mvcc.base.keys import TOP
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.disk.index_reads import bounds_of
from exdbsql.engine.mvcc.disk.ranges import read_stretch
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.encoding.entry_keys import encode_bounds
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.tables.shortcuts import SHORT_RANGE

_MOST_COUNTED: Final = 4096
"""A short read cannot be cancelled."""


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
    bounds = _bounds(index, prefix, far, near) if reverse else _bounds(index, prefix, near, far)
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
    batch = contents.space_of(index).read_cached(*_bounds(index, prefix, start, stop), False, _MOST_COUNTED)
    return len(batch[0]) if is_last(batch, _MOST_COUNTED) and store.table.changed_at <= snapshot else None


def _first_rows(
    store: DiskRows, index: Index, bounds: tuple[bytes, bytes], reverse: bool, limit: int, snapshot: int
) -> list[Row] | None:
    contents = store._contents
    if store.table.changed_at > snapshot or limit < 1:
        return None
    _, _, rows, rest = read_stretch(contents, index, snapshot, bounds, limit, reverse)
    return rows if (rest is None or len(rows) == limit) and store.table.changed_at <= snapshot else None


def _bounds(index: Index, prefix: Any, start: Bound, stop: Bound) -> tuple[bytes, bytes]:
    if prefix is not ALL_GROUPS:
        head, is_scalar = (prefix,) if index.split == 1 else prefix, index.split == index.width - 1
        start = (head + (start[:1] if is_scalar else start[0]), start[1]) if start else (head, False)
        stop = (head + (stop[:1] if is_scalar else stop[0]), stop[1]) if stop else ((*head, TOP), False)
    return encode_bounds(index, start, stop)
