"""Prepares resolved DDL against the committed tables: the same for a standalone commit, every node and recovery.

Preparation has no visible effect; :mod:`exdbsql.engine.ddl.definitions` installs its result. It parses no DDL and
evaluates no default, USING or CHECK (R14). It fails if another commit has changed the same definitions, or if rows
violate a new index.
"""

from collections.abc import Callable

from exdbsql.engine.builds.builder import Builder
from exdbsql.engine.ddl.column_ids import with_column_ids
from exdbsql.engine.ddl.definition_changes import keeps_rows
from exdbsql.engine.ddl.definitions import SchemaChange, complete_installation_for
from exdbsql.engine.ddl.layouts import hub_tables_after, layouts_after
from exdbsql.engine.ddl.node_local_rows import carry_dots
from exdbsql.engine.ddl.snapshot_catalog import mapping_for_any_row
from exdbsql.engine.ddl.stores import Verifies, altered_store, indexes_for, new_store
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.integrity.foreign_key_checks import Written
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.delta import apply_delta
from exdbsql.schema.model.entries.layouts import NO_LAYOUTS
from exdbsql.schema.model.objects.table import REPLICATED, Table
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.threads.decimal_context import in_own_context


@in_own_context
def prepare_schema_change(
    database: EngineState,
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
    layouts = (
        layouts_after(database.dictionary, made, resolved, touched)
        if database.features.rules.records_layouts
        else NO_LAYOUTS
    )
    if resolved.is_filtered:
        new = [table.id for table in map(made.table_by_id, ids.values()) if table and table.kind is REPLICATED]
        made = replace(made, withheld=frozenset(new).union(made.withheld or ()))
    if database.features.has_level_6():
        layouts = layouts._replace(hub_tables=hub_tables_after(database.dictionary, made, touched))
    made = with_column_ids(database.dictionary, replace(made, layouts=layouts), changes, touched)
    schema_change = SchemaChange(made, database.tables_by_id, touched, sequences=sequences, ids=ids)
    complete_installation_for(database, made, touched)
    for table_id in touched:
        old, table = database.tables_by_id.get(table_id), made.table_by_id(table_id)
        if table is None:
            schema_change.stores = schema_change.stores.without([table_id])
        elif old is None:
            store = schema_change.put(table_id, new_store(database, table))
            schema_change.indexes[store] = indexes_for(store, table, made)
        elif not needs_rows(table):
            schema_change.put(table_id, rebuilt(old, table, made, {}, 0))
        else:
            change = changes.get(table_id) or TableChange(table_id)
            _alter(database, schema_change, old, table, change, written, builder or Builder(), verifies)
    schema_change.link(database)
    return schema_change


def _alter(
    database: EngineState,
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
    schema_change.put(table.id, store)
    if (database.in_cluster and database.features.rules.records_layouts) or not change.has_new_keys:
        carry_dots(old, store)
    row_change = None if change.mapping is None else change.mapping.row_change(old.definition, table)
    schema_change.rebuilt_tables[old] = store, row_change
    schema_change.mappings[old] = mapping_for_any_row(old, table, change)
    if change.mapping is not None and not change.has_new_keys and keeps_rows(change.mapping, old.definition, table):
        store.row_form = old.row_form
