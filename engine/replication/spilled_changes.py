"""The incoming rows and dots of one table, on disk.

They keep the order in which their keys first came, as a dict does. Recovery therefore numbers the resolved conflicts
alike, whether or not it spills.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import count
from typing import Any, Final, NamedTuple

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.schema.base.dot_set import Dot
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.key_encoding import encode_key

_POSITION_BYTES: Final = 6


class Piece(NamedTuple):
    """Changes of distinct keys. A deletion has no row. It has no dot either if it leaves no tombstone."""

    keys: Sequence[Key]
    rows: Sequence[Row | None]
    dots: Sequence[Dot | None]

    def writes(self) -> dict[Key, Row | None]:
        """Return the rows by key."""
        return dict(zip(self.keys, self.rows, strict=True))


class SpilledChanges(Mapping[Key, Row | None]):
    """As a mapping, the rows by key."""

    def __init__(self, disk: Disk) -> None:
        self.disk = disk
        self._changes = disk.new_space()  # key, row and dot by position
        self._positions = disk.new_space()  # by key
        self._unused = count()
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __contains__(self, key: object) -> bool:
        return self._positions.get(encode_key(key)) is not None

    def __iter__(self) -> Iterator[Key]:
        return (_change(data)[0] for _, batch in self._changes.batches() for data in batch)

    def __getitem__(self, key: Key) -> Row | None:
        if (position := self._positions.get(encode_key(key))) is None:
            raise KeyError(key)
        row: Row | None = _change(self._changes.get(position))[1]
        return row

    def dots_of(self, keys: Sequence[Key]) -> list[Dot | None]:
        """Return the dot of each key, or None."""
        positions = self._positions.get_many(list(map(encode_key, keys)))
        return [position and _change(self._changes.get(position))[2] for position in positions]

    def add(self, piece: Piece) -> None:
        """Add changes, or replace those of the same keys."""
        keys = list(map(encode_key, piece.keys))
        found = dict(zip(keys, self._positions.get_many(keys), strict=True))
        new = {key: next(self._unused).to_bytes(_POSITION_BYTES) for key, position in found.items() if position is None}
        found.update(new)
        self._changes.write(zip(map(found.__getitem__, keys), map(pack, zip(*piece, strict=True)), strict=True))
        self._positions.write(new.items())
        self._count += len(new)

    def discard(self, key: Key) -> None:
        """Remove the change of a key, if there is one."""
        if (position := self._positions.get(encode_key(key))) is not None:
            self._positions.write([(encode_key(key), None)])
            self._changes.write([(position, None)])
            self._count -= 1

    def pieces(self, rows: int) -> Iterator[Piece]:
        """Yield the changes in pieces of at most `rows`, and of bounded size."""
        return (Piece(*zip(*map(_change, batch), strict=True)) for _, batch in self._changes.batches(count=rows))


def _change(data: Any) -> Any:
    return unpack(data, None, False)
