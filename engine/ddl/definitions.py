"""Applies schema changes by creating, rebuilding and dropping tables and indexes.

All DDL has two phases. `prepare_schema_change` does everything that can fail, such as building a unique index, without
visible effects. `install_schema_change` publishes the result and cannot fail. Concurrent transactions keep reading the
tables and indexes that they hold. One that wrote to a dropped or rebuilt table fails at commit.

A table is rebuilt (:mod:`exdbsql.engine.txn.rebuilds`) only if its rows change or could violate the new definition.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Protocol

from exdbsql.engine.ddl.alterations import check_expressions, check_first_values, row_change, single_steps
from exdbsql.engine.ddl.definition_changes import (
    is_same_table,
    needs_rebuild,
    only_renames,
    only_validates,
    recomputed_table,
    refuse_by_rows,
)
from exdbsql.engine.ddl.new_columns import computes_values, refuse_at_commit, volatile_column
from exdbsql.engine.ddl.node_local_rows import another_origin, followed, former_table
from exdbsql.engine.mvcc.catalog import Definitions
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore, shape_of
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.foreign_key_checks import Written, validate_rows
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, foreign_key_graph
from exdbsql.engine.txn.rebuilds import RowChange, build_index, rebuilt, same_key, unique_definitions
from exdbsql.engine.txn.sequences import UNUSED, SequenceValues, restarted_by
from exdbsql.engine.txn.table_code import SchemaCode
from exdbsql.schema.base.coercion_rules import follows_level_2
from exdbsql.schema.base.decimal_context import in_own_context
from exdbsql.schema.base.recursion import too_complex
from exdbsql.schema.errors import DdlNotSupportedError, Error
from exdbsql.schema.model.ddl_statements import AlterType, DdlStatement, NamespaceStatement, TruncateRewritten
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import IndexDef, Table, TableKind

NOTHING_WRITTEN: Final[Written] = {}


class ReservationHolder(Protocol):
    """A prepared commit or exchange that holds reservations."""

    def move(self, old: TableStore, anew: TableStore, change: RowChange | None) -> None:
        """Move the pending writes from an altered table to its replacement, converting the rows."""


class Installer(Protocol):
    """Installs the rows of large exchanges (:mod:`exdbsql.engine.replication.installation`)."""

    @property
    def is_installing(self) -> bool:
        """Whether tables hold rows that are not visible yet."""

    def complete_installation(self) -> None:
        """Install the remaining rows and make all visible."""


class SchemaOwner(Protocol):
    """The database state that a schema change updates."""

    dictionary: Dictionary
    tables: dict[str, TableStore]
    in_force: Definitions | None
    tables_by_id: dict[int, TableStore]
    head: tuple[int, int]
    memory_limit: int | None
    memory_used: int
    unpruned: dict[TableStore, None]
    links: ForeignKeyGraph
    code: SchemaCode
    sequences: SequenceValues
    rebuilt_at: int
    origin: int
    in_cluster: bool
    on_database_removed: Callable[[str], None]


@dataclass(slots=True)
class SchemaChange:
    """A schema change that is prepared but not installed.

    Attributes:
        made: the new dictionary.
        stores: its tables by id.
        indexes: the new index sets of retained tables.
        restarted: the next values of restarted sequences, by id.
        rebuilt_tables: the replaced tables, with their replacements and row conversions (None for unchanged rows).
        validated: the retained tables whose rows must satisfy all valid foreign keys.
        recomputed: the ids of the tables whose referenced values may have changed.
        moved_sequences: the next values of the transaction's private sequences, by id.
    """

    made: Dictionary
    stores: dict[int, TableStore]
    indexes: dict[TableStore, dict[str, Index]] = field(default_factory=dict)
    restarted: dict[int, int] = field(default_factory=dict)
    rebuilt_tables: dict[TableStore, tuple[TableStore, RowChange | None]] = field(default_factory=dict)
    validated: set[TableStore] = field(default_factory=set)
    recomputed: set[int] = field(default_factory=set)
    moved_sequences: Mapping[int, int] = field(default_factory=dict)

    @property
    def tables(self) -> dict[str, TableStore]:
        """The tables by name."""
        return {name: self.stores[table.id] for name, table in self.made.tables.items()}

    @property
    def links(self) -> ForeignKeyGraph:
        """The foreign keys between the tables.

        Raises:
            ProgrammingError: 42830, between tables of different kinds.
        """
        return foreign_key_graph(self.made, self.tables, self.indexes)


def adopt(database: SchemaOwner, made: Dictionary, *, rows: Callable[[], None] | None = None) -> None:
    """Install the dictionary `made` as a whole. The caller holds the commit lock.

    If `rows` is given, `made` comes from another node, and `rows` publishes its replicated rows as the next version.
    LOCAL and DISTRIBUTED tables keep their rows (:mod:`exdbsql.engine.ddl.node_local_rows`). Replicated tables with
    changed definitions or indexes start empty, but no plan or older snapshot can see them before they are filled.
    """
    if made is database.dictionary:
        return
    _complete_installation(database)
    schema_change = SchemaChange(made, {})
    for table in made.tables.values():
        store = database.tables_by_id.get(table.id)
        if rows is not None:
            store = _taken_over(database, schema_change, table)
        elif store is None or store.definition != table:
            store = _new_store(database, table)
        schema_change.stores[table.id] = store
        may_fail = rows is None or table.kind is TableKind.REPLICATED
        schema_change.indexes[store] = _indexes_for(store, table, made, {}, may_fail=may_fail)
    install_schema_change(database, schema_change, rows)


def _taken_over(database: SchemaOwner, schema_change: SchemaChange, table: Table) -> TableStore:
    """A table of another node's dictionary, with the rows that stay."""
    made, version = schema_change.made, database.head[0] + 1
    store = database.tables_by_id.get(table.id)
    if table.kind is TableKind.REPLICATED:
        if (
            store is not None
            and store.definition == table
            and database.dictionary.indexes_of(store.name) == made.indexes_of(table.name)
        ):
            return store
    else:
        there = former_table(database.dictionary, table, made)
        if there is not None and there.kind is table.kind:
            former = database.tables[there.name]
            found = followed(former, database.dictionary, table, made, version)
            if found is not None:
                if found[0] is not former:
                    schema_change.rebuilt_tables[former] = found
                return found[0]
            database.origin = another_origin(former, database.origin)
    anew = _new_store(database, table)
    anew.rebuilt_at = version
    return anew


