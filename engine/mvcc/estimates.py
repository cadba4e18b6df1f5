"""Estimates for the planner, from the indexes of a table in memory. Their cost does not grow with the table.

Bisection finds the number of distinct values in a range. A few of them, spread evenly, give the rows per value. The
functions take no lock, so a concurrent commit can make a result inexact.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Reversible
from functools import lru_cache
from itertools import accumulate
from random import Random
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.atomic import first_of, last_of
from exdbsql.engine.mvcc.converting_rows import ConvertingRows
from exdbsql.engine.mvcc.entries import ColumnEntries, count_keys
from exdbsql.engine.mvcc.grouped_entries import GroupedEntries
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.keys import AFTER
from exdbsql.engine.mvcc.overlay import Overlay
from exdbsql.engine.mvcc.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.versions import Key, Row

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.memory_store import MemoryStore

_PROBES: Final = 12
_LISTED_ROWS: Final = 4096


def estimate_value(store: "MemoryStore", index: Index, value: Any, overlay: Overlay | None = None) -> int:
    """See `Storage.estimate_value`."""
    if index.is_primary:
        return 1
    bucket = index._buckets.get(value)
    count = len(bucket) if type(bucket) is dict else 0 if bucket is None else 1
    return count if overlay is None else count + own_with_value(overlay, index, value)


def own_with_value(overlay: Overlay, index: Index, value: Any) -> int:
    """Count the rows of a write buffer that have a value."""
    if not isinstance(overlay.writes, dict):
        return overlay.writes.estimate(index, (value, False), (value, True))
    own = overlay.entries(index).buckets.get(value)
    return 0 if own is None else count_keys([own])


def own_in_range(overlay: Overlay, index: Index, start: Bound, stop: Bound) -> int:
    """Estimate the rows of a write buffer between two bounds."""
    if not isinstance(overlay.writes, dict):
        return overlay.writes.estimate(index, start, stop)
    return _in_range(overlay._entries(index, True), start, stop, True)


def estimate_range(
    store: "MemoryStore", index: Index, start: Bound, stop: Bound, overlay: Overlay | None = None
) -> int:
    """See `Storage.estimate_range`."""
    count = _in_range(index._entries, start, stop, index._has_duplicates(len(store._rows)))
    return count if overlay is None else count + own_in_range(overlay, index, start, stop)


def _in_range(entries: ColumnEntries | GroupedEntries, start: Bound, stop: Bound, has_duplicates: bool) -> int:
    if isinstance(entries, ColumnEntries):
        return _keys_between(entries.ordered, entries.buckets if has_duplicates else None, start, stop)
    (first, inner_start), (last, inner_stop) = entries._split(start, False), entries._split(stop, True)
    if first and last and first[0] == last[0]:
        return _in_group(entries, first[0], inner_start, inner_stop) if last[1] and not first[1] else 0
    count = 0
    if first and inner_start:
        count, first = _in_group(entries, first[0], inner_start, None), (first[0], True)
    if last and inner_stop:
        count, last = count + _in_group(entries, last[0], None, inner_stop), (last[0], False)
    groups, some = _spread(entries.prefixes, first, last, _PROBES)
    return count + groups * sum([entries.count_in_group(prefix, None, None) for prefix in some]) // (len(some) or 1)


def _in_group(entries: GroupedEntries, prefix: Any, start: Bound, stop: Bound) -> int:
    if (start or stop) and (ordered := entries.suffixes.get(prefix)) is not None:
        return _keys_between(ordered, entries.groups.get(prefix) if prefix in entries._surplus else None, start, stop)
    return entries.count_in_group(prefix, start, stop)


def _keys_between(ordered: SortedBlocks, buckets: Any, start: Bound, stop: Bound) -> int:
    """Without a dict of `buckets`, each value has one key."""
    count, some = _spread(ordered, start, stop, _PROBES if type(buckets) is dict else 0)
    return count * count_keys([*map(buckets.get, some)]) // len(some) if some else count


def _spread(ordered: SortedBlocks, start: Bound, stop: Bound, size: int) -> tuple[int, list[Any]]:
    """Estimate the number of entries in a range, and return it with at most `size` of them."""
    blocks, fences = ordered.top
    first, begin, last = 0, 0, len(blocks) - 1
    try:
        if start:
            search = bisect_right if start[1] else bisect_left
            first = search(fences, start[0], 0, last)
            begin = search(blocks[first], start[0])
        if stop:
            search = bisect_right if stop[1] else bisect_left
            last = search(fences, stop[0], first, last)
        end = search(blocks[last], stop[0]) if stop else len(blocks[last])
        if first == last:
            block = blocks[first]
            return max(0, end - begin), [block[begin + at] for at in positions(end - begin, size)] if size else []
        head, between = len(blocks[first]) - begin, last - first - 1
        count = head + end + between * (len(blocks[first + 1]) + len(blocks[(first + last) // 2])) // 2
        found, middle = [], count - head - end
        for at in positions(count, size):
            if at < head:
                found.append(blocks[first][begin + at])
            elif at >= head + middle:
                found.append(blocks[last][at - head - middle])
            else:
                number, rest = divmod((at - head) * between, middle)
                block = blocks[first + 1 + number]
                found.append(block[rest * len(block) // middle])
    except IndexError:  # no blocks, or a concurrent removal
        return 0, []
    return count, found


def positions(count: int, size: int) -> range | list[int]:
    """Return at most `size` ascending positions that are spread over `count` items."""
    return range(count) if count <= size else [int(fraction * count) for fraction in _fractions(size)]


@lru_cache(256)
def _fractions(size: int) -> list[float]:
    """One number from each of `size` equal parts of [0, 1). Equal steps would misjudge periodic data."""
    draw = Random(size).random  # for sampling
    return [(part + draw()) / size for part in range(size)]


def distinct(store: "MemoryStore", index: Index, columns: int) -> int | None:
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
    groups, some = _spread(entries.prefixes, None, None, _PROBES // 3)
    found, width = 0.0, columns - index.split
    for prefix in some:
        if (ordered := entries.suffixes.get(prefix)) is not None:
            found += _distinct_prefixes(ordered, width)
        else:
            found += len({suffix[:width] for suffix in entries.group_batch(prefix, None, None, False, _LISTED_ROWS)[1]})
    return min(len(entries), round(groups * found / (len(some) or 1)))


def _distinct_prefixes(ordered: SortedBlocks, width: int) -> float:
    """An entry that shares its prefix with n - 1 others stands for 1/n of a distinct prefix."""
    count, some = _spread(ordered, None, None, _PROBES)
    return sum(
        times * count / len(some) / (_spread(ordered, (prefix, False), (prefix + AFTER, False), 0)[0] or 1)
        for prefix, times in Counter(entry[:width] for entry in some).items()
    )


def sample(store: "MemoryStore", size: int) -> list[Row]:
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
        return _spread(entries.ordered, None, None, size)[1]
    prefixes = _spread(entries.prefixes, None, None, size)[1]
    starts = [0, *accumulate(entries.count_in_group(prefix, None, None) for prefix in prefixes)]
    keys: list[Key] = []
    for number, wanted in Counter(bisect_right(starts, at) - 1 for at in positions(starts[-1], size)).items():
        group = entries.groups.get(prefixes[number])
        if type(group) is not dict:
            keys += group[1:] if group else ()
        elif (ordered := entries.suffixes.get(prefixes[number])) is not None:
            keys += map(group.get, _spread(ordered, None, None, wanted)[1])
        elif some := list(group.values()):
            keys += [some[(number + at) % len(some)] for at in range(wanted)]
    return keys
