"""Builds the tables and indexes of DDL ahead of its commit, outside the commit lock (R15)."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import closing, contextmanager
from typing import Final

from exdbsql.engine.builds.builder import Builder, Builds, Completion
from exdbsql.engine.ddl.definitions import SchemaChange
from exdbsql.engine.ddl.stores import altered_store, as_unlogged, has_new_index_keys, indexes_for, new_store
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.altering.rebuilds import unique_definitions
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.certifying.index_keys import CostlyKeys, IndexKeys
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.delta import apply_delta
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED, TableKind
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.threads.steps import Steps

FEW_ROWS: Final = 5000
"""Up to this many rows are converted and indexed by the commit itself, unless that takes expressions or sent values."""


def needs_online_build(database: EngineState, catalog: PrivateCatalog) -> bool:
    """Whether the commit of a transaction's DDL could keep the commit lock for long, on any node."""
    if database.in_cluster and _changes_distributed_table(catalog):  # A node may have a large exchange of it.
        return True
    rows = 0
    for altered in catalog.altered.values():
        if altered.unbuilt == [] or altered.is_truncated:
            continue
        origin, store = altered.origin, altered.store
        before = {*unique_definitions(origin.definition), *catalog.base.indexes_of(origin.name)}
        after = {*unique_definitions(store.definition), *catalog.dictionary.indexes_of(store.name)}
        if altered.is_rewritten or store.shape != origin.shape or not after <= before:
            is_costly = altered.mapping.has_computed or not all(index.is_plain for index in after)
            rows_differ = database.in_cluster and origin.kind is not REPLICATED
            rows += origin.count()
            if rows_differ or rows > FEW_ROWS or (is_costly and origin.count()):
                return True
    return False


def _changes_distributed_table(catalog: PrivateCatalog) -> bool:
    tables = [old for old, _ in changed_tables(catalog.base, catalog.dictionary) if old is not None]
    tables += [altered.origin.definition for altered in catalog.altered.values()]
    return any(table.kind is TableKind.DISTRIBUTED for table in tables)


def finish_conversion(database: EngineState, store: StoredTable) -> None:
    """Rewrite the inherited rows of a table in steps. A build would convert them all under the commit lock."""

    def steps() -> Steps[None]:
        for _ in range(store.count() // FEW_ROWS + 1):
            with database.commit_lock:
                if store not in database.pruner.converting:
                    return
                database.pruner.convert_some(store, FEW_ROWS)
            yield FEW_ROWS

    database.jobs.job("row conversion").run(steps())


def alter_tables(
    database: EngineState,
    tables: SchemaChange,
    resolved: ResolvedDdl,
    written: Mapping[int, Collection[Key]],
    builder: Builder,
    is_origin: bool,
) -> None:
    """Ask `builder` for all that `prepare_schema_change` will need, and put the results into `tables`."""
    dictionary = tables.made
    applied = apply_delta(dictionary, resolved.delta)
    made = tables.made = applied.dictionary
    changed = {table.id for pair in changed_tables(dictionary, made) for table in pair if table is not None}
    tables.ids, tables.touched = applied.ids, sorted(changed.union(change.table_id for change in resolved.tables))

    def verifies(old: StoredTable, made: Dictionary, change: TableChange) -> bool:
        if database.in_cluster and not database.features.rules.has_keys:
            return True
        return is_origin and has_new_index_keys(old, made, change)

    for change in resolved.tables:
        old, table = tables.stores.get(change.table_id), made.table_by_id(change.table_id)
        if old is not None and table is not None:
            if not change.is_emptied:
                finish_conversion(database, old)
            keys = written.get(table.id, ())
            if database.in_cluster and table.kind is not REPLICATED:
                keys = as_unlogged(keys)
            store, indexes = altered_store(database, old, dictionary, table, made, change, keys, builder, verifies)
            tables.indexes[tables.put(table.id, store)] = indexes


def add_created_tables(database: EngineState, tables: SchemaChange) -> None:
    """Complete the result of `alter_tables` with the new tables."""
    for table in filter(None, map(tables.made.table_by_id, tables.touched)):
        if table.id not in tables.stores:
            store = tables.put(table.id, new_store(database, table))
            tables.indexes[store] = indexes_for(store, table, tables.made)


@in_own_context
def verify_index_keys(
    database: EngineState, transaction: Transaction, resolved: ResolvedDdl, changes: Changes, costly: CostlyKeys
) -> dict[int, IndexKeys]:
    """Check a commit with DDL against the functional indexes of replicated tables, because no other node does.

    The check covers all rows up to `resolved.position`. It returns the keys of the written rows by table id.

    Raises:
        IntegrityError, DataError: a row does not fit.
    """
    written = {store.definition.id: writes for store, writes in changes}
    resulting = _verified_tables(database, transaction, resolved, written)
    found = {}
    for own, writes in changes:
        if own.functional_indexes:
            keys = found[own.definition.id] = costly.for_entry(own, writes)
            keys.position = resolved.position
            store = resulting.get(own.definition.id, own)
            costly.add(store, writes, keys)
            with costly, database.commit_lock:
                violation = constraints.newest_violation(store, writes, store.functional_indexes)
            if violation is not None:
                raise violation
    return found


def _verified_tables(
    database: EngineState, transaction: Transaction, resolved: ResolvedDdl, written: Mapping[int, Collection[Key]]
) -> dict[int, StoredTable]:
    """The changed tables that have new index keys or written rows, with the rows that are committed now."""
    catalog, tables = transaction.catalog, {}
    assert catalog is not None
    for change in resolved.tables:
        old, made, keys = catalog.shared[change.table_id], catalog.dictionary, written.get(change.table_id, ())
        table = made.table_by_id(change.table_id)
        if table is None or table.kind is not REPLICATED:
            continue
        if has_new_index_keys(old, made, change) or (keys and old.functional_indexes):
            builder = transaction.online_builder()
            tables[table.id], _ = altered_store(
                database, old, catalog.base, table, made, change, keys, builder, has_new_index_keys
            )
    return tables


@contextmanager
def completing(builds: Builds | None) -> Iterator[Builder]:
    """Yield the builder of a commit, which claims the builds of this node's preparation if there was one."""
    if builds is None:
        yield Builder()
    else:
        with closing(Completion(builds)) as completion:
            yield completion
