"""The column values that the origin of DDL has computed, stored in chunks so that no single call handles a whole table."""

from collections.abc import Collection, Iterable
from itertools import islice
from typing import Final

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.memory.gc_untracking import untrack_each, untrack_nested
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.key_encoding import encode_key

_CHUNK_BYTES: Final = 128 * 1024
_CHUNK_ROWS: Final = 4096


class ComputedValues:
    """Tuples of values by row key. Each chunk is encoded and decoded at most once, and overrides earlier ones."""

    __slots__ = ("_by_key", "_chunks", "_decoded", "_space", "_stored", "_unpacked")

    def __init__(self, chunks: Iterable[bytes] = ()) -> None:
        self._chunks = list(chunks)
        self._decoded = 0
        self._stored = 0
        self._space: KeySpace | None = None
        self._by_key: dict[Key, Row] = {}
        self._unpacked: list[dict[Key, Row]] = []

    def __eq__(self, other: object) -> bool:
        return self is other or (isinstance(other, ComputedValues) and self.chunks() == other.chunks())

    def add(self, values: Iterable[tuple[Key, Row]]) -> None:
        """Add or replace the values of some rows."""
        by_key, values = self.by_key(), iter(values)
        while batch := dict(islice(values, _CHUNK_ROWS)):
            untrack_each(batch.values())
            by_key.update(batch)
            self._unpacked.append(batch)

    def extend(self, known: int, chunks: list[bytes]) -> Collection[Key]:
        """Add those of `chunks` that it lacks, and return the keys in the chunks after the first `known`."""
        self._chunks += chunks[len(self.chunks()) :]
        return ComputedValues(chunks[known:]).by_key()

    def by_key(self) -> dict[Key, Row]:
        """All values. Invalid chunks raise ProtocolError."""
        while self._decoded < len(self._chunks):
            try:
                keys, values = unpack_tuples(self._chunks[self._decoded])
                untrack_nested(keys)
                untrack_nested(values)
                untrack_each(values)
                self._by_key.update(zip(keys, values, strict=True))
            except (TypeError, ValueError) as problem:
                raise ProtocolError(f"invalid column values: {problem}") from problem
            self._decoded += 1
        return self._by_key

    def of(self, keys: Collection[Key], disk: Disk) -> dict[Key, Row]:
        """At least the values of some keys. Chunks that nobody has decoded are indexed on disk."""
        if self._by_key:
            return self.by_key()
        space = self._space = self._space or disk.new_space()
        for chunk in self._chunks[self._stored :]:
            space.write((encode_key(key), pack(values)) for key, values in ComputedValues([chunk]).by_key().items())
            self._stored += 1
        found = zip(keys, space.get_many(list(map(encode_key, keys))), strict=True)
        return {key: unpack_tuples(data) for key, data in found if data is not None}

    def chunks(self) -> list[bytes]:
        """The encoded values. Later calls return the same chunks, followed by those of added values."""
        while self._unpacked:
            packed = _packed(list(self._unpacked[0]), list(self._unpacked[0].values()))
            self._chunks += packed
            self._decoded = len(self._chunks)
            del self._unpacked[0]
        return list(self._chunks)


def _packed(keys: list[Key], values: list[Row]) -> list[bytes]:
    chunk = pack([keys, values])
    if len(chunk) <= _CHUNK_BYTES or len(keys) == 1:
        return [chunk]
    size = max(len(keys) * _CHUNK_BYTES // len(chunk), 1)
    return [pack([keys[at : at + size], values[at : at + size]]) for at in range(0, len(keys), size)]
