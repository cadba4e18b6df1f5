"""The size limit of a replicated row, and the *pieces* in which a large row travels (R17).

A part of a stage and a chunk of a snapshot hold whole rows, in msgpack. A long one is replaced by pieces. Each begins
with a byte that msgpack never uses, and a piece with nothing else ends the series.

Only the origin of a commit checks the limit, so a larger row that is already stored still opens and replicates.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.txn.altering.resolved_ddl import chunks_of
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.memory.size_limits import byte_length
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.codec import pack

ROW_LIMIT: Final = 256 << 20
"""A node cannot answer its peers while it encodes or decodes a row."""

LONG_BYTES: Final = 4 << 20
PIECE_BYTES: Final = 256 << 10
_MARK: Final = b"\xc1"


def in_pieces(records: Iterable[bytes]) -> Iterator[bytes]:
    """Yield short records unchanged, and the pieces of long ones."""
    for record in records:
        if len(record) <= LONG_BYTES:
            yield record
        else:
            for start in range(0, len(record), PIECE_BYTES):
                yield _MARK + record[start : start + PIECE_BYTES]
            yield _MARK


class Joiner:
    """The inverse of `in_pieces`."""

    def __init__(self) -> None:
        self._pieces: list[bytes] = []

    def add(self, data: bytes) -> bytes | None:
        """Return the record that `data` completes, or None."""
        if not data.startswith(_MARK):
            return data
        if data != _MARK:
            self._pieces.append(data[1:])
            return None
        pieces, self._pieces = self._pieces, []
        return b"".join(pieces)


def check_rows(writes: Writes) -> None:
    """Raise 54000 if a row exceeds the limit."""
    if isinstance(writes, SpilledWrites) and writes.widest <= ROW_LIMIT // 64:  # The stored form can be more compact.
        return
    for row in filter(None, yielding(writes.values())):
        _check(_size_of(row))


def check_commit(prepared: PreparedCommit) -> None:
    """Like `check_rows`, for all rows of a commit and for the values that its DDL gives to a row."""
    for table in prepared.write_set.tables:
        check_rows(table.rows)
    resolved = prepared.definitions and prepared.definitions.resolved
    for change in resolved.tables if resolved else ():
        if change.mapping is not None:
            constants = tuple(source.constant for source in change.mapping.sources)
            _check(_size_of(constants) + max(map(len, chunks_of(change)), default=0))


def _size_of(row: Row) -> int:
    return sum([byte_length(value if isinstance(value, str | bytes) else pack(value)) for value in row])


def _check(size: int) -> None:
    if size > ROW_LIMIT:
        raise OperationalError(
            f"row is too big: size {size}, maximum size {ROW_LIMIT}",
            sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED,
            detail="The limit applies to the replicated tables of a cluster.",
            hint="Divide the value among several rows, or store it as a large object.",
        )
