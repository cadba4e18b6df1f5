"""The redo records of the write-ahead log (:mod:`exdbsql.engine.log.wal`). :mod:`exdbsql.engine.durability.replay`
applies them.

A change is logged before it is published. DML is logged as rows, because statements may be nondeterministic. DDL is
logged as its result (:mod:`exdbsql.engine.txn.altering.resolved_ddl`). Each record is one atomic transaction::

    ["row", position, table id, key, row]                       a single-row commit
    ["rows", position, changes, dots, merges]                   a commit or a completed exchange
    ["resolved", position, resolved DDL, changes, dots]         DDL and the rows of its transaction
    ["part", position, key, number, chunk]                      computed values of a later "resolved" record
    ["spill", position, number, is first, part]                 rows of a later record in the same segment
    ["sequence", id, next value]
    ["tombstones", position, table id, vector]                  removal of the covered tombstones
    ["shipped", position, operation, source, tables]            a prepared exchange
    ["staged", position, operation, number, piece]              rows or quarantined changes of the next "shipped" record
    ["installed", position, operation, first dots]              the commit and end of a large exchange
    ["settled", position, operation]                            the end of a prepared exchange
    ["history", position, run, log index, serial]               a place in the history of commits (level 4)
    ["stamp", position, serial, time, role]                     what the history needs of the next commit (level 4)
    ["stamp", ..., [table id, keys, origins], ...]              the same with the origins of its rows (level 6)

`position` is the replicated log position that precedes the change. A change is ``[table id, keys, rows]``, with None
for a deleted row. In the "rows" record of a standalone database without dots, a large change without deletions is
``[table id, BY_COLUMN, batches]`` (:mod:`exdbsql.schema.types.column_batches`). Spilled writes are
``[table id, SPILLED, [number, count]]``. Their parts have no effect without that record.

The dots of a table are ``[table id, [[key, origin, counter], ...]]``, or ``[table id, origin, first counter]`` if its
change is SPILLED. A provenance may follow either counter.

Temporary tables are not logged. On a cluster node, replicated tables are stored by the replicated log instead.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import TYPE_CHECKING, Any, Final, Protocol

from exdbsql.engine.log.features import Features
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.version_vectors import DotRun, Dots
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.commit_dots import LoggedRuns, TableDots
from exdbsql.engine.mvcc.tables.commit_outlines import forget_swept_notes
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge, merged
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.column_batches import BY_COLUMN, pack_batches, suits_columns
from exdbsql.schema.types.long_arrays import unpack_changes

if TYPE_CHECKING:
    from exdbsql.engine.log.wal import WriteAheadLog
    from exdbsql.engine.mvcc.tables.table import StoredTable

SPILLED: Final = 3
_UNSYNCED_PARTS: Final = 32
"""The sync of another commit must not have to write more."""

type LoggedChanges = Sequence[tuple[StoredTable, Mapping[Key, Row | None]]]
type Vector = Mapping[int, int]
type Merge = tuple[StoredTable, Knowledge, Vector, Sequence[Key], ConflictLog]
"""The arguments of `take_in` for a table."""


class LoggedDatabase(Protocol):
    """The database state that determines the contents of a record."""

    head: tuple[int, int]
    in_cluster: bool
    features: Features


class Redo:
    """Writes the redo records of a database. Callers hold the commit lock.

    Attributes:
        written: the log offset after the last record.
        sequences_end: the offset that must be synced before a sequence value is returned.
    """

    def __init__(self, database: LoggedDatabase, log: WriteAheadLog, *, by_column: bool = False) -> None:
        self._by_column = by_column
        self._database = database
        self._log = log
        self.written = 0
        self.sequences_end = 0
        self._ahead: dict[int, int] = {}  # by number, the segment that has all its parts

    @property
    def end(self) -> int:
        """The log offset after all records, also the parts of large commits. It needs no lock."""
        return self._log.end

    def keeps(self, store: StoredTable) -> bool:
        """Whether changes of this table are written here."""
        is_in_cluster_log = store.kind is TableKind.REPLICATED and self._database.in_cluster
        return not (is_in_cluster_log or store.definition.is_temporary)

    def stop(self, failure: OperationalError) -> None:
        """See `WriteAheadLog.stop`."""
        self._log.stop(failure)

    def _write(self, record: list[Any]) -> None:
        self._append(pack(record))

    def _append(self, record: bytes) -> None:
        self._log.append(record)
        self.written = self._log.end

    def rows(
        self, changes: LoggedChanges, position: int, dots: Sequence[TableDots], merges: Sequence[Merge] = ()
    ) -> bool:
        """Log the changes of one version and return True. An interrupted call writes nothing."""
        kept = [change for change in changes if self.keeps(change[0])]
        if len(kept) == 1 and len(kept[0][1]) == 1 and not (dots or merges):
            store, writes = kept[0]
            ((key, row),) = writes.items()
            self._write(["row", position, store.definition.id, key, row])
        elif kept or merges:
            more = merges_to_wire(merges)
            by_column = self._by_column and not (merges or any(keyed for _, keyed in dots))
            self._write(["rows", position, self.with_parts(kept, by_column), dots_to_wire(self._database, dots), more])
        return True

    def definitions(self, resolved: bytes, changes: LoggedChanges, dots: Sequence[TableDots]) -> bool:
        """Log DDL and its rows, which have the final ids of their tables. Return True, like `rows`."""
        kept = [(store, writes) for store, writes in changes if not store.definition.is_temporary]
        self._write(
            ["resolved", self._database.head[1], resolved, self.with_parts(kept), dots_to_wire(self._database, dots)]
        )
        return True

    @property
    def is_logging_parts(self) -> bool:
        """Whether a new segment would make a commit log its parts again, under the commit lock."""
        return bool(self._ahead)

    @contextmanager
    def parts_ahead(
        self, changes: LoggedChanges, lock: AbstractContextManager[Any], run: Callable[[Iterator[int]], object] = sum
    ) -> Iterator[None]:
        """Log the parts of spilled writes for the commit in the block. `run` takes the steps, which take the `lock`."""
        spilled = spilled_of([change for change in changes if self.keeps(change[0])])

        def steps() -> Iterator[int]:
            for number, writes in spilled.items():
                self._ahead[number] = self.segment
                for count, record in enumerate(part_records(self._database.head[1], number, writes), 1):
                    with lock:
                        self._log.append(record)
                    if not count % _UNSYNCED_PARTS:
                        self._log.sync()
                    yield writes.row_count * len(record) // (writes.size + len(record))

        try:
            run(steps())
            yield
        finally:
            for number in spilled:
                self._ahead.pop(number, None)

    def with_parts(self, changes: LoggedChanges, by_column: bool = False) -> list[Any]:
        """Return `changes_to_wire`, after logging those parts that the segment lacks."""
        spilled = spilled_of(changes)
        for number, writes in spilled.items():
            if self._ahead.get(number) != self.segment:
                for record in part_records(self._database.head[1], number, writes):
                    self._append(record)
        return changes_to_wire(changes, by_column, bool(spilled))

    def part(self, key: bytes, number: int, chunk: bytes) -> None:
        """Log computed values ahead of their DDL, whose record must be in the same `segment`."""
        self._write(["part", self._database.head[1], key, number, chunk])

    @property
    def segment(self) -> int:
        """See `WriteAheadLog.segment`."""
        return self._log.segment

    def sequence(self, sequence_id: int, upcoming: int) -> None:
        """Log the restart position of a sequence."""
        if not self._database.in_cluster:
            self._write(["sequence", sequence_id, upcoming])
            self.sequences_end = self.written

    def history(self, run: str, entry: int, serial: int) -> None:
        """Log a place in the history of commits (:mod:`exdbsql.engine.history.recorder`)."""
        self._write(["history", self._database.head[1], run, entry, serial])

    def stamp(self, serial: int, time_us: int, role: str, changes: LoggedChanges = ()) -> None:
        """Log what recovery needs to add the next commit to that history."""
        record = ["stamp", self._database.head[1], serial, time_us, role]
        for store, writes in changes:
            if origins := getattr(writes, "origins", None):
                record.append([store.definition.id, [*origins], [*origins.values()]])
        self._write(record)

    def empty(self) -> None:
        """Log a commit without changes."""
        self._write(["rows", self._database.head[1], (), (), ()])

    def sync(self) -> None:
        """Wait until the records are on disk. This needs no lock."""
        self._log.sync(self.written)

    def tombstones(self, store: StoredTable, known_to_all: Vector) -> None:
        """Log the removal of the tombstones that this vector covers."""
        self._write(["tombstones", self._database.head[1], store.definition.id, _pairs(known_to_all)])

    def shipped(self, operation: str, source: int, tables: list[Any]) -> None:
        """Log a prepared exchange, so that recovery restores it."""
        self._append(shipped_record(self._database.head[1], operation, source, tables))

    def staged(self, operation: str, number: int, piece: list[Any]) -> None:
        """Log a piece of a large exchange. Number 0 replaces all earlier pieces."""
        self._append(staged_record(self._database.head[1], operation, number, piece))

    def installed(self, operation: str, first_dots: Mapping[int, Dot]) -> None:
        """Log the commit of a prepared exchange, with the first dot of its resolved conflicts by table id."""
        self._write(["installed", self._database.head[1], operation, list(first_dots.items())])

    def settled(self, operation: str) -> None:
        """Log the end of an exchange whose effects are already logged."""
        self._write(["settled", self._database.head[1], operation])


def shipped_record(position: int, operation: str, source: int, tables: list[Any]) -> bytes:
    """What `Redo.shipped` writes, for a checkpoint too."""
    return pack(["shipped", position, operation, source, tables])


def staged_record(position: int, operation: str, number: int, piece: list[Any]) -> bytes:
    """What `Redo.staged` writes, for a checkpoint too."""
    return pack(["staged", position, operation, number, piece])


def _pairs(mapping: Mapping[int, int]) -> list[tuple[int, int]]:
    return list(mapping.items())


def spilled_of(changes: LoggedChanges) -> dict[int, SpilledWrites]:
    """Return by number the writes that are logged in parts."""
    return {writes.rows.number: writes for _, writes in changes if type(writes) is SpilledWrites}


def part_records(position: int, number: int, writes: SpilledWrites) -> Iterator[bytes]:
    """Yield the "spill" records of some writes."""
    return (pack(["spill", position, number, not at, part]) for at, part in enumerate(writes.parts()))


def changes_to_wire(changes: LoggedChanges, by_column: bool = False, in_parts: bool = False) -> list[Any]:
    """Changes as the records have them."""
    return [
        [store.definition.id, SPILLED, [writes.rows.number, len(writes)]]
        if in_parts and type(writes) is SpilledWrites
        else [store.definition.id, BY_COLUMN, pack_batches(writes if store.key_of is None else None, writes.values())]
        if by_column and suits_columns(len(writes), len(store.definition.columns)) and all(writes.values())
        else [store.definition.id, list(writes), list(writes.values())]
        for store, writes in changes
    ]


def dots_to_wire(database: LoggedDatabase, dots: Sequence[TableDots]) -> list[Any]:
    """Dots as the records have them."""
    return [
        [store.definition.id, made.origin, made.first, *filter(None, [made.provenance])]
        if isinstance(made, DotRun) and spilled_of([(store, made.writes)])
        else [store.definition.id, [[key, *dot] for key, dot in store.distributed.listed(made)]]
        for store, made in dots
        if made and store.distributed is not None
    ]


def runs_from_wire(dots: Sequence[Any]) -> LoggedRuns:
    """Return the runs among the result of `dots_to_wire`."""
    return {one: (parts[0], parts[1], parts[2] if parts[2:] else 0) for one, *parts in dots if len(parts) > 1}


def merges_to_wire(merges: Sequence[Merge]) -> list[Any]:
    """Merges as the records have them."""
    return [
        [store.definition.id, knowledge.to_wire(), _pairs(floor), list(gone), *conflicts.to_wire()]
        for store, knowledge, floor, gone, conflicts in merges
    ]


def take_in(
    dots: Dots | None, knowledge: Knowledge, floor: Vector, gone: Sequence[Key], conflicts: ConflictLog
) -> None:
    """After an exchange has stored its rows, set the knowledge, raise the floor and drop the dots of `gone`."""
    if dots is not None:
        dots.knowledge = knowledge
        dots.floor = merged(dots.floor, floor)
        dots.forget(gone)
        dots.conflicts.extend(conflicts, knowledge)
        dots.conflicts.aliases.extend(conflicts.aliases, dots.get)
        if conflicts.deletes.outlines:
            forget_swept_notes(dots)


def read(record: bytes) -> Any:
    """A record as `Replay` takes it."""
    return unpack_changes(record, 2)
