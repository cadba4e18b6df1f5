"""What a durable database writes of its changes, and how they are done again when it starts (the log is :mod:`exdbsql.engine.log.wal`).

A change is written before it is published, as what it does to rows and not as the statement that made it: a statement may read clocks.
Definitions are written as their statements, which mean the same each time: what differs from run to run, they have given
to rows already (:mod:`exdbsql.engine.ddl.new_columns`). One record is one transaction, whole or not at all::

    ["row", position, table id, key, row]                          the most frequent one
    ["rows", position, changes, dots, merges]                      a commit, or what an exchange has brought
    ["ddl", position, statements, sequences, changes, dots]        definitions, and the rows that belong to them
    ["sequence", id, next value]
    ["tombstones", position, table id, vector]                     those that it covers are forgotten
    ["shipped", position, operation, source, tables]               what an exchange has prepared, and its verdict is still to come
    ["settled", position, operation]                               it has come

`position` is that of the replicated log behind which the change lies. Changes are ``[table id, keys, rows]``, a row being None where it goes.

On a node of a cluster the replicated tables are the replicated log's, which is kept beside this: of them nothing is written here, nor of temporary tables.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeAlias

from exdbsql.engine.ddl.ddl_commits import prepare_with_ddl_again
from exdbsql.engine.ddl.definitions import put_in_force, work_out
from exdbsql.engine.log.wal import WriteAheadLog
from exdbsql.engine.mvcc.version_vectors import Dots, KeyDots, StoreDots, merged
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.query.parser.nesting import with_room
from exdbsql.engine.txn.commits import Changes, PreparedCommit, set_aside
from exdbsql.engine.txn.write_set import WriteSet, key_from_wire, rows_by_key
from exdbsql.schema.base.coercion_rules import marked, under_rules_of
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.table import TableKind
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import pack, unpack_tuples

if TYPE_CHECKING:
    from exdbsql.engine.database import Database
    from exdbsql.engine.mvcc.table import TableStore

Vector: TypeAlias = Mapping[int, int]
Merge: TypeAlias = "tuple[TableStore, Vector, Vector, Sequence[Key]]"
"""What an exchange has made of a table beside its rows: vector and floor to take in, keys that are gone without a tombstone."""


class Redo:
    """Writes the changes of one database; a part of it (``Database.redo``).

    Every call is made under the commit lock.

    Attributes:
        written: where in the log the last of them ends.
        sequences_end: up to there the log has to be on the disk before somebody is told a value of a sequence.
    """

    def __init__(self, database: "Database", log: WriteAheadLog) -> None:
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

    def rows(self, changes: Changes, position: int, dots: Sequence[StoreDots], merges: Sequence[Merge] = ()) -> bool:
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
        self, texts: Sequence[str], sequences: Mapping[int, int], changes: Changes, dots: Sequence[StoreDots]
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
        """Its verdict is known, and what follows from that is written."""
        self._write(["settled", self._database.head[1], operation])


def shipped_record(position: int, operation: str, source: int, tables: list[Any]) -> bytes:
    """What `Redo.shipped` writes, for a checkpoint too."""
    return pack(["shipped", position, operation, source, tables])


def _pairs(mapping: Mapping[int, int]) -> list[tuple[int, int]]:
    return list(mapping.items())


def changes_to_wire(changes: Changes) -> list[Any]:
    """Changes as the records have them."""
    return [[store.definition.id, list(writes), list(writes.values())] for store, writes in changes]


def _dots(dots: Sequence[StoreDots]) -> list[Any]:
    return [[store.definition.id, [[key, *dot] for key, dot in keyed]] for store, keyed in dots if keyed]


class Replay:
    """Does again what a log holds, in a database that nobody uses yet and that writes nothing itself."""

    def __init__(self, database: "Database") -> None:
        self._database = database
        self._kinds: Mapping[str, Callable[..., None]] = {
            "row": self._row,
            "rows": self._rows,
            "ddl": self._ddl,
            "sequence": self._sequence,
            "tombstones": self._tombstones,
            "shipped": self._shipped,
            "settled": self._settled,
        }

    def play(self, record: Sequence[Any]) -> None:
        """One record, as `unpack_tuples` gives it.

        Raises:
            OperationalError: XX001, it does not fit the database as it is.
        """
        try:
            kind, *parts = record
            self._kinds[kind](*parts)
        except (KeyError, TypeError, ValueError, IndexError) as problem:
            raise OperationalError(
                f"a record of the log cannot be applied: {type(problem).__name__} {problem}", sqlstate=DATA_CORRUPTED
            ) from problem

    def prepare(self, changes: Sequence[Any], texts: Sequence[str] = ()) -> PreparedCommit | None:
        """A commit whose verdict is still to come with the log of a cluster: set its rows aside again.

        Args:
            changes: what it changes of own tables.
            texts: its DDL; the changes are of tables as that makes them.

        Returns:
            None where its DDL does not fit: others have changed the definitions first, so it is void.
        """
        database = self._database
        with database.commit_lock:
            if texts:
                written = {table_id: rows_by_key(keys, rows) for table_id, keys, rows in changes}
                return with_room(partial(prepare_with_ddl_again, database, texts, written))
            made = self._changes(changes)
            prepared = PreparedCommit(WriteSet(0, ()), made)
            prepared.reserved_in = set_aside(made, prepared, database.links)
        return prepared

    def _store(self, table_id: int) -> "TableStore":
        return self._database.tables_by_id[table_id]

    def _row(self, _: int, table_id: int, key: Any, row: Row | None) -> None:
        self._publish([(self._store(table_id), {key: row})], ())

    def _rows(self, _: int, changes: Sequence[Any], dots: Sequence[Any], merges: Sequence[Any] = ()) -> None:
        self._publish(self._changes(changes), self._dots(dots))
        for table_id, vector, floor, gone in merges:
            take_in(self._store(table_id).distributed, dict(vector), dict(floor), [key_from_wire(key) for key in gone])

    def _ddl(
        self,
        _: int,
        texts: Sequence[str],
        sequences: Sequence[tuple[int, int]],
        changes: Sequence[Any],
        dots: Sequence[Any],
    ) -> None:
        database = self._database
        written = {table_id: dict.fromkeys(map(key_from_wire, keys)) for table_id, keys, _ in changes}
        with database.commit_lock:
            statements = under_rules_of(texts, parse_ddl, "\n;\n".join(texts), database.dictionary.types)
            adoption = under_rules_of(texts, work_out, database, statements, written=written)
            adoption.restarted.update(sequences)
            put_in_force(database, adoption)
        self._publish(self._changes(changes), self._dots(dots))

    def _sequence(self, sequence_id: int, upcoming: int) -> None:
        self._database.sequences.set(sequence_id, upcoming)

    def _tombstones(self, _: int, table_id: int, known_to_all: Sequence[tuple[int, int]]) -> None:
        store = self._store(table_id)
        if store.distributed is not None:
            store.distributed.forget_tombstones(store.rows, dict(known_to_all))

    def _shipped(self, _: int, operation: str, source: int, tables: Sequence[Any]) -> None:
        self._database.exchange.prepare_again(operation, source, tables)

    def _settled(self, _: int, operation: str) -> None:
        self._database.exchange.finish(operation, False)

    def _changes(self, changes: Sequence[Any]) -> Changes:
        return [(self._store(table_id), rows_by_key(keys, rows)) for table_id, keys, rows in changes]

    def _dots(self, dots: Sequence[Any]) -> list[StoreDots]:
        made: list[StoreDots] = []
        for table_id, keyed in dots:
            pairs: KeyDots = [(key_from_wire(key), (origin, counter)) for key, origin, counter in keyed]
            made.append((self._store(table_id), pairs))
        return made

    def _publish(self, changes: Changes, dots: Sequence[StoreDots]) -> None:
        database = self._database
        with database.commit_lock:
            database.publish(changes, database.head[1], dots)
            database.prune_locked()


def take_in(dots: Dots | None, vector: Vector, floor: Vector, gone: Sequence[Key]) -> None:
    """What an exchange makes of a DISTRIBUTED table when its rows are there."""
    if dots is not None:
        dots.vector = merged(dots.vector, vector)
        dots.floor = merged(dots.floor, floor)
        dots.forget(gone)


def read(record: bytes) -> Any:
    """A record as `Replay` takes it."""
    return unpack_tuples(record)
