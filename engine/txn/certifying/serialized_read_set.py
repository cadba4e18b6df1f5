"""The serialized read set: a SERIALIZABLE transaction's reads of replicated tables, sent with its write set.

At the other isolation levels, the read set has the locked but unwritten rows, and scans of replaced tables.

Each node compares it with the keys changed since the snapshot, and with those rows' values at the entry's position. The
outcome is deterministic (R2) and needs only the certification history (R3). The transaction is aborted if:

1. A row that it looked up or found has changed.
2. A changed row now matches a value or range that it read (a phantom).
3. It scanned a table in which any row has changed.

Indexes are identified by their columns, because another entry may have dropped or replaced them. An oversized read set
is sent as a whole-table read, which can add conflicts but never hides one.

Clients with waiting locks do not expect to retry. From feature level 5, a complete list of their locked rows is
therefore sent at any size, and tolerates DDL that changes no row, such as a new foreign key.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.base.keys import canonical
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.reading.read_set import Range, ReadSet, TableReads, lies_in
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.model.objects.table import IndexColumn, TableKind
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

MAX_GUARDED: Final = 10_000
"""Keys, values and ranges of one table; above that the whole table counts as read."""

Columns = tuple[tuple[int, bool], ...]
"""(position in the row, whether descending) of each column of an index."""


@lazy_dataclass(frozen=True)
class SerializedReads:
    """The serialized reads of one table.

    Attributes:
        table_id, shape: the table and its row format.
        whole: the table was scanned, and the remaining attributes are empty.
        keys: the keys looked up or returned.
        values: pairs of index columns and the values looked up.
        ranges: pairs of index columns and the ranges read.
        are_locked: the keys are those of all unwritten rows under waiting locks (level 5).
    """

    table_id: int
    shape: str
    whole: bool
    keys: tuple[Key, ...] = ()
    values: tuple[tuple[Columns, tuple[Any, ...]], ...] = ()
    ranges: tuple[tuple[Columns, tuple[Range, ...]], ...] = ()
    are_locked: bool = False

    def to_wire(self) -> list[Any]:
        """Encode the reads for the codec."""
        packed = [self.table_id, self.shape, self.whole, list(self.keys), list(self.values), list(self.ranges)]
        return [*packed, True] if self.are_locked else packed


def serialize_reads(reads: ReadSet, *, are_locked: bool = False) -> tuple[SerializedReads, ...]:
    """Serialize the reads of replicated tables."""
    return tuple(_guard(store, read, are_locked) for store, read in reads.items() if store.kind is TableKind.REPLICATED)


def _guard(store: StoredTable, read: TableReads, are_locked: bool) -> SerializedReads:
    if are_locked and not read.whole:
        return SerializedReads(store.definition.id, store.shape, False, tuple(read.keys), are_locked=True)
    columns = {index: _columns(index) for index in (*read.values, *read.ranges)}
    if read.whole or read.number > MAX_GUARDED or None in columns.values():
        return SerializedReads(store.definition.id, store.shape, True)
    values = tuple((columns[index] or (), tuple(values)) for index, values in read.values.items())
    ranges = tuple((columns[index] or (), tuple(ranges)) for index, ranges in read.ranges.items())
    return SerializedReads(store.definition.id, store.shape, False, tuple(read.keys), values, ranges)


def _columns(index: Index) -> Columns | None:
    """The columns of an index; None if its values are something else, which other nodes could not name."""
    named = {column.name for column in index.store.definition.columns}
    if index.is_computed or not named.issuperset(index.columns):
        return None
    return tuple(
        (position, column.descending) for position, column in zip(index.positions, index.definition, strict=True)
    )


def reads_from_wire(packed: Any) -> SerializedReads:
    """Decode the result of `to_wire`. Invalid input raises TypeError or ValueError."""
    table_id, shape, whole, keys, values, ranges, *flags = packed
    return SerializedReads(
        int(table_id),
        str(shape),
        bool(whole),
        tuple(map(_tuple, keys)),
        tuple((_columns_from_wire(columns), tuple(map(_tuple, found))) for columns, found in values),
        tuple((_columns_from_wire(columns), tuple(map(_range, found))) for columns, found in ranges),
        *map(bool, flags),
    )


def _tuple(value: Any) -> Any:
    return tuple(map(canonical, value)) if type(value) in (list, tuple) else canonical(value)


def _columns_from_wire(packed: Any) -> Columns:
    return tuple((int(position), bool(descending)) for position, descending in packed)


def _range(packed: Any) -> Range:
    low, high, low_inclusive, high_inclusive = packed
    return _tuple(low), _tuple(high), bool(low_inclusive), bool(high_inclusive)


class ChangedKeys(Protocol):
    """The read interface of the certification history."""

    def has_replaced(self, store: StoredTable, position: int, *, only_rows: bool) -> bool:
        """Whether DDL above `position` may have replaced the table. With `only_rows`, a row must have changed."""

    def unlisted_conflict(self, store: StoredTable, keys: Iterable[Key] | None, position: int) -> ConflictError | None:
        """The conflict if one of `keys`, or for None any key, may have changed without being listed."""

    def changed_since(self, table_id: int, position: int) -> Iterable[tuple[int, Iterable[Key]]]:
        """(origin node, keys of the table) of entries above `position`, newest first."""


def certify_reads(
    table_reads: SerializedReads, tables: Mapping[int, StoredTable], memory: ChangedKeys, snapshot_position: int
) -> ConflictError | None:
    """Return a conflict if the data read has changed by the current log position, or None."""
    store = tables.get(table_reads.table_id)
    if store is None:
        return constraints.missing_table_conflict(f"number {table_reads.table_id}")
    if store.shape != table_reads.shape or store.kind is not TableKind.REPLICATED:
        return constraints.missing_table_conflict(store.name)
    if memory.has_replaced(store, snapshot_position, only_rows=table_reads.are_locked):
        return constraints.missing_table_conflict(store.name)
    touched = store.touched
    for key in table_reads.keys:
        mark = touched.get(key)
        if mark is not None and mark[0] > snapshot_position:
            return constraints.read_conflict(store, key, mark[1])
    if not (table_reads.whole or table_reads.values or table_reads.ranges):
        return memory.unlisted_conflict(store, table_reads.keys, snapshot_position)
    values = [(_index(store, columns), frozenset(wanted)) for columns, wanted in table_reads.values]
    ranges = [(_index(store, columns), wanted) for columns, wanted in table_reads.ranges]
    for origin, keys in memory.changed_since(table_reads.table_id, snapshot_position):
        for key in keys:
            row = store.newest(key)
            if table_reads.whole or (row is not None and _has_entered(row, values, ranges)):
                return constraints.read_conflict(store, key, origin)
    return memory.unlisted_conflict(store, None, snapshot_position)


def _index(store: StoredTable, columns: Columns) -> Index:
    """An index of these columns that holds nothing: it knows how to read and to compare its values."""
    names = store.definition.columns
    parts = [IndexColumn(names[position].name, descending) for position, descending in columns]
    return Index(store, "", parts, False)


def _has_entered(
    row: Row, values: list[tuple[Index, frozenset[Any]]], ranges: list[tuple[Index, tuple[Range, ...]]]
) -> bool:
    return any(index.value_of(row) in wanted for index, wanted in values) or any(
        lies_in(index, row, wanted) for index, wanted in ranges
    )
