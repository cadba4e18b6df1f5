"""The dots of one table in a key space.

============================ =============== ==========================================
key                          value           use
============================ =============== ==========================================
a zero byte, origin, counter the packed key  the logs of all origins
the encoded key              origin, counter the dot of a row or tombstone
============================ =============== ==========================================

Memory holds only the number of dots in each *span* of 16,384 counters, so that a count reads at most one span per origin.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from struct import Struct
from typing import Any, Final

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.version_vectors import Block, Dot
from exdbsql.engine.mvcc.versions import Key
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.key_encoding import encode_key

SPAN_BITS: Final = 14
_DOT: Final = Struct(">xQQ")

Span = tuple[int, int]
"""An origin, and a counter without its last `SPAN_BITS`."""
CounterRange = tuple[int, int, int]
"""An origin, the counter before the range, and its last counter."""


class DotSpace(Mapping[Key, Dot]):
    """Dots by key, and keys by dot. `counts` has the number of dots in each span that has any."""

    def __init__(self, space: KeySpace, counts: Iterable[tuple[Span, int]] = ()) -> None:
        self.space = space
        self.counts = dict(counts)
        self._unfinished: tuple[dict[bytes, bytes | None], dict[Span, int]] | None = None

    def __len__(self) -> int:
        return sum(self.counts.values())

    def __iter__(self) -> Iterator[Key]:
        return (_key(data) for _, batch in self.space.pinned().batches(b"\0", b"\1") for data in batch)

    def __getitem__(self, key: Key) -> Dot:
        (dot,) = self.get_many((key,))
        if dot is None:
            raise KeyError(key)
        return dot

    def get_many(self, keys: Sequence[Key]) -> list[Dot | None]:
        """Return the dot of each key, or None."""
        if not self.counts:
            return [None] * len(keys)
        return [data and _DOT.unpack(data) for data in self.space.get_many(list(map(encode_key, keys)))]

    def write(self, keys: Sequence[Key], dots: Sequence[Dot | None]) -> None:
        """Set the dots of distinct keys. None removes one. The call may be repeated after an interrupt."""
        self._finish()
        encoded = list(map(encode_key, keys))
        pairs: dict[bytes, bytes | None] = dict.fromkeys(filter(None, self.space.get_many(encoded)))
        growth = _by_span(filter(None, dots))
        growth.subtract(_by_span(map(_DOT.unpack, pairs)))
        packed = [dot and _DOT.pack(*dot) for dot in dots]
        pairs.update((dot, pack(key)) for key, dot in zip(keys, packed, strict=True) if dot)
        pairs.update(zip(encoded, packed, strict=True))
        self._unfinished = pairs, {span: self.counts.get(span, 0) + more for span, more in growth.items()}
        self._finish()

    def _finish(self) -> None:
        if self._unfinished is not None:
            pairs, counts = self._unfinished
            self.space.write(pairs.items())
            for span, count in counts.items():
                self.counts[span] = count
                if not count:
                    del self.counts[span]
            self._unfinished = None

    def blocks(self, ranges: Sequence[CounterRange]) -> Iterator[tuple[int, Block]]:
        """Return the present dots in some ranges, as (origin, block)."""
        space = self.space.pinned() if ranges else self.space
        return (
            (one[0], {_DOT.unpack(dot)[1]: _key(key) for dot, key in zip(*batch, strict=True)})
            for one in ranges
            for batch in space.batches(*_bounds(*one))
        )

    def count_after(self, known: Mapping[int, int]) -> int:
        """Count the dots of the given origins that follow their counters."""
        total = 0
        for (origin, number), count in self.counts.items():
            first, last = number << SPAN_BITS, ((number + 1) << SPAN_BITS) - 1
            counter = known.get(origin, last)
            if counter < max(first, 1):
                total += count
            elif counter < last:
                total += sum(len(keys) for keys, _ in self.space.batches(*_bounds(origin, counter, last)))
        return total

    def highest_row_id(self) -> int:
        """Return the highest key that is a hidden row id, or 0."""
        dots = self.space.read(encode_key(0), None, True, 1)[1]
        return int(_key(self.space.get_many(dots)[0])) if dots else 0


def _key(data: bytes) -> Any:
    return unpack(data, None, False)


def _by_span(dots: Iterable[Dot]) -> Counter[Span]:
    return Counter([(origin, counter >> SPAN_BITS) for origin, counter in dots])


def _bounds(origin: int, before: int, last: int) -> tuple[bytes, bytes]:
    return _DOT.pack(origin, before) + b"\0", _DOT.pack(origin, last) + b"\0"
