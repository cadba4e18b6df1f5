"""The dots of one table in a key space.

============================ =============== ==========================================
key                          value           use
============================ =============== ==========================================
a zero byte, origin, counter the packed key  the logs of all origins
the encoded key              origin, counter the dot of a row or tombstone
============================ =============== ==========================================

A provenance follows the counter in both places.

Memory holds only the number of dots in each *span*, a range of counters with about 16,384 dots. A count therefore reads
at most one span per origin.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from struct import Struct
from typing import Any, Final

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.counter_ranges import LAST_COUNTER, CounterRanges, split_at
from exdbsql.engine.mvcc.dots.dot_blocks import Block, with_provenances
from exdbsql.engine.mvcc.dots.dot_storage import DotStorage
from exdbsql.schema.distribution.dot_set import Dot, Provenance
from exdbsql.schema.files.bad_sectors import Retries
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.key_encoding import encode_key

SPAN_BITS: Final = 14
_DOT: Final = Struct(">xQQ")
_WITH_PROVENANCE: Final = Struct(">xQQq")

Span = tuple[int, int]
"""An origin, and the first counter of the span."""

DOT_KEYS: Final = b"\0", b"\1"
"""The range of the pairs that lead from a dot to its key."""


class DotSpace(Mapping[Key, Dot], DotStorage):
    """Dots by key, and keys by dot. `counts` has the number of dots in each span that has any, by origin."""

    def __init__(self, space: KeySpace, counts: Iterable[tuple[Span, int]] = ()) -> None:
        self.space = space
        self.counts: dict[int, CounterRanges[int]] = {}
        self._set_counts(counts)
        self._unfinished: tuple[dict[bytes, bytes | None], dict[Span, int]] | None = None

    def spans(self) -> list[tuple[Span, int]]:
        """Return the counts as the constructor takes them."""
        return [((origin, start), count) for origin, spans in self.counts.items() for start, count in spans.items()]

    @property
    def by_key(self) -> Mapping[Key, Dot]:
        return self

    def __len__(self) -> int:
        return sum(sum(spans.values()) for spans in list(self.counts.values()))

    def __iter__(self) -> Iterator[Key]:
        return (_key(data) for _, batch in self.space.pinned().batches(*DOT_KEYS) for data in batch)

    def __getitem__(self, key: Key) -> Dot:
        (dot,) = self.get_many((key,))
        if dot is None:
            raise KeyError(key)
        return dot

    def get_many(self, keys: Sequence[Key]) -> list[Dot | None]:
        if not self.counts:
            return [None] * len(keys)
        return [data and _dot(data) for data in self.space.get_many(list(map(encode_key, keys)))]

    def assign(self, keys: Sequence[Key], dots: Sequence[Dot | None]) -> None:
        """Set the dots of distinct keys. None removes one. The call may be repeated after an interrupt."""
        self.repair()
        encoded = list(map(encode_key, keys))
        pairs: dict[bytes, bytes | None] = dict.fromkeys(filter(None, self.space.get_many(encoded)))
        added, removed = _by_origin(filter(None, dots)), _by_origin(map(_DOT.unpack_from, pairs))
        counts = self._counts_after(added, removed)
        packed = [dot and (_DOT.pack(*dot) if len(dot) == 2 else _packed_with_provenance(*dot)) for dot in dots]
        pairs.update((dot, pack(key)) for key, dot in zip(keys, packed, strict=True) if dot)
        pairs.update(zip(encoded, packed, strict=True))
        self._unfinished = pairs, counts
        self.repair()

    def forget(self, keys: Iterable[Key]) -> None:
        if gone := list(keys):
            self.assign(gone, [None] * len(gone))

    def repair(self) -> None:
        if self._unfinished is not None:
            pairs, counts = self._unfinished
            self.space.write(pairs.items())
            self._set_counts(counts.items())
            self._unfinished = None

    def _counts_after(self, added: Mapping[int, list[int]], removed: Mapping[int, list[int]]) -> dict[Span, int]:
        """Return the new counts of the spans that a write changes. A full span splits before it takes more dots."""
        counts: dict[Span, int] = {}
        for origin in added.keys() | removed.keys():
            spans, more, fewer = (
                self.counts.get(origin, CounterRanges()),
                added.get(origin, []),
                removed.get(origin, []),
            )
            changed: CounterRanges[int] = CounterRanges()
            for counter, _ in (*spans.groups(more), *spans.groups(fewer)):
                changed.put(start := spans.start_of(counter), spans.get(start, 0))
            for counter, _ in spans.groups(more):
                if (size := changed[start := spans.start_of(counter)]) >> SPAN_BITS:
                    blocks = self.space.batches(*_bounds(origin, counter - 1, spans.last_of(counter)))
                    middle, moved = split_at(
                        counter, [_DOT.unpack_from(dot)[1] for dots, _ in blocks for dot in dots], size
                    )
                    changed[start] -= len(moved)
                    changed.put(middle, len(moved))
            for sign, counters in ((1, more), (-1, fewer)):
                for counter, size in changed.groups(counters):
                    changed[changed.start_of(counter)] += sign * size
            counts.update(((origin, start), count) for start, count in changed.items())
        return counts

    def _set_counts(self, counts: Iterable[tuple[Span, int]]) -> None:
        for (origin, start), count in counts:
            spans = self.counts.setdefault(origin, CounterRanges())
            if count:
                spans.put(start, count)
            else:
                spans.remove(start)
            if not spans:
                del self.counts[origin]

    def blocks_between(self, low: Mapping[int, int], high: Mapping[int, int]) -> Iterator[tuple[int, Block]]:
        ranges = [
            (one, low.get(one, 0), high[one]) for one in sorted(self.counts) if low.get(one, 0) < high.get(one, 0)
        ]
        space = self.space.pinned() if ranges else self.space
        return ((one[0], _block(*batch)) for one in ranges for batch in space.batches(*_bounds(*one)))

    def readable_logs(
        self, lost: list[tuple[bytes, bytes | None]], retries: Retries
    ) -> Iterator[list[tuple[Key, Dot]]]:
        """Yield batches of the keys and dots that damage has spared. See `KeySpace.readable_batches`."""
        for dots, keys in self.space.readable_batches(lost, retries):
            yield [(_key(key), _dot(dot)) for dot, key in zip(dots, keys, strict=True) if dot < b"\1"]

    def count_between(self, low: Mapping[int, int], high: Mapping[int, int]) -> int:
        known = {origin: counter for origin, last in high.items() if (counter := low.get(origin, 0)) < last}
        total = 0
        for origin in known.keys() & self.counts.keys():
            spans, counter = self.counts[origin], known[origin]
            for start in spans.overlapping(counter + 1, LAST_COUNTER):
                if counter < max(start, 1):
                    total += spans[start]
                else:
                    rest = self.space.batches(*_bounds(origin, counter, spans.last_of(start)))
                    total += sum(len(keys) for keys, _ in rest)
        return total

    def oldest(self) -> dict[int, int]:
        return dict(_DOT.unpack_from(self.space.read(_DOT.pack(origin, 0), count=1)[0][0]) for origin in self.counts)

    def highest_row_id(self) -> int:
        dots = self.space.read(encode_key(0), None, True, 1)[1]
        return int(_key(self.space.get_many(dots)[0])) if dots else 0


def keyed_dots(dots: Sequence[bytes], keys: Sequence[bytes]) -> list[tuple[Any, ...]]:
    """Decode pairs of `DOT_KEYS`. Each result has a key and the fields of its dot."""
    return [(_key(key), *_dot(dot)) for dot, key in zip(dots, keys, strict=True)]


def _packed_with_provenance(origin: int, counter: int, provenance: Provenance) -> bytes:
    return _DOT.pack(origin, counter) + (provenance if isinstance(provenance, bytes) else provenance.to_bytes(8))


def _dot(data: bytes) -> Dot:
    if len(data) > _WITH_PROVENANCE.size:
        origin, counter = _DOT.unpack_from(data)
        return origin, counter, data[_DOT.size :]
    return (_DOT if len(data) == _DOT.size else _WITH_PROVENANCE).unpack(data)


def _block(dots: Sequence[bytes], keys: Sequence[bytes]) -> Block:
    block = {_DOT.unpack_from(dot)[1]: _key(key) for dot, key in zip(dots, keys, strict=True)}
    return with_provenances(block, [_dot(dot) for dot in dots if len(dot) > _DOT.size])


def _key(data: bytes) -> Any:
    return unpack(data, None, False)


def _by_origin(dots: Iterable[Dot]) -> dict[int, list[int]]:
    """Return the ascending counters of each origin."""
    found = defaultdict(list)
    for dot in dots:
        found[dot[0]].append(dot[1])
    return {origin: sorted(counters) for origin, counters in found.items()}


def _bounds(origin: int, before: int, last: int) -> tuple[bytes, bytes]:
    """A provenance is positive, so its first byte is below 255."""
    return _DOT.pack(origin, before) + b"\xff", _DOT.pack(origin, last) + b"\xff"
