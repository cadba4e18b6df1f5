"""A bounded cache of the columns that long reads use, which the tables of one disk share.

A *segment* is a range of one key space with a batch of entries. A *chunk* has the newest values of one column for these
entries. It stays packed, so it takes about a tenth of the memory of decoded rows. A commit evicts the chunks that it changes.
The lock of the row cache (:mod:`.row_cache`) guards this cache too.
"""

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import Final

from exdbsql.schema.types.row_encoding import ColumnDecoder

Bounds = tuple[bytes, bytes]
Chunk = tuple[ColumnDecoder, bytes]

ENTRIES: Final = -2
"""The position of the chunk with the entries. A segment lasts as long as that chunk."""

_CHUNK_BYTES: Final = 500
_start: Final = attrgetter("start")
_stop: Final = attrgetter("stop")


class Segment:
    """`siblings` are all segments of its key space, in ascending order."""

    __slots__ = ("chunks", "count", "siblings", "start", "stop")

    def __init__(self, siblings: list[Segment], bounds: Bounds, count: int) -> None:
        self.siblings, (self.start, self.stop), self.count = siblings, bounds, count
        self.chunks: dict[int, Chunk] = {}


def first_part(segments: list[Segment], bounds: Bounds, reverse: bool) -> tuple[Segment | None, Bounds]:
    """Return the segment in which a read begins, or None for a gap, and the part of the range that lies there."""
    start, stop = bounds
    at = bisect_left(segments, stop, key=_start) - 1 if reverse else bisect_right(segments, start, key=_stop)
    if not 0 <= at < len(segments):
        return None, bounds
    one = segments[at]
    if stop <= one.stop if reverse else one.start <= start:
        return one, (max(start, one.start), min(stop, one.stop))
    return None, (max(start, one.stop), stop) if reverse else (start, min(stop, one.start))


class ColumnCache:
    """Evicts the least recently used chunks beyond `capacity` bytes."""

    def __init__(self, capacity: int) -> None:
        self.capacity, self.size, self._epoch = capacity, 0, 0
        self._used_at: OrderedDict[tuple[Segment, int], int] = OrderedDict()

    def get(self, segment: Segment, positions: Iterable[int]) -> dict[int, Chunk]:
        """Return those of some chunks that are cached, and the entries."""
        found = {at: segment.chunks[at] for at in (*positions, ENTRIES) if at in segment.chunks}
        for at in found:
            self._used_at[segment, at] = self._epoch
            self._used_at.move_to_end((segment, at))
        return found

    def add(self, segments: list[Segment], bounds: Bounds, count: int, chunks: Mapping[int, Chunk]) -> None:
        """Add chunks to the segment with the same range and entries, or replace the segments in the range."""
        at, segment = bisect_right(segments, bounds[0], key=_stop), None
        for one in segments[at : bisect_left(segments, bounds[1], key=_start)]:
            if (one.start, one.stop) == bounds and one.chunks.get(ENTRIES) == chunks[ENTRIES]:
                segment = one
            else:
                self.evict(one, ENTRIES)
        if segment is None:
            segments.insert(at, segment := Segment(segments, bounds, count))
        self.size += sum(_CHUNK_BYTES + len(chunks[at][1]) for at in chunks.keys() - segment.chunks.keys())
        segment.chunks = {**chunks, **segment.chunks}
        self.get(segment, chunks.keys() - {ENTRIES})
        while self.size > self.capacity and self._used_at:
            self.evict(*next(iter(self._used_at)))

    def evict(self, segment: Segment, position: int) -> None:
        """Forget one chunk, or with `ENTRIES` the whole segment."""
        if position == ENTRIES and segment in segment.siblings:
            segment.siblings.remove(segment)
        for at in (*segment.chunks, ENTRIES) if position == ENTRIES else (position,):
            if chunk := segment.chunks.pop(at, None):
                self.size -= _CHUNK_BYTES + len(chunk[1])
            self._used_at.pop((segment, at), None)

    def age(self) -> None:
        """Evict the chunks that were not used since the previous call, which leaves their memory to rows."""
        while self._used_at and next(iter(self._used_at.values())) < self._epoch:
            self.evict(*next(iter(self._used_at)))
        self._epoch += 1
