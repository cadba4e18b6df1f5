"""Transactions: a snapshot, buffered writes and savepoints. The read methods are in :mod:`exdbsql.engine.txn.reads`.

Writes go into per-table overlays. An undo log records the previous contents, and a savepoint is a position in that log.
Generated code checks each row as it is written (:mod:`exdbsql.engine.txn.table_code`). What it cannot prove is checked
by `end_statement`, so ``UPDATE t SET k = k + 1`` may create transient duplicates. A failed check undoes only the statement.

A routine runs its statements while the calling statement is *suspended*. They get an undo log of their own, which then
becomes one entry without keys in the caller's. The caller thus checks and locks only its own rows, and undoes all.
Under READ COMMITTED they may take later snapshots. The caller returns to its own, and `catch_up` follows when it ends.

One thread at a time may use a transaction; any number of transactions may run on any number of threads.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from exdbsql.engine.builds.builder import Builds, Rehearsal
from exdbsql.engine.builds.pacing import Pacing
from exdbsql.engine.mvcc.definition_compiler import RowFunctions
from exdbsql.engine.mvcc.gc_tuning import BULK, untrack_rows
from exdbsql.engine.mvcc.keys import same
from exdbsql.engine.mvcc.overlay import ABSENT, Overlay
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.catalogs import (
    CatalogWithForeignKeys,
    PrivateCatalog,
    SessionCatalog,
)
from exdbsql.engine.txn.deferral import AS_DEFINED, Deferral, named_constraints
from exdbsql.engine.txn.foreign_key_actions import Move, check_all, settle_statement
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph
from exdbsql.engine.txn.read_set import ReadSet
from exdbsql.engine.txn.reads import Reads
from exdbsql.engine.txn.row_rules import row_rules
from exdbsql.engine.txn.session_sequences import NO_SESSION_VALUES, Sequences, SessionValues
from exdbsql.engine.txn.triggers.deferred import DeferredEvents, check_definitions_kept
from exdbsql.engine.txn.waivers import Waiver
from exdbsql.schema.base.stored_names import is_temporary_name
from exdbsql.schema.changes.temporary_objects import with_current_roles
from exdbsql.schema.errors import IntegrityError, InterfaceError, OperationalError
from exdbsql.schema.model.access import Access
from exdbsql.schema.model.ddl_statements import DdlStatement
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import TableKind
from exdbsql.schema.sqlstate import NO_ACTIVE_SQL_TRANSACTION, READ_ONLY_SQL_TRANSACTION

if TYPE_CHECKING:
    from exdbsql.engine.txn.lock_needs import LockNeeds
    from exdbsql.engine.txn.state import EngineState
    from exdbsql.engine.txn.statement_start import StatementStart

_FEW: Final = 8
"""Up to this number of rows, separate checks are faster than the check of a batch."""


class Savepoint(NamedTuple):
    """The undo log length, deferred constraints and catalogs that a rollback restores."""

    length: int
    deferral: Deferral = AS_DEFINED
    catalog: PrivateCatalog | None = None
    temporary: PrivateCatalog | None = None
    emptied: frozenset[TableStore] = frozenset()
    deferred_events: DeferredEvents | None = None


Suspension = tuple[Any, ...]
"""The enclosing suspension, followed by the state of a statement that has called a routine."""


class StartTimes(Protocol):
    """When the current statement and the current transaction of a session began."""

    def statement(self) -> datetime: ...

    def transaction(self) -> datetime: ...


class Transaction(Reads):
    """A transaction, created by ``Database.begin``.

    Attributes:
        is_read_only: whether writes are rejected.
        isolation: "read committed", "repeatable read" or "serializable".
        bytes_bound: an upper estimate of the size of its writes, counted only under a memory limit.
        is_open: whether it has neither committed nor rolled back.
        catalog: its private catalog after DDL, or None.
        builds: the row work of its DDL, or None.
        temporary: its view of the session's temporary tables, or None.
        deferral: the deferred constraints.
        former: the transaction whose statements it is re-executing, or None.
        shared: the rows selected FOR SHARE, which certification validates, or None.
        given_values: the session's sequence values and settings.
        arbiters: the tables and unique constraints that ON CONFLICT consulted. No names means all constraints.
        began_at: the value of now(); None until first use.
        start_times: those of the session, if there is one.
        is_plain: whether statements may use their short forms. DDL, temporary tables and SERIALIZABLE exclude them.
        takes_locks: whether its session uses waiting locks.
        needs: with waiting locks, collects the locks of the running statement.
        log: under READ COMMITTED, the statements that a conflict would run again.
        emptied: the tables that TRUNCATE has emptied, or whose rows have all got new keys.
        placed_moves: the changes of keys in the running statement. Those of one list took effect together.
        waivers: the values of foreign keys that its statements have not checked, or None.
        read_at: by table id, the snapshot of the first statement that has read the table since the first DDL.
        has_unlisted_reads: whether statements may have run before the first DDL.
        first_snapshot: its first snapshot, once `refresh` has moved it.
        began_during_ddl: whether its snapshot may have constraints that its plans do not know.
        shares_snapshot: whether it has exported or imported a snapshot.
        has_one_snapshot: whether `refresh` has never moved the snapshot.
        defers_key_change: whether a row that still references a removed value may be due to an UPDATE under a deferred
            NO ACTION. Running the transaction again would not remove that row.
        has_savepoints: whether completed statements may be undone. Otherwise a fast path need not log its write.
        suspension: that of the innermost statement whose routine is running statements, or None.
        later: the snapshot and position that the routines of the running statement have reached, or None.
        statement_start: what a routine that is not volatile must read, or None if no running statement writes.
        deferred_events: the events of deferred triggers, or None.
        trigger_depth: the number of triggers that are running.
        changing: the tables whose triggers are firing.
    """

    # Most transactions never change these attributes, so creating one does not assign them.
    began_at: datetime | None = None
    start_times: StartTimes | None = None
    shared: ReadSet | None = None
    builds: Builds | None = None
    former: "Transaction | None" = None
    temporary_before: PrivateCatalog | None = None
    arbiters: frozenset[tuple[str, tuple[str, ...]]] = frozenset()
    bytes_bound = 0
    began_during_ddl = takes_locks = shares_snapshot = False
    needs: "LockNeeds | None" = None
    emptied: frozenset[TableStore] = frozenset()
    read_at: Mapping[int, int] = MappingProxyType({})
    has_unlisted_reads = True
    first_snapshot = 0
    waivers: list[Waiver] | None = None
    _moves: list[Move] | None = None
    placed_moves: tuple[list[Move], ...] = ()
    suspension: Suspension | None = None
    later: tuple[int, int] | None = None
    statement_start: "StatementStart | None" = None
    deferred_events: DeferredEvents | None = None
    trigger_depth = 0
    changing: tuple[str, ...] = ()
    defers_key_change = False
    _statement_start = _valid_length = 0
    _checks_wanted = False

    def __init__(
        self,
        database: "EngineState",
        read_only: bool,
        isolation: str,
        given_values: SessionValues = NO_SESSION_VALUES,
        is_plain: bool = False,
    ) -> None:
        self._database = database
        self.is_read_only = read_only
        self.isolation = isolation
        self.given_values = given_values
        self.is_plain = is_plain
        self.is_open = self.has_one_snapshot = True
        self.has_savepoints = False
        self.deferral = AS_DEFINED
        self.log: list[Any] | None = None
        self.catalog: PrivateCatalog | None = None
        self.temporary: PrivateCatalog | None = None
        self.by_table: dict[TableStore, Overlay] = {}
        self._undo: list[tuple[Overlay, Any, Any]] = []

    def __repr__(self) -> str:
        state = "open" if self.is_open else "ended"
        return f"<transaction {state} at version {self.snapshot}, {sum(len(o.writes) for o in self.overlays)} writes>"

    # Writes

    def insert(self, store: TableStore, row: Row) -> Key:
        """Add a row; returns its key.

        Raises:
            IntegrityError: 23505, the primary key is taken in the transaction's view.
            OperationalError: 25006, the transaction is read-only.
        """
        key_of = store.key_of
        if key_of is None:
            key: Key = next(self._database.row_ids.unused)
        else:
            key = key_of(row)
            if self.get(store, key) is not None:
                assert store.primary is not None
                raise constraints.unique_violation(store, store.primary, key)
        write = self._database.code[store].write
        write(self, store, key, None, row)
        return key

    def insert_many(self, store: TableStore, rows: Sequence[Row]) -> None:
        """Add many rows; as `insert`, but at bulk speed."""
        overlay = self._writable(store)
        if len(rows) <= _FEW:
            for row in rows:
                self.insert(store, row)
            return
        if len(rows) >= BULK:
            rows = store.sharing.many(rows) if store.sharing.is_wanted(rows) else rows
            untrack_rows(rows)
        if store.key_of is None:
            first = self._database.row_ids.take(len(rows))
            fresh = dict(zip(range(first, first + len(rows)), rows, strict=True))
        else:
            fresh = dict(zip(map(store.key_of, rows), rows, strict=True))
            if len(fresh) < len(rows) or not self._all_free(store, overlay, fresh):
                for row in rows:
                    self.insert(store, row)
                return
        self._put_many(overlay, fresh)
        self._checks_wanted = True

    def _all_free(self, store: TableStore, overlay: Overlay, fresh: dict[Key, Row]) -> bool:
        free = not overlay.writes or overlay.writes.keys().isdisjoint(fresh)
        return free and (store.primary is None or not store.may_contain(store.primary, fresh, self.snapshot))

    def update(self, store: TableStore, key: Key, new_row: Row) -> None:
        """Replace the visible row of `key`, which may change its key: that takes effect at the end of the statement."""
        new_key = key if store.key_of is None else store.key_of(new_row)
        if new_key is key or same(new_key, key):
            self._database.code[store].write(self, store, key, Reads.get(self, store, key), new_row)
        else:
            self.put(store, key, None)
            self._moves = self._moves or []
            self._moves.append((store, key, new_key, new_row))

    def end_with_row(self, store: TableStore, key: Key, row: Row | None) -> None:
        """Buffer the only change of a statement, which is known to preserve all keys, and end the statement."""
        if not self.is_plain or self.is_read_only or not self.is_open or store.size_of is not None:
            self.put(store, key, row)
            self.end_statement()
        else:
            self._end_with_proven(store, key, row)

    def _end_with_proven(self, store: TableStore, key: Key, row: Row | None) -> None:
        if store in self.by_table:
            overlay = self.by_table[store]
        else:
            overlay = self.by_table[store] = Overlay(store)
        if key in overlay.writes:
            self._undo.append((overlay, (key,), overlay.writes[key]))
            overlay.rewritten += 1
        else:
            self._undo.append((overlay, (key,), ABSENT))
        if overlay.indexed:
            overlay.put(key, row)
        else:
            overlay.writes[key] = row
        self._statement_start = len(self._undo)

    def end_with_rows(self, store: TableStore, rows: dict[Key, Row | None]) -> None:
        """Like `end_with_row`, for several rows. The transaction takes ownership of the dictionary."""
        if self.has_savepoints:
            for key, row in rows.items():
                self._end_with_proven(store, key, row)
        else:
            self._writable(store).put_many(rows)

    def update_many(self, store: TableStore, rows: dict[Key, Row], assigned: frozenset[int] | None = None) -> None:
        """Replace the visible rows of these keys, like `update`. The transaction takes ownership of the dictionary.

        `assigned` has the positions of the columns that may change, if they are known.
        """
        overlay = self._writable(store)
        is_free = bool(assigned and self.catalog is None and assigned <= self._database.code[store].free_columns)
        is_batch = is_free or (
            len(rows) > _FEW and (store.key_of is None or list(map(store.key_of, rows.values())) == list(rows))
        )
        if not (is_batch and rows and overlay.writes.keys().isdisjoint(rows.keys())):
            for key, row in rows.items():
                self.update(store, key, row)
            return
        if len(rows) >= BULK:
            untrack_rows(rows.values())
        self._put_many(overlay, rows)
        self._checks_wanted |= not is_free

    def delete(self, store: TableStore, key: Key) -> None:
        """Delete the visible row of `key`."""
        self._database.code[store].write(self, store, key, Reads.get(self, store, key), None)

    def delete_many(self, store: TableStore, keys: Sequence[Key]) -> None:
        """Delete the visible rows of these keys."""
        if len(keys) > _FEW:
            overlay = self._writable(store)
            if not overlay.writes or overlay.writes.keys().isdisjoint(keys):
                deleted = dict.fromkeys(keys)
                self._put_many(overlay, deleted)
                self._checks_wanted = self._checks_wanted or any(
                    not (reference.is_to_key and store.definition.enforces_references)
                    or reference.children_seen(self, deleted)
                    for reference in self.links.incoming.get(store, ())
                )
                return
        for key in keys:
            self.delete(store, key)

    def put(self, store: TableStore, key: Key, row: Row | None) -> None:
        """Buffer a row, or None for a deletion, and leave all checks to the end of the statement."""
        overlay = self._writable(store)
        previous = overlay.writes.get(key, ABSENT)
        self._undo.append((overlay, (key,), previous))
        if previous is not ABSENT:
            overlay.rewritten += 1
        overlay.put(key, row)
        self._checks_wanted = True

    def _put_many(self, overlay: Overlay, rows: dict[Key, Any]) -> None:
        self._undo.append((overlay, rows, ABSENT))
        overlay.put_many(rows)

    def request_checks(self) -> None:
        """Make `end_statement` run the complete checks and the referential actions."""
        self._checks_wanted = True

    def _writable(self, store: TableStore) -> Overlay:
        if not self.is_open:
            raise self._ended()
        if self.is_read_only and not store.definition.is_temporary:
            raise OperationalError(
                f"cannot change table {store.name} in a read-only transaction", sqlstate=READ_ONLY_SQL_TRANSACTION
            )
        overlay = self.by_table.get(store)
        if overlay is None:
            overlay = self.by_table[store] = Overlay(store)
        return overlay

    # Statements and savepoints

    def check_tables(self, names: Iterable[str]) -> None:
        """Before a statement, reject tables that were rebuilt after the snapshot.

        Raises:
            ConflictError: another transaction has altered a table, and what the snapshot saw of it is gone.
        """
        if self.snapshot < self._database.rebuilt_at:
            tables = self.definitions.tables
            for name in names:
                store = tables.get(name)
                if store is not None and store.rebuilt_at > self.snapshot:
                    raise constraints.altered_table_conflict(name)

    def end_statement(self) -> None:
        """Check what the statement wrote; where a check fails, undo the statement and raise.

        Raises:
            IntegrityError: 23505, a unique constraint or the primary key would be broken.
            DataError: the expression of an index fails for a row.
            OperationalError: 53200, the transaction would pass the database's memory limit.
        """
        if self._checks_wanted or self.given_values.is_replica:
            self._check_statement()
        if self._database.memory_limit is not None:
            self._check_memory()
        self._statement_start = len(self._undo)

    def _check_statement(self) -> None:
        try:
            if self._moves:
                self.place_moved_rows()
            links = self._database.links if self.catalog is None and self.temporary is None else self.links
            if links:
                try:
                    settle_statement(self, links, self._undo, self._statement_start)
                except IntegrityError:  # The error of an index expression comes first, as in a short form.
                    constraints.evaluate_indexes(self._statement_keys())
                    raise
            if self.placed_moves:
                self.placed_moves = ()
            if any(overlay.store.checked_indexes for overlay, _, _ in self._undo[self._statement_start :]):
                for overlay, keys in self._statement_keys().items():
                    if overlay.store.checked_indexes:
                        deferred = self.deferral.deferred_of(overlay.store) if overlay.store.deferrable_keys else ()
                        constraints.check_statement(overlay, list(keys), self.snapshot, deferred)
        except BaseException:
            self.abort_statement()
            raise
        self._checks_wanted = False

    def _check_memory(self) -> None:
        for overlay, keys in self._statement_keys().items():
            self.bytes_bound += overlay.store.size_of_rows(
                [row for row in map(overlay.writes.get, keys) if row is not None]
            )
        try:
            self._database.check_memory(self.overlays, self.bytes_bound)
        except BaseException:
            self.abort_statement()
            raise

    def abort_statement(self) -> None:
        """Undo what was written since the last `end_statement`."""
        if self.needs is not None:
            self.needs.add_attempted(self.written_since(self._statement_start))
        self._undo_to(self._statement_start)

    def place_moved_rows(self) -> None:
        """Give the rows whose key changed their new keys.

        Raises:
            IntegrityError: 23505, the key is taken.
        """
        moves, self._moves = self._moves, None
        if not moves:
            return
        self.placed_moves += (moves,)
        for store, _, key, row in moves:
            if self.get(store, key) is not None:
                assert store.primary is not None
                raise constraints.unique_violation(store, store.primary, key)
            self.put(store, key, row)

    def _statement_keys(self) -> dict[Overlay, dict[Key, None]]:
        written: dict[Overlay, dict[Key, None]] = {}
        for overlay, keys, _ in self._undo[self._statement_start :]:
            written.setdefault(overlay, {}).update(dict.fromkeys(keys))
        return written

    def written_since(self, length: int) -> dict[TableStore, dict[Key, None]]:
        """The keys written since the undo log had this length, in order, by table."""
        written: dict[TableStore, dict[Key, None]] = {}
        for overlay, keys, _ in self._undo[length:]:
            if keys:
                written.setdefault(overlay.store, {}).update(dict.fromkeys(keys))
        return written

    @property
    def undo_length(self) -> int:
        """The argument for `written_since`."""
        return len(self._undo)

    def suspend(self) -> None:
        """Set the running statement aside, so that others can run. Errors are those of `catch_up`."""
        if self.later is not None:
            self._check_earlier_writes()
        self.suspension = (
            self.suspension,
            self._undo,
            self._statement_start,
            self._checks_wanted,
            self._moves,
            self.placed_moves,
            self.needs,
            self.snapshot,
            self.position,
            self.has_savepoints,
            self.waivers,
        )
        self._undo, self._moves, self.placed_moves, self.needs = [], None, (), None
        self.has_savepoints, self.waivers = True, None
        self._statement_start = self._valid_length = 0
        self._checks_wanted = False

    def resume(self, suspension: Suspension | None) -> None:
        """Go on with the statement that was running when `suspension` had this value."""
        while (state := self.suspension) is not suspension and state is not None:
            # A cancellation arrives only at calls and loops, so it cannot separate these assignments.
            nested, waivers = self._undo, self.waivers
            self.suspension, self._undo, self._statement_start, self._checks_wanted, self._moves = state[:5]
            self.placed_moves, self.needs, snapshot, position, self.has_savepoints, self.waivers = state[5:]
            if nested:
                self._undo += ((nested[0][0], (), nested),)
            if snapshot != self.snapshot:
                self.later = self.later or (self.snapshot, self.position)
                self.snapshot, self.position = snapshot, position
            self._valid_length = length = len(self._undo)
            if nested and self._statement_start == length - 1:
                self._statement_start = length  # no `end_statement` may follow, and the next statement must not undo it
            if waivers:
                self.waivers = self.waivers or []
                self.waivers += [(length, *waiver[1:]) for waiver in waivers]

    def catch_up(self) -> None:
        """Move to the snapshot `later`.

        Raises:
            ConflictError: a row that was written on the earlier snapshot has changed.
        """
        if self.later is not None:
            self._check_earlier_writes()
            self.snapshot, self.position = self.later
            self.later = None
            if self.suspension is None:
                self._database.snapshots.moving.discard(self)

    def _check_earlier_writes(self) -> None:
        for overlay, keys, _ in self._undo[self._valid_length :]:
            if overlay.store.changed_at > self.snapshot:
                for key in keys:
                    if overlay.store.changed_since(key, self.snapshot):
                        raise constraints.write_conflict(overlay.store, key, None)

    def savepoint(self) -> Savepoint:
        """A mark that `rollback_to` can go back to; take it between statements."""
        self.has_savepoints = True
        return Savepoint(
            len(self._undo), self.deferral, self.catalog, self.temporary, self.emptied, self.deferred_events
        )

    def rollback_to(self, mark: Savepoint) -> None:
        """Undo everything written since `mark`; the mark stays valid."""
        self._undo_to(mark.length)
        self.deferral, self.deferred_events = mark.deferral, mark.deferred_events
        if self.catalog is not mark.catalog:
            self.discard_writes_outside(mark.catalog)
        self.catalog, self.emptied = mark.catalog, mark.emptied
        self.has_unlisted_reads |= mark.catalog is None
        self.temporary = mark.temporary

    def discard_writes_outside(self, catalog: PrivateCatalog | None) -> None:
        """Drop what was written to tables that nobody else has ever seen and that are not in `catalog`: their DDL is
        undone.
        """
        self.by_table = {
            store: overlay
            for store, overlay in self.by_table.items()
            if store.changed_at > 0 or store.definition.is_temporary or (catalog and catalog.has_store(store))
        }

    def _undo_to(self, length: int) -> None:
        self._moves, self.placed_moves = None, ()
        self._checks_wanted = False
        undo = self._undo
        while len(undo) > length:
            overlay, keys, previous = undo.pop()
            if type(previous) is list:
                undo += previous
            for key in list(keys):
                overlay.take_back(key, previous)
        while self.waivers and self.waivers[-1][0] > length:
            self.waivers.pop()
        self._statement_start = min(self._statement_start, length)
        self._valid_length = min(self._valid_length, length)

    @property
    def counts_memory(self) -> bool:
        """Whether the database has a memory limit."""
        return self._database.memory_limit is not None

    def now(self) -> datetime:
        """now(): the same throughout the transaction."""
        if self.began_at is None:
            self.began_at = datetime.now(UTC) if self.start_times is None else self.start_times.transaction()
        return self.began_at

    def statement_timestamp(self) -> datetime:
        """statement_timestamp(): the same throughout a client's statement."""
        return datetime.now(UTC) if self.start_times is None else self.start_times.statement()

    @property
    def database_name(self) -> str:
        """current_database()."""
        return self._database.name

    # Sequences

    @property
    def sequences(self) -> Sequences:
        """The functions on sequences."""
        if self.given_values is NO_SESSION_VALUES:
            self.given_values = SessionValues()
        return Sequences(self._database, self)

    @property
    def dictionary(self) -> Dictionary:
        """The definitions that it sees."""
        return self.definitions.dictionary

    @property
    def below(self) -> Dictionary:
        """The definitions of permanent tables that it sees."""
        return self._database.dictionary if self.catalog is None else self.catalog.dictionary

    @property
    def definitions(self) -> CatalogWithForeignKeys:
        """Definitions and tables that it sees."""
        below = self._database if self.catalog is None else self.catalog
        return below if self.temporary is None else SessionCatalog(below, self.temporary)

    # Foreign keys

    @property
    def links(self) -> ForeignKeyGraph:
        """The foreign keys that it sees."""
        return self.definitions.links

    def row_rules(self, store: TableStore) -> "RowFunctions":
        """Return the compiled row constraints and defaults of a table."""
        return row_rules(store, self.definitions)

    def set_constraints(self, names: Sequence[str] | None, *, deferred: bool) -> None:
        """SET CONSTRAINTS: put off the checks of deferrable constraints until the commit, or no longer.

        Args:
            names: of constraints; None for all that are deferrable.
            deferred: whether to put them off; otherwise what has been put off is checked now.

        Raises:
            ProgrammingError: 42704, there is no such constraint; 42809, it is not deferrable.
            IntegrityError: 23503, 23505.
        """
        references, keys = named_constraints(self.definitions, names)
        if not deferred:
            check_all(self, [one for one in references if self.deferral.is_deferred(one.key)])
            for store, key in keys:
                overlay = self.by_table.get(store)
                if overlay is not None and self.deferral.is_deferred(key):
                    constraints.check_index(overlay, store.indexes[key.name], list(overlay.writes), self.snapshot)
        self.deferral = self.deferral.after(names, deferred=deferred)

    # Definitions

    def execute_ddl(self, statement: DdlStatement) -> None:
        """Run a DDL statement: seen by this transaction from now on, by others after its commit.

        Raises:
            ProgrammingError: the statement does not fit the dictionary.
            IntegrityError: rows that the transaction sees do not fit.
            ConflictError: another transaction has dropped or altered a table that this one has written to.
            OperationalError: 25006, the transaction is read-only.
        """
        if not self.is_open:
            raise self._ended()
        if self.is_read_only:
            raise OperationalError(
                "cannot change definitions in a read-only transaction", sqlstate=READ_ONLY_SQL_TRANSACTION
            )
        self.is_plain = False
        before = self.dictionary
        self._database.execute_ddl_in(self, statement)
        check_definitions_kept(self, before)

    def own_builds(self) -> Builds:
        """Return `builds`, which is created on first use."""
        if self.builds is None or self.builds.is_closed:
            self.builds = Builds()
        return self.builds

    def rehearsal(self) -> Rehearsal:
        """Return a builder whose work the commit can use."""
        return Rehearsal(self.own_builds(), self._database.commit_lock, pacing=self.pacing())

    def pacing(self) -> Pacing:
        """Return the pauses for long work of its DDL."""
        return Pacing(self._database)

    def is_shared(self, store: TableStore) -> bool:
        """Whether other transactions know a table, or the one that it was copied from."""
        table = store.definition
        return not table.is_temporary and (self.catalog is None or table.id < self.catalog.base.next_table_id)

    def committed_tables(self, stores: Iterable[TableStore]) -> set[TableStore]:
        """The tables that other transactions know in the place of these."""
        catalog = self.catalog
        return {store if catalog is None else catalog.origin_of(store) for store in stores if self.is_shared(store)}

    def note_reads(self, names: Iterable[str]) -> None:
        """Record the tables of a statement; see `replaced_tables`."""
        tables = self.dictionary.tables
        self.read_at = {**{tables[name].id: self.snapshot for name in names if name in tables}, **self.read_at}

    def replaced_tables(self) -> dict[TableStore, int]:
        """The committed tables that must not change after a version, or the commit would lose a write.

        The transaction has emptied them, or it may have copied their rows and has altered, renamed or dropped them.
        As in PostgreSQL, a READ COMMITTED transaction with waiting locks answers only for the time since its lock.
        """
        found = dict.fromkeys(self.emptied, self.snapshot)
        is_current = self.takes_locks or self.has_one_snapshot
        for store, loses_values in () if self.catalog is None else self.catalog.reshaped.items():
            if loses_values and self.has_unlisted_reads:
                found[store] = self.snapshot if is_current else self.first_snapshot
            elif store.definition.id in self.read_at:
                found[store] = self.snapshot if is_current else self.read_at[store.definition.id]
        return found

    def drop_temporary(self) -> None:
        """Drop all temporary tables."""
        self._database.drop_temporary_in(self)

    # The end, and what it needs

    @property
    def overlays(self) -> list[Overlay]:
        """The buffers of the tables written to, those without a remaining write left out."""
        return [overlay for overlay in self.by_table.values() if overlay.writes]

    @property
    def has_writes(self) -> bool:
        """Whether a commit would change anything. From any thread."""
        return (
            self.catalog is not None
            or self.temporary is not self.temporary_before
            or any(overlay.writes for overlay in list(self.by_table.values()))
        )

    @property
    def written_kinds(self) -> set[TableKind]:
        """The kinds of the tables written to."""
        return {overlay.store.kind for overlay in self.by_table.values() if overlay.writes}

    def table(self, name: str) -> TableStore:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return self.definitions.table(name)

    def access_to(self, name: str) -> Access:
        """The roles, and the privileges on the object with this stored name."""
        if self.temporary is not None and is_temporary_name(name):
            return with_current_roles(self.temporary.dictionary.access, self.below.access)
        return self.below.access

    def use_temporary(self, temporary: PrivateCatalog | None) -> None:
        """Set the visible temporary tables, before the first statement."""
        self.temporary = self.temporary_before = temporary
        self.is_plain = False

    def refresh(self) -> None:
        """Take a new snapshot, for the next statement under READ COMMITTED; own writes stay.

        If others have changed a table that this transaction has altered, emptied or dropped, it keeps its snapshot, so
        that its commit finds the change.

        Raises:
            ConflictError: a row that this transaction has written was changed by another commit meanwhile, or an
                unlocked unique value of it taken, or its table altered.
        """
        database = self._database
        if self.later is not None:
            self.catch_up()
        snapshot = self.snapshot
        if database.head[0] == snapshot:
            return
        if not (self.has_writes or self.emptied):  # always so under SERIALIZABLE, whose snapshot takes the lock
            self._move_snapshot()
            return
        with database.commit_lock:  # no commit may slip in between the check and the new snapshot
            if self.catalog is not None or self.emptied:
                copied = (*(() if self.catalog is None else self.catalog.origins), *self.replaced_tables())
                if any(origin.dropped or origin.changed_at > snapshot for origin in copied):
                    return
            for store, overlay in self.by_table.items():
                if (store.dropped or store.renamed_at > snapshot) and overlay.writes:
                    raise constraints.missing_table_conflict(store.name)
                if store.changed_at > snapshot:
                    if changed := store.changed_keys(snapshot, overlay.writes):
                        raise constraints.write_conflict(store, changed[0], None)
                    if store.checked_indexes and (  # locked values are left to the commit
                        self.catalog or (not self.takes_locks and constraints.may_collide(overlay, snapshot))
                    ):
                        constraints.check_still_unique(overlay, self.deferral.deferred_of(store))
            self._move_snapshot()

    def _move_snapshot(self) -> None:
        holders = self._database.snapshots.holders
        if self.has_one_snapshot:
            self.has_one_snapshot, self.first_snapshot = False, self.snapshot
        if self.suspension is None:
            del holders[self]
            self.open_snapshot()
            return
        self._database.snapshots.moving.add(self)  # it keeps its floor, for the suspended statements
        self.snapshot, self.position = self._database.head
        if self._database.in_force is None:
            self.began_during_ddl, self.is_plain = True, False

    def open_snapshot(self) -> None:
        """Register the snapshot, then read the version. :mod:`exdbsql.engine.mvcc.snapshots` explains the order.

        This is separate from `__init__` because an interrupt right after a constructor would leak the registration.
        After a plain method call, the interpreter delivers no interrupt until the caller has stored the result.
        """
        database = self._database
        self.snapshot = -1
        database.snapshots.holders[self] = database.head[0]
        self.snapshot, self.position = database.head
        if database.in_force is None:
            self.began_during_ddl, self.is_plain = True, False

    def commit(self) -> None:
        """Make the writes visible to later snapshots, all at once; the transaction ends either way.

        Raises:
            ConflictError: another transaction changed one of the rows first, or has it in a commit that is pending.
            IntegrityError: a row committed meanwhile has one of the unique values.
        """
        if not self.is_open:
            raise self._ended()
        try:
            if self.by_table or self.catalog is not None:
                self._database.commit_locally(self)
        finally:
            self.end()

    def rollback(self) -> None:
        """Drop the writes and end; nothing happens where the transaction has ended."""
        self.end()
        if self.builds is not None:
            self.builds.close()

    def end(self) -> None:
        """Release the snapshot."""
        if self.is_open:
            self.is_open = False
            database = self._database
            database.snapshots.holders.pop(self, None)
            if not self.has_one_snapshot:
                database.snapshots.moving.discard(self)
            if database.unpruned:
                database.prune()

    def _ended(self) -> InterfaceError:
        return InterfaceError("this transaction has ended", sqlstate=NO_ACTIVE_SQL_TRANSACTION)
