"""Encodes and validates the frames of SCATTER and GATHER.

Every frame is ``[EXCHANGE, step, operation, ...]``. A shipment consists of SHIPMENT frames with a bounded number of
rows, followed by SHIPPED. Rows use the schema's codec, which supports every SQL value.

============ ======= ===========================================================================================
step         from    after the operation
============ ======= ===========================================================================================
ASK_VECTORS  origin  tables; true if it wants inventories (sweep)
CONFIRM      origin  tables, whether the origin is durable: sync and send inventories (eviction)
VECTORS      target  {table: vector}; for inventories also {table: [form, vector of absent dots]}
                     (a survey has nil there, and then the ids of the tables)
WANT         origin  {table: vector}: ship me what these do not cover (gather); {table: row filter}, if any
SHIPMENT     source  table, the source's vector, packed changes, whether more of this table follows, the table's form there
SHIPPED      source  everything was sent; to the target of a scatter it says "prepare", and which side to keep (or nil)
PREPARED     target  {table: rows that it will take}; if any, {table: rows that reinserts will replace},
                     {table: rows that it will quarantine} and {table: rows that will lose values}
FAILED       anyone  an error: the operation cannot be done here
CANCEL       origin  nothing: the origin will never ask for a commit of this operation
FINISHED     target  whether the rows were taken
LOST         anyone  nothing: what the origin and this node told each other may be lost
PROGRESS     anyone  phase, rows done, total
ASK_KEYS     source  table, and any dots to omit: a voter asks a confined site which rows it stores
KEYS         target  as SHIPMENT, without rows
WATCH        origin  nothing: asks for one CHANGED (idle_runs.py).
CHANGED      anyone  nothing, and no operation: the sender's data has changed since the WATCH
============ ======= ===========================================================================================

A SHIPMENT with changes ends with true, and has them by column: keys, rows, origins (only the first if all are equal)
and counters (only the first if they are consecutive). Provenances follow if there are any, and are shortened like
origins. A filtered SHIPMENT has the pair [form, row filter] in place of the form. A tombstone may have the outline
of its commit as bytes in place of its row.
"""

import io
import struct
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, Final

import msgpack

from exdbsql.cluster.transport.frames import EXCHANGE
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema import errors
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import (
    EXCLUDED,
    SIDES,
    ChangeColumns,
    Inventory,
    Phase,
    Progress,
    ScratchMap,
    TableShipment,
    columns_of,
)
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.memory.gc_untracking import untrack_nested
from exdbsql.schema.threads.steps import BYTES_PER_ROW, Steps
from exdbsql.schema.types.codec import pack_rows, unpack_rows

ASK_VECTORS: Final = 1
VECTORS: Final = 2
WANT: Final = 3
SHIPMENT: Final = 4
SHIPPED: Final = 5
PREPARED: Final = 6
FAILED: Final = 7
CANCEL: Final = 8
FINISHED: Final = 9
LOST: Final = 10
PROGRESS: Final = 11
CONFIRM: Final = 12
ASK_KEYS: Final = 13
KEYS: Final = 14
WATCH: Final = 15
CHANGED: Final = 16

TO_ORIGIN: Final = frozenset({VECTORS, PREPARED, FAILED, FINISHED, LOST, PROGRESS})

_ERRORS: Final = {
    cls.__name__: cls
    for cls in (
        errors.ConflictError,
        errors.IntegrityError,
        errors.ProgrammingError,
        errors.DataError,
        errors.OperationalError,
        errors.NotSupportedError,
        errors.ClusterError,
        errors.BusyError,
    )
}


def frame(step: int, operation: str, *rest: object) -> Frame:
    """One exchange frame."""
    return [EXCHANGE, step, operation, *rest]


