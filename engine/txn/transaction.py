"""Transactions: a snapshot, buffered writes and savepoints. The read methods are in :mod:`exdbsql.engine.txn.reading.reads`.

Writes go into per-table overlays, and the journal records how to undo them. :mod:`exdbsql.engine.txn.writes` checks
their constraints. A failed statement leaves its writes, so its caller must roll back or return to a savepoint.

Every buffered write is based on the row that the snapshot shows. `refresh` preserves this when it moves the snapshot.

One thread at a time may use a transaction; any number of transactions may run on any number of threads.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Protocol

from exdbsql.engine.builds.builder import Builds, OnlineBuilder
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.definition_compiler import RowFunctions, compiler
from exdbsql.engine.mvcc.tables.overlay import Overlay, changed_among
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.catalogs import (
    CatalogWithForeignKeys,
    PrivateCatalog,
    SessionCatalog,
)
from exdbsql.engine.txn.certifying.moved_rows import UNRECORDED, Origins
from exdbsql.engine.txn.deferral import AS_DEFINED, Deferral
from exdbsql.engine.txn.event_state import EventState
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph
from exdbsql.engine.txn.journal import Journal
from exdbsql.engine.txn.large import spilling
from exdbsql.engine.txn.large.backlog import most_keys
from exdbsql.engine.txn.reading.read_set import ReadSet
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.txn.session_sequences import NO_SESSION_VALUES, Sequences, SessionValues
from exdbsql.engine.txn.triggers.deferred import DeferredEvents, check_definitions_kept
from exdbsql.engine.txn.waivers import Waiver
from exdbsql.schema.changes.temporary_objects import with_current_roles
from exdbsql.schema.credentials.keyring import Keyring
from exdbsql.schema.errors import InterfaceError, OperationalError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, SERIALIZABLE
from exdbsql.schema.lexer.stored_names import is_temporary_name
from exdbsql.schema.memory.gc_untracking import BULK, untrack_rows
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import Access
from exdbsql.schema.model.objects.table import REPLICATED, TableKind
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.sqlstate import NO_ACTIVE_SQL_TRANSACTION, READ_ONLY_SQL_TRANSACTION

if TYPE_CHECKING:
    from exdbsql.engine.txn.row_locker import RowLocker
    from exdbsql.engine.txn.shared.state import EngineState
    from exdbsql.engine.txn.statement_start import StatementStart


type Savepoint = tuple[
    Deferral,
    int,
    PrivateCatalog | None,
    PrivateCatalog | None,
    frozenset[StoredTable],
    DeferredEvents | None,
    tuple[StoredTable, ...],
]
"""A position in the journal, with the immutable state there. It is a plain tuple because many statements take one.

