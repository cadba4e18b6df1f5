"""Installs schema changes: publishes new definitions together with their tables and indexes.

A commit of DDL has two phases. :mod:`exdbsql.engine.ddl.schema_change` does everything that can fail, such as building a
unique index, without visible effects. `install_schema_change` publishes the result and cannot fail. Concurrent
transactions keep the versions of the tables that they hold (:mod:`exdbsql.engine.mvcc.tables.identity`).
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import field, replace
from typing import Final, Protocol

from exdbsql.engine.ddl.definition_changes import row_dependent_change
from exdbsql.engine.ddl.dropped_rows import dropped_rows
from exdbsql.engine.ddl.node_local_rows import another_origin, successors
from exdbsql.engine.ddl.stores import indexes_for, new_store
from exdbsql.engine.ddl.violations import current_row_check
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.identity import Replacement
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable, footprint_of, shape_of
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.engine.txn.altering.rebuilds import RowChange, key_change, loses_key
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS, ForeignKeyGraph, relinked
from exdbsql.engine.txn.sequences import UNUSED
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.distribution.shipment import Progress
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.withheld_tables import is_withheld
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.structures.persistent_map import PersistentMap

_LOGIN_PARTS: Final = "access", "databases", "common_settings", "database_homes"
"""The parts of a dictionary that decide who may use a database on this node."""


class ReservationHolder(Protocol):
    """A prepared commit or exchange that holds reservations."""

    def move(self, old: StoredTable, anew: StoredTable, change: RowChange | None) -> None:
        """Move the pending writes from an altered table to its replacement, converting the rows."""


class Installer(Protocol):
    """Installs the rows of large exchanges (:mod:`exdbsql.engine.distributed.installation`)."""

    @property
    def is_installing(self) -> bool:
        """Whether tables hold rows that are not visible yet, or lack the dots of a large commit."""

    def installs_into(self, store: StoredTable) -> bool:
        """Whether a table awaits the end of an exchange, or the dots of a large commit."""

    def long_work_on(self, stores: Collection[StoredTable]) -> dict[str, Progress]:
        """Return the progress of the large operations that change one of the tables."""

    def complete_installation(self) -> None:
        """Install the remaining rows and dots, and make all visible."""


@lazy_dataclass()
class SchemaChange:
    """A schema change that is prepared but not installed.

    Attributes:
        made: the new dictionary.
        stores: its tables by id.
        touched: the ids of the tables that are created, changed or dropped.
        indexes: the new index sets of retained tables.
        rebuilt_tables: the replaced tables, with their replacements and row conversions (None for unchanged rows).
        mappings: the conversions of those whose earlier rows also fit their replacements.
        sequences: the positions of created and restarted sequences (`ResolvedDdl.sequences`), by final id.
        ids: the final ids of new tables and sequences, by the ids that the origin gave them.
        tables, links: the tables by name and their foreign keys. `link` sets these and the following.
        dropped, added: the stores that the database loses and gains.
    """

    made: Dictionary
    stores: PersistentMap[int, StoredTable]
    touched: list[int]
    indexes: dict[StoredTable, dict[str, Index]] = field(default_factory=dict)
    rebuilt_tables: dict[StoredTable, tuple[StoredTable, RowChange | None]] = field(default_factory=dict)
    mappings: dict[StoredTable, RowMapping | None] = field(default_factory=dict)
    sequences: dict[int, tuple[int, bool]] = field(default_factory=dict)
    ids: dict[int, int] = field(default_factory=dict)
    tables: PersistentMap[str, StoredTable] = field(default_factory=PersistentMap)
    links: ForeignKeyGraph = NO_LINKS
    dropped: set[StoredTable] = field(default_factory=set)
    added: set[StoredTable] = field(default_factory=set)

    def put(self, table_id: int, store: StoredTable) -> StoredTable:
        """Set the store of a table, and return it."""
        self.stores = self.stores.set(table_id, store)
        return store

    def link(self, database: EngineState, *, afresh: bool = False) -> None:
        """Complete the change once it has its stores. `afresh` is for ids that may mean other tables than before.

        Raises:
            ProgrammingError: 42830, a foreign key connects tables of different kinds.
        """
        replaced = [(database.tables_by_id.get(one), self.made.table_by_id(one)) for one in self.touched]
        before = {store for store, _ in replaced if store is not None}
        after = {table.name: self.stores[table.id] for _, table in replaced if table is not None}
        self.dropped, self.added = before.difference(after.values()), set(after.values()) - before
        self.tables = database.tables.edited(after.items(), [store.name for store in before if store.name not in after])
        links = ForeignKeyGraph(uses_casts=database.links.uses_casts) if afresh else database.links
        self.links = relinked(links, self.made, replaced, lambda table: self.stores[table.id], self.indexes)

    def placed(self, changes: Changes) -> Changes:
        """The writes of its transaction in the resulting tables. Temporary tables stay, and dropped ones go."""
        placed: Changes = []
        for store, writes in changes:
            table = store.definition
            there = store if table.is_temporary else self.stores.get(self.ids.get(table.id, table.id))
            if there is not None:
                placed.append((there, writes))
        return placed


def adopt(database: EngineState, made: Dictionary, *, rows: Callable[[], None] | None = None) -> None:
    """Install the dictionary `made` as a whole. The caller holds the commit lock.

    If `rows` is given, `made` comes from another node, and `rows` publishes its replicated rows as the next version.
    LOCAL and DISTRIBUTED tables keep their rows (:mod:`exdbsql.engine.ddl.node_local_rows`). Replicated tables with
    changed definitions or indexes start empty, but no plan or older snapshot can see them before they are filled.
    """
    if made is database.dictionary:
        return
    complete_installation(database)
    touched = sorted({*database.tables_by_id, *(table.id for table in made.tables.values())} - SYSTEM_TABLES.keys())
    system = PersistentMap({one: database.tables_by_id[one] for one in SYSTEM_TABLES})
    schema_change = SchemaChange(made, system, touched)
    if rows is not None:
        _convert_node_local(database, schema_change)
    for table in made.tables.values():
        store = database.tables_by_id.get(table.id)
        if rows is not None:
            store = schema_change.stores.get(table.id) or _taken_over(database, made, table)
        elif store is None or store.definition != table:
            store = new_store(database, table)
        schema_change.put(table.id, store)
        may_fail = rows is None or table.kind is TableKind.REPLICATED
        schema_change.indexes[store] = indexes_for(store, table, made, may_fail=may_fail)
    schema_change.link(database, afresh=True)
    install_schema_change(database, schema_change, rows)


def _convert_node_local(database: EngineState, schema_change: SchemaChange) -> None:
    """Add the LOCAL and DISTRIBUTED tables that keep their rows under another node's dictionary."""
    own = [
        store
        for one, store in sorted(database.tables_by_id.items())
        if store.kind is not TableKind.REPLICATED and one not in SYSTEM_TABLES
    ]
    found, doubtful = successors(own, database.dictionary, schema_change.made, database.head[0] + 1)
    database.hooks.on_doubtful_rows(database.dictionary, doubtful)
    for table_id, (former, store, match) in found.items():
        schema_change.put(table_id, store)
        if store is not former:
            schema_change.rebuilt_tables[former] = store, match.change
    kept_dots = {one.store.distributed for one in found.values()}
    for store in own:
        if store.distributed not in kept_dots:
            database.origin = another_origin(store, database.origin)


