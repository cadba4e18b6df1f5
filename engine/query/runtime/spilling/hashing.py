"""Grouping, DISTINCT, set operations, full joins and windows over more keys than memory holds.

Each divides its input into *partitions* that fit, and that share no key. The algorithm for lists then handles one
partition at a time. A *pair* is a key and a row.

GROUP BY with running states, DISTINCT and set operations keep their first keys in memory.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, filterfalse, groupby, repeat
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.query.runtime.relations import full_join
from exdbsql.engine.query.runtime.spilling.sorting import BY_NUMBER, Sorter, sort
from exdbsql.engine.query.runtime.spilling.work_area import FEW_ROWS, WorkArea, estimated_bytes
from exdbsql.schema.threads.preemption import yielding

Pair = tuple[Any, Any]

ENTRY_BYTES: Final = 100
"""What a hash table needs for each key, beside the key."""

_CHECKED_VALUES: Final = 64
_first: Final = itemgetter(0)
_second: Final = itemgetter(1)


def partitions(area: WorkArea, pairs: Iterable[Pair]) -> Iterable[Iterable[Pair]]:
    """Partitions whose rows fit, except for those of a single key. The rows of a key keep their order."""
    if isinstance(pairs := area.fill(pairs), list):
        return (pairs,)
    return _partitions_of(area, sort(area, ((hash(pair[0]), pair) for pair in pairs), BY_NUMBER))


def _partitions_of(area: WorkArea, hashed: Iterable[tuple[int, Pair]]) -> Iterator[Iterable[Pair]]:
    """Cut pairs in the order of their hash values. Each partition must be read before the next."""

    def pieces() -> Iterator[tuple[int, list[tuple[int, Pair]]]]:
        number, last = 0, None
        for chunk, _ in area.chunks(hashed):
            continued = [*map(_first, chunk)].count(last)
            if continued:
                yield number, chunk[:continued]
            if continued < len(chunk):
                number, last = number + 1, chunk[-1][0]
                yield number, chunk[continued:]

    return (map(_second, chain.from_iterable(map(_second, same))) for _, same in groupby(pieces(), _first))


def partitions_of_keys(area: WorkArea, pairs: Iterable[Pair], state_bytes: int) -> Iterator[Iterable[Pair]]:
    """Like `partitions`, for a reader that keeps only one row and `state_bytes` for each key.

    The first partition has the first keys, as many as fit. Its rows are never stored, and keep their order.
    """
    others = Sorter(area, BY_NUMBER)

    def admitted() -> Iterator[Pair]:
        keys, room, rest = set[Any](), area.size_bytes, iter(yielding(pairs))
        unmeasured, most = list[Pair](), FEW_ROWS
        for pair in rest:
            yield pair
            if pair[0] not in keys:
                keys.add(pair[0])
                unmeasured.append(pair)
                if len(unmeasured) == most:
                    size = estimated_bytes(unmeasured) + most * (state_bytes + ENTRY_BYTES)
                    if (room := room - size) < 0:
                        break
                    unmeasured, most = [], min(_CHECKED_VALUES, 1 + most * room // size)
        for chunk, _ in area.chunks(rest):
            if refused := [(hash(pair[0]), pair) for pair in chunk if pair[0] not in keys]:
                others.add(refused, estimated_bytes(refused))
            yield from [pair for pair in chunk if pair[0] in keys]

    yield admitted()
    if rest := others.rows():
        yield from _partitions_of(area, rest)


def distinct(area: WorkArea, rows: Iterable[Any], key_of: Callable[[Any], Any] = tuple) -> Iterator[Any]:
    """The first row of each key, in the order of the input."""
    seen, room, rest = set[Any](), area.size_bytes, iter(yielding(rows))
    new = filterfalse(seen.__contains__, rest) if key_of is tuple else (row for row in rest if key_of(row) not in seen)
    for chunk, size in area.chunks(new):
        for key, row in zip(map(key_of, chunk), chunk, strict=True):
            if key not in seen:
                seen.add(key)
                room -= size // len(chunk) + ENTRY_BYTES
                yield row
        if room < 0:
            break
    else:
        return
    unseen = ((hash(key), number, row) for number, row in enumerate(rest) if (key := key_of(row)) not in seen)
    hashed = sort(area, unseen, BY_NUMBER)
    seen.clear()
    firsts = _without_repeats(hashed, lambda item: key_of(item[2]))
    yield from map(_second, sort(area, map(itemgetter(1, 2), firsts), BY_NUMBER))


def _without_repeats(hashed: Iterable[Any], key_of: Callable[[Any], Any]) -> Iterator[Any]:
    """The first item of each key. The items begin with its hash value, and are in that order."""
    last, keys = None, list[Any]()
    for item in hashed:
        if item[0] != last:
            last, keys = item[0], []
        if (key := key_of(item)) not in keys:
            keys.append(key)
            yield item


class DistinctValues:
    """The input of an aggregate with DISTINCT."""

    __slots__ = ("_area", "_room", "_spilled", "_unmeasured", "_values")

    def __init__(self, area: WorkArea) -> None:
        self._area, self._room = area, area.size_bytes
        self._values: set[Any] = set()
        self._unmeasured: list[Any] = []
        self._spilled: Sorter | None = None

    def add(self, value: Any) -> None:
        """Add a value, unless an equal one is there."""
        if value not in self._values:
            self._values.add(value)
            self._unmeasured.append(value)
            if len(self._unmeasured) == _CHECKED_VALUES:
                self._room -= estimated_bytes(self._unmeasured) + _CHECKED_VALUES * ENTRY_BYTES
                self._unmeasured.clear()
                if self._room < 0:
                    self._spill()

    def _spill(self) -> Sorter:
        sorter = self._spilled = self._spilled or Sorter(self._area, BY_NUMBER)
        sorter.add([(hash(value), value) for value in self._values], self._area.size_bytes - self._room)
        self._values, self._room = set(), self._area.size_bytes
        return sorter

    def __iter__(self) -> Iterator[Any]:
        if self._spilled is None:
            return iter(self._values)
        return map(_second, _without_repeats(self._spill().rows(), _second))

    def __len__(self) -> int:
        return len(self._values) if self._spilled is None else sum(1 for _ in self)


def set_operation(
    area: WorkArea, left: Iterable[Any], right: Iterable[Any], intersects: bool, every: bool
) -> Iterator[Any]:
    """INTERSECT or EXCEPT. `every` is ALL."""
    for partition in partitions_of_keys(area, chain(zip(left, repeat(True)), zip(right, repeat(False))), ENTRY_BYTES):
        counts = Counter(partition)
        for (row, is_left), count in counts.items():
            if is_left:
                own, other = count if every else 1, counts[row, False]
                yield from repeat(row, min(own, other) if intersects else own - other)


def full_hash_join(
    area: WorkArea, left: Iterable[Any], right: Iterable[Any], left_key: Any, right_key: Any, condition: Any, nulls: Any
) -> Iterator[tuple[Any, Any]]:
    """Like `full_join` with keys. A row without a key has no partner, so its number chooses its partition."""
    keyed = chain(((left_key(row), 0, row) for row in left), ((right_key(row), 1, row) for row in right))
    pairs = ((number if item[0] is None else item[0], item) for number, item in enumerate(keyed))
    test = condition and (lambda one, other: condition(one[2], other[2]))
    padding = (None, 0, nulls[0]), (None, 1, nulls[1])
    for partition in partitions(area, pairs):
        sides: tuple[list[Any], list[Any]] = [], []
        for _, item in partition:
            sides[item[1]].append(item)
        yield from ((one[2], other[2]) for one, other in full_join(*sides, _first, _first, test, padding))


def by_partition(area: WorkArea, pairs: Iterable[Pair], compute: Callable[[list[Any]], Iterable[Any]]) -> Iterable[Any]:
    """Each row with its result, in the order of the input. `compute` gives the results for the rows of some keys."""
    if isinstance(pairs := area.fill(pairs), list):
        rows = [*map(_second, pairs)]
        return zip(rows, compute(rows), strict=True)

    def results(partition: Iterable[Pair]) -> Iterable[Any]:
        numbers, rows = zip(*map(_second, partition), strict=True)
        return zip(numbers, rows, compute(list(rows)), strict=True)

    parts = partitions(area, ((key, (number, row)) for number, (key, row) in enumerate(pairs)))
    return map(itemgetter(1, 2), sort(area, chain.from_iterable(map(results, parts)), BY_NUMBER))
