"""Prepares resolved DDL against the committed tables: the same for a standalone commit, every node and recovery.

Preparation has no visible effect; :mod:`exdbsql.engine.ddl.definitions` installs its result. It parses no DDL and
evaluates no default, USING or CHECK (R14). It fails if another commit has changed the same definitions, or if rows
violate a new index.
"""

from collections.abc import Callable, Iterator

from exdbsql.engine.builds.builder import Builder
from exdbsql.engine.ddl.column_ids import with_column_ids
from exdbsql.engine.ddl.definitions import SchemaChange, SchemaOwner, complete_installation
from exdbsql.engine.ddl.layouts import layouts_after
from exdbsql.engine.ddl.node_local_rows import carry_dots
from exdbsql.engine.ddl.referenced_partitions import shrunk_references
from exdbsql.engine.ddl.stores import Verifies, altered_store, indexes_for, new_store
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_key_checks import Written, orphaned_values, validate_rows, violation_except
from exdbsql.engine.txn.foreign_keys import Reference, Waivers
from exdbsql.engine.txn.rebuilds import rebuilt
from exdbsql.engine.txn.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.schema.changes.relabelling import former_keys
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.delta import apply_delta
from exdbsql.schema.model.layouts import NO_LAYOUTS
from exdbsql.schema.model.table import Table, TableKind
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.threads.decimal_context import in_own_context


@in_own_context
def prepare_schema_change(
    database: SchemaOwner,
    resolved: ResolvedDdl,
    written: Written,
    needs_rows: Callable[[Table], bool] = lambda table: True,
    builder: Builder | None = None,
    verifies: Verifies = lambda *_: False,
) -> SchemaChange:
    """Prepare resolved DDL for the current definitions and rows. The caller holds the commit lock.

    Args:
        database: nothing of it is changed.
        resolved: the DDL.
        written: the rows that the same commit changes, by table id.
        needs_rows: selects the tables to build. The others become empty, and the result must not be installed then.
        builder: supplies rows and index entries. By default they are built now.
        verifies: selects the tables whose rows must fit their functional indexes.

    Raises:
        ConflictError: another transaction has changed the same definitions.
        IntegrityError, DataError: rows violate a new key or index.
    """
    applied = apply_delta(database.dictionary, resolved.delta)
    made, ids = applied.dictionary, applied.ids
    changes = {change.table_id: change for change in resolved.tables}
    changed = {table.id for pair in changed_tables(database.dictionary, made) for table in pair if table is not None}
    sequences = {ids.get(one, one): position for one, position in resolved.sequences.items()}
    touched = sorted(changed | changes.keys())
    layouts = layouts_after(database.dictionary, made, resolved, touched) if database.records_layouts else NO_LAYOUTS
    made = with_column_ids(database.dictionary, replace(made, layouts=layouts), changes, touched)
    schema_change = SchemaChange(made, database.tables_by_id.copy(), touched, sequences=sequences, ids=ids)
    for table_id in touched:
        old, table = database.tables_by_id.get(table_id), made.table_by_id(table_id)
        if old is not None and old.kind is TableKind.DISTRIBUTED:
            complete_installation(database)
        if table is None:
            schema_change.stores.pop(table_id, None)
        elif old is None:
            store = schema_change.stores[table_id] = new_store(database, table)
            schema_change.indexes[store] = indexes_for(store, table, made)
        elif not needs_rows(table):
            schema_change.stores[table_id] = rebuilt(old, table, made, {}, 0)
        else:
            change = changes.get(table_id) or TableChange(table_id)
            _alter(database, schema_change, old, table, change, written, builder or Builder(), verifies)
    schema_change.link(database)
    return schema_change


def _alter(
    database: SchemaOwner,
    schema_change: SchemaChange,
    old: StoredTable,
    table: Table,
    change: TableChange,
    written: Written,
    builder: Builder,
    verifies: Verifies,
) -> None:
    store, indexes = altered_store(
        database,
        old,
        database.dictionary,
        table,
        schema_change.made,
        change,
        written.get(table.id, ()),
        builder,
        verifies,
    )
    if store is old:
        schema_change.indexes[old] = indexes
        return
    schema_change.stores[table.id] = store
    # Below feature level 3, all nodes reset the dots of new keys.
    if (database.in_cluster and database.records_layouts) or not change.has_new_keys:
        carry_dots(old, store)
    row_change = None if change.mapping is None else change.mapping.row_change(old.definition, table)
    schema_change.rebuilt_tables[old] = store, row_change