@in_own_context
def prepare_schema_change(
    database: SchemaOwner,
    statements: Iterable[DdlStatement],
    *,
    written: Written = NOTHING_WRITTEN,
    in_log: bool = False,
) -> SchemaChange:
    """Prepare DDL statements against the current definitions, atomically.

    Args:
        database: nothing of it is changed.
        statements: in order.
        written: by the id of a table the rows that the same commit changes: if the table changes at all it
            is made anew, so that these rows can be checked against what it will be.
        in_log: refuse what could end differently on different nodes (R2).

    Raises:
        ProgrammingError: a statement does not fit the dictionary.
        IntegrityError: rows that are there do not fit the new definitions.
        DdlNotSupportedError: `in_log`, and the outcome depends on rows that other nodes do not have.
    """
    schema_change = SchemaChange(database.dictionary, dict(database.tables_by_id))
    statements = list(statements)
    try:
        _complete_installation(database, statements)
        for statement in statements:
            _step(database, schema_change, statement, written, in_log)
    except RecursionError:
        raise too_complex() from None
    _check_new_references(database, schema_change, written)
    return schema_change


def _complete_installation(database: SchemaOwner, statements: Iterable[DdlStatement] | None = None) -> None:
    """Complete the installation of an exchange, unless the statements leave all DISTRIBUTED tables unchanged."""
    installer: Installer | None = getattr(database, "exchange", None)
    if installer is None or not installer.is_installing:
        return
    with suppress(Error):  # the caller reports it
        if statements is not None and not _may_change_distributed(database.dictionary, statements):
            return
    installer.complete_installation()


def _may_change_distributed(before: Dictionary, statements: Iterable[DdlStatement]) -> bool:
    for statement in statements:
        for step, made in single_steps(before, statement):
            tables = _distributed(before)
            if tables != _distributed(made) or any(computes_values(step, before, table) for table, _ in tables):
                return True
            before = made
    return False


def _distributed(dictionary: Dictionary) -> list[tuple[Table, object]]:
    tables = dictionary.tables.values()
    return [(table, dictionary.indexes_of(table.name)) for table in tables if table.kind is TableKind.DISTRIBUTED]


def _check_new_references(database: SchemaOwner, schema_change: SchemaChange, written: Written) -> None:
    """Rows that are there must fulfil the foreign keys of tables that were rebuilt, and those to recomputed tables."""
    there = set(database.tables.values())
    for child, references in schema_change.links.outgoing.items():
        is_new = child not in there or child in schema_change.validated
        for reference in references:
            if is_new or (reference.parent.definition.id in schema_change.recomputed and follows_level_2()):
                violation = validate_rows(reference, written) if reference.key.is_valid else None
                if violation is not None:
                    raise violation


