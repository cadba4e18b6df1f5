"""Dots and version vectors of a DISTRIBUTED table (R10, version-vector merge; see docs/consensus.md).

Every row change gets a *dot*: (origin, counter). The origin has the node id in its lower 16 bits and the incarnation
above, because a diskless node loses its rows when it restarts. A row carries the dot of its last change. A deleted row
leaves a *tombstone*, a dot without a row. The *version vector* gives, for each origin, the counter up to which all
changes are present.

A log per origin maps the current counters to their keys, in blocks of consecutive counters. The changes that a vector
does not cover are thus found and counted block by block. Readers share the blocks, and a writer copies a shared block
before it changes it. An origin with no current dot has no log.

A vector permanently retains every origin that changed the table. Measured cost per origin: 93 bytes of memory, and 16
bytes in each frame with a vector (the target's reply and every thousand rows sent). With 10,000 origins, that is 0.9 MB
and 0.16 MB per table, and 2 ms of CPU to encode and decode.

Pruning is unsafe unless incarnations are numbered by consensus. They are unordered, so a pruned origin looks like an
unknown one. A node that missed the pruning would restore deleted rows or report false conflicts.
"""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from operator import itemgetter
from typing import TYPE_CHECKING, Final, TypeAlias

from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.versions import Key, Row

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore

Dot: TypeAlias = tuple[int, int]
KeyDots: TypeAlias = list[tuple[Key, Dot]]
StoreDots: TypeAlias = "tuple[TableStore, KeyDots]"
Block: TypeAlias = dict[int, Key]
"""Keys by counter."""

BLOCK_BITS: Final = 10
COMPACT_AT: Final = frozenset({4, 32, 256})
"""A block is copied when it shrinks to one of these sizes, because a dict keeps its largest allocation."""
BULK: Final = 64
"""More dots at once than this are recorded as one."""

_origin: Final = itemgetter(0)
_counter: Final = itemgetter(1)
NODE_BITS: Final = 16


def node_of(origin: int) -> int:
    """The node id of an origin."""
    return origin & ((1 << NODE_BITS) - 1)


def covers(vector: Mapping[int, int], dot: Dot) -> bool:
    """Whether a vector says that the change with this dot, or a later one of its row, is there."""
    return dot[1] <= vector.get(dot[0], 0)


def covers_all(vector: Mapping[int, int], other: Mapping[int, int]) -> bool:
    """Whether `vector` covers everything that `other` does."""
    if other.items() <= vector.items():  # most often, and soon seen of thousands of origins
        return True
    return all(counter <= vector.get(origin, 0) for origin, counter in other.items())


def merged(vector: Mapping[int, int], other: Mapping[int, int]) -> dict[int, int]:
    """The least vector that covers what either does."""
    result = dict(vector)
    if other.items() <= vector.items():
        return result
    for origin, counter in other.items():
        if counter > result.get(origin, 0):
            result[origin] = counter
    return result


