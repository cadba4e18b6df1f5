"""The write set: a transaction's changes to replicated tables, which every node certifies and applies.

It contains keys and rows instead of statements, because a statement may read clocks or local tables. Tables are
identified by id and shape, so all nodes abort an entry that a DROP or ALTER invalidated (R2). A SERIALIZABLE
transaction also includes its read set. Waivers name the values of foreign keys that certification does not check (R1).
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.engine.mvcc.base.sharing import BATCH_ROWS
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.history_summary import KeyRange
from exdbsql.engine.txn.certifying.index_keys import IndexKeys, value_from_wire
from exdbsql.engine.txn.certifying.moved_rows import MovingWrites
from exdbsql.engine.txn.certifying.serialized_read_set import SerializedReads, reads_from_wire
from exdbsql.engine.txn.integrity.foreign_keys import NO_WAIVERS, Waivers
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.memory.gc_untracking import BULK, untrack_rows
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.long_arrays import unpack_changes


class Staged(NamedTuple):
    """Describes writes that came in parts and may exceed memory (R17). `claims` yields batches with their index keys."""

    key_range: KeyRange
    has_deletions: bool
    claims: Callable[[], Iterable[tuple[Writes, IndexKeys]]]
    is_listed: bool = False


class TableWrites:
    """The changes of one table.

    Attributes:
        table_id, shape: which table, and which form of it, the rows are for.
        rows: key -> new row, or None if the row is deleted; in the order of the transaction's writes.
        keys: their keys in functional indexes; None without such indexes, or below feature level 3.
        new_keys: the keys that had no row. They are listed only while a staged commit is under way (R3).
        staged: None unless the rows came in parts. Their claims are not in `keys` then.
    """

    # No named tuples, here and below: every node makes them for each commit, and of these the interpreter makes each.
    __slots__ = ("keys", "new_keys", "rows", "shape", "staged", "table_id")

    def __init__(
        self, table_id: int, shape: str, rows: Writes, keys: IndexKeys | None = None, staged: Staged | None = None
    ) -> None:
        self.staged = staged
        self.new_keys: Iterable[Key] | None = None
        self.keys = keys
        self.table_id = table_id
        self.shape = shape
        self.rows = rows

    def to_wire(self) -> list[Any]:
        """Table, shape, the row keys, the row of each, and any index keys, origins and new keys."""
        rows = self.rows
        wire = [self.table_id, self.shape, list(rows), list(rows.values())]
        index_keys = None if self.keys is None else self.keys.to_bytes()
        if self.new_keys is not None:
            origins = rows.origins if type(rows) is MovingWrites else {}
            return [*wire, index_keys, list(origins), list(origins.values()), self.new_keys]
        if type(rows) is MovingWrites:
            return [*wire, index_keys, list(rows.origins), list(rows.origins.values())]
        return wire if index_keys is None else [*wire, index_keys]


class WriteSet:
    """The changes, snapshot position, serialized read set and waivers of one transaction.

    From feature level 4, `stamp` has its time and role for the history of commits. Certification ignores it.
    A write set `is_certified` if another node has done that. It is then only a confined site's part of a commit (R21).
    """

    __slots__ = ("is_certified", "read_set", "snapshot_position", "stamp", "tables", "waivers")

    def __init__(
        self,
        snapshot_position: int,
        tables: tuple[TableWrites, ...],
        read_set: tuple[SerializedReads, ...] = (),
        waivers: Waivers = NO_WAIVERS,
        stamp: tuple[int, str] | None = None,
    ) -> None:
        self.stamp, self.is_certified = stamp, False
        self.snapshot_position = snapshot_position
        self.tables = tables
        self.read_set = read_set
        self.waivers = waivers

    def to_bytes(self) -> bytes:
        """The write set as bytes for the log."""
        tables = [table.to_wire() for table in self.tables]
        head = self.snapshot_position if self.stamp is None else (self.snapshot_position, *self.stamp)
        if self.read_set or self.waivers:
            parts = [head, tables, [table_reads.to_wire() for table_reads in self.read_set]]
            return pack([*parts, *([table, key, list(values)] for (table, key), values in self.waivers.items())])
        return pack([head, tables])

    @staticmethod
    def from_bytes(data: bytes | bytearray | memoryview, stores: Mapping[int, StoredTable] = {}) -> WriteSet:
        """Decode a write set, whose rows share the values of `stores`. Invalid data raises ProtocolError.

        That error voids a log entry, so it must not depend on the depth of this node's stack.
        """
        try:
            return WriteSet._decode(data, stores)
        except ProtocolError:
            return with_room(partial(WriteSet._decode, data, stores))

    @staticmethod
    def _decode(data: bytes | bytearray | memoryview, stores: Mapping[int, StoredTable]) -> WriteSet:
        try:
            unpacked, tables = unpack_changes(data, 1), []
            if not (isinstance(unpacked, tuple) and isinstance(unpacked[1], tuple)):
                raise TypeError("expected arrays")
            for table in unpacked[1]:
                if not isinstance(table, tuple):
                    raise TypeError(f"expected an array, not {table!r:.40}")
                table_id, shape, keys, rows, *rest = table
                index_keys = IndexKeys.from_bytes(rest[0]) if rest and rest[0] is not None else None
                store = stores.get(table_id)
                writes = rows_by_key(keys, rows, store if store is not None and store.shape == shape else None)
                if len(rest) > 1 and rest[1]:
                    writes = MovingWrites(writes, dict(zip(*rest[1:3], strict=True)))
                tables.append(TableWrites(int(table_id), str(shape), writes, index_keys))
                if len(rest) > 3:
                    tables[-1].new_keys = list(map(value_from_wire, rest[3]))
            position, stamp = unpacked[0], None
            if type(position) is tuple:
                position, stamp = position[0], (int(position[1]), str(position[2]))
            if len(unpacked) == 2:
                return WriteSet(int(position), tuple(tables), (), NO_WAIVERS, stamp)
            waivers = {(str(table), str(key)): dict.fromkeys(values) for table, key, values in unpacked[3:]}
            return WriteSet(int(position), tuple(tables), tuple(map(reads_from_wire, unpacked[2])), waivers, stamp)
        except (TypeError, ValueError, IndexError, KeyError, OverflowError) as problem:
            raise ProtocolError(f"invalid write set: {problem}") from problem


_ROWS: Final = frozenset({tuple, type(None)})


def key_from_wire(key: Any) -> Key:
    """A key as the codec gives it back: a key of several columns is a tuple again."""
    return tuple(key) if type(key) is list else key


@advisory("share repeated values", list)
def _shared(store: StoredTable, rows: list[Any], has_deletions: bool) -> list[Any]:
    """The pools differ between nodes, so their failure must not make a write set invalid."""
    if not has_deletions:
        return store.sharing.many(rows)
    shared = iter(store.sharing.many(row for row in rows if row is not None))
    return [row if row is None else next(shared) for row in rows]


def rows_by_key(keys: Any, rows: Any, store: StoredTable | None = None) -> dict[Key, Row | None]:
    """Return decoded rows, or None for deletions, by their keys. Invalid data raises ProtocolError or ValueError.

    With their `store`, the rows share its repeated values, and a key consists of the objects of its row.
    """
    if type(rows) is tuple and len(rows) == 1 == len(keys) and type(row := rows[0]) is tuple and type(keys) is tuple:
        return {keys[0] if store is None or store.key_of is None else store.key_of(row): row}  # most often
    if len(keys) != len(rows):
        raise ProtocolError("invalid write set: the numbers of keys and rows differ")
    writes: dict[Key, Row | None] = {}
    all_keys, all_rows = iter(keys), iter(rows)
    while batch := list(islice(all_rows, BATCH_ROWS)):
        kinds, some = set(map(type, batch)), list(islice(all_keys, BATCH_ROWS))
        if not kinds <= _ROWS:
            raise ProtocolError("invalid write set: a row is not an array")
        if store is not None and tuple in kinds:
            batch = _shared(store, batch, len(kinds) > 1) or batch
            if len(kinds) == 1 and store.key_of is not None:
                some = list(map(store.key_of, batch))
        if len(batch) >= BULK:
            untrack_rows(batch)
        writes.update(zip(some, batch, strict=True))
    return writes


def write_set_of(
    changes: Iterable[tuple[StoredTable, Mapping[Key, Row | None]]],
    snapshot_position: int,
    read_set: tuple[SerializedReads, ...] = (),
    waivers: Waivers = NO_WAIVERS,
) -> WriteSet:
    """The write set of changes to replicated tables."""
    tables = [TableWrites(store.definition.id, store.shape, writes) for store, writes in changes]
    return WriteSet(snapshot_position, tuple(tables), read_set, waivers)
