"""A write-through cache of key ranges, which the key spaces of one disk share.

A cached range is complete, so the cache also knows where there are no keys. An iterator of RocksDB passes each deleted key
until a compaction removes it. Without this cache, the head of a queue would take longer to find with every job.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from itertools import accumulate
from typing import Final

from exdbsql.engine.disk.rocks import BATCH_BYTES

Batch = tuple[list[bytes], list[bytes]]
Read = Callable[[bytes, bytes, bool, int], Batch]

_STRING_BYTES: Final = 50
_MOST_KEYS: Final = 1 << 16
"""Per key space. An insertion moves the keys after it."""


def is_last(batch: Batch, count: int) -> bool:
    """Whether a result of `KeySpace.read` has certainly reached the end of its range."""
    return len(batch[0]) < count and sum(map(len, batch[1])) < BATCH_BYTES


class _Ranges:
    """The cached ranges of one key space.

    Attributes:
        edges: the start and the stop of each range, ascending. A key is in a range if an odd number of edges is not above it.
        keys, values: the contents of all ranges, ascending.
        size: the estimated bytes.
    """

    __slots__ = ("edges", "keys", "size", "values")

    def __init__(self) -> None:
        self.edges: list[bytes] = []
        self.keys: list[bytes] = []
        self.values: list[bytes] = []
        self.size = 0

    def read(self, load: Read, start: bytes, stop: bytes, reverse: bool, count: int) -> Batch:
        """Extend the cached range at the near bound until it has the answer."""
        edges, keys = self.edges, self.keys
        while True:
            if reverse:
                at = bisect_left(edges, stop)
                reach = max(edges[at - 1], start) if at % 2 else stop
                end = bisect_left(keys, stop)
                first = bisect_left(keys, reach, max(end - count, 0), end)
                found = keys[first:end][::-1], self.values[first:end][::-1]
            else:
                at = bisect_right(edges, start)
                reach = min(edges[at], stop) if at % 2 else start
                first = bisect_left(keys, start)
                end = bisect_left(keys, reach, first, min(first + count, len(keys)))
                found = keys[first:end], self.values[first:end]
            if sum(map(len, found[1])) >= BATCH_BYTES:
                count = bisect_left(list(accumulate(map(len, found[1]))), BATCH_BYTES) + 1
                return found[0][:count], found[1][:count]
            missing = count - (end - first)
            if not missing or reach == (start if reverse else stop):
                return found
            if reverse:
                self._load_gap(load, at - at % 2, start, reach, reverse, missing)
            else:
                self._load_gap(load, at + at % 2, reach, stop, reverse, missing)

    def _load_gap(self, load: Read, at: int, start: bytes, stop: bytes, reverse: bool, count: int) -> None:
        """Read within the gap before edge number `at`, and join the result with the ranges that it touches."""
        edges = self.edges
        before, after = edges[at - 1 : at] if at else [], edges[at : at + 1]
        start, stop = max([start, *before]), min([stop, *after])
        keys, values = batch = load(start, stop, reverse, count)
        if not is_last(batch, count):
            start, stop = (keys[-1], stop) if reverse else (start, keys[-1] + b"\0")
        first, step = bisect_left(self.keys, start), -1 if reverse else 1
        self.keys[first:first], self.values[first:first] = keys[::step], values[::step]
        former = before + after
        joined = sorted({start, stop}.symmetric_difference(former))
        edges[at - len(before) : at + len(after)] = joined
        self.size += _size(keys + values + joined) - _size(former)

    def write(self, pairs: Iterable[tuple[bytes, bytes | None]]) -> None:
        edges, keys, values = self.edges, self.keys, self.values
        for key, value in pairs:
            if bisect_right(edges, key) % 2:
                at = bisect_left(keys, key)
                if at == len(keys) or keys[at] != key:
                    if value is not None:
                        keys.insert(at, key)
                        values.insert(at, value)
                        self.size += _size([key, value])
                elif value is None:
                    self.size -= _size([keys.pop(at), values.pop(at)])
                else:
                    self.size += len(value) - len(values[at])
                    values[at] = value


def _size(strings: list[bytes]) -> int:
    return sum(map(len, strings)) + _STRING_BYTES * len(strings)


class RangeCache:
    """The ranges by the number of their key space. The largest are evicted first, so those of a queue stay.

    The caller of `read` or `write` holds a lock for the key space. A call that is interrupted evicts its ranges.
    """

    def __init__(self) -> None:
        self._spaces: dict[int, _Ranges] = {}
        self.capacity = self._room = 0

    def read(self, number: int, load: Read, start: bytes, stop: bytes, reverse: bool, count: int) -> Batch:
        """Return what `load` would return. It is called for the parts that are not cached."""
        ranges = self._spaces.get(number) or self._spaces.setdefault(number, _Ranges())
        size = ranges.size
        try:
            batch = ranges.read(load, start, stop, reverse, count)
        except BaseException:
            self.evict(number)
            raise
        if ranges.size != size:
            self._account(number, ranges, size)
        return batch

    def covers(self, number: int, bound: bytes, reverse: bool) -> bool:
        """Whether a read from a bound begins in a cached range. This needs no lock."""
        ranges = self._spaces.get(number)
        return ranges is not None and (bisect_left if reverse else bisect_right)(ranges.edges, bound) % 2 == 1

    def write(self, number: int, pairs: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Repeat a write that the disk has taken."""
        if ranges := self._spaces.get(number):
            size = ranges.size
            try:
                ranges.write(pairs)
            except BaseException:
                self.evict(number)
                raise
            self._account(number, ranges, size)

    def evict(self, number: int) -> None:
        """Forget the ranges of a key space. This needs no lock."""
        self._spaces.pop(number, None)

    def _account(self, number: int, ranges: _Ranges, former_size: int) -> None:
        self._room -= ranges.size - former_size
        if len(ranges.keys) + len(ranges.edges) > _MOST_KEYS:
            self.evict(number)
        if self._room < 0:
            sizes = sorted((one.size, space) for space, one in self._spaces.copy().items())
            total = sum(size for size, _ in sizes)
            while total > self.capacity // 2:
                size, space = sizes.pop()
                self.evict(space)
                total -= size
            self._room = self.capacity - total
