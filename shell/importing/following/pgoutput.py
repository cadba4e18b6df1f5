"""Decodes version 1 of PostgreSQL's logical replication messages (its manual, section 55.9), with values as text."""

from enum import Enum
from struct import Struct, unpack_from
from typing import Final, NamedTuple

_EPOCH_S: Final = 946_684_800  # The protocol's times count from the year 2000.
_UINT32: Final = Struct("!I").unpack_from


class Unchanged(Enum):
    """Stands for a TOAST value that an UPDATE has kept, and that the source does not send."""

    VALUE = "unchanged"


Row = list[str | Unchanged | None]


class Begin(NamedTuple):
    """The start of a transaction. `position` is that of its commit record, and `time_s` the Unix time of that."""

    position: int
    time_s: float


class Commit(NamedTuple):
    """The end of a transaction. `position` follows its commit record."""

    position: int


class Relation(NamedTuple):
    """Describes the rows of a table in the messages that follow."""

    oid: int
    identity: str
    columns: list[str]


class Change(NamedTuple):
    """An INSERT has no old row, nor has an UPDATE that keeps the replica identity. A DELETE has no new row."""

    oid: int
    is_insert: bool
    old: Row | None
    new: Row | None


class Truncate(NamedTuple):
    """Empties tables, including those that a cascade has reached."""

    oids: tuple[int, ...]


Message = Begin | Commit | Relation | Change | Truncate | None


def decode(data: bytes, encoding: str) -> Message:
    """Returns None for the messages about types and origins. An invalid byte becomes a lone surrogate."""
    match data[:1]:
        case b"I" | b"U" | b"D" as kind:
            old, at = (None, 5) if data[5:6] == b"N" else _row(data, 6, encoding)
            new = None if kind == b"D" else _row(data, at + 1, encoding)[0]
            return Change(_UINT32(data, 1)[0], kind == b"I", old, new)
        case b"B":
            position, time_us = unpack_from("!Qq", data, 1)
            return Begin(position, _EPOCH_S + time_us / 1e6)
        case b"C":
            return Commit(*unpack_from("!Q", data, 10))
        case b"R":
            rest = data[5:].split(b"\0", 2)[2]
            columns, at = [], 3
            while at < len(rest):
                end = rest.index(0, at + 1)
                columns.append(rest[at + 1 : end].decode(encoding))
                at = end + 9
            return Relation(_UINT32(data, 1)[0], chr(rest[0]), columns)
        case b"T":
            return Truncate(unpack_from(f"!{_UINT32(data, 1)[0]}I", data, 6))
    return None


def _row(data: bytes, start: int, encoding: str) -> tuple[Row, int]:
    row: Row = []
    at = start + 2
    for _ in range(int.from_bytes(data[start:at])):
        if data[at] == 116:  # t
            end = at + 5 + _UINT32(data, at + 1)[0]
            row.append(data[at + 5 : end].decode(encoding, "surrogateescape"))
            at = end
        else:
            row.append(None if data[at] == 110 else Unchanged.VALUE)  # n or u
            at += 1
    return row, at
