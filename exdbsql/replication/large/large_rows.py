"""The size limit of a replicated row, and the *pieces* in which a large row travels (R17).

A part of a stage and a chunk of a snapshot hold whole rows, in msgpack. A long one is replaced by pieces. Each begins
with a byte that msgpack never uses, and a piece with nothing else ends the series.

Only the origin of a commit checks the limit, so a larger row that is already stored still opens and replicates.
With a memory limit, the statement that writes a row checks it too, so that a client can tell which row is refused.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from exdbsql.engine.mvcc.base.row_sizes import encoded_size
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.resolved_ddl import chunks_of
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.threads.preemption import yielding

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


def row_limit(engine: EngineState) -> int:
    """The most bytes of a replicated row. The other nodes are assumed to have as much memory as this one."""
    return min(ROW_LIMIT, engine.memory.largest_row)


def check_rows(writes: Writes, limit: int) -> None:
    """Raise 54000 if a row exceeds the limit."""
    if isinstance(writes, SpilledWrites) and writes.widest <= limit // 64:  # The stored form can be more compact.
        return
    for row in filter(None, yielding(writes.values())):
        _check(encoded_size(row), limit)


def check_written(store: StoredTable, writes: Writes, size: int, limit: int) -> None:
    """Like `check_rows`, for a statement's rows that take `size` bytes in memory. It encodes only the wide ones."""
    wide = limit // 2  # The UTF-8 of a text is at most twice as large as the text in memory.
    if size > wide and store.kind is TableKind.REPLICATED and (size_of := store.size_of) is not None:
        check_rows({key: row for key, row in yielding(writes.items()) if row and size_of(row) > wide}, limit)


def check_commit(prepared: PreparedCommit, limit: int) -> None:
    """Like `check_rows`, for all rows of a commit and for the values that its DDL gives to a row."""
    for table in prepared.write_set.tables:
        check_rows(table.rows, limit)
    resolved = prepared.definitions and prepared.definitions.resolved
    for change in resolved.tables if resolved else ():
        if change.mapping is not None:
            constants = tuple(source.constant for source in change.mapping.sources)
            _check(encoded_size(constants) + max(map(len, chunks_of(change)), default=0), limit)


def _check(size: int, limit: int) -> None:
    if size > limit:
        cause = "" if limit == ROW_LIMIT else " It follows from this node's memory."
        raise OperationalError(
            f"row is too big: size {size}, maximum size {limit}",
            sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED,
            detail=f"The limit applies to the replicated tables of a cluster.{cause}",
            hint="Divide the value among several rows, or store it as a large object.",
        )