def _step(
    database: SchemaOwner,
    schema_change: SchemaChange,
    statement: DdlStatement,
    written: Written,
    in_log: bool,
) -> None:
    if isinstance(statement, TruncateRewritten):
        _truncate(database, schema_change, schema_change.made.table(statement.name), in_log)
    for step, made in single_steps(schema_change.made, statement):
        _single_step(database, schema_change, step, made, written, in_log)
        if (recomputed := recomputed_table(step)) is not None:
            schema_change.recomputed.add(made.tables[recomputed].id)
        schema_change.restarted.update(restarted_by(step, made))


def _truncate(database: SchemaOwner, schema_change: SchemaChange, table: Table, in_log: bool) -> None:
    if in_log and table.kind is not TableKind.REPLICATED:
        refuse_at_commit(table, rows_differ=True, has_rows=True)
    empty = rebuilt(_new_store(database, table), table, schema_change.made, {}, database.head[0] + 1)
    schema_change.stores[table.id] = empty
    schema_change.recomputed.add(table.id)


def _single_step(
    database: SchemaOwner,
    schema_change: SchemaChange,
    statement: DdlStatement,
    made: Dictionary,
    written: Written,
    in_log: bool,
) -> None:
    before = schema_change.made
    check_expressions(before, made)
    stores = schema_change.stores
    old_tables = {table.id: table for table in before.tables.values()}
    old_indexes, new_indexes = before.indexes_by_table(), made.indexes_by_table()
    for _, table in sorted(made.tables.items()):  # in the same order on every node
        store = stores.get(table.id)
        if store is None:
            store = stores[table.id] = _new_store(database, table)
            schema_change.indexes[store] = _indexes_for(store, table, made, {})
            continue
        old, indexes = old_tables[table.id], new_indexes[table.name]
        own_values = computes_values(statement, before, old)
        if is_same_table(old, table) and indexes == old_indexes[old.name] and not own_values:
            continue
        rows_differ = in_log and table.kind is not TableKind.REPLICATED and table.id in database.tables_by_id
        if rows_differ and not isinstance(statement, AlterType) and not only_renames(statement):
            refuse_by_rows(old, table, old_indexes[old.name], indexes)
            check_first_values(before, old, made, table)
        if table.kind is not TableKind.REPLICATED and isinstance(statement, AlterType) and not same_key(old, table):
            raise DdlNotSupportedError(
                f"renaming an enum label used in the key of {table.kind.value} table {table.name} is not supported"
            )
        has_functions = isinstance(statement, AlterType | NamespaceStatement) and any(
            not index.is_plain for index in indexes
        )
        is_changed = needs_rebuild(old, table) or has_functions
        if table.id not in written and store in database.tables.values() and only_validates(statement):
            _validate_in_place(schema_change, store, row_change(statement, before, old, made, table))
        elif table.id in written or is_changed or own_values:
            schema_change.indexes.pop(store, None)
            change = row_change(statement, before, old, made, table) if is_changed else None
            rows = _not_written(store, written.get(table.id, ()), same_key(old, table))
            if (rows or rows_differ) and (own_values or volatile_column(statement, made, table) is not None):
                refuse_at_commit(table, rows_differ=rows_differ, has_rows=bool(rows))
            anew = rebuilt(store, table, made, rows, database.head[0] + 1, change, may_fail=not rows_differ)
            stores[table.id] = anew
            schema_change.rebuilt_tables[store] = anew, change
        else:
            known = schema_change.indexes.get(store, store.indexes)
            schema_change.indexes[store] = _indexes_for(store, table, made, known, may_fail=not rows_differ)
    schema_change.stores = {table.id: stores[table.id] for table in made.tables.values()}
    schema_change.made = made


def _validate_in_place(schema_change: SchemaChange, store: TableStore, check: RowChange) -> None:
    """VALIDATE CONSTRAINT keeps the table, because open transactions have checked their rows against the constraint."""
    for row in store.rows.values():
        check(row)
    schema_change.validated.add(store)


def _not_written(store: TableStore, written: Collection[Key], same_keys: bool) -> Mapping[Key, Row]:
    """The rows that the same commit leaves alone; those that it replaces need not fit the new definition."""
    if not written or not same_keys:
        return store.rows
    gone = set(written)
    return {key: row for key, row in store.rows.items() if key not in gone}


def _new_store(database: SchemaOwner, table: Table) -> TableStore:
    return TableStore(table, database.head[0] + 1, sized=database.memory_limit is not None)


def install_schema_change(
    database: SchemaOwner, schema_change: SchemaChange, rows: Callable[[], None] | None = None
) -> None:
    """Install a prepared change under the commit lock. `rows` publishes the accompanying row version."""
    if schema_change.made is database.dictionary:
        return
    database.in_force = None
    try:
        _replace(database, schema_change, advances=rows is None)
        if rows is not None:
            rows()
    finally:
        database.in_force = Definitions(database.dictionary, database.tables)