def _taken_over(database: EngineState, made: Dictionary, table: Table) -> StoredTable:
    """An unchanged replicated table of another node's dictionary, or else an empty table."""
    store = database.tables_by_id.get(table.id)
    if (
        table.kind is TableKind.REPLICATED
        and store is not None
        and store.definition == table
        and is_withheld(database.dictionary, table) == is_withheld(made, table)  # Its plans must not outlast that.
        and database.dictionary.indexes_of(store.name) == made.indexes_of(table.name)
    ):
        return store
    anew = new_store(database, table)
    anew.since = database.head[0] + 1
    return anew


def installer_of(database: EngineState) -> Installer | None:
    """Return the installer of a complete `Database`. Its base class has none."""
    return getattr(database, "exchange", None)


def complete_installation(database: EngineState) -> None:
    """Complete a large exchange and the dots of large commits, before a DISTRIBUTED table changes."""
    if (installer := installer_of(database)) is not None and installer.is_installing:
        installer.complete_installation()


def complete_installation_for(database: EngineState, made: Dictionary, touched: Iterable[int]) -> None:
    """Complete an installation that DDL affects.

    Call this before building a table, because a completion advances the database's version.
    """
    if (installer := installer_of(database)) is None or not installer.is_installing:
        return
    if any(map(installer.installs_into, affected_tables(database, made, touched))):
        installer.complete_installation()


