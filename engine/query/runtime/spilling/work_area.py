"""The memory that one operator may use, and the measurement of its rows."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from functools import partial
from itertools import chain, islice, zip_longest
from pathlib import Path
from typing import Any, Final, NamedTuple

from exdbsql.engine.disk.temporary_files import FileUsage
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.types.value_size import (
    FIXED_BYTES,
    INTEGER_BYTES,
    memory_size,
)
from exdbsql.schema.values.document_sharing import MOST_MEMBERS
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.jsonb import Jsonb

FEW_ROWS: Final = 8
"""Fewer rows are not measured, and never spill."""

_CHUNK_ROWS: Final = 128
_CHUNKS_PER_AREA: Final = 16
_AREAS_PER_STATEMENT: Final = 8
_OBJECT_BYTES: Final = 56
_DOCUMENT_BYTES: Final = 160
_MEMBER_BYTES: Final = 72
_FIXED_BYTES: Final[dict[type, int]] = {**FIXED_BYTES, int: INTEGER_BYTES, EnumValue: 0}

Chunk = tuple[list[Any], int]
"""Some rows and their estimated bytes."""


class WorkArea(NamedTuple):
    """The bytes that an operator may hold, and the folder for the rest. None is the system's temporary folder."""

    size_bytes: int
    folder: Path | None
    track_file: Callable[[], FileUsage]
    keep_reserve: Callable[[int], None] | None = None
    noted: Callable[[Exception], Exception] = lambda error: error

    def chunks(self, rows: Iterable[Any]) -> Iterator[Chunk]:
        """Read and measure rows in chunks that are small beside the area. Each chunk is a yield point."""
        rest, count = iter(rows), FEW_ROWS
        chunk = list(islice(rest, count))
        if 0 < len(chunk) < count:
            yield chunk, 0
            return
        while chunk:
            if preempted:
                give_way()
            size = estimated_bytes(chunk)
            yield chunk, size
            count = min(4 * count, _CHUNK_ROWS, 1 + len(chunk) * self.size_bytes // (size * _CHUNKS_PER_AREA))
            chunk = list(islice(rest, count))

    def fill(self, rows: Iterable[Any]) -> list[Any] | Iterator[Any]:
        """Return the list of the rows if they fit, or else an iterator over all of them."""
        held, room, chunks = list[Any](), self.size_bytes, self.chunks(rest := iter(rows))
        for chunk, size in chunks:
            held += chunk
            if (room := room - size) < 0:
                return chain(iter(held), rest)  # An exhausted iterator frees its list.
        return held


def work_area(txn: Transaction) -> WorkArea:
    """The area for each operator of a statement."""
    return work_area_in(txn._database, txn.given_values)


def work_area_in(database: EngineState, session: SessionValues) -> WorkArea:
    """The area under a session's `work_mem`."""
    size, limit = database.placement.spill_bytes, session.work_memory
    return WorkArea(
        min(size, limit // _AREAS_PER_STATEMENT) if limit else size,
        database.disk.temporary_folder(),
        partial(database.disk.temporary_files.add, session.path.database),
        database.disk.keep_reserve,
        database.disk.noted,
    )


def estimated_bytes(values: Sequence[Any]) -> int:
    """The memory of some values or nested tuples. It is measured by column, so most loops run in C."""
    if not values or (values[0] is None and values.count(None) == len(values)):  # as in a column that was not decoded
        return 8 * len(values)
    kinds = set(map(type, values))
    kinds.discard(type(None))
    kind = kinds.pop() if len(kinds) == 1 else object
    if kind in _FIXED_BYTES:
        return (8 + _FIXED_BYTES[kind]) * len(values)
    if kind is Decimal:
        return 8 * len(values) + sum(map(Decimal.__sizeof__, [one for one in values if one is not None]))
    if kind is Jsonb and all(parts := [one is not None and one.members() for one in values]):
        keys, nodes = zip(*parts, strict=True)
        if max(map(len, keys)) <= MOST_MEMBERS:
            size = _MEMBER_BYTES * sum(map(len, keys)) + estimated_bytes(list(map("".join, keys)))
            return size + _DOCUMENT_BYTES * len(values) + sum(map(estimated_bytes, zip_longest(*nodes)))
    if kind is tuple:
        return _OBJECT_BYTES * len(values) + sum(map(estimated_bytes, zip_longest(*filter(None, values))))
    if kind is bytes or (kind is str and all(map(str.isascii, filter(None, values)))):
        return _OBJECT_BYTES * len(values) + sum(map(len, filter(None, values)))
    return memory_size(list(values))
