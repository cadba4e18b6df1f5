"""The format of commits in the history and in the archive.

A frame has a kind, a length, a CRC-32 of these and of its data, and the data. A commit is any number of PART frames and
one COMMIT frame. The parts of a small commit are inside its COMMIT frame. The position in that frame is followed by the
`weights`, the `own_weights` and the `event_key`, except in commits that precede all weights (:mod:`.weights`).
"""

import zlib
from collections.abc import Iterator, Mapping, Sequence
from struct import Struct
from typing import IO, Any, Final, NamedTuple

from exdbsql.engine.history.weights import NO_WEIGHTS, Weights
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import unpack_tuples

HEADER, PART, COMMIT = b"H", b"P", b"C"
_FRAME: Final = Struct(">cII")


class Position(NamedTuple):
    """The place after a commit.

    Attributes:
        entry: the log index of the last replicated commit. It is the same on all nodes.
        serial: counts the node's other commits. It starts from the clock, so a later run has higher ones.
    """

    entry: int
    serial: int

    @property
    def number(self) -> int:
        """Grows with each commit of one node."""
        return self.entry + self.serial

    def in_stream(self, weights: Weights, *, of_node: bool) -> int:
        """The stream position (:mod:`.weights`) for a slot of the node, or else of the cluster."""
        return self.number + weights.node if of_node else self.entry + weights.cluster


class Part(NamedTuple):
    """The net changes of some keys of a table, in its layout after the commit's DDL.

    Attributes:
        rows, old: for each key, the row after and before the commit, or None.
        origins: the former keys of rows whose primary key has changed, as far as they are known.
        dots: in a large exchange, the dot of each key or None. Otherwise it is empty.
        replaced: the keys whose old and new rows are different rows. It is empty below feature level 6.
    """

    table_id: int
    keys: Sequence[Key]
    rows: Sequence[Row | None]
    old: Sequence[Row | None]
    origins: Mapping[Key, Key]
    dots: Sequence[Dot | None]
    replaced: frozenset[Key]

    def changes(self) -> Iterator[tuple[Key, Row | None, Row | None]]:
        """Yield each key with its old and new row. A replaced key comes twice, first without its new row."""
        for key, old, new in zip(self.keys, self.old, self.rows, strict=True):
            if self.replaced and key in self.replaced:
                yield from ((key, old, None), (key, None, new))
            else:
                yield key, old, new


class Commit(NamedTuple):
    """A committed transaction. The fields up to `inner_parts` are the contents of its COMMIT frame.

    Attributes:
        is_entry: whether it came through the replicated log. It may have node-local rows too.
        role: the session user, or "" for work of the database itself, such as an exchange.
        sequences: the ID and the next value of each sequence that has moved.
        dots: the encoded dots and merges, as in a redo record, or b"".
        ddl, delta: the encoded `ResolvedDdl` and its `Delta`, or b"".
        emptied: the IDs of the tables that it empties before it changes rows.
        emptied_rows: their stored names, and the numbers of rows that they had.
        tables: the ID, the stored name, and the numbers of inserted, updated and deleted rows.
        start, end: its offsets in `file`.
        weights: the sums through it.
        own_weights: its shares of the cluster's and the node's sum. None stands for a sum that does not count it.
        event_key: decrypts its replicated events (:mod:`exdbsql.engine.txn.system.stream_events`).
    """

    position: Position
    is_entry: bool
    time_us: int
    role: str
    sequences: Sequence[tuple[int, int]]
    dots: bytes
    ddl: bytes
    delta: bytes
    emptied: Sequence[int]
    emptied_rows: Sequence[tuple[str, int]]
    tables: Sequence[tuple[int, str, int, int, int]]
    inner_parts: bytes
    file: IO[bytes]
    start: int
    end: int
    weights: Weights
    own_weights: tuple[int | None, int | None]
    event_key: bytes

    def parts(self) -> Iterator[Part]:
        """Yield the changes, table by table. The file must still be open."""
        if self.inner_parts:
            return map(_part, unpack_tuples(self.inner_parts))
        frames = read_frames(self.file, self.start, self.end)
        return (_part(unpack_tuples(data)) for kind, data, _ in frames if kind == PART)


def _part(wire: Sequence[Any]) -> Part:
    table_id, keys, rows, old, origins, dots, *replaced = wire
    return Part(table_id, keys, rows, old, dict(origins), dots, frozenset(*replaced))


def framed(kind: bytes, data: bytes) -> bytes:
    """Encode a frame."""
    return _FRAME.pack(kind, len(data), _checksum(kind, data)) + data


def _checksum(kind: bytes, data: bytes) -> int:
    return zlib.crc32(data, zlib.crc32(kind, len(data)))


def _damaged(file: IO[bytes], offset: int) -> OperationalError:
    where = f" in {name}" if isinstance(name := getattr(file, "name", None), str) else ""
    return OperationalError(f"the history of commits{where} is damaged at byte {offset}", sqlstate=DATA_CORRUPTED)


def read_frames(file: IO[bytes], start: int, stop: int) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield the kind, the data and the end of each frame. Several iterators can share a file. Damage raises XX001."""
    while start < stop:
        file.seek(start)
        kind, length, checksum = _FRAME.unpack(file.read(_FRAME.size).ljust(_FRAME.size, b"\xff"))
        end = start + _FRAME.size + length
        if end > stop or _checksum(kind, data := file.read(length)) != checksum:
            raise _damaged(file, start)
        yield kind, data, end
        start = end


def read_commits(file: IO[bytes], start: int = 0, stop: int | None = None) -> Iterator[Commit]:
    """Yield the commits between two offsets. Damage raises XX001."""
    stop = file.seek(0, 2) if stop is None else stop
    for kind, data, end in read_frames(file, start, stop):
        if kind == COMMIT:
            (entry, serial, *more), *fields = unpack_tuples(data)
            stream = (Weights(*more[:2]), (more[2], more[3]), more[4]) if more else (NO_WEIGHTS, (None, None), b"")
            yield Commit._make((Position(entry, serial), *fields, file, start, end, *stream))
            start = end
    if start != stop:
        raise _damaged(file, start)