def affected_tables(database: EngineState, made: Dictionary, touched: Iterable[int]) -> set[StoredTable]:
    """The DISTRIBUTED tables that DDL changes and those linked to them, or all tables if it changes a foreign key."""
    found, links = set[StoredTable](), database.links
    for store in map(database.tables_by_id.get, touched):
        if store is not None and store.kind is TableKind.DISTRIBUTED:
            table = made.table_by_id(store.definition.id)
            if table is not None and table.foreign_keys != store.definition.foreign_keys:
                return set(database.tables_by_id.values())
            references = *links.outgoing.get(store, ()), *links.incoming.get(store, ())
            found.update([store], *((one.child, *one.parent_stores) for one in references))
    return found


def install_schema_change(
    database: EngineState,
    schema_change: SchemaChange,
    rows: Callable[[], None] | None = None,
    *,
    is_reported: bool = False,
) -> None:
    """Install a prepared change under the commit lock. `rows` publishes the accompanying row version.

    With `is_reported`, the caller has called `report_dropped_rows`.
    """
    if schema_change.made is database.dictionary:
        return
    if rows is None and not is_reported:  # `adopt` has reported those of a snapshot
        report_dropped_rows(database, schema_change)
    before = Definitions(database.dictionary, database.tables)
    held = footprint_of(filter(None, map(database.tables_by_id.get, schema_change.touched)))
    database.in_force = None
    try:
        _replace(database, schema_change, advances=rows is None)
        if any(getattr(database.dictionary, part) is not getattr(before.dictionary, part) for part in _LOGIN_PARTS):
            database.hooks.on_access_changed()
        if rows is not None:
            rows()
    finally:
        database.in_force = Definitions(database.dictionary, database.tables)
    database.hooks.after_schema_change(before)
    for table in filter(None, map(schema_change.made.table_by_id, schema_change.touched)):
        if table.has_late_constraints and (old := before.dictionary.table_by_id(table.id)) is not None:
            indexes = before.dictionary.indexes_of(old.name), schema_change.made.indexes_of(table.name)
            if row_dependent_change(old, table, *indexes):
                database.hooks.on_late_constraint(table.id)
    kept = footprint_of(filter(None, map(schema_change.stores.get, schema_change.touched)))
    discarded = {lazy_free: size for lazy_free, size in held.items() if lazy_free not in kept}
    database.hooks.on_discarded(discarded, schema_change.dropped if rows is None else ())
    database.certification.forget_tables(schema_change.dropped, schema_change.added)
    database.placement.place(filter(None, map(schema_change.stores.get, schema_change.touched)))


def report_dropped_rows(database: EngineState, schema_change: SchemaChange) -> None:
    """Have the node-local rows saved that a change would drop. If that fails, the tables are unchanged."""
    before, made = database.dictionary, schema_change.made
    lost: list[DoubtfulRows] = []
    for store in schema_change.dropped:
        lost += dropped_rows(store, before, made.table_by_id(store.definition.id), made)
    if lost:
        database.hooks.on_doubtful_rows(before, lost)


def finish_definitions(database: EngineState, schema_change: SchemaChange) -> None:
    """Complete an interrupted installation under the commit lock, retrying after further interrupts."""
    while database.dictionary is not schema_change.made or database.in_force is None:
        try:
            database.in_force = None
            _replace(database, schema_change, advances=True)
            database.memory.used = sum(store.size for store in database.tables_by_id.values())
            database.in_force = Definitions(database.dictionary, database.tables)
        except KeyboardInterrupt, SystemExit:
            continue


