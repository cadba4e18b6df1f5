"""The dots of a table in memory.

A log per origin maps the current counters to their keys, in blocks (:mod:`.counter_ranges`). The changes that a vector
does not cover are thus found and counted block by block. Readers share the blocks, and a writer copies a shared block
before it changes it. An origin with no current dot has no log.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.counter_ranges import CounterRanges, split_at
from exdbsql.engine.mvcc.dots.dot_blocks import Block, ProvenanceBlock, part_of, with_provenances
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.memory.gc_untracking import untrack

BLOCK_BITS: Final = 10
"""A block is full with 2 ** BLOCK_BITS dots."""
COMPACT_AT: Final = frozenset({4, 32, 256})
"""A block is copied when it shrinks to one of these sizes, because a dict keeps its largest allocation."""

_origin: Final = itemgetter(0)
_counter: Final = itemgetter(1)


class MemoryDots:
    """A `DotStorage`."""

    def __init__(self) -> None:
        self.by_key: dict[Key, Dot] = {}
        self._logs: dict[int, CounterRanges[Block]] = {}
        self._shared: set[int] = set()  # the ids of the blocks that a reader may hold

    def get_many(self, keys: Sequence[Key]) -> list[Dot | None]:
        return list(map(self.by_key.get, keys))

    def oldest(self) -> dict[int, int]:
        return {origin: min(log[min(log)]) for origin, log in self._logs.items()}

    def highest_row_id(self) -> int:
        return max((key for key in self.by_key if type(key) is int), default=0)

    def blocks_between(self, low: Mapping[int, int], high: Mapping[int, int]) -> Iterator[tuple[int, Block]]:
        return iter(list(self._blocks(low, high, shares=True)))

    def count_between(self, low: Mapping[int, int], high: Mapping[int, int]) -> int:
        return sum(len(block) for _, block in self._blocks(low, high, shares=False))

    def _blocks(self, low: Mapping[int, int], high: Mapping[int, int], *, shares: bool) -> Iterator[tuple[int, Block]]:
        for origin in sorted([one for one, last in high.items() if low.get(one, 0) < last and one in self._logs]):
            log, known = self._logs[origin], low.get(origin, 0)
            for start in log.overlapping(known + 1, high[origin]):
                block = log[start]
                if start <= known:
                    block = part_of(block, filter(known.__lt__, block))
                elif shares:
                    self._shared.add(id(block))
                if block:
                    yield origin, block

    def forget(self, keys: Iterable[Key]) -> None:
        self._unlog([self.by_key.pop(key) for key in keys if key in self.by_key])

    def repair(self) -> None:
        self._logs = {}
        for key, dot in self.by_key.items():
            self._add_to_block(key, dot)

    def assign(self, keys: Sequence[Key], dots: Sequence[Dot]) -> None:
        counters = list(map(_counter, dots))
        if len(set(map(_origin, dots))) != 1 or counters != sorted(counters):
            for key, dot in zip(keys, dots, strict=True):
                self._assign_one(key, dot)
        else:
            self._unlog(filter(None, map(self.by_key.get, keys)))
            origin, at = dots[0][0], 0
            while at < len(counters):
                block = self._block_for(origin, counters[at])
                in_range = bisect_right(counters, self._logs[origin].last_of(counters[at]), at)
                stop = min(in_range, at + (1 << BLOCK_BITS) - len(block))
                block.update(zip(counters[at:stop], keys[at:stop], strict=True))
                self._log_provenances(dots[at:stop])
                at = stop
            self.by_key.update(zip(keys, dots, strict=True))
        untrack(self.by_key)

    def _assign_one(self, key: Key, dot: Dot) -> None:
        self._add_to_block(key, dot)
        former = self.by_key.get(key)
        if former is not None and former[:2] != dot[:2]:
            self._unlog((former,))
        untrack(dot)  # otherwise the next collections would visit all of `by_key`
        if type(key) is tuple:
            untrack(key)
        self.by_key[key] = dot

    def _add_to_block(self, key: Key, dot: Dot) -> None:
        self._block_for(dot[0], dot[1])[dot[1]] = key
        if len(dot) == 3:
            self._log_provenances((dot,))

    def _log_provenances(self, dots: Sequence[Dot]) -> None:
        """The dots are in one writable block."""
        log = self._logs[dots[0][0]]
        start = log.start_of(dots[0][1])
        log[start] = with_provenances(log[start], dots)

    def _block_for(self, origin: int, counter: int) -> Block:
        """Return the writable block of a counter, with room for it."""
        log = self._logs.get(origin)
        if log is None:
            log = self._logs[origin] = CounterRanges()
        start = log.start_of(counter)
        block = log.get(start)
        if block is None:
            log.put(start, {})
        elif len(block) >> BLOCK_BITS:
            middle, moved = split_at(counter, sorted(one for one in block if one >= counter), len(block))
            log.put(middle, part_of(block, moved))
            for one in moved:
                del self._writable(log, start)[one]
            if moved:
                self._compact(origin, start)
            start = log.start_of(counter)
        elif id(block) not in self._shared:
            return block
        return self._writable(log, start)

    def _writable(self, log: CounterRanges[Block], start: int) -> Block:
        block = log[start]
        if id(block) not in self._shared:
            return block
        log[start] = block.copy()
        self._shared.discard(id(block))
        return log[start]

    def _unlog(self, dots: Iterable[Dot]) -> None:
        block: Block = {}
        block_origin = start = -1
        for dot in dots:
            origin, counter = dot[0], dot[1]
            if origin != block_origin or counter not in block:  # neighbours usually share a block
                log = self._logs.get(origin)
                if log is None or (found := log.start_of(counter)) not in log:
                    continue
                block, block_origin, start = self._writable(log, found), origin, found
            block.pop(counter, None)
            if type(block) is ProvenanceBlock:
                block.provenances.pop(counter, None)
            if not block:
                self._logs[origin].remove(start)
                if not self._logs[origin]:
                    del self._logs[origin]
            elif len(block) in COMPACT_AT and start != self._logs[origin].starts[-1]:
                self._compact(origin, start)
                block = self._logs[origin][start]

    def _compact(self, origin: int, start: int) -> None:
        log = self._logs[origin]
        log[start] = part_of(log[start], log[start])
