"""What a durable database writes of its changes, and how they are done again when it starts (the log is :mod:`exdbsql.engine.log.wal`).

A change is written before it is published, as what it does to rows and not as the statement that made it: a statement may read clocks.
Definitions are written as their statements, which mean the same each time: what differs from run to run, they have given
to rows already (:mod:`exdbsql.engine.ddl.new_columns`). One record is one transaction, whole or not at all::

    ["row", position, table id, key, row]                          the most frequent one
    ["rows", position, changes, dots, merges]                      a commit, or what an exchange has brought
    ["ddl", position, statements, sequences, changes, dots]        definitions, and the rows that belong to them
    ["sequence", id, next value]
    ["tombstones", position, table id, vector]                     those that it covers are forgotten
    ["shipped", position, operation, source, tables]               what an exchange has prepared, and its outcome is still to come
    ["settled", position, operation]                               it has come

`position` is that of the replicated log behind which the change lies. Changes are ``[table id, keys, rows]``, a row being None where it goes.

On a node of a cluster the replicated tables are the replicated log's, which is kept beside this: of them nothing is written here, nor of temporary tables.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

from exdbsql.engine.log.wal import WriteAheadLog
from exdbsql.engine.mvcc.version_vectors import Dots, StoreDots, merged
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.schema.base.coercion_rules import marked
from exdbsql.schema.model.table import TableKind
from exdbsql.schema.types.codec import pack, unpack_tuples

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore

LoggedChanges: TypeAlias = "Sequence[tuple[TableStore, Mapping[Key, Row | None]]]"
Vector: TypeAlias = Mapping[int, int]
Merge: TypeAlias = "tuple[TableStore, Vector, Vector, Sequence[Key]]"
"""What an exchange has made of a table beside its rows: vector and floor to take in, keys that are gone without a tombstone."""


class LoggedDatabase(Protocol):
    """The database state that determines the contents of a record."""

    head: tuple[int, int]
    in_cluster: bool


class Redo:
    """Writes the changes of one database; a part of it (``Database.redo``).

    Every call is made under the commit lock.

    Attributes:
        written: where in the log the last of them ends.
        sequences_end: up to there the log has to be on the disk before somebody is told a value of a sequence.
    """

    def __init__(self, database: LoggedDatabase, log: WriteAheadLog) -> None:
        self._database = database
        self._log = log
        self.written = 0
        self.sequences_end = 0

    def keeps(self, store: "TableStore") -> bool:
        """Whether changes of this table are written here."""
        if store.definition.is_temporary:
            return False
        return store.kind is not TableKind.REPLICATED or not self._database.in_cluster

    def _write(self, record: list[Any]) -> None:
        self._append(pack(record))

    def _append(self, record: bytes) -> None:
        self._log.append(record)
        self.written = self._log.end

    def row(self, store: "TableStore", key: Key, row: Row | None, position: int) -> bool:
        """One row changes. True, in any case: who is interrupted before that has written nothing."""
        if self.keeps(store):
            self._write(["row", position, store.definition.id, key, row])
        return True

    def rows(
        self, changes: LoggedChanges, position: int, dots: Sequence[StoreDots], merges: Sequence[Merge] = ()
    ) -> bool:
        """A version is published; as `row`."""
        kept = [change for change in changes if self.keeps(change[0])]
        if kept or merges:
            more = [
                [store.definition.id, _pairs(vector), _pairs(floor), list(gone)]
                for store, vector, floor, gone in merges
            ]
            self._write(["rows", position, changes_to_wire(kept), _dots(dots), more])
        return True

    def definitions(
        self, texts: Sequence[str], sequences: Mapping[int, int], changes: LoggedChanges, dots: Sequence[StoreDots]
    ) -> bool:
        """Definitions come into force, and rows with them; on a node of a cluster the replicated log has them. True, as `row`."""
        if not self._database.in_cluster:
            kept = [(store, writes) for store, writes in changes if not store.definition.is_temporary]
            position = self._database.head[1]
            self._write(
                ["ddl", position, list(map(marked, texts)), _pairs(sequences), changes_to_wire(kept), _dots(dots)]
            )
        return True

    def sequence(self, sequence_id: int, upcoming: int) -> None:
        """A sequence goes on from there, at the latest."""
        if not self._database.in_cluster:
            self._write(["sequence", sequence_id, upcoming])
            self.sequences_end = self.written

    def tombstones(self, store: "TableStore", known_to_all: Vector) -> None:
        """Tombstones that this vector covers are about to be forgotten."""
        self._write(["tombstones", self._database.head[1], store.definition.id, _pairs(known_to_all)])

    def shipped(self, operation: str, source: int, tables: list[Any]) -> None:
        """An exchange is prepared here: the next life of the database has it prepared again."""
        self._append(shipped_record(self._database.head[1], operation, source, tables))

    def settled(self, operation: str) -> None:
        """Its outcome is known, and what follows from that is written."""
        self._write(["settled", self._database.head[1], operation])


def shipped_record(position: int, operation: str, source: int, tables: list[Any]) -> bytes:
    """What `Redo.shipped` writes, for a checkpoint too."""
    return pack(["shipped", position, operation, source, tables])


def _pairs(mapping: Mapping[int, int]) -> list[tuple[int, int]]:
    return list(mapping.items())


def changes_to_wire(changes: LoggedChanges) -> list[Any]:
    """Changes as the records have them."""
    return [[store.definition.id, list(writes), list(writes.values())] for store, writes in changes]


def _dots(dots: Sequence[StoreDots]) -> list[Any]:
    return [[store.definition.id, [[key, *dot] for key, dot in keyed]] for store, keyed in dots if keyed]


def take_in(dots: Dots | None, vector: Vector, floor: Vector, gone: Sequence[Key]) -> None:
    """What an exchange makes of a DISTRIBUTED table when its rows are there."""
    if dots is not None:
        dots.vector = merged(dots.vector, vector)
        dots.floor = merged(dots.floor, floor)
        dots.forget(gone)


def read(record: bytes) -> Any:
    """A record as `Replay` takes it."""
    return unpack_tuples(record)


def __getattr__(name: str) -> Any:
    if name != "Replay":
        raise AttributeError(name)
    from exdbsql.engine.durability.replay import Replay

    return Replay