def finish_definitions(database: SchemaOwner, schema_change: SchemaChange) -> None:
    """Complete an interrupted installation under the commit lock, retrying after further interrupts."""
    while database.dictionary is not schema_change.made or database.in_force is None:
        try:
            database.in_force = None
            _replace(database, schema_change, advances=True)
            database.memory_used = sum(
                sum(map(store.size_of, store.rows.values()))
                for store in database.tables.values()
                if store.size_of is not None
            )
            database.in_force = Definitions(database.dictionary, database.tables)
        except (KeyboardInterrupt, SystemExit):
            continue


def _replace(database: SchemaOwner, schema_change: SchemaChange, *, advances: bool) -> None:
    """Every step may be done again, and the last one tells that all are done: `finish_definitions`."""
    made = schema_change.made
    version = database.head[0] + 1
    links = schema_change.links
    for old, (anew, change) in schema_change.rebuilt_tables.items():
        _move_what_is_set_aside(old, anew, change)
    kept = set(schema_change.stores.values())
    for store in database.tables.values():
        if store not in kept:
            _drop(database, store)
    there = set(database.tables.values())
    tables: dict[str, TableStore] = {}
    for name, table in made.tables.items():
        store = tables[name] = schema_change.stores[table.id]
        if store.name != table.name:
            store.renamed_at = version
        _redefine(store, table)
        indexes = schema_change.indexes.get(store)
        if indexes is not None:
            _adopt_indexes(database, store, indexes, version)
        if store not in there and store.size_of is not None:
            database.memory_used += sum(map(store.size_of, store.rows.values()))
    database.rebuilt_at = max([database.rebuilt_at, *(store.rebuilt_at for store in tables.values())])
    database.tables_by_id = {store.definition.id: store for store in tables.values()}
    database.tables = tables
    database.links = links
    database.code = SchemaCode(tables, links)
    if advances:
        database.head = (version, database.head[1])
    database.sequences.follow(database.dictionary, made, in_cluster=database.in_cluster)
    for sequence_id, upcoming in {**schema_change.restarted, **schema_change.moved_sequences}.items():
        is_unused = schema_change.restarted.get(sequence_id) == upcoming
        database.sequences.set(sequence_id, upcoming, UNUSED if is_unused else None)
    for name in database.dictionary.databases:
        if name not in made.databases:
            database.on_database_removed(name)
    database.dictionary = made


def _move_what_is_set_aside(old: TableStore, anew: TableStore, change: RowChange | None) -> None:
    """What waits for its outcome is going to be written to the new table, in its new form.

    That cannot fail: only LOCAL and DISTRIBUTED tables have such rows, and no ALTER of theirs is taken that rows may
    not fit (`definition_changes.refuse_by_rows`).
    """
    if anew.reserved is old.reserved:
        holders: dict[ReservationHolder, None] = dict.fromkeys(old.reserved.keys.values())  # type: ignore[arg-type]  # all are
        for holder in holders:
            holder.move(old, anew, change)


def _redefine(store: TableStore, table: Table) -> None:
    if store.definition != table:
        store.definition = table
        store.name = table.name
        store.shape = shape_of(table)
        store.deferrable_keys = tuple(key for key in table.uniques if key.deferrable)
        store.row_functions = None


def _adopt_indexes(database: SchemaOwner, store: TableStore, indexes: dict[str, Index], version: int) -> None:
    checked = {index for index in indexes.values() if index.unique or index.is_computed}
    if not checked <= set(store.checked_indexes):
        # A transaction that wrote before did not check the new index: have its commit look at the newest rows.
        store.changed_at = version
        database.unpruned[store] = None
    store.adopt_indexes(indexes)


def _indexes_for(
    store: TableStore, table: Table, made: Dictionary, known: Mapping[str, Index], *, may_fail: bool = True
) -> dict[str, Index]:
    """The indexes of constraints, and those that the dictionary lists; made where they are not there yet.

    Where other nodes have other rows, none may fail by its rows (R2): one for which an expression fails stays out of
    the index.
    """
    there = {**store.indexes, **known}
    indexes: dict[str, Index] = {}
    for definition in [*unique_definitions(table), *made.indexes_of(table.name)]:
        found = there.get(definition.name)
        indexes[definition.name] = (
            found
            if found is not None and _is(found, definition)
            else build_index(store, definition, made, may_fail=may_fail)
        )
    return indexes


def _is(index: Index, definition: IndexDef) -> bool:
    mine = (index.unique, index.definition, index.where, index.nulls_equal)
    return mine == (definition.unique, definition.columns, definition.where, definition.nulls_not_distinct)


def _drop(database: SchemaOwner, store: TableStore) -> None:
    store.dropped = True
    database.unpruned.pop(store, None)
    if store.size_of is not None:
        database.memory_used -= sum(map(store.size_of, store.rows.values()))