class Dots:
    """Dots, vector and tombstones of one table; changed and read under the commit lock.

    Attributes:
        vector: the version vector.
        get: returns the dot of a row or tombstone, or None.
        floor: tombstones that this vector covers may be gone.
    """

    __slots__ = ("_by_key", "_logs", "_shared", "floor", "get", "vector")

    def __init__(self) -> None:
        self.vector: dict[int, int] = {}
        self._by_key: dict[Key, Dot] = {}
        self.get: Callable[[Key], Dot | None] = self._by_key.get
        self.floor: dict[int, int] = {}
        self._logs: dict[int, dict[int, Block]] = {}
        self._shared: set[int] = set()  # the ids of the blocks that a reader may hold

    def items(self) -> Collection[tuple[Key, Dot]]:
        """The keys and dots of all rows and tombstones."""
        return self._by_key.items()

    def record(self, made: KeyDots) -> None:
        """Record the new dots of changed rows, and advance the vector."""
        if len(made) > BULK:
            self._record_many(made)
            return
        for key, dot in made:
            self._assign_one(key, dot)
            if dot[1] > self.vector.get(dot[0], 0):
                self.vector[dot[0]] = dot[1]

    def _record_many(self, made: KeyDots) -> None:
        dots = list(map(itemgetter(1), made))
        self.assign(list(map(itemgetter(0), made)), dots)
        self.vector = merged(self.vector, dict(sorted(dots, key=_counter)))

    def assign(self, keys: Sequence[Key], dots: Sequence[Dot]) -> None:
        """Set the dots of distinct keys without advancing the vector."""
        counters = list(map(_counter, dots))
        if len(set(map(_origin, dots))) != 1 or counters != sorted(counters):
            for key, dot in zip(keys, dots, strict=True):
                self._assign_one(key, dot)
        else:
            self._unlog(filter(None, map(self._by_key.get, keys)))
            start = 0
            while start < len(counters):
                number = counters[start] >> BLOCK_BITS
                stop = bisect_left(counters, (number + 1) << BLOCK_BITS, start)
                self._writable(dots[0][0], number).update(zip(counters[start:stop], keys[start:stop], strict=True))
                start = stop
            self._by_key.update(zip(keys, dots, strict=True))
        untrack(self._by_key)

    def _assign_one(self, key: Key, dot: Dot) -> None:
        self._writable(dot[0], dot[1] >> BLOCK_BITS)[dot[1]] = key
        former = self._by_key.get(key)
        if former is not None and former != dot:
            self._unlog((former,))
        untrack(dot)  # otherwise the next collections would visit all of `_by_key`
        if type(key) is tuple:
            untrack(key)
        self._by_key[key] = dot

    def _writable(self, origin: int, number: int) -> Block:
        log = self._logs.get(origin)
        if log is None:
            log = self._logs[origin] = {}
        block = log.get(number)
        if block is None:
            block = log[number] = {}
        elif id(block) in self._shared:
            log[number] = block.copy()
            self._shared.discard(id(block))
            return log[number]
        return block

    def _unlog(self, dots: Iterable[Dot]) -> None:
        for origin, counter in dots:
            number = counter >> BLOCK_BITS
            block = self._writable(origin, number)
            block.pop(counter, None)
            if not block:
                del self._logs[origin][number]
                if not self._logs[origin]:
                    del self._logs[origin]
            elif len(block) in COMPACT_AT and number != self.vector.get(origin, 0) >> BLOCK_BITS:
                self._compact(origin, number)

    def _compact(self, origin: int, number: int) -> None:
        log = self._logs[origin]
        log[number] = dict(log[number].items())

    def rebuild(self, made: KeyDots) -> None:
        """As `record`, where an earlier `record` of the same dots was interrupted."""
        self._by_key.update(made)
        self._logs = {}
        for key, (origin, counter) in self._by_key.items():
            self._writable(origin, counter >> BLOCK_BITS)[counter] = key
        self.vector = merged(self.vector, dict(sorted(dot for _, dot in made)))

    def forget(self, keys: Iterable[Key]) -> None:
        """Remove the dots of rows without leaving tombstones."""
        self._unlog([self._by_key.pop(key) for key in keys if key in self._by_key])

    def _blocks_after(self, vector: Mapping[int, int]) -> list[tuple[int, Block]]:
        found = []
        for origin, log in sorted(self._logs.items()):
            known = vector.get(origin, 0)
            if known >= self.vector.get(origin, 0):
                continue
            first = known >> BLOCK_BITS
            if rest := {counter: key for counter, key in log.get(first, {}).items() if counter > known}:
                found.append((origin, rest))
            found += [(origin, log[number]) for number in sorted(filter(first.__lt__, log))]
        return found

    def blocks_unknown_to(self, vector: Mapping[int, int]) -> list[tuple[int, Block]]:
        """The dots that `vector` does not cover, as (origin, block). Later changes do not affect the result."""
        found = self._blocks_after(vector)
        self._shared.update(
            id(block) for origin, block in found if block is self._logs[origin][next(iter(block)) >> BLOCK_BITS]
        )
        return found

    def count_unknown_to(self, vector: Mapping[int, int]) -> int:
        """The number of rows and tombstones that `vector` does not cover."""
        return sum(len(block) for _, block in self._blocks_after(vector))

    def unknown_to(self, vector: Mapping[int, int]) -> KeyDots:
        """Keys whose last change `vector` does not cover, with their dots, by origin and counter."""
        blocks = self._blocks_after(vector)
        return [(block[counter], (origin, counter)) for origin, block in blocks for counter in sorted(block)]

    def forget_tombstones(
        self, newest: Callable[[Key], Row | None], known_to_all: Mapping[int, int], among: Iterable[Key] | None = None
    ) -> int:
        """Drop the tombstones that `known_to_all` covers, optionally only among some keys. Return their number."""
        by_key = self._by_key
        keys = by_key if among is None else among
        gone = [key for key in keys if newest(key) is None and key in by_key and covers(known_to_all, by_key[key])]
        for origin, counter in map(by_key.__getitem__, gone):
            self.floor[origin] = max(self.floor.get(origin, 0), counter)
        self.forget(gone)
        return len(gone)


def new_dots(origin: int, changes: "Iterable[tuple[TableStore, Mapping[Key, Row | None]]]") -> "list[StoreDots]":
    """Dots for changes made here to DISTRIBUTED tables; ask before the changes are applied."""
    made: list[StoreDots] = []
    for store, writes in changes:
        dots = store.distributed
        if dots is None:
            continue
        counter = dots.vector.get(origin, 0)
        keyed: KeyDots = []
        for key, row in writes.items():
            if row is None and store.newest(key) is None:
                continue  # came and went within the transaction
            counter += 1
            keyed.append((key, (origin, counter)))
        made.append((store, keyed))
    return made
