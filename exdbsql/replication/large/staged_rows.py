"""Turns the spilled rows of a transaction into the parts of a stage, and the parts back into its writes (R17).

Part 0 is the transaction's dictionary, so a node can index rows whose table does not exist yet. Each further part has
batches, which are write sets of one table with the claims of their rows. No key is in two batches. The last entry has
the rest of the commit, and an *outline* of each staged table: its id, its `KeyRange` and whether it deletes rows.
A further field can ask the history to list its keys.

A node decodes parts as they arrive. The result is a cache, which it makes again after a restart or a snapshot.
"""

import secrets
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from itertools import islice
from time import sleep
from typing import Any, Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites, are_few
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.certifying.claims import add_hashes, begin_hashes
from exdbsql.engine.txn.certifying.history_summary import KeyRange
from exdbsql.engine.txn.certifying.index_keys import CostlyKeys, IndexKeys
from exdbsql.engine.txn.certifying.moved_rows import MovingWrites
from exdbsql.engine.txn.certifying.write_set import Staged, TableWrites, WriteSet
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.large.large_rows import Joiner
from exdbsql.replication.large.peer_builds import POLL_S
from exdbsql.replication.large.stages import Stage, discarded_conflict
from exdbsql.schema.changes.sealing import with_verifiers
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import pack, unpack

DECODED_AT_ONCE: Final = 3
"""A node that has lost its cache catches up by decoding so many parts for each new one."""


class OutgoingRows:
    """The spilled writes of one transaction to replicated tables.

    Attributes:
        tables: the writes by table.
        sent_rows: the number of rows that `parts` has given.
        stage: the id of their stage and its number of parts, once all are in the log.
    """

    def __init__(self, transaction: Transaction) -> None:
        self.tables = {
            store: writes
            for store, writes in changes_of(transaction)
            if store.kind is REPLICATED and isinstance(writes, SpilledWrites)
        }
        self.sent_rows, self._database = 0, transaction._database
        self.stage = b"", 0
        self._dictionary, self._snapshot = transaction.below, transaction.snapshot
        self._indexes = {store: store.functional_indexes for store in self.tables}
        self._outlines: dict[int, tuple[KeyRange, bool]] = {}

    def estimated_size(self) -> int:
        """Estimate the encoded bytes from the first batch of each table. The stored form can be much more compact."""
        size = 0.0
        for writes in self.tables.values():
            batch, stored = next(writes.batches()), sum(map(len, writes.rows.read()[1]))
            size += len(pack([*batch])) * len(writes) / len(batch)
            size += len(pack([*batch.values()])) * writes.size / (stored or 1)
        return int(size)

    def parts(self) -> Iterator[bytes]:
        """Yield the parts in the order of their numbers. Each has one batch, because commits wait while it is decoded."""
        dictionary = with_verifiers(self._dictionary, lambda role: None)
        system = [store.definition for store in self.tables if store.definition.id in SYSTEM_TABLES]
        # A node aborts a commit whose dictionary lacks a staged table. A user's table can have a system table's name.
        added = [replace(table, name=f"{table.name}_{secrets.token_hex(8)}") for table in system]
        yield pack(
            dictionary_to_wire(replace(dictionary, tables=dictionary.tables.updated({one.name: one for one in added})))
        )
        for batch in self._batches():
            yield pack([batch])

    def _batches(self) -> Iterator[bytes]:
        """Yield the encoded batches of all tables."""
        for store, writes in self.tables.items():
            keys, has_claims = KeyRange(), any(index.is_constraint for index in store.functional_indexes)
            begin_hashes(writes, store)
            for batch in writes.batches():
                claims = None
                if has_claims:
                    claims = IndexKeys(0, CostlyKeys().for_entry(store, batch).claimed)
                    add_hashes(writes, batch, claims)
                are_new = (
                    keys.are_new
                    and store.is_committed
                    and store.get_many(batch, self._snapshot).count(None) == len(batch)
                )
                keys = keys.including(batch, are_new)
                self.sent_rows += len(batch)
                yield WriteSet(0, (TableWrites(store.definition.id, store.shape, batch, claims),)).to_bytes()
            self._outlines[store.definition.id] = keys, writes.deletions > 0

    def rest(self, write_set: WriteSet) -> tuple[bytes, list[Any]]:
        """Return the prepared write set without the staged rows, and the outlines.

        Raises:
            ConflictError: a table has got other indexes than the claims in the parts are for.
        """
        for store, indexes in self._indexes.items():
            if store.functional_indexes != indexes:
                raise constraints.missing_table_conflict(store.name)
        for writes in self.tables.values():
            writes.rejected.clear()  # Only this node has them, so they must not decide the entry (R2).
        tables = tuple(map(without_spilled_rows, write_set.tables))
        rest = WriteSet(write_set.snapshot_position, tables, write_set.read_set, write_set.waivers, write_set.stamp)
        listed = [True] if are_few(self.tables.values()) else []
        return rest.to_bytes(), [[one, *keys, deletes, *listed] for one, (keys, deletes) in self._outlines.items()]


