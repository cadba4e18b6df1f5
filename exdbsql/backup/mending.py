"""Keeps a database consistent with its definitions although rows or commits are lost. Each change is listed."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, Final

from exdbsql.backup.trial_recovery import SMALL
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.definitions import SchemaChange
from exdbsql.engine.durability.gathering import Gathering
from exdbsql.engine.durability.logged_parts import LoggedParts
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log.redo import read
from exdbsql.engine.log.unapplied import describe
from exdbsql.engine.mvcc.base.batches import CACHED_ROWS
from exdbsql.engine.mvcc.base.derived_rows import sized_batches
from exdbsql.engine.mvcc.base.expression_errors import with_known_errors
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.engine.txn.integrity.foreign_key_checks import Written, validate_rows
from exdbsql.schema.errors import ConflictError, Error, OperationalError
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.structures.copies import replace

_UNVERIFIED: Final = (
    "commits after a lost one are included: if that one changed keys or columns, their values can be in the wrong rows"
    " or columns; domains and partition bounds are not verified"
)


class _CheckedReplay(Replay):
    """Refuses a commit that does not fit the tables, before any part of it is applied.

    A table whose rewrite is left out is *outdated*. Later commits have other keys or columns for it.
    """

    def __init__(self, engine: MendedEngine) -> None:
        super().__init__(engine)
        self._engine = engine
        self._outdated: set[int] = set()

    def discard_unpublished(self) -> None:
        self._gathering = Gathering(self._database)

    def _store(self, table_id: int) -> StoredTable:
        if table_id in self._outdated:
            raise KeyError(table_id)
        return super()._store(table_id)

    def _rows(self, position: int, changes: Sequence[Any], dots: Sequence[Any], merges: Sequence[Any] = ()) -> None:
        if len(changes) > 1:  # The tables may be published one by one.
            self._engine.check_columns(self._changes(changes))
        super()._rows(position, changes, dots, merges)

    def _resolved(self, position: int, data: bytes, changes: Sequence[Any], dots: Sequence[Any]) -> None:
        rewritten = {change.table_id for change in ResolvedDdl.from_bytes(data).tables if not change.is_kept}
        try:
            if outdated := self._outdated & {*rewritten, *map(itemgetter(0), changes)}:
                raise KeyError(outdated)
            super()._resolved(position, data, changes, dots)
        except Exception:
            self._outdated |= rewritten
            raise

    def _prepare(self, resolved: ResolvedDdl, written: Written) -> SchemaChange:
        """A lost commit may have filled the columns of a new primary key. No backup with a NULL key would load."""
        schema_change = super()._prepare(resolved, written)
        self._engine.check_columns([(schema_change.stores[table_id], rows) for table_id, rows in written.items()])
        for store in filter(None, map(schema_change.stores.get, schema_change.touched)):
            is_rebuilt = store is not self._database.tables_by_id.get(store.definition.id)
            if is_rebuilt and store.primary is not None and any(map(store.primary.is_null, store.rows_at())):
                raise OperationalError(
                    f'the primary key of table "{store.name}" would be NULL', sqlstate=DATA_CORRUPTED
                )
        return schema_change


class MendedEngine(Engine):
    """The engine of a salvage.

    Attributes:
        losses: one sentence for each damage, loss and change.
    """

    def __init__(self) -> None:
        super().__init__(Dictionary(), settings=SMALL)
        self.losses: list[str] = []
        self._lacks_commits = False

    def play_after_loss(self, records: Iterable[bytes | None]) -> None:
        """Apply each record that still fits. None stands for lost ones."""
        replay, parts, skipped = _CheckedReplay(self), LoggedParts(self.disk), Counter[str]()
        for record in records:
            self._lacks_commits |= record is None or bool(skipped)
            try:
                if record is not None and (joined := parts.join(read(record))):
                    replay.play(joined)
                    if self._lacks_commits and _UNVERIFIED not in self.losses:
                        self.losses.append(_UNVERIFIED)
            except Exception as problem:
                if self.health.failure or (
                    isinstance(problem, OperationalError) and problem.sqlstate[:2] in ("53", "58")
                ):
                    raise
                is_unknown = isinstance(problem, KeyError | ConflictError)
                skipped["they depend on a lost commit" if is_unknown else describe(problem)] += 1
                replay.discard_unpublished()
        self.losses += [f"{count:,} later commits are left out: {cause}" for cause, count in skipped.items()]

    def check_columns(self, changes: Changes) -> None:
        """Raise XX001 if rows do not fit their table, which a lost commit may have altered."""
        for store, writes in changes if self._lacks_commits else ():
            _check_columns(store, filter(None, writes.values()))

    def publish(self, changes: Changes, position: int, *arguments: Any, **options: Any) -> None:
        """A lost commit may have freed a unique value that a later one takes."""
        self.check_columns(changes)
        for store, writes in changes if self._lacks_commits else ():
            if outdated := dict.fromkeys(key for key in _conflicting(store, writes) if key not in writes):
                self.losses += [
                    f'table "{store.name}": the outdated {key_text(store, key)} is left out, because it conflicts with a later row'
                    for key in outdated
                ]
                super().publish([(store, outdated)], position, ())
        super().publish(changes, position, *arguments, **options)

    def mend(self) -> None:
        """Prepare the backup. The engine serves nothing else afterwards."""
        self._advance_sequences()
        self._number_rows()
        self._invalidate_foreign_keys()
        if self._lacks_commits:
            tables = {name: self._relaxed(table) for name, table in self.dictionary.tables.items()}
            self.dictionary = self.dictionary.changed(tables=tables)

    def _values(self, table: Table, column: str) -> Iterator[Any]:
        for part in subtree_of(self.dictionary, table):
            yield from map(itemgetter(part.column_index(column)), self.tables[part.name].rows_at().values())

    def _advance_sequences(self) -> None:
        for sequence in self.dictionary.sequences.values():
            if sequence.owned_by is None or sequence.cycle or sequence.owned_by[0] not in self.tables:
                continue
            name, column = sequence.owned_by
            values = self._values(self.dictionary.tables[name], column)
            used = (one for one in values if type(one) is int and sequence.minimum <= one <= sequence.maximum)
            last = (max if sequence.increment > 0 else min)(used, default=None)
            upcoming = self.sequences.upcoming.get(sequence.id, sequence.start)
            if last is not None and (last - upcoming) * sequence.increment >= 0:
                self.sequences.set(sequence.id, last + sequence.increment)
                self.losses.append(f'sequence "{sequence.name}" now continues after {last}')

    def _number_rows(self) -> None:
        """An exchange finds a DISTRIBUTED row by its dot."""
        for store in self.tables.values():
            if (dots := store.distributed) is not None:
                for keys, rows in sized_batches(store.rows_at(), CACHED_ROWS):
                    with self.commit_lock:
                        found = zip(keys, rows, dots.get_many(keys), strict=True)
                        super().publish([(store, {key: row for key, row, dot in found if not dot})], self.head[1])

    def _invalidate_foreign_keys(self) -> None:
        tables = dict(self.dictionary.tables)
        for store in (one for one in self.tables.values() if not one.definition.has_late_constraints):
            for reference in self.links.outgoing.get(store, ()):
                if reference.key.is_valid and reference.whole is None and validate_rows(reference, {}) is not None:
                    name, table = reference.key.name, tables[store.name]
                    keys = (replace(key, is_valid=False) if key.name == name else key for key in table.foreign_keys)
                    tables[store.name] = replace(table, foreign_keys=tuple(keys))
                    self.losses.append(
                        f'table "{store.name}": foreign key "{name}" is now NOT VALID, because it refers to lost rows'
                    )
        self.dictionary = self.dictionary.changed(tables=tables)

    def _relaxed(self, table: Table) -> Table:
        """A lost commit may have corrected rows for a later constraint. The replay does not validate that again."""
        if table.has_late_constraints:
            return table
        columns, checks = list(table.columns), list(table.checks)
        for at, column in enumerate(columns):
            if column.not_null and any(value is None for value in self._values(table, column.name)):
                columns[at] = replace(column, not_null=False, identity=None)
                self.losses.append(
                    f'table "{table.name}": column "{column.name}" now allows NULL, which outdated rows have'
                    + (", and is no longer an identity column" if column.identity else "")
                )
        for at, check in enumerate(checks):
            is_lasting = check.is_valid and not compiler().check_is_volatile(self.dictionary, table, check)
            if is_lasting and not check.uses_session_zone and self._has_row(table, f"NOT ({check.expression})"):
                checks[at] = replace(check, is_valid=False)
                self.losses.append(
                    f'table "{table.name}": check "{check.name}" is now NOT VALID, because outdated rows violate it'
                )
        return replace(table, columns=tuple(columns), checks=tuple(checks))

    def _has_row(self, table: Table, condition: str) -> bool:
        """Whether a condition holds or fails for a row of a table or its partitions."""
        for part in subtree_of(self.dictionary, table):
            try:
                holds = compiler().condition_function(condition, self, part)
                if any(map(with_known_errors("a constraint", holds), self.tables[part.name].rows_at().values())):
                    return True
            except OperationalError:
                raise
            except Error:
                return True
        return False


def _check_columns(store: StoredTable, rows: Iterable[Row]) -> None:
    table = expanded(store.definition)
    for row in rows:
        if len(row) != len(table.columns) or not all(map(partial(_fits, table), table.columns, row)):
            raise OperationalError(
                f'their rows do not fit the columns of table "{store.name}"', sqlstate=DATA_CORRUPTED
            )


def _fits(table: Table, column: Column, value: object) -> bool:
    if value is None:
        return table.may_be_null(column)
    try:
        return column.type.is_json or column.type.is_array or type(column.type.coerce(value)) is type(value)
    except Error:
        return False


def _conflicting(store: StoredTable, writes: Writes) -> Iterator[Key]:
    for index in () if store.definition.has_late_constraints else store.checked_indexes:
        for value in map(index.value_of, filter(None, writes.values())):
            if index.holds(value) and not index.is_null(value):
                if isinstance(index, ExclusionIndex):
                    yield from (key for _, key in store.conflicting(index, value))
                elif index.unique:
                    yield from store.lookup(index, (value,))
