"""Replays redo records during crash recovery. :mod:`exdbsql.engine.log.redo` defines their format."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any, Final

from exdbsql.engine.database import Database
from exdbsql.engine.ddl.definitions import SchemaChange, install_schema_change
from exdbsql.engine.ddl.in_doubt_commits import prepare_with_ddl_again
from exdbsql.engine.ddl.recorded_ddl import recorded_ddl
from exdbsql.engine.ddl.schema_change import prepare_schema_change
from exdbsql.engine.durability.gathering import Gathering
from exdbsql.engine.durability.logged_parts import LoggedParts, Parts
from exdbsql.engine.log.redo import SPILLED, Merge, take_in
from exdbsql.engine.log.unapplied import cannot_apply
from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.tables.commit_dots import TableDots, dot_run
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, with_parts
from exdbsql.engine.txn.certifying.moved_rows import Origins, with_origins
from exdbsql.engine.txn.certifying.write_set import WriteSet, key_from_wire, rows_by_key
from exdbsql.engine.txn.commits import Changes, PreparedCommit, reserve
from exdbsql.engine.txn.integrity.foreign_key_checks import Written
from exdbsql.engine.upgrade import text_ddl
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.threads.steps import run_steps
from exdbsql.schema.types.column_batches import BY_COLUMN

_GATHERED: Final = ("row", "rows", "sequence", "stamp")
"""The kinds of record that do not need the rows of earlier ones."""


def _records(first: int, last: int) -> str:
    return f"{f'log record {last}' if first == last else f'log records {first} to {last}'} after the checkpoint"


class Replay:
    """Applies redo records to a database that is not yet in use and is not logging."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._gathering = Gathering(database)
        self._parts: dict[tuple[bytes, int], bytes] = {}
        self._origins: dict[int, Origins] = {}  # The history needs them for the commit after a stamp.
        self._kinds: Mapping[str, Callable[..., None]] = {
            "row": self._row,
            "rows": self._rows,
            "part": self._part,
            "resolved": self._resolved,
            "ddl": self._text,
            "sequence": self._sequence,
            "tombstones": self._tombstones,
            "shipped": self._shipped,
            "staged": self._staged,
            "installed": self._installed,
            "settled": self._settled,
            "history": lambda _, *place: database.history.replay_place(*place),
            "stamp": self._stamp,
        }

    def play(self, record: Sequence[Any]) -> None:
        """Apply one decoded record, whose parts are joined."""
        self.gather(*record)
        self._gathering.publish()

    def play_all(self, records: Iterable[Sequence[Any]], before_record: Callable[[int], None] | None = None) -> None:
        """Apply the records after a checkpoint. Consecutive changes of rows are published together.

        With `before_record`, each record is published alone. That function gets the number of applied records.

        Raises:
            OperationalError: XX001, a record cannot be applied.
        """
        parts, first, number = LoggedParts(self._database.disk), 1, 0
        for number, record in enumerate(records, 1):
            if before_record is not None:
                before_record(number - 1)
            is_alone = before_record is not None or record[0] not in _GATHERED
            if is_alone:
                self._publish_records(first, number - 1)
                first = number
            try:
                if joined := parts.join(record):
                    self.gather(*joined)
            except Exception as problem:
                raise cannot_apply(_records(first, number), problem) from problem
            if is_alone:
                self._publish_records(first, number)
                first = number + 1
        self._publish_records(first, number)

    def gather(self, kind: str, *parts: Any) -> None:
        """Like `play`, but rows may wait for `publish_gathered`."""
        self._kinds[kind](*parts)

    def publish_gathered(self) -> None:
        """Publish the waiting rows."""
        self._gathering.publish()

    def _publish_records(self, first: int, last: int) -> None:
        try:
            self._gathering.publish()
        except Exception as problem:
            raise cannot_apply(_records(first, last), problem) from problem

    def prepare(self, changes: Sequence[Any], ddl: bytes | Sequence[str] = ()) -> PreparedCommit:
        """Restore the reservations of an in-doubt commit.

        Args:
            changes: what it changes of node-local tables.
            ddl: its DDL, resolved or as statements; the changes are of tables as that makes them.
        """
        database = self._database
        with database.commit_lock:
            if isinstance(ddl, bytes):
                return with_room(
                    lambda: prepare_with_ddl_again(database, ResolvedDdl.from_bytes(ddl), self._written(changes))
                )
            if ddl:
                return with_room(partial(text_ddl.prepare_again, database, ddl, self._written(changes)))
            made = self._changes(changes)
            prepared = PreparedCommit(WriteSet(0, ()), made)
            prepared.reserved_in = reserve(made, prepared, database.links)
        return prepared

    def _store(self, table_id: int) -> StoredTable:
        return self._database.tables_by_id[table_id]

    def _row(self, _: int, table_id: int, key: Any, row: Row | None) -> None:
        if self._database.history.logged_stamp is None:
            self._gathering.add(self._store(table_id), (key,), (row,))
        else:
            self._rows(0, [(table_id, (key,), (row,))], ())

    def _stamp(self, _: int, serial: int, time_us: int, role: str, *origins: Sequence[Any]) -> None:
        self._origins = {
            table_id: dict(zip(map(key_from_wire, keys), map(key_from_wire, former), strict=True))
            for table_id, keys, former in origins
        }
        self._database.history.replay_stamp(serial, time_us, role, self.publish_gathered)

    def _rows(self, _: int, changes: Sequence[Any], dots: Sequence[Any], merges: Sequence[Any] = ()) -> None:
        is_recorded = self._database.history.logged_stamp is not None
        if not (is_recorded or dots or merges or any(keys == SPILLED for _, keys, _ in changes)):
            for table_id, keys, rows in changes:
                self._gathering.add(self._store(table_id), keys, rows)
            return
        self._gathering.publish()
        made: list[Merge] = [
            (self._store(one), Knowledge.from_wire(known), dict(floor), [*map(key_from_wire, gone)], ConflictLog(*log))
            for one, known, floor, gone, *log in merges
        ]
        self._publish(self._changes(changes), dots, made)
        for store, knowledge, floor, gone, conflicts in made:
            with self._database.commit_lock:  # the table may be moving
                take_in(store.distributed, knowledge, floor, gone, conflicts)

    def _part(self, _: int, key: bytes, number: int, chunk: bytes) -> None:
        self._parts[key, number] = chunk

    def _resolved(self, _: int, data: bytes, changes: Sequence[Any], dots: Sequence[Any]) -> None:
        database, resolved = self._database, ResolvedDdl.from_bytes(data)
        if resolved.parts:
            parts = [self._parts.pop((resolved.build_key, number)) for number in range(sum(resolved.parts))]
            resolved = with_parts(resolved, parts)
        with ExitStack() as stack:
            with database.commit_lock:
                schema_change = self._prepare(resolved, self._written(changes))
                stack.enter_context(database.history.defining(partial(recorded_ddl, resolved, schema_change), ""))
                install_schema_change(database, schema_change)
            self._publish(self._changes(changes), dots)

    def _prepare(self, resolved: ResolvedDdl, written: Written) -> SchemaChange:
        return prepare_schema_change(self._database, resolved, written)

    def _text(
        self, _: int, texts: Sequence[str], sequences: Sequence[Any], changes: Sequence[Any], dots: Sequence[Any]
    ) -> None:
        with self._database.commit_lock:
            text_ddl.replay_record(self._database, texts, sequences, self._written(changes))
        self._publish(self._changes(changes), dots)

    def _sequence(self, sequence_id: int, upcoming: int) -> None:
        self._database.sequences.set(sequence_id, upcoming)

    def _tombstones(self, _position: int, table_id: int, known_to_all: Sequence[tuple[int, int]]) -> None:
        store = self._store(table_id)
        if store.distributed is not None:
            with self._database.commit_lock:
                for _ in store.distributed.forget_tombstones(store, dict(known_to_all)):
                    pass

    def _shipped(self, _: int, operation: str, source: int, tables: Sequence[Any]) -> None:
        self._database.exchange.log.prepare_again(operation, source, tables)

    def _settled(self, _: int, operation: str) -> None:
        run_steps(self._database.exchange.finish(operation, False))

    def _staged(self, _: int, operation: str, number: int, piece: Sequence[Any]) -> None:
        self._database.exchange.log.stage_again(operation, number, piece)

    def _installed(self, _: int, operation: str, first_dots: Sequence[Any]) -> None:
        self._database.exchange.log.install_again(operation, dict(first_dots))

    def _changes(self, changes: Sequence[Any]) -> Changes:
        return [(store := self._store(one), self._writes(keys, rows, store)) for one, keys, rows in changes]

    def _written(self, changes: Sequence[Any]) -> Written:
        return {table_id: self._writes(keys, rows) for table_id, keys, rows in changes}

    def _writes(self, keys: Any, rows: Any, store: StoredTable | None = None) -> Writes:
        if keys == BY_COLUMN and store is not None:
            return {key: row for batch in rows for key, row in zip(*store.unpack(batch), strict=True)}
        if isinstance(rows, Parts):
            return rows.writes(store)
        return rows if isinstance(rows, Mapping) else rows_by_key(keys, rows, store)

    def _dots(self, dots: Sequence[Any], changes: Changes) -> list[TableDots]:
        made: list[TableDots] = []
        for table_id, *parts in dots:
            store = self._store(table_id)
            if len(parts) == 1:
                made.append((store, [(key_from_wire(key), tuple(dot)) for key, *dot in parts[0]]))
            else:
                origin, first, *provenance = parts
                run = dot_run(store, self._database.dictionary, origin, first, dict(changes)[store], *provenance)
                made.append((store, run))
        return made

    def _publish(self, changes: Changes, dots: Sequence[Any], merges: Sequence[Merge] = ()) -> None:
        database = self._database
        if self._origins:
            changes = [(one, with_origins(rows, self._origins.get(one.definition.id, {}))) for one, rows in changes]
            self._origins = {}
        with database.commit_lock:
            database.publish(changes, database.head[1], self._dots(dots, changes), merges)
            database.pruner.prune_locked()