def _replace(database: EngineState, schema_change: SchemaChange, *, advances: bool) -> None:
    """Every step may be done again, and the last one tells that all are done: `finish_definitions`."""
    made = schema_change.made
    version = database.head[0] + 1
    formers = filter(None, map(database.tables_by_id.get, schema_change.touched))
    triggered = with_new_triggers(database.dictionary, schema_change)
    if database.in_cluster and any(store.kind is not TableKind.REPLICATED for store in (*formers, *triggered)):
        database.ddl_versions.altered_at = version
    for old, (anew, change) in schema_change.rebuilt_tables.items():
        _move_what_is_set_aside(old, anew, change)
        _take_over(database, anew)
        mapping = schema_change.mappings.get(old)
        old.identity.add(Replacement(old, anew, anew.since, database.dictionary, change, mapping))
    for store in schema_change.dropped:
        _drop(database, store)
    for table in filter(None, map(made.table_by_id, schema_change.touched)):
        store = schema_change.stores[table.id]
        if store.name != table.name:
            store.writable_from = database.ddl_versions.named_at = version
        _redefine(store, table)
        store.row_check = current_row_check(database, table)
        indexes = schema_change.indexes.get(store)
        if indexes is not None:
            _adopt_indexes(database, store, indexes, version)
        for index in store.functional_indexes:
            index.created_at = index.created_at or database.head[1] + 1
        if store in schema_change.added:
            database.memory.used += store.size
            database.ddl_versions.named_at = version
        database.ddl_versions.replaced_at = max(database.ddl_versions.replaced_at, store.since)
    for store in triggered:
        store.writable_from = version
    for store in schema_change.dropped:
        database.row_counts.retire(store, schema_change.stores.get(store.definition.id))
    database.tables_by_id = schema_change.stores
    database.tables = schema_change.tables
    database.links = schema_change.links
    if database.code.has_deferrable:
        database.ddl_versions.note_timings(version, database.dictionary, made, schema_change.touched)
    database.code = database.code.after(schema_change.stores, schema_change.links, schema_change.touched)
    if advances:
        database.advance(version, database.head[1])
    database.sequences.follow(database.dictionary, made, in_cluster=database.in_cluster)
    for sequence_id, (upcoming, is_unused) in schema_change.sequences.items():
        database.sequences.set(sequence_id, upcoming, UNUSED if is_unused else None)
    for name in database.dictionary.databases:
        if name not in made.databases:
            database.hooks.on_database_removed(name)
            database.row_counts.forget(name)
    database.dictionary = made


def _take_over(database: EngineState, store: StoredTable) -> None:
    if store.inheritance is not None:
        store.inheritance.complete(store.since)
        store.inheritance = None
    if store.storage.is_converting:
        database.pruner.converting[store] = None
    database.pruner.unpruned[store] = None


def with_new_triggers(before: Dictionary, schema_change: SchemaChange) -> list[StoredTable]:
    """The tables on which a trigger begins to fire. Their earlier writers must not commit, as after a rename."""
    return [schema_change.stores[table.id] for table in newly_triggered(before, schema_change.made)]


def newly_triggered(before: Dictionary, made: Dictionary) -> list[Table]:
    """The tables of `made` with a trigger that does not fire in `before`."""
    return [
        made.tables[name]
        for name in sorted(before.triggers.changed_keys(made.triggers))
        if name in made.tables and not _effects(made, name) <= _effects(before, name)
    ]


def _effects(dictionary: Dictionary, table: str) -> set[Trigger]:
    triggers = dictionary.triggers.get(table, ())
    return {replace(one, name="", comment=None) for one in triggers if one.firing != "disabled"}


def _move_what_is_set_aside(old: StoredTable, anew: StoredTable, change: RowChange | None) -> None:
    """Move the writes and reservations of prepared commits and exchanges to a rebuilt table.

    That cannot fail: only LOCAL and DISTRIBUTED tables have such rows. A change of theirs that rows may not fit is
    refused, unless it is a late constraint, which older rows may break.
    """
    has_row_ids = loses_key(old, anew)
    holders: list[ReservationHolder] = old.reserved.key_holders()
    for holder in holders:
        # An exchange cannot follow a table whose dots were reset.
        if anew.reserved is old.reserved or (has_row_ids and isinstance(holder, PreparedCommit)):
            holder.move(old, anew, change)
    if (new_key := key_change(old, anew)) is not None:
        anew.reserved = old.reserved
        anew.reserved.rekey(new_key)


def _redefine(store: StoredTable, table: Table) -> None:
    if store.definition != table:
        store.definition = table
        store.name = table.name
        store.shape = shape_of(table)
        store.deferrable_keys = store.find_deferrable_keys()
        store.row_functions = None


def _adopt_indexes(database: EngineState, store: StoredTable, indexes: dict[str, Index], version: int) -> None:
    checked = {index for index in indexes.values() if index.unique or index.is_computed}
    if not checked <= set(store.checked_indexes):
        # A transaction that wrote before did not check the new index: have its commit look at the newest rows.
        store.changed_at = version
        database.pruner.unpruned[store] = None
    store.arm_lazy_frees()
    store.adopt_indexes(indexes)


def _drop(database: EngineState, store: StoredTable) -> None:
    store.make_obsolete()
    store.arm_lazy_frees()
    database.pruner.unpruned.pop(store, None)
    database.pruner.converting.pop(store, None)
    database.memory.used -= store.size
