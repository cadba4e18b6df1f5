"""Estimates the keys in a range of index entries in memory.

Bisection finds the number of distinct values in a range. A few of them, spread evenly, give the rows per value. The
functions take no lock, so a concurrent commit can make a result inexact.
"""

from bisect import bisect_left, bisect_right
from functools import lru_cache
from random import Random
from typing import Any, Final

from exdbsql.engine.mvcc.base.sorted_set import Bound, SortedBlocks
from exdbsql.engine.mvcc.indexing.entries import ColumnEntries, count_keys
from exdbsql.engine.mvcc.indexing.grouped_entries import GroupedEntries

PROBES: Final = 12


def in_range(entries: ColumnEntries | GroupedEntries, start: Bound, stop: Bound, has_duplicates: bool) -> int:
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
    groups, some = spread(entries.prefixes, first, last, PROBES)
    return count + groups * sum([entries.count_in_group(prefix, None, None) for prefix in some]) // (len(some) or 1)


def _in_group(entries: GroupedEntries, prefix: Any, start: Bound, stop: Bound) -> int:
    if (start or stop) and (ordered := entries.suffixes.get(prefix)) is not None:
        return _keys_between(ordered, entries.groups.get(prefix) if prefix in entries._surplus else None, start, stop)
    return entries.count_in_group(prefix, start, stop)


def _keys_between(ordered: SortedBlocks, buckets: Any, start: Bound, stop: Bound) -> int:
    """Without a dict of `buckets`, each value has one key."""
    count, some = spread(ordered, start, stop, PROBES if type(buckets) is dict else 0)
    return count * count_keys([*map(buckets.get, some)]) // len(some) if some else count


def spread(ordered: SortedBlocks, start: Bound, stop: Bound, size: int) -> tuple[int, list[Any]]:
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