def without_spilled_rows(table: TableWrites) -> TableWrites:
    """Return what the parts lack of the changes to a table."""
    if not isinstance(rows := table.rows, SpilledWrites):
        return table
    return TableWrites(table.table_id, table.shape, MovingWrites({}, rows.origins) if rows.origins else {}, table.keys)


class IncomingRows:
    """The decoded parts of one stage: on disk where the placement allows, and otherwise in memory. Thread-safe."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._lock = new_lock()
        self._begin(has_files=False)

    def _begin(self, has_files: bool) -> None:
        self._decoded, self._has_files = 0, has_files
        self._joiner = Joiner()
        self._undecoded: bytes | None = None
        self._dictionary: Dictionary | None = None
        self._writes: dict[int, SpilledWrites] = {}

    def decode_some(self, stage: Stage) -> None:
        """Decode the next few parts. One without valid rows stays undecoded, so `decode_all` fails on every node."""
        with suppress(ProtocolError):
            self._decode_next(stage, DECODED_AT_ONCE)

    def decode_all(self, stage: Stage) -> Mapping[int, Writes]:
        """Return the writes of a complete stage by table id. Raises ProtocolError."""
        self._decode_next(stage, len(stage.parts))
        return self._writes

    def await_all(self, stage: Stage, count: int, is_open: Callable[[], bool]) -> Steps[None]:
        """Decode the parts that a preparation needs, and wait for those that this node has yet to apply."""
        while self._decoded < count:
            if not is_open():  # It was discarded, or a snapshot has replaced it.
                raise discarded_conflict()
            if self._decoded not in stage.parts:
                sleep(POLL_S)
            self._decode_next(stage, 1)
            yield 0

    def _decode_next(self, stage: Stage, count: int) -> None:
        with self._lock:
            if stage.space is not None and not self._has_files:  # The rows follow their parts out of memory.
                self._begin(has_files=True)
            end = self._decoded + count
            while self._decoded < end and self._decoded in stage.parts:
                self._undecoded = self._undecoded or self._joiner.add(stage.part(self._decoded))
                if self._undecoded is not None:
                    self._decode(self._undecoded)
                self._decoded, self._undecoded = self._decoded + 1, None

    def _decode(self, part: bytes) -> None:
        if self._dictionary is None:
            self._dictionary = dictionary_from_wire(new_dictionary, unpack(part))
        else:
            for table in _batches_in(part):
                (writes := self._writes_of(table.table_id)).update(table.rows)
                if table.keys is not None:
                    add_hashes(writes, table.rows, table.keys)

    def _writes_of(self, table_id: int) -> SpilledWrites:
        assert self._dictionary is not None
        if table_id not in self._writes:
            if (table := self._dictionary.table_by_id(table_id)) is None:
                raise ProtocolError(f"a staged commit has rows of a table {table_id} that its dictionary lacks")
            indexed = rebuilt(new_table(table, 0), table, self._dictionary, {}, 0)
            committed = self._engine.tables_by_id.get(table_id)
            is_empty = committed is None or not committed.count()
            self._writes[table_id] = SpilledWrites(self._engine.placement.spaces_for(table), indexed, is_empty)
            begin_hashes(self._writes[table_id], indexed)
        return self._writes[table_id]


def _batches_in(part: bytes) -> Iterator[TableWrites]:
    batches = unpack(part)
    if not isinstance(batches, list) or not all(isinstance(batch, bytes) for batch in batches):
        raise ProtocolError("invalid part of a staged commit")
    for batch in batches:
        yield from WriteSet.from_bytes(batch).tables


def _claims_in(stage: Stage, table_id: int) -> Iterator[tuple[Writes, IndexKeys]]:
    parts = filter(None, map(Joiner().add, map(stage.part, range(len(stage.parts)))))
    for part in islice(parts, 1, None):
        for table in _batches_in(part):
            if table.table_id == table_id and table.keys is not None:
                yield table.rows, table.keys


def add_staged_rows(rest: WriteSet, outlines: list[Any], stage: Stage, writes: Mapping[int, Writes]) -> None:
    """Complete the decoded result of `OutgoingRows.rest`. Raises ProtocolError."""
    tables = {table.table_id: table for table in rest.tables}
    for outline in outlines:
        match outline:
            case [int(table_id), bytes(low), bytes(high), bool(are_new), bool(deletes), *listed] if (
                table_id in tables and table_id in writes
            ):
                table, rows = tables[table_id], writes[table_id]
                if isinstance(table.rows, MovingWrites) and isinstance(rows, SpilledWrites):
                    rows.origins = table.rows.origins
                table.rows = rows
                claims = partial(_claims_in, stage, table_id)
                table.staged = Staged(KeyRange(low, high, are_new), deletes, claims, bool(listed))
            case _:
                raise ProtocolError("the parts of a staged commit do not match its tables")
