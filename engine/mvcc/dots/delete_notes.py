"""What a table remembers of its deletes, apart from their tombstones (R10 q in docs/internals/consensus.md).

Dots do not tell which changes were committed together. A commit that deletes a row and changes another therefore gets
an *outline*, which each table with one of its tombstones keeps. A delete that has lost a conflict leaves no tombstone,
so the table notes it as *overruled*. A sweep removes both with the tombstones of that time. Their size is bounded.
"""

from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types.codec import pack, unpack_tuples

MAX_OUTLINE_BYTES: Final = 32 << 20
"""The limit for the outlines of one table. The node that takes the most loses its oldest."""
MAX_OVERRULED: Final = 10_000
_OVERHEAD_BYTES: Final = 200


class Part(NamedTuple):
    """The changes of one commit in one table.

    Attributes:
        first, last: the range of their counters.
        checksums: those of their keys. They identify a row that was changed again, and so has another dot.
        is_open: whether any later change of the origin may be such a row. A large part has this in place of checksums.
    """

    first: int
    last: int
    checksums: Sequence[int] = ()
    is_open: bool = False


class Outline(NamedTuple):
    """A commit, with its parts by table id. Its encoding is its identity."""

    origin: int
    parts: Mapping[int, Part]

    def to_bytes(self) -> bytes:
        """Encode the outline."""
        return pack((self.origin, [(table_id, *part) for table_id, part in self.parts.items()]))

    @staticmethod
    def of(packed: bytes) -> Outline:
        """Decode an outline. Raises ProtocolError."""
        try:
            origin, listed = unpack_tuples(packed)
            parts = {table_id: Part(*fields) for table_id, *fields in listed}
            array("q", (origin, *parts, *(at for one in parts.values() for at in chain(one[:2], one.checksums))))
        except TypeError, ValueError, OverflowError:
            raise ProtocolError("received a malformed outline of a commit") from None
        return Outline(origin, parts)


class Outlines:
    """Encoded outlines, by the range of dots that they have in one table."""

    __slots__ = ("_by_origin", "_bytes")

    def __init__(self) -> None:
        self._by_origin: dict[int, list[tuple[int, int, bytes]]] = {}
        self._bytes = Counter[int]()  # by node

    def __bool__(self) -> bool:
        return bool(self._by_origin)

    def __iter__(self) -> Iterator[tuple[int, int, int, bytes]]:
        """Yield the arguments of `add`."""
        return ((origin, *one) for origin, ranges in self._by_origin.items() for one in ranges)

    def add(self, origin: int, first: int, last: int, outline: bytes) -> None:
        """Add an outline, or replace the one that begins with the same dot."""
        at = bisect_left(ranges := self._by_origin.get(origin, []), (first,))
        if at < len(ranges) and ranges[at][0] == first:
            self._drop(origin, slice(at, at + 1))
        self._by_origin.setdefault(origin, ranges).insert(at, (first, last, outline))
        self._bytes[node_of(origin)] += len(outline) + _OVERHEAD_BYTES

    def find(self, dot: Dot) -> bytes | None:
        """Return the outline whose range has a dot."""
        at = bisect_left(ranges := self._by_origin.get(dot[0], []), (dot[1] + 1,))
        return ranges[at - 1][2] if at and dot[1] <= ranges[at - 1][1] else None

    def limit(self) -> None:
        """Apply `MAX_OUTLINE_BYTES`."""
        while self._bytes.total() > MAX_OUTLINE_BYTES:
            ((node, _),) = self._bytes.most_common(1)
            self._drop(next(origin for origin in self._by_origin if node_of(origin) == node), slice(1))

    def forget(self, vector: Mapping[int, int]) -> None:
        """Remove the outlines that a vector covers."""
        for origin, ranges in list(self._by_origin.items()):
            if count := bisect_left(ranges, vector.get(origin, 0) + 1, key=lambda one: one[1]):
                self._drop(origin, slice(count))

    def _drop(self, origin: int, some: slice) -> None:
        ranges = self._by_origin[origin]
        self._bytes[node_of(origin)] -= sum(len(outline) + _OVERHEAD_BYTES for _, _, outline in ranges[some])
        del ranges[some]
        if not ranges:
            del self._by_origin[origin]


class DeleteNotes:
    """The notes of a table, or those that an exchange adds. `overruled` has the dot of each such delete, by key."""

    __slots__ = ("outlines", "overruled")

    def __init__(self, outlines: Iterable[Sequence[Any]] = (), overruled: bytes = b"") -> None:
        self.outlines = Outlines()
        for one in outlines:
            self.outlines.add(*one)
        self.overruled: dict[Key, Dot] = dict(unpack_tuples(overruled)) if overruled else {}

    def to_wire(self) -> list[Any]:
        """Return the constructor's arguments, or nothing if there are no notes."""
        return [list(self.outlines), pack(list(self.overruled.items()))] if self.outlines or self.overruled else []

    def extend(self, other: DeleteNotes) -> None:
        """Add the notes of an exchange. A known outline stays, because a confined site gets only a part of each."""
        for one in other.outlines:
            if self.outlines.find(one[:2]) is None:
                self.outlines.add(*one)
        self.outlines.limit()
        self.overruled |= other.overruled
        for key in list(islice(self.overruled, max(len(self.overruled) - MAX_OVERRULED, 0))):
            del self.overruled[key]

    def forget(self, swept: Mapping[int, int]) -> None:
        """Remove the notes of the deletes that a vector covers."""
        self.outlines.forget(swept)
        self.overruled = {key: dot for key, dot in self.overruled.items() if dot[1] > swept.get(dot[0], 0)}
