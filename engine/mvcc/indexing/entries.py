"""The entries of a single-column index.

A bucket holds the keys of the rows that have one value. It is the key itself, or ``{key: None}`` for several keys. A
key is never a dict.
"""

from collections.abc import Iterable
from sys import maxsize
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import sorted_values
from exdbsql.engine.mvcc.base.sorted_set import BLOCK_ENTRIES, Bound, SortedBlocks
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.memory.lazy_free import LARGE

Buckets = dict[Any, Any]

LONG_QUEUE: Final = 4096
_COPY_COST: Final = 200
"""Copying a key of a dict costs about as much as passing this many deleted ones."""


def keys_of_bucket(bucket: Any) -> list[Key]:
    """Return the keys of a bucket in a new list. None is an empty bucket."""
    if bucket is None:
        return []
    return list(bucket) if type(bucket) is dict else [bucket]


def keys_of_buckets(buckets: list[Any]) -> list[Key]:
    """Return the keys of several buckets. The result may be the given list."""
    if dict not in map(type, buckets):
        return buckets
    keys: list[Key] = []
    for bucket in buckets:
        if type(bucket) is dict:
            keys += bucket
        else:
            keys.append(bucket)
    return keys


def count_keys(buckets: list[Any]) -> int:
    """Return the number of keys in several buckets."""
    shared = [bucket for bucket in buckets if type(bucket) is dict]
    return len(buckets) - len(shared) + sum(map(len, shared))


def add_to_bucket(buckets: Buckets, value: Any, key: Key) -> None:
    """Put a key under a value."""
    bucket = buckets.setdefault(value, key)
    if type(bucket) is dict:
        bucket[key] = None
    elif bucket is not key and bucket != key:
        buckets[value] = bucket = {bucket: None, key: None}
        untrack(bucket)


def remove_duplicate(buckets: Buckets, value: Any, key: Key) -> None:
    """Remove a key from a bucket of several keys."""
    bucket = buckets[value]
    bucket.pop(key, None)
    if len(bucket) == 1:
        (buckets[value],) = bucket


class ColumnEntries:
    """Maps the values of one column to keys. One thread at a time may change it, and any thread may read it.

    Attributes:
        buckets: the bucket of each value.
        ordered: the distinct values except NULL. It is empty unless `is_ordered`.
        queues: for each bucket above `LONG_QUEUE` whose first keys are read, the number of removals since.
    """

    __slots__ = ("buckets", "is_ordered", "ordered", "queues")

    def __init__(self, is_ordered: bool) -> None:
        self.buckets: Final[Buckets] = {}
        untrack(self.buckets)
        self.ordered: Final = SortedBlocks()
        self.is_ordered = is_ordered
        self.queues: Final[dict[Any, int]] = {}

    def containers(self) -> list[Any]:
        """Return the large containers (:mod:`exdbsql.schema.memory.lazy_free`)."""
        blocks = self.ordered.top[0]
        return [self.buckets, blocks] if len(blocks) * BLOCK_ENTRIES >= LARGE else []

    def keep_ordered(self) -> None:
        """Sort the values, and maintain their order from now on."""
        self.ordered.add_sorted(sorted_values(self.buckets))
        self.is_ordered = True

    def add(self, value: Any, key: Key) -> None:
        """Add a key that has no entry."""
        bucket = self.buckets.setdefault(value, key)
        if bucket is key:
            if value is not None and self.is_ordered:
                self.ordered.add(value)
        elif type(bucket) is dict:
            bucket[key] = None
        else:
            add_to_bucket(self.buckets, value, key)

    def remove(self, value: Any, key: Key) -> None:
        """Remove an entry if it exists."""
        bucket = self.buckets.get(value)
        if type(bucket) is dict:
            remove_duplicate(self.buckets, value, key)
            if value in self.queues:
                self._count_removals(value, 1)
        elif bucket is key or bucket == key:
            del self.buckets[value]
            if value is not None:
                self.ordered.remove(value)

    def add_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `add`, for (value, key) pairs."""
        buckets, new = self.buckets, []
        for value, key in pairs:
            bucket = buckets.setdefault(value, key)
            if bucket is key:
                new.append(value)
            elif type(bucket) is dict:
                bucket[key] = None
            else:
                buckets[value] = bucket = {bucket: None, key: None}
                untrack(bucket)
        if self.is_ordered:
            self.ordered.add_sorted(sorted_values(new))

    def remove_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `remove`, for (value, key) pairs. Requires `is_ordered`."""
        buckets, emptied = self.buckets, []
        lengths = {value: count_keys([buckets.get(value)]) for value in list(self.queues)}
        for value, key in pairs:
            bucket = buckets.get(value)
            if type(bucket) is dict:
                bucket.pop(key, None)
                if len(bucket) == 1:
                    (buckets[value],) = bucket
            elif bucket is not None:
                del buckets[value]
                emptied.append(value)
        self.ordered.remove_sorted(sorted_values(emptied))
        for value, length in lengths.items():
            self._count_removals(value, length - count_keys([buckets.get(value)]))

    def _count_removals(self, value: Any, count: int) -> None:
        """Rebuild a bucket when that is cheaper for its readers. Iteration over a dict passes its deleted keys."""
        removed = self.queues[value] = self.queues[value] + count
        bucket = self.buckets.get(value)
        if type(bucket) is not dict:
            del self.queues[value]
        elif removed * removed > _COPY_COST * len(bucket):
            self.buckets[value] = bucket = dict.fromkeys(bucket)
            untrack(bucket)
            del self.queues[value]

    def bucket_batch(self, near: Bound, far: Bound, reverse: bool, size: int) -> tuple[list[Any], Any]:
        """Return the buckets of `SortedBlocks.batch`, and its last value."""
        values = self.ordered.batch(near, far, reverse, size)
        return list(map(self.buckets.get, values)), values[-1] if values else None

    def buckets_between(self, start: Bound, stop: Bound) -> list[Any]:
        """Return all buckets of a range."""
        return self.bucket_batch(start, stop, False, maxsize)[0]