def check_references(
    database: SchemaOwner,
    schema_change: SchemaChange,
    resolved: ResolvedDdl,
    written: Written,
    has_changed: Callable[[int], bool],
    waivers: Waivers,
) -> None:
    """Repeat the origin's checks of foreign keys whose tables have changed since its snapshot.

    Args:
        database: before the schema change.
        schema_change: made from `resolved`.
        resolved: the DDL.
        written: the rows that the same commit changes, by final table id.
        has_changed: whether another commit has changed the table with an id since the snapshot.
        waivers: the values that the commit does not check.

    Raises:
        IntegrityError: 23503.
        ConflictError: the key is NOT VALID, so its new orphans cannot be told from the old ones.
    """
    relied_on = [
        (one, change.table_id)
        for change in resolved.tables
        for one in _relied_on(database, schema_change, change, written, has_changed)
    ]
    relied_on += [(one, 0) for one, _, _ in shrunk_references(database.links, schema_change.links)]
    for reference, table_id in relied_on:
        child, parent = reference.child.definition.id, reference.parent.definition.id
        is_unchecked = reference.key.deferrable and parent == table_id and parent in written
        if not reference.key.is_valid and has_changed(child):
            raise constraints.changed_source_conflict(reference.child.name)
        tables = child, *(store.definition.id for store in reference.parent_stores)
        is_outdated = reference.key.is_valid and (is_unchecked or any(map(has_changed, tables)))
        if is_outdated and validate_rows(reference, written) is not None:
            tolerated = {*waivers.get(reference.name, ()), *_former_orphans(database, reference)}
            if (violation := violation_except(reference, written, tolerated)) is not None:
                raise violation


def _former_orphans(database: SchemaOwner, reference: Reference) -> Iterator[object]:
    """The values that earlier waivers have left without a parent, if the commit does not add or validate the key."""
    child = database.tables_by_id.get(reference.child.definition.id)
    for former in () if child is None else database.links.outgoing.get(child, ()):
        if former.key == reference.key:
            yield from orphaned_values(former, former.child.rows_at())


def _relied_on(
    database: SchemaOwner,
    schema_change: SchemaChange,
    change: TableChange,
    written: Written,
    has_changed: Callable[[int], bool],
) -> Iterator[Reference]:
    """The new foreign keys of a table, and those to it if it loses values that the write set does not show."""
    old, store = database.tables_by_id[change.table_id], schema_change.stores[change.table_id]
    if change.has_new_references:
        yield from (one for one in schema_change.links.outgoing.get(store, ()) if one.key.is_valid)
    mapping = change.mapping
    keys = former_keys(old.definition, store.definition, written.get(change.table_id, ()))
    doubtful = [
        one
        for one in schema_change.links.incoming.get(store, ())
        if one.key.deferrable or any(has_changed(table.definition.id) for table in (one.child, *one.parent_stores))
    ]
    is_replaced = doubtful and mapping is not None and any(old.newest(key) is not None for key in keys)
    for reference in doubtful:
        is_computed = mapping is not None and any(mapping.sources[at].is_computed for at in reference.parent_positions)
        if (
            change.is_emptied
            or is_computed
            or (is_replaced and not _keeps_values(database, reference, change, written))
        ):
            yield reference


def _keeps_values(database: SchemaOwner, reference: Reference, change: TableChange, written: Written) -> bool:
    """Whether the written rows keep what an unchanged, valid foreign key references, so that it needs no scan."""
    old, child = database.tables_by_id[change.table_id], database.tables_by_id.get(reference.child.definition.id)
    projection = None if change.mapping is None or change.has_new_keys else change.mapping.projection(old.definition)
    is_unchanged = child is not None and reference.key.is_valid and reference.key in child.definition.foreign_keys
    return (
        is_unchanged
        and projection is not None
        and all(
            row is not None and reference.parent_value(row) == reference.parent_value(projection.convert(before))
            for key, row in written[change.table_id].items()
            if (before := old.newest(key)) is not None
        )
    )
