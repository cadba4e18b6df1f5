"""The entries of a multicolumn index.

A value consists of a prefix and a suffix. Each is a bare value for one column and a tuple for several. The entries with
one prefix form a group, which is found by hashing. Most reads and changes concern one group. The suffix is usually one
column, so they compare no tuples.

| Group | Representation | Order of the suffixes |
|---|---|---|
| One row | ``(suffix, key)`` | |
| Up to `SMALL_GROUP` suffixes | ``{suffix: bucket}`` | Sorted by each read |
| Larger | ``{suffix: bucket}`` | Maintained in `suffixes` until the group is empty |

One thread at a time may make changes. A new representation is complete before it is published, so a concurrent reader
finds every entry that has not been removed (see :mod:`exdbsql.engine.mvcc.base.sorted_set`).
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from sys import maxsize
from types import FunctionType
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import TOP, KeyOrder, sorted_values
from exdbsql.engine.mvcc.base.sorted_set import Bound, SortedBlocks, within
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.indexing.entries import Buckets, add_to_bucket, count_keys, remove_duplicate
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.memory.lazy_free import LARGE

SMALL_GROUP: Final = 32
_SMALL_GROUP_OF_OBJECTS: Final = 4
"""Replaces `SMALL_GROUP` for values that are compared by Python code, such as UUIDs."""


class GroupedEntries(Mapping[Any, Any]):
    """Maps tuples to buckets, in order. It has the methods of `ColumnEntries`.

    Attributes:
        split: the number of columns in the prefix.
        head, tail: the subscripts that take the prefix and the suffix from a value.
        groups: by prefix. A NULL in a suffix is stored as its marker.
        prefixes: the sorted prefixes. It is empty unless `is_ordered`.
        suffixes: the sorted suffixes of each large group.
        is_ordered: if false, a large group may be sorted by its first read, and only one thread may use the entries.
    """

    __slots__ = (
        "_is_wide",
        "_order",
        "_size",
        "_small",
        "_surplus",
        "groups",
        "head",
        "is_ordered",
        "prefixes",
        "split",
        "suffixes",
        "tail",
    )

    def __init__(self, order: KeyOrder, split: int, is_ordered: bool) -> None:
        self._order = order
        self._is_wide = split < order.width - 1
        self._size = 0
        self._small = SMALL_GROUP
        self._surplus: dict[Any, int] = {}  # by prefix, how many more keys than suffixes a group has
        self.split = split
        self.head: Any = 0 if split == 1 else slice(split)
        self.tail: Any = slice(split, None) if self._is_wide else split
        self.groups: dict[Any, Any] = {}
        untrack(self.groups)
        self.prefixes = SortedBlocks()
        self.suffixes: dict[Any, SortedBlocks] = {}
        self.is_ordered = is_ordered

    @property
    def buckets(self) -> GroupedEntries:
        """The bucket of each value."""
        return self

    @property
    def ordered(self) -> GroupedEntries:
        """The sorted entries."""
        return self

    # Reads

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[Any]:
        return iter(self.batch(None, None, False, self._size + 1))

    def __contains__(self, value: Any) -> bool:
        return self.get(value) is not None

    def __getitem__(self, value: Any) -> Any:
        bucket = self.get(value)
        if bucket is None:
            raise KeyError(value)
        return bucket

    def get(self, value: Any, default: Any = None) -> Any:
        """Return the bucket of a value."""
        group = self.groups.get(value[self.head]) if type(value) is tuple else None
        if type(group) is dict:
            return group.get(value[self.tail], default)
        return group[1] if group and group[0] == value[self.tail] else default

    def group_batch(
        self, prefix: Any, near: Bound, far: Bound, reverse: bool, size: int, copy: bool = False
    ) -> tuple[Buckets, list[Any]]:
        """Return the buckets of one group by suffix, and a `SortedBlocks.batch` of its suffixes."""
        group = self.groups.get(prefix)
        if type(group) is not dict:
            if group is None:
                return {}, []
            group = {group[0]: group[1]}
        elif ordered := self.suffixes.get(prefix):
            return group, ordered.batch(near, far, reverse, size, copy)
        elif not self.is_ordered and len(group) > self._small:
            self._sort_group(prefix)
        found = sorted(group)
        if near or far:
            start, stop = (far, near) if reverse else (near, far)
            if stop:
                del found[(bisect_right if stop[1] else bisect_left)(found, stop[0]) :]
            if start:
                del found[: (bisect_right if start[1] else bisect_left)(found, start[0])]
        return group, found[: -size - 1 : -1] if reverse else found[:size]

    def batch(self, near: Bound, far: Bound, reverse: bool, size: int, copy: bool = False) -> list[Any]:
        """Like `SortedBlocks.batch`, for whole entries."""
        found: list[Any] = []
        for prefixes, inner_near, inner_far in self._runs(near, far, reverse, size, copy):
            for prefix in prefixes:
                suffixes = self.group_batch(prefix, inner_near, inner_far, reverse, size - len(found), copy)[1]
                found += self._joined(prefix, suffixes)
                if len(found) >= size:
                    return found
        return found

    def bucket_batch(self, near: Bound, far: Bound, reverse: bool, size: int) -> tuple[list[Any], Any]:
        """Return the buckets of `batch`, and its last entry if there are `size` of them."""
        found: list[Any] = []
        groups, small = self.groups, self._small
        for prefixes, inner_near, inner_far in self._runs(near, far, reverse, size, False):
            missing = 0 if inner_near or inner_far else size - len(found)
            for prefix in prefixes:
                group = groups.get(prefix) or {}
                if type(group) is tuple and missing > 1:
                    found.append(group[1])
                    missing -= 1
                elif len(group) < missing and len(group) <= small:
                    suffixes = sorted(group)
                    for suffix in reversed(suffixes) if reverse else suffixes:
                        found.append(group.get(suffix))
                    missing -= len(suffixes)
                else:
                    group, suffixes = self.group_batch(
                        prefix, inner_near, inner_far, reverse, max(size - len(found), 1)
                    )
                    found += map(group.get, suffixes)
                    missing = size - len(found)
                    if missing <= 0 and suffixes:
                        return found, self._joined(prefix, suffixes[-1:])[0]
        return found, None

    def buckets_between(self, start: Bound, stop: Bound) -> list[Any]:
        """Return all buckets of a range, in any order."""
        found = []
        for prefixes, inner_start, inner_stop in self._runs(start, stop, False, maxsize // 2, False):
            if inner_start or inner_stop:
                found += self._buckets_of(prefixes[0], inner_start, inner_stop)
                continue
            for group in map(self.groups.get, prefixes):
                if type(group) is tuple:
                    found.append(group[1])
                elif group:
                    found += group.values()
        return found

    def count(self, start: Bound, stop: Bound) -> int:
        """Like `SortedBlocks.count`."""
        (first, inner_start), (last, inner_stop) = self._split(start, False), self._split(stop, True)
        if self._size == len(self.groups) and not (inner_start or inner_stop):
            return self.prefixes.count(first, last)
        return len(self.buckets_between(start, stop))

    def count_in_group(self, prefix: Any, start: Bound, stop: Bound) -> int:
        """Count the keys of a range of one group."""
        if not (start or stop):
            group = self.groups.get(prefix)
            return len(group) + self._surplus.get(prefix, 0) if type(group) is dict else int(group is not None)
        if prefix in self._surplus:
            return count_keys(self._buckets_of(prefix, start, stop))
        ordered = self.suffixes.get(prefix)
        return ordered.count(start, stop) if ordered else len(self.group_batch(prefix, start, stop, False, maxsize)[1])

    def _buckets_of(self, prefix: Any, start: Bound, stop: Bound) -> list[Any]:
        group, suffixes = self.group_batch(prefix, start, stop, False, maxsize)
        return list(map(group.get, suffixes))

    def _joined(self, prefix: Any, suffixes: list[Any]) -> list[Any]:
        first = prefix if self.head else (prefix,)
        return list(map(first.__add__, suffixes if self._is_wide else zip(suffixes)))

    def _split(self, bound: Bound, is_stop: bool) -> tuple[Bound, Bound]:
        """Return the bound of the prefixes, which includes a group that it divides, and the bound within that group."""
        if bound is None or not bound[0]:
            return None, None
        probe, split = bound[0], self.split
        if len(probe) <= split or probe[split] is TOP:
            return (probe[self.head], len(probe) > split), None
        return (probe[self.head], is_stop), (probe[self.tail], bound[1] or len(probe) > self._order.width)

    def _runs(
        self, near: Bound, far: Bound, reverse: bool, size: int, copy: bool
    ) -> Iterator[tuple[list[Any], Bound, Bound]]:
        """Divide a range into runs of prefixes with about `size` entries, each with the bounds within its groups.

        A run with such a bound has one prefix.
        """
        near, inner_near = self._split(near, reverse)
        far, inner_far = self._split(far, not reverse)
        if near and far and near[0] == far[0]:
            if near[1] is reverse and far[1] is not reverse:
                yield [near[0]], inner_near, inner_far
            return
        if near and inner_near:
            if within(near[0], far, None) if reverse else within(near[0], None, far):
                yield [near[0]], inner_near, None
            near = (near[0], not reverse)
        count = min(size, size * len(self.groups) // (self._size or 1)) + 2
        while prefixes := self.prefixes.batch(near, far, reverse, count, copy):
            if far and inner_far and prefixes[-1] == far[0]:
                yield prefixes[:-1], None, None
                yield prefixes[-1:], None, inner_far
                return
            yield prefixes, None, None
            if len(prefixes) < count:
                return
            near = (prefixes[-1], not reverse)

    def containers(self) -> list[Any]:
        """Return the large containers (:mod:`exdbsql.schema.memory.lazy_free`)."""
        return [self.groups, self.suffixes, self.prefixes.top[0]] if self._size >= LARGE else []

    # Changes

    def keep_ordered(self) -> None:
        """Sort the prefixes, and maintain their order from now on."""
        self.prefixes.add_sorted(self.sorted_prefixes(self.groups))
        for prefix in self.unsorted_groups(self.groups):
            self._sort_group(prefix)
        self.is_ordered = True

    def unsorted_groups(self, prefixes: Iterable[Any]) -> list[Any]:
        """Return those prefixes whose groups are large and not in `suffixes`."""
        groups, small = self.groups, self._small
        return [p for p in prefixes if type(g := groups[p]) is dict and len(g) > small and p not in self.suffixes]

    def add(self, value: Any, key: Key) -> None:
        """Add a key that has no entry."""
        prefix, suffix = value[self.head], value[self.tail]
        if suffix is None or (self._is_wide and None in suffix):
            suffix = self._order.entry(value)[self.tail]
        group = self.groups.get(prefix)
        if group is None:
            self.groups[prefix] = (suffix, key)
            if self.is_ordered:
                self.prefixes.add(self._marked(prefix))
        else:
            if type(group) is tuple:
                group = self._expand(prefix, group)
            if group.setdefault(suffix, key) is not key:
                add_to_bucket(group, suffix, key)
                self._surplus[prefix] = self._surplus.get(prefix, 0) + 1
                return
            if prefix in self.suffixes:
                self.suffixes[prefix].add(suffix)
            elif self.is_ordered and len(group) > self._small:
                self._sort_group(prefix)
        self._size += 1

    def remove(self, value: Any, key: Key) -> None:
        """Remove an entry if it exists."""
        prefix, suffix = value[self.head], value[self.tail]
        group = self.groups.get(prefix)
        if group is None:
            return
        bucket = group.get(suffix) if type(group) is dict else group[1]
        if bucket is not key and bucket != key:
            if type(bucket) is dict:
                self._remove_duplicate(prefix, group, suffix, key)
            return
        self._size -= 1
        if type(group) is dict and len(group) > 1:
            del group[suffix]
            if prefix in self.suffixes:
                self.suffixes[prefix].remove(
                    self._order.entry(value)[self.tail] if suffix is None or self._is_wide else suffix
                )
        else:
            del self.groups[prefix]
            self.suffixes.pop(prefix, None)
            self.prefixes.remove(self._marked(prefix))

    def add_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `add`, for (value, key) pairs."""
        groups, large, head, tail, added = self.groups, self.suffixes, self.head, self.tail, 0
        new, grown = [], defaultdict(list)
        for value, key in pairs:
            prefix, suffix = value[head], value[tail]
            if suffix is None or (self._is_wide and None in suffix):
                suffix = self._order.entry(value)[self.tail]
            group = groups.get(prefix)
            if type(group) is not dict:
                if group is None:
                    groups[prefix] = (suffix, key)
                    new.append(prefix)
                    continue
                group = self._expand(prefix, group)
            bucket = group.setdefault(suffix, key)
            if bucket is key:
                added += 1
                if len(group) > self._small or prefix in large:
                    grown[prefix].append(suffix)
                continue
            self._surplus[prefix] = self._surplus.get(prefix, 0) + 1
            if type(bucket) is dict:
                bucket[key] = None
            else:
                group[suffix] = bucket = {bucket: None, key: None}
                untrack(bucket)
        self._size += added + len(new)
        for prefix, suffixes in grown.items():
            if prefix not in large:
                if self.is_ordered:
                    self._sort_group(prefix)
            elif len(suffixes) == 1:
                large[prefix].add(suffixes[0])
            else:
                large[prefix].add_sorted(self.sorted_suffixes(suffixes))
        if self.is_ordered:
            self.prefixes.add_sorted(self.sorted_prefixes(new))

    def remove_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `remove`, for (value, key) pairs. Requires `is_ordered`."""
        groups, large, head, tail, removed = self.groups, self.suffixes, self.head, self.tail, 0
        emptied, shrunk = [], defaultdict(list)
        for value, key in pairs:
            prefix, suffix = value[head], value[tail]
            group = groups.get(prefix)
            if type(group) is dict:
                bucket = group.get(suffix)
                if bucket is not key and bucket != key:
                    if type(bucket) is dict:
                        self._remove_duplicate(prefix, group, suffix, key)
                    continue
                del group[suffix]
                if group:
                    removed += 1
                    if prefix in large:
                        shrunk[prefix].append(self._order.entry(value)[tail] if self._is_wide else suffix)
                    continue
                large.pop(prefix, None)
            if group is not None:
                del groups[prefix]
                emptied.append(prefix)
        self._size -= removed + len(emptied)
        for prefix, suffixes in shrunk.items():
            if prefix in large:
                large[prefix].remove_sorted(self.sorted_suffixes(suffixes))
        self.prefixes.remove_sorted(self.sorted_prefixes(emptied))

    def _remove_duplicate(self, prefix: Any, group: Buckets, suffix: Any, key: Key) -> None:
        if key in group[suffix]:
            remove_duplicate(group, suffix, key)
            self._surplus[prefix] -= 1
            if not self._surplus[prefix]:
                del self._surplus[prefix]

    def _expand(self, prefix: Any, only: tuple[Any, Key]) -> Buckets:
        suffix, key = only
        if type(type(suffix).__lt__) is FunctionType and suffix is not self._order.nulls[-1]:
            self._small = min(self._small, _SMALL_GROUP_OF_OBJECTS)
        group = self.groups[prefix] = {suffix: key}
        untrack(group)
        return group

    def _sort_group(self, prefix: Any) -> None:
        self.suffixes[prefix] = SortedBlocks(self.sorted_suffixes(self.groups[prefix]))

    def _marked(self, prefix: Any) -> Any:
        if self.head:
            return self._order.entry(prefix)
        return self._order.nulls[0] if prefix is None else prefix

    def sorted_prefixes(self, prefixes: Iterable[Any]) -> list[Any]:
        """Return prefixes as `prefixes` stores them."""
        return self._order.sorted_entries(prefixes) if self.head else sorted_values(prefixes, self._order.nulls[0])

    def sorted_suffixes(self, suffixes: Iterable[Any]) -> list[Any]:
        """Return the suffixes of a group as `suffixes` stores them."""
        return sorted(suffixes) if self._is_wide else sorted_values(suffixes, self._order.nulls[-1])