The last field has the tables with write buffers, if the transaction has executed DDL.
"""


def initial_savepoint(temporary: PrivateCatalog | None) -> Savepoint:
    """The savepoint of a transaction that has not begun."""
    return AS_DEFINED, 0, None, temporary, frozenset(), None, ()


class StartTimes(Protocol):
    """When the current statement and the current transaction of a session began."""

    def statement(self) -> datetime: ...

    def transaction(self) -> datetime: ...


class Released:
    """What replaces the row versions of a released snapshot (:mod:`exdbsql.engine.txn.shared.pruning`).

    Attributes:
        version: the changes up to this version may have been pruned.
        stale: by table, the written keys that those changes include.
    """

    def __init__(self) -> None:
        self.version = -1
        self.stale: dict[StoredTable, dict[Key, None]] = {}


class Transaction(Reads):
    """A transaction, created by ``Database.begin``.

    Attributes:
        is_read_only: whether writes are rejected.
        isolation: "read committed", "repeatable read" or "serializable".
        bytes_bound: an upper estimate of the size of its writes in memory. Without a memory limit it may be 0.
        logged_bytes: how much the write-ahead log grew during its commit, unless that used the replicated log.
        review_offset, has_spilled, is_bulk: see :mod:`.large.spilling`.
        is_open: whether it has neither committed nor rolled back.
        catalog: its private catalog after DDL, or None.
        builds: the row work of its DDL, or None.
        temporary: its view of the session's temporary tables, or None.
        deferral: the deferred constraints.
        needed_tables: the IDs of the tables that its foreign keys have needed, or will need in a deferred check.
        has_spare_locks: whether a check of the client's statement has met NULL, which needs no table lock.
        shared: the rows selected FOR SHARE, which certification validates, or None.
        given_values: the session's sequence values and settings.
        arbiters: the tables and unique constraints that ON CONFLICT consulted. No names means all constraints.
        began_at: the value of now(); None until first use.
        start_times: those of the session, if there is one.
        is_plain: whether it has no DDL, no temporary tables and no read set.
        takes_locks: whether its session uses waiting locks.
        locker: the locks of its session. A transaction without a session lacks the attribute.
        journal: undoes its changes. It is None until a savepoint or a statement needs a position in it.
        newer_rows: the versions of locked rows that it has read although they are newer than the snapshot, or None.
        newer_tables: for the tables with too many `newer_rows`, the version up to which its writes are checked.
        origins: by table, where the rows under changed or reused primary keys come from.
        departures: by table id, the committed keys of the rows that it has moved to other partitions.
        emptied: the tables that TRUNCATE has emptied, or whose rows have all got new keys.
        waivers: the values of foreign keys that its statements have not checked, or None.
        observed_tables: the names and IDs of the tables whose rows its statements may have shown.
        read_after_ddl: the IDs of the tables that statements have read since the first DDL.
        has_fired_event_triggers: if so, its DDL must not be repeated without them.
        has_unlisted_reads: whether statements may have run before the first DDL.
        unlisted_locks: the tables in which it has locked more rows than `shared` can list.
        is_held_back: whether `refresh` has had to keep the snapshot.
        first_snapshot: its first snapshot, once `refresh` has moved it.
        began_during_ddl: whether its snapshot may include DDL that its plans do not know.
        shares_snapshot: whether it has exported or imported a snapshot.
        streamed_kinds: in a cluster, the table kinds of the replication slot whose snapshot it has, or else empty.
        has_one_snapshot: whether `refresh` has never moved the snapshot.
        defers_key_change: whether a row that still references a removed value may be due to an UPDATE under a deferred
            NO ACTION. Running the transaction again would not remove that row.
        kept_snapshots: the snapshots of the running statements that call routines.
        released: None unless pruning may have passed its snapshot.
        is_aborted: whether it has failed without a savepoint, and so can only roll back.
        statement_start: what a routine that is not volatile must read, or None if no running statement writes.
        deferred_events: the events of deferred triggers, or None.
        descriptors: the open large objects by number, or None. They may read earlier snapshots.
        has_updatable_cursors: whether it has opened one. `origins` then has no limit.
        stream_events: None until it has an event for the change stream.
        trigger_depth: the number of triggers that are running.
        changing: the tables whose triggers are firing.
    """

    _database: EngineState
    locker: RowLocker

    # Most transactions never change these attributes, so creating one does not assign them.
    logged_bytes = 0
    began_at: datetime | None = None
    start_times: StartTimes | None = None
    shared: ReadSet | None = None
    builds: Builds | None = None
    temporary_before: PrivateCatalog | None = None
    arbiters: frozenset[tuple[str, tuple[str, ...]]] = frozenset()
    kept_snapshots: tuple[int, ...] = ()
    began_during_ddl = shares_snapshot = is_aborted = False
    emptied: frozenset[StoredTable] = frozenset()
    unlisted_locks: frozenset[StoredTable] = frozenset()
    observed_tables: frozenset[tuple[str, int]] = frozenset()
    read_after_ddl: frozenset[int] = frozenset()
    streamed_kinds: frozenset[TableKind] = frozenset()
    origins: Mapping[StoredTable, Origins] = MappingProxyType({})
    departures: Mapping[int, list[Key]] = MappingProxyType({})
    newer_tables: Mapping[StoredTable, int] = MappingProxyType({})
    has_unlisted_reads = True
    has_fired_event_triggers = is_held_back = False
    first_snapshot = review_offset = 0
    waivers: list[Waiver] | None = None
    needed_tables: set[int] | None = None
    statement_start: StatementStart | None = None
    descriptors: dict[int, Any] | None = None
    stream_events: EventState | None = None
    trigger_depth = 0
    changing: tuple[str, ...] = ()
    defers_key_change = has_spare_locks = is_bulk = has_updatable_cursors = False

    def __init__(
        self,
        database: EngineState,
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
        self.takes_locks = self.has_spilled = False
        self.bytes_bound = 0
        self.deferral = AS_DEFINED
        self.catalog: PrivateCatalog | None = None
        self.temporary: PrivateCatalog | None = None
        self.by_table: dict[StoredTable, Overlay] = {}
        self.newer_rows: dict[tuple[StoredTable, Key], Row | None] | None = None
        self.deferred_events: DeferredEvents | None = None
        self.journal: Journal | None = None
        self.released: Released | None = None

    def __repr__(self) -> str:
        state = "open" if self.is_open else "ended"
        return f"<transaction {state} at version {self.snapshot}, {sum(len(o.writes) for o in self.overlays)} writes>"

    # Writes

    def write(self, store: StoredTable, rows: dict[Key, Row | None], moves_rows: bool = False) -> None:
        """Buffer rows, with None for a deletion. The transaction takes ownership of the dictionary.

        With `moves_rows`, the deletions are the former keys of updated rows.

        Raises:
            OperationalError: 25006, the transaction is read-only; 54000, a row is too large; 53200, no room to spill.
        """
        if self.is_read_only or not self.is_open:
            self._check_writable(store)
        if not rows:
            return
        size = 0 if store.size_of is None else store.size_of_rows([*filter(None, rows.values())])
        if size > spilling.BULK_BYTES:
            if self.given_values.check_rows is not None:
                self.given_values.check_rows(store, rows, size)
            with spilling.room_to_spill(self, store, rows):
                self._buffer(store, rows, moves_rows, size)
        else:
            self._buffer(store, rows, moves_rows, size)

    def _buffer(self, store: StoredTable, rows: dict[Key, Row | None], moves_rows: bool, size: int) -> None:
        if len(rows) >= BULK:
            untrack_rows(rows.values())
        if store in self.by_table:
            overlay = self.by_table[store]
            if self._database.history.followed and not (moves_rows or all(rows.values())):
                self._database.note_deletions(self, overlay, rows)
            if self.journal is not None:
                self.journal.append((Overlay.restore, overlay, rows, overlay.previous(rows)))
            overlay.put_many(rows)
        else:
            overlay = Overlay(store, rows)
            if self.journal is not None:
                self.journal.append((Overlay.restore, overlay, rows, {}))
            self.by_table[store] = overlay
        if store.size_of is not None:
            if store.is_on_disk:
                size = max(size, spilling.replaced_bytes(store, len(rows)))
        elif len(overlay.writes) > overlay.measured + spilling.UNMEASURED_ROWS or self.has_spilled:
            size = spilling.unmeasured_bytes(self._database, overlay, rows)
        else:
            return
        overlay.size += size
        self.bytes_bound += size
        if self.bytes_bound > self.review_offset + self._database.placement.spill_bytes:
            spilling.review(self)

    def limit_reads(self, most: int) -> None:
        """Let the read set, if there is one, have a scan in the place of more than `most` reads of a table."""

    def note_alteration(self, store: StoredTable) -> None:
        """Announce DDL on a table. Only a SERIALIZABLE transaction needs to know."""

    def _check_writable(self, store: StoredTable) -> None:
        if not self.is_open:
            raise self._ended()
        if not store.definition.is_temporary:
            raise OperationalError(
                f"cannot change table {store.name} in a read-only transaction", sqlstate=READ_ONLY_SQL_TRANSACTION
            )

    def replace_origins(self, store: StoredTable, new: Origins) -> list[Key | None]:
        """Set the origins of some keys, and return their previous ones."""
        if store not in self.origins:
            self.origins = {**self.origins, store: {}}
        origins, database = self.origins[store], self._database
        if self.is_bulk and len(origins) > most_keys(database) and not self.has_updatable_cursors:
            if self.departures.get(store.definition.id, [])[-1:] != [UNRECORDED]:
                self.note_departure(store, UNRECORDED)
            return [None] * len(new)
        previous = {key: origins.get(key, key) for key in new}
        if self.journal is not None:
            self.journal.append((origins.update, previous))
        origins.update(new)
        return [*previous.values()]

    def note_departure(self, store: StoredTable, origin: Key) -> None:
        """Add a committed key to `departures`."""
        if (keys := self.departures.get(store.definition.id)) is None:
            self.departures = {**self.departures, store.definition.id: (keys := [])}
        keys.append(origin)
        if self.journal is not None:
            self.journal.append((keys.pop,))

    def note_newer(self, store: StoredTable, key: Key, row: Row | None) -> None:
        """Record that the statement goes on with the newest version of a locked row."""
        if self.newer_rows is None:
            self.newer_rows = {}
        self.newer_rows[store, key] = row

    def summarize_newer(self, store: StoredTable) -> None:
        """Replace a table's `newer_rows` by an entry in `newer_tables`."""
        with self._database.commit_lock:
            if store in self.by_table:
                self.check_writes(self.by_table[store])
            self.newer_rows = {place: row for place, row in (self.newer_rows or {}).items() if place[0] is not store}
            self.newer_tables = {**self.newer_tables, store: store.changed_at}

    # Statements and savepoints

    def check_tables(self, names: Collection[str]) -> None:
        """Before a statement, reject tables that were rebuilt after the snapshot, or after a write to them.

        Raises:
            ConflictError: another transaction has altered a table, and what the snapshot saw of it is gone.
        """
        self.check_written_tables(names)
        if self.snapshot < self._database.ddl_versions.replaced_at:
            tables = self.definitions.tables
            for name in names:
                store = tables.get(name)
                if store is not None and not self.can_read(store):
                    raise constraints.altered_table_conflict(name)

    def check_written_tables(self, names: Collection[str]) -> None:
        """Raise ConflictError if DDL has replaced one of these tables after the transaction wrote to it.

        The snapshot can include that DDL: a transaction that `began_during_ddl` may have written to an earlier version.
        """
        for store in filter(None, map(self.definitions.tables.get, names)) if self.by_table else ():
            if self.has_written_earlier_version(store):
                raise constraints.altered_table_conflict(store.name)

    def can_read(self, store: StoredTable) -> bool:
        """Whether a table has the rows of the snapshot."""
        return store.since <= self.snapshot or store.storage.serves(self.snapshot, self._database.commit_lock)

    def end_statement(self) -> None:
        """Wait for the statement's remaining locks, and check its size.

        Raises:
            IntegrityError, ConflictError: the holder of a lock has taken a key, or removed a referenced row.
            OperationalError: 53200, the transaction would pass the database's memory limit.
        """
        if self.takes_locks:
            self.locker.end_statement()
            if self.newer_rows:
                self.refresh()
        if self.bytes_bound and self._database.memory.used + self.bytes_bound > self._database.memory.ceiling:
            self._database.memory.check_overlays(self.overlays, self.bytes_bound)

    def open_journal(self) -> Journal:
        """Return the journal, which records the changes from now on."""
        if self.journal is None:
            self.journal = Journal()
        return self.journal

    def savepoint(self) -> Savepoint:
        """The argument for `rollback_to`."""
        if self.journal is None:
            self.journal, position = Journal(), 0
        else:
            position = self.journal.position
        written = () if self.catalog is None else tuple(self.by_table)
        return self.deferral, position, self.catalog, self.temporary, self.emptied, self.deferred_events, written

    def rollback_to(self, mark: Savepoint) -> None:
        """Undo all changes since `mark`, which stays valid."""
        deferral, position, catalog, temporary, emptied, deferred_events, written = mark
        self.await_release()
        self.open_journal().undo_to(position)
        self.deferral, self.deferred_events = deferral, deferred_events
        if self.catalog is not catalog:
            self._discard_writes_outside(catalog, frozenset(written))
        self.catalog, self.emptied = catalog, emptied
        self.has_unlisted_reads |= catalog is None
        self.temporary = temporary

    def _discard_writes_outside(self, catalog: PrivateCatalog | None, earlier: frozenset[StoredTable]) -> None:
        """After DDL is undone, drop the writes to uncommitted tables that `catalog` lacks.

        Those to the `earlier` tables stay, because an outer savepoint can restore a table that `catalog` has replaced.
        """
        self.by_table = {
            store: overlay
            for store, overlay in self.by_table.items()
            if store.is_committed
            or store.definition.is_temporary
            or store in earlier
            or (catalog and catalog.has_store(store))
        }

    @property
    def counts_memory(self) -> bool:
        """Whether the database has a memory limit."""
        return self._database.memory.limit is not None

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

    @property
    def keyring(self) -> Keyring:
        """The keys for sealed password verifiers."""
        return self._database.keyring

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
        return self._database.links if self.is_plain else self.definitions.links

    def row_rules(self, store: StoredTable) -> RowFunctions:
        """Return a table's row constraints and defaults. They are compiled on first use, and cached in the table."""
        definition, kept = store.definition, store.row_functions
        if definition.is_temporary:  # Only the dictionary follows the DDL of other sessions.
            definition = self.definitions.dictionary.table_by_id(definition.id) or definition
        if kept is None or kept[0] is not definition:  # ALTER TABLE may have come while they were compiled
            kept = store.row_functions = definition, compiler().row_functions(definition, self.definitions)
        found: RowFunctions = kept[1]
        return found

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
        if (host := self.given_values.host) is not None:
            host.release_tables()
        self.is_plain = False
        before = self.dictionary
        self._database.execute_ddl_in(self, statement)
        check_definitions_kept(self, before)
        if self.given_values.ddl_results is not None:
            self.given_values.ddl_results += before, self.dictionary

    def own_builds(self) -> Builds:
        """Return `builds`, which is created on first use."""
        if self.builds is None or self.builds.is_closed:
            self.builds = Builds(self._database.jobs)
            self.builds.job.owner = self.given_values.locker
        return self.builds

    def online_builder(self) -> OnlineBuilder:
        """Return a builder whose work the commit can use."""
        return OnlineBuilder(self.own_builds(), self._database.commit_lock)

    def is_shared(self, store: StoredTable) -> bool:
        """Whether other transactions know a table, or the one that it was copied from."""
        if self.is_plain:
            return True
        table = store.definition
        return not table.is_temporary and (self.catalog is None or table.id < self.catalog.base.next_table_id)

    def committed_tables(self, stores: Iterable[StoredTable]) -> set[StoredTable]:
        """The tables that other transactions know in the place of these."""
        catalog = self.catalog
        return {store if catalog is None else catalog.origin_of(store) for store in stores if self.is_shared(store)}

    def observe(self, tables: frozenset[tuple[str, int]]) -> None:
        """Add to `observed_tables`.

        Raises:
            ConflictError: the snapshot stays, and another transaction has given the name of such a table to another.
        """
        if self.snapshot < self._database.ddl_versions.named_at and self.isolation != READ_COMMITTED:
            for name, _ in self.observed_tables - tables:
                if (store := self._database.tables.get(name)) is not None and (name, store.definition.id) in tables:
                    raise constraints.altered_table_conflict(name)
        self.observed_tables |= tables

    def note_statement(self, names: Iterable[str], read: Iterable[str]) -> None:
        """Record the tables that a statement reads, for `replaced_tables`. `names` are all that it uses.

        Raises:
            ConflictError: the snapshot `is_held_back`, and lacks a commit to one of them. Only an exchange can change a
                table whose writers this transaction has locked out, and that counts as coming later.
        """
        tables = self.dictionary.tables
        for name in names if self.is_held_back else ():
            store = self._database.tables_by_id.get(tables[name].id) if name in tables else None
            if (
                store
                and self.is_shared(store)
                and self.lacks_changes([store])
                and not self.locker.excludes_writers(store)
            ):
                raise constraints.held_back_conflict(name)
        self.read_after_ddl |= {tables[name].id for name in read if name in tables}

    def replaced_tables(self) -> list[StoredTable]:
        """The committed tables that must not change after the snapshot, or the commit would lose a write.

        The transaction has emptied them, or it may have copied their rows and has altered, renamed or dropped them.
        As in PostgreSQL, a READ COMMITTED transaction answers only for the time since it has locked them.
        """
        found, catalog = [*self.emptied], self.catalog
        if catalog is not None:
            if self.by_table:  # A trigger of TRUNCATE may have copied the rows.
                found += catalog.truncated
            for store, loses_values in catalog.reshaped.items():
                if (loses_values and self.has_unlisted_reads) or store.definition.id in self.read_after_ddl:
                    found.append(store)
        return found

    def drop_temporary(self) -> None:
        """Drop all temporary tables."""
        self._database.drop_temporary_in(self)

    # Snapshots, commit and rollback

    @property
    def overlays(self) -> list[Overlay]:
        """The write buffers that are not empty."""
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

    def table(self, name: str) -> StoredTable:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return self.definitions.table(name)

    def access_to(self, name: str) -> Access:
        """The roles, and the privileges on the object with this stored name."""
        if self.temporary is not None and is_temporary_name(name):
            return with_current_roles(self.temporary.dictionary.access, self.below.access)
        return self.below.access

    @property
    def may_wait_for_rows(self) -> bool:
        """Whether it may lock rows that others have changed since its snapshot, and so needs `TableIdentity.moves`."""
        may_write = not self.is_read_only or self.has_updatable_cursors  # ROLLBACK TO can undo READ ONLY.
        return may_write and (self.takes_locks or self.isolation == READ_COMMITTED)

    def use_temporary(self, temporary: PrivateCatalog | None) -> None:
        """Set the visible temporary tables, before the first statement."""
        self.temporary = self.temporary_before = temporary
        self.is_plain = False

    def refresh(self) -> None:
        """Take a new snapshot, for the next statement under READ COMMITTED; own writes stay.

        If others have changed a table that this transaction has altered, emptied or dropped, the snapshot
        `is_held_back`, because the commit needs it to find those changes.

        Raises:
            ConflictError: a row that this transaction has written was changed by another commit meanwhile, or an
                unlocked unique value of it taken, or its table altered.
        """
        database = self._database
        if database.head[0] == self.snapshot:
            return
        if self.takes_locks:
            self.locker.settle()  # The checks of queued locks compare with the present snapshot.
        # A commit must not miss the registration of a transaction whose cursors need `TableIdentity.moves`.
        if not (self.has_writes or self.emptied or self.has_updatable_cursors or self.isolation == SERIALIZABLE):
            self.move_snapshot()
            return
        with database.commit_lock:  # no commit may slip in between the check and the new snapshot
            self.is_held_back = not self.may_move()
            if self.is_held_back:
                self.is_plain = False
            else:
                self.move_snapshot()

    def renew_snapshot(self) -> bool:
        """Take the newest snapshot if all earlier reads would have had the same results in it. Else return False.

        Raises:
            ConflictError: as for `refresh`.
        """
        database = self._database
        if database.head[0] == self.snapshot:
            return True
        if self.shares_snapshot or self.statement_start is not None:  # Other readers keep the present snapshot.
            return False
        with database.commit_lock:
            if self.lacks_changes(self._observed_stores()) or not self.may_move():
                return False
            self.move_snapshot()
        return True

    def _observed_stores(self) -> list[StoredTable | None]:
        names = {name for name, _ in (*self.observed_tables, *self.arbiters)}
        return [self._database.tables.get(name) for name in names]

    def lacks_changes(self, stores: Iterable[StoredTable | None]) -> bool:
        """Whether a commit after the snapshot has changed, replaced or renamed one of the tables. None is skipped."""
        return any(max(one.changed_at, one.since, one.writable_from) > self.snapshot for one in filter(None, stores))

    def may_move(self) -> bool:
        """Make the checks of `refresh`. The caller holds the commit lock."""
        if self.catalog is not None or self.emptied:
            copied = (*(() if self.catalog is None else self.catalog.origins), *self.replaced_tables())
            if any(origin.is_obsolete or origin.changed_at > self.snapshot for origin in copied):
                return False
        for overlay in self.by_table.values():
            self.check_writes(overlay)
        return True

    def await_release(self) -> None:
        """Wait for a thread that may be reading the writes, to release the snapshot."""
        if self.released is not None and (self.has_writes or self.emptied):
            with self._database.commit_lock:
                pass

    def check_stale_keys(self, store: StoredTable) -> None:
        """Raise ConflictError if the pruned versions of a table included a change of a written row."""
        for key in () if self.released is None else self.released.stale.get(store, ()):
            if key in self.by_table[store].writes and not self._has_read_newest(store, key):
                raise constraints.write_conflict(store, key, store.winner_of(key))

    def check_writes(self, overlay: Overlay, allows_rename: bool = False) -> None:
        """Raise the ConflictError of `refresh` for one table. The caller holds the commit lock."""
        store, snapshot = overlay.store, self.snapshot
        if snapshot < store.writable_from and (store.is_obsolete or not allows_rename) and overlay.writes:
            raise constraints.missing_table_conflict(store.name)
        if self.newer_rows and store in self.newer_tables:
            snapshot = max(snapshot, self.newer_tables[store])
        if store.changed_at > snapshot:
            if self.released is not None:
                self.check_stale_keys(store)
            for key in changed_among(store, snapshot, overlay.writes):
                if not self._has_read_newest(store, key):
                    raise constraints.write_conflict(store, key, None)
            if store.checked_indexes and (  # locked values are left to the commit
                self.catalog or (not self.takes_locks and constraints.may_collide(overlay, snapshot))
            ):
                constraints.check_still_unique(overlay, self.deferral.deferred_of(store))

    def _has_read_newest(self, store: StoredTable, key: Key) -> bool:
        return self.newer_rows is not None and self.newer_rows.get((store, key), ()) == store.newest(key)

    def move_snapshot(self) -> None:
        """Take the newest snapshot. The caller has checked the writes."""
        snapshots, self.newer_rows, self.released = self._database.snapshots, None, None
        if self.has_one_snapshot:
            self.has_one_snapshot, self.first_snapshot = False, self.snapshot
        if not (self.kept_snapshots or self.descriptors):
            del snapshots.holders[self]
            snapshots.moving.pop(self, None)
            self.open_snapshot()
            return
        opened = [one.reader.snapshot for one in (self.descriptors or {}).values() if one.reader]
        snapshots.moving[self] = (*self.kept_snapshots, *opened, self.snapshot)  # It keeps its floor.
        self.snapshot, self.position = self._database.head
        if self._database.in_force is None:
            self.began_during_ddl, self.is_plain = True, False

    def open_snapshot(self) -> None:
        """Register the snapshot, then read the version. :mod:`exdbsql.engine.mvcc.base.snapshots` explains the order.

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
        """Drop the writes and end the transaction, unless it has ended."""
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
                database.snapshots.moving.pop(self, None)
            if database.pruner.unpruned:
                database.pruner.prune()

    def _ended(self) -> InterfaceError:
        return InterfaceError("this transaction has ended", sqlstate=NO_ACTIVE_SQL_TRANSACTION)


def goes_through_log(transaction: Transaction) -> bool:
    """Whether the commit needs the replicated log, because it changes replicated tables or definitions."""
    for overlay in transaction.by_table.values():
        if overlay.writes and overlay.store.kind is REPLICATED:
            return True
    return transaction.catalog is not None