def shipment_frame(operation: str, piece: TableShipment, step: int = SHIPMENT) -> tuple[Frame, int]:
    """The frame for one piece, and the cost of making it in narrow rows."""
    count = len(piece.changes)
    if count:
        changes = columns_of(piece.changes)
        origins, provenances = (
            _shortened(changes.origins),
            [_shortened(changes.provenances)] if changes.provenances else [],
        )
        first = changes.counters[0]
        counters = [first] if changes.counters == list(range(first, first + count)) else changes.counters
        packed, end = pack_rows([changes.keys, changes.rows, origins, counters, *provenances]), [True]
    else:
        packed, end = pack_rows(piece.changes), []
    form = piece.form if piece.row_filter is None else [piece.form, piece.row_filter]
    vector = {} if piece.more else piece.vector  # The receiver keeps only the last one.
    made = frame(step, operation, piece.table, vector_to_wire(vector), packed, piece.more, form, *end)
    return made, max(count, len(packed) // BYTES_PER_ROW)


def _shortened(column: Sequence[object]) -> Sequence[object]:
    return column[:1] if column.count(column[0]) == len(column) else column


def rows_in(piece: TableShipment) -> int:
    """The number of rows and tombstones, without excluded rows and the marker of a complete shipment."""
    excluded = 0 if piece.row_filter is None else sum(change[1] is EXCLUDED for change in piece.changes)
    return len(piece.changes) - excluded - (bool(piece.changes) and piece.changes[0][2] < 0)


def progress_frame(operation: str, progress: Progress) -> Frame:
    """A PROGRESS frame."""
    return frame(PROGRESS, operation, *map(int, progress))


def progress_from_wire(fields: Sequence[Any]) -> Progress:
    """Inverse of `progress_frame`. Raises ProtocolError."""
    if list(map(type, fields)) != [int] * 3 or fields[0] not in list(Phase):
        raise ProtocolError("a progress report is malformed")
    return Progress(Phase(fields[0]), *fields[1:])


def vector_to_wire(vector: Mapping[int, int]) -> bytes | list[bytes]:
    """Encode a version vector as its origins and then their counters, each in 8 big-endian bytes.

    With thousands of origins, this is ten times as fast as pairs. Partial knowledge is a list of its own encoding.
    """
    knowledge = Knowledge.of(vector)
    if knowledge.is_partial:
        return [knowledge.to_wire()]
    vector = knowledge.bound
    return struct.pack(f">{2 * len(vector)}Q", *vector, *vector.values())


def vector_from_wire(wire: object) -> Knowledge:
    """Inverse of `vector_to_wire`. Raises ProtocolError."""
    if type(wire) is list and list(map(type, wire)) == [bytes]:
        try:
            return Knowledge.from_wire(wire[0])
        except (ValueError, TypeError, OverflowError) as problem:
            raise ProtocolError("a version vector is malformed") from problem
    if type(wire) is not bytes or len(wire) % 16:
        raise ProtocolError("a version vector is malformed")
    count = len(wire) // 16
    numbers = struct.unpack(f">{2 * count}Q", wire)
    return Knowledge(dict(zip(numbers[:count], numbers[count:], strict=True)))


def dots_to_wire(dots: DotSet) -> list[Any]:
    """The optional field of ASK_KEYS."""
    return [vector_to_wire(Knowledge(dots.bound, DotSet.up_to(dots.bound) - dots))] if dots else []


def dots_from_wire(fields: Sequence[Any]) -> DotSet:
    """Inverse of `dots_to_wire`. Raises ProtocolError."""
    return vector_from_wire(fields[0]).received if fields else DotSet()


def vectors_to_wire(vectors: Mapping[str, Mapping[int, int]]) -> list[list[Any]]:
    """Vectors by table as a list."""
    return [[table, vector_to_wire(vector)] for table, vector in vectors.items()]


def vectors_from_wire(wire: object) -> dict[str, Knowledge]:
    """Vectors by table from a list. Raises ProtocolError."""
    return {text(table): vector_from_wire(vector) for table, vector in _pairs(wire)}


def inventories_frame(operation: str, inventories: Mapping[str, Inventory]) -> Frame:
    """A VECTORS frame with the inventories of some tables."""
    vectors = vectors_to_wire({table: one.knowledge for table, one in inventories.items()})
    details = [[table, [one.form, vector_to_wire(one.absent)]] for table, one in inventories.items()]
    return frame(VECTORS, operation, vectors, details)


def inventories_from_wire(fields: Sequence[Any]) -> dict[str, Inventory]:
    """Inverse of `inventories_frame`. The field after the vectors is optional. Raises ProtocolError."""
    found = {table: Inventory(knowledge, None, {}) for table, knowledge in vectors_from_wire(fields[0]).items()}
    for table, details in _pairs(_optional_list(fields[1:])):
        ((form, absent),) = _pairs([details])
        if text(table) not in found:
            raise ProtocolError("an inventory has no version vector")
        found[table] = Inventory(found[table].knowledge, text(form), vector_from_wire(absent).bound)
    return found


def filters_to_wire(filters: Mapping[str, str]) -> list[Any]:
    """The fields of WANT after the vectors."""
    return [[list(pair) for pair in filters.items()]] if filters else []


def filters_from_wire(fields: Sequence[Any]) -> dict[str, str]:
    """Inverse of `filters_to_wire`. Raises ProtocolError."""
    return dict(map(_with_filter, _optional_list(fields)))


def _optional_list(fields: Sequence[Any]) -> Sequence[Any]:
    """The list after the vectors of a frame."""
    return _list(fields[0]) if fields else []


def _with_filter(pair: object) -> tuple[str, str]:
    ((name, row_filter),) = _pairs([pair])
    if type(row_filter) is not str:
        raise ProtocolError("a row filter is malformed")
    return text(name), row_filter


def counts_to_wire(counts: Mapping[str, int]) -> list[list[Any]]:
    """Numbers by table as a list."""
    return [[table, count] for table, count in counts.items()]


def counts_from_wire(wire: object) -> dict[str, int]:
    """Numbers by table from a list. Raises ProtocolError."""
    counts = {}
    for table, count in _pairs(wire):
        if type(count) is not int:
            raise ProtocolError("a row count is not a valid number")
        counts[text(table)] = count
    return counts


def tables_from_wire(wire: object) -> list[str]:
    """Names of tables. Raises ProtocolError."""
    return [text(table) for table in _list(wire)]


def keep_from_wire(fields: Sequence[Any]) -> str | None:
    """Which side's row stays where both changed it: the first field of SHIPPED. Raises ProtocolError."""
    keep = fields[0] if fields else None
    if keep not in (None, *SIDES):
        raise ProtocolError("unknown conflict option in an exchange frame")
    return None if keep is None else str(keep)


def text(value: object) -> str:
    """A text of bounded length. Raises ProtocolError."""
    if type(value) is not str or len(value) > 1000:
        raise ProtocolError("expected a name")
    return value


def error_to_wire(error: Exception) -> list[Any]:
    """Encode an error for the origin."""
    if not isinstance(error, errors.Error):
        return ["OperationalError", f"internal error: {error!r}", None, None, None, None, None, None, False]
    names = [cls.__name__ for cls in type(error).__mro__ if cls.__name__ in _ERRORS]
    where = [getattr(error, name, None) for name in ("table", "key", "constraint")]
    name = names[0] if names else "OperationalError"
    return [name, error.message, error.sqlstate, error.detail, *where, error.hint, error.retryable]


def error_from_wire(wire: object, node_id: int) -> errors.Error:
    """The error that `node_id` met; its message names the node."""
    *texts, retryable = _list(wire) or [None]
    if (
        len(texts) != 8
        or not all(field is None or type(field) is str for field in texts)
        or type(retryable) is not bool
    ):
        raise ProtocolError("an error is malformed")
    name, message, state, detail, table, key, constraint, hint = texts
    cls = _ERRORS.get(name, errors.OperationalError)
    more: errors.ErrorDetails = {"sqlstate": state, "detail": detail, "hint": hint, "retryable": retryable}
    if cls is errors.ConflictError:
        return _on_node(errors.ConflictError(message, table=table, key=key, winner=node_id, **more), node_id)
    if cls is errors.IntegrityError:
        return _on_node(errors.IntegrityError(message, table=table, constraint=constraint, **more), node_id)
    return _on_node(cls(message, **more), node_id)


def _on_node(error: errors.Error, node_id: int) -> errors.Error:
    error.message = f"on node {node_id}: {error.message}"
    return error


class ShipmentReader:
    """Holds the SHIPMENT frames of one source until they are merged.

    It decodes them as they arrive. Once `map_on_disk` (see ``DistributedTables``) gives a map for a table, its further
    frames are spooled there undecoded.

    Attributes:
        count: how many changes have come.
        cost: their size in narrow rows.
        vectors: the source's vector of each table.
    """

    def __init__(self, map_on_disk: Callable[[str, int], ScratchMap | None]) -> None:
        self.count = self.cost = 0
        self.vectors: dict[str, Knowledge] = {}
        self._pieces: dict[str, deque[ChangeColumns]] = {}
        self._forms: dict[str, tuple[str, str | None]] = {}  # with the row filter
        self._map_on_disk = map_on_disk
        self._spools: dict[str, tuple[ScratchMap, int]] = {}  # frames by number, and how many

    def take(self, fields: Sequence[Any]) -> None:
        """One SHIPMENT frame's fields after the operation. Raises ProtocolError, or OperationalError from the disk."""
        by_column = len(fields) == 6 and fields[5] is True
        if not (len(fields) == 5 or by_column) or type(fields[2]) is not bytes:
            raise ProtocolError("a shipment is malformed")
        table, vector = text(fields[0]), vector_from_wire(fields[1])
        self._forms[table] = _with_filter(fields[4]) if type(fields[4]) is list else (text(fields[4]), None)
        count = self._add(table, fields[2], by_column)
        self.count += count
        self.cost += count + len(fields[2]) // BYTES_PER_ROW
        self.vectors[table] = vector

    def _add(self, table: str, packed: bytes, by_column: bool) -> int:
        pieces = self._pieces.setdefault(table, deque())
        spool, number = self._spools.get(table) or (self._map_on_disk(table, self.cost) if pieces else None, 0)
        if spool is None or not by_column:
            pieces.append(changes_from_wire(packed, by_column, self._forms[table][1] is not None))
            return len(pieces[-1])
        spool.update([(number, packed)])
        self._spools[table] = spool, number + 1
        return count_changes(packed)

    def shipments(self) -> Iterable[TableShipment]:
        """Yield and release the pieces, table by table."""
        for table, pieces in self._pieces.items():
            form, row_filter = self._forms[table]
            left = len(pieces) + (self._spools[table][1] if table in self._spools else 0)
            for changes in chain(_drained(pieces), self._spooled(table)):
                left -= 1
                yield TableShipment(table, self.vectors[table], changes, form, left > 0, row_filter)
            self._spools.pop(table, None)

    def peek(self, table: str) -> Iterator[ChangeColumns]:
        """The pieces of one table, without releasing them."""
        return chain(self._pieces[table], self._spooled(table))

    def _spooled(self, table: str) -> Iterator[ChangeColumns]:
        if table in self._spools:
            spool, count = self._spools[table]
            yield from (
                changes_from_wire(spool.get(number, None), True, self._forms[table][1] is not None)
                for number in range(count)
            )

    def discard(self) -> Steps[None]:
        """Free the remaining pieces. Doing so in one call would hold the GIL for long."""
        self._spools.clear()
        for piece in self.shipments():
            yield len(piece.changes)


def _drained(pieces: deque[ChangeColumns]) -> Iterator[ChangeColumns]:
    while pieces:
        yield pieces.popleft()


def count_changes(packed: bytes) -> int:
    """Read the length of the first column without decoding it."""
    unpacker = msgpack.Unpacker(io.BytesIO(packed))
    try:
        unpacker.read_array_header()
        return int(unpacker.read_array_header())
    except (ValueError, msgpack.OutOfData) as problem:
        raise ProtocolError("a shipment is malformed") from problem


def changes_from_wire(packed: bytes, by_column: bool, may_exclude: bool) -> ChangeColumns:
    """Decode the packed changes of a frame. Raises ProtocolError."""
    parts = unpack_rows(packed)
    if not by_column:
        parts = [] if parts else [()] * 4
    if len(parts) not in (4, 5):
        raise ProtocolError("a shipment is malformed")
    keys, rows, origins, counters, provenances = (*parts, ())[:5]
    included = [row for row in rows if row is not EXCLUDED] if may_exclude else rows
    if len(rows) != len(keys) or set(map(type, included)) - {tuple, type(None), bytes}:
        raise ProtocolError("a change is malformed")
    if {len(origins), len(counters)} - {1, len(keys)} or set(map(type, origins + counters)) - {int}:
        raise ProtocolError("a change has no dot")
    numbers = [one for one in provenances if type(one) is not bytes]  # The merge checks the totals of counters.
    if len(provenances) not in (0, 1, len(keys)) or not all(type(one) is int and 0 <= one < 1 << 63 for one in numbers):
        raise ProtocolError("a provenance is malformed")
    untrack_nested(keys)  # a million UUID or jsonb values would cause long collections
    untrack_nested(rows)
    return ChangeColumns(
        keys,
        rows,
        origins * len(keys) if len(origins) == 1 else origins,
        range(counters[0], counters[0] + len(keys)) if len(counters) == 1 else counters,
        provenances * len(keys) if len(provenances) == 1 else provenances,
    )


def _list(value: object) -> list[Any]:
    if type(value) is not list:
        raise ProtocolError("expected a list")
    return value


def _pairs(value: object) -> Iterator[tuple[Any, Any]]:
    for pair in _list(value):
        if type(pair) is not list or len(pair) != 2:
            raise ProtocolError("expected pairs")
        yield pair[0], pair[1]
