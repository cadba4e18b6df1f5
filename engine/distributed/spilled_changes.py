"""The incoming rows and dots of one table, on disk.

The rows are spilled writes, like those of a large commit. The dots keep the order in which their keys first came, as a
dict does. Recovery therefore numbers the resolved conflicts alike, whether or not it spills.
"""

from collections.abc import Iterator, Sequence
from itertools import count
from typing import Final, NamedTuple

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.key_encoding import encode_key

_POSITION_BYTES: Final = 6
_PIECE_BYTES: Final = 2 << 20


class Piece(NamedTuple):
    """Changes of distinct keys. A deletion has no row. It has no dot either if it leaves no tombstone."""

    keys: Sequence[Key]
    rows: Sequence[Row | None]
    dots: Sequence[Dot | None]

    def writes(self) -> dict[Key, Row | None]:
        """Return the rows by key."""
        return dict(zip(self.keys, self.rows, strict=True))


class SpilledChanges:
    """`writes` has the rows."""

    def __init__(self, disk: Disk, store: StoredTable) -> None:
        self.writes = SpilledWrites(disk, store)
        self._dots = disk.new_space()  # key and dot by position
        self._positions = disk.new_space()  # by key
        self._unused = count()

    def dots_of(self, keys: Sequence[Key]) -> list[Dot | None]:
        """Return the dot of each key, or None."""
        positions = self._positions.get_many(list(map(encode_key, keys)))
        return [at and unpack_tuples(self._dots.get_many([at])[0])[1] for at in positions]

    def add(self, piece: Piece) -> None:
        """Add changes, or replace those of the same keys."""
        keys = list(map(encode_key, piece.keys))
        found = dict(zip(keys, self._positions.get_many(keys), strict=True))
        new = {key: next(self._unused).to_bytes(_POSITION_BYTES) for key, position in found.items() if position is None}
        found.update(new)
        dots = map(pack, zip(piece.keys, piece.dots, strict=True))
        self._dots.write(zip(map(found.__getitem__, keys), dots, strict=True))
        self._positions.write(new.items())
        self.writes.update(piece.writes())

    def discard(self, key: Key) -> None:
        """Remove the change of a key, if there is one."""
        if (position := self._positions.get(encode_key(key))) is not None:
            self._positions.write([(encode_key(key), None)])
            self._dots.write([(position, None)])
            self.writes.discard([key])

    def dots(self, most: int) -> Iterator[dict[Key, Dot | None]]:
        """Yield the dots by key, in batches."""
        return (dict(map(unpack_tuples, batch)) for _, batch in self._dots.batches(count=most))

    def pieces(self, most: int) -> Iterator[Piece]:
        """Yield the changes in pieces of bounded rows and bytes."""
        for dots in self.dots(min(most, 1 + _PIECE_BYTES // (self.writes.widest + 1))):
            yield Piece(list(dots), list(map(self.writes.held(dots).__getitem__, dots)), list(dots.values()))
