"""Estimates for the planner, from the indexes of a table in memory. Their cost does not grow with the table."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Reversible
from itertools import accumulate
from typing import Any, Final

from exdbsql.engine.mvcc.base.atomic import first_of, last_of
from exdbsql.engine.mvcc.base.keys import AFTER
from exdbsql.engine.mvcc.base.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.entries import ColumnEntries
from exdbsql.engine.mvcc.indexing.entry_counts import PROBES, in_range, positions, spread
from exdbsql.engine.mvcc.indexing.grouped_entries import GroupedEntries
from exdbsql.engine.mvcc.memory.converting_rows import ConvertingRows
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.overlay import Overlay

_LISTED_ROWS: Final = 4096


def estimate_value(store: MemoryRows, index: Index, value: Any, overlay: Overlay | None = None) -> int:
    """See `Storage.estimate_value`."""
    if index.is_primary:
        return 1
    bucket = index._buckets.get(value)
    count = len(bucket) if type(bucket) is dict else 0 if bucket is None else 1
    return count if overlay is None else count + overlay.estimate_value(index, value)


def estimate_range(store: MemoryRows, index: Index, start: Bound, stop: Bound, overlay: Overlay | None = None) -> int:
    """See `Storage.estimate_range`."""
    count = in_range(index._entries, start, stop, index._has_duplicates(len(store._rows)))
    return count if overlay is None else count + overlay.estimate_range(index, start, stop)


def distinct(store: MemoryRows, index: Index, columns: int) -> int | None:
    """See `Storage.distinct`."""
    entries = index._entries
    if columns == index.width:
        return len(store._rows if index.is_primary else index._buckets)
    if not isinstance(entries, GroupedEntries):
        return None
    if columns == index.split:
        return len(entries.groups)
    if columns < index.split:
        return round(_distinct_prefixes(entries.prefixes, columns))
    groups, some = spread(entries.prefixes, None, None, PROBES // 3)
    found, width = 0.0, columns - index.split
    for prefix in some:
        if (ordered := entries.suffixes.get(prefix)) is not None:
            found += _distinct_prefixes(ordered, width)
        else:
            found += len({suffix[:width] for suffix in entries.group_batch(prefix, None, None, False, _LISTED_ROWS)[1]})
    return min(len(entries), round(groups * found / (len(some) or 1)))


def _distinct_prefixes(ordered: SortedBlocks, width: int) -> float:
    """An entry that shares its prefix with n - 1 others stands for 1/n of a distinct prefix."""
    count, some = spread(ordered, None, None, PROBES)
    return sum(
        times * count / len(some) / (spread(ordered, (prefix, False), (prefix + AFTER, False), 0)[0] or 1)
        for prefix, times in Counter(entry[:width] for entry in some).items()
    )


def sample(store: MemoryRows, size: int) -> list[Row]:
    """See `Storage.sample`. A large table whose row ids have wide gaps is sampled at both ends."""
    rows = store._rows
    stored: Any = rows.earlier_keys() if isinstance(rows, ConvertingRows) else rows
    if len(rows) > _LISTED_ROWS:
        keys = _row_ids(stored, size) if store.table.primary is None else _primary_keys(store.table.primary, size)
        found = [row for row in map(store._rows.get, keys) if row is not None]
        if 4 * len(found) >= size:
            return found
    listed = first_of(rows, _LISTED_ROWS) + last_of(stored, min(_LISTED_ROWS, max(0, len(rows) - _LISTED_ROWS)))
    keys = list(map(listed.__getitem__, positions(len(listed), size)))
    return [row for row in map(store._rows.get, keys) if row is not None]


def _row_ids(keys: Reversible[Key], size: int) -> list[Key]:
    ends: list[Any] = [*first_of(keys, 1), *last_of(keys, 1)]
    return [ends[0] + at for at in positions(ends[-1] - ends[0], size)] if [*map(type, ends)] == [int, int] else []


def _primary_keys(index: Index, size: int) -> list[Key]:
    entries = index._entries
    if isinstance(entries, ColumnEntries):
        return spread(entries.ordered, None, None, size)[1]
    prefixes = spread(entries.prefixes, None, None, size)[1]
    starts = [0, *accumulate(entries.count_in_group(prefix, None, None) for prefix in prefixes)]
    keys: list[Key] = []
    for number, wanted in Counter(bisect_right(starts, at) - 1 for at in positions(starts[-1], size)).items():
        group = entries.groups.get(prefixes[number])
        if type(group) is not dict:
            keys += group[1:] if group else ()
        elif (ordered := entries.suffixes.get(prefixes[number])) is not None:
            keys += map(group.get, spread(ordered, None, None, wanted)[1])
        elif some := list(group.values()):
            keys += [some[(number + at) % len(some)] for at in range(wanted)]
    return keys
