"""Executes DDL inside an open transaction."""

from collections.abc import Iterable
from dataclasses import replace

from exdbsql.engine.ddl.own_writes import change_counts, has_client_writes
from exdbsql.engine.ddl.private_catalog import execute_privately
from exdbsql.engine.ddl.temporary import after_permanent_ddl, execute_temporary, for_temporary, without_objects
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.catalogs import PrivateCatalog
from exdbsql.engine.txn.rebuilds import compiles_current_values
from exdbsql.engine.txn.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.startup import in_startup_schema
from exdbsql.schema.model.ddl_statements import (
    CreateIndex,
    CreateMaterializedView,
    CreateTable,
    DdlStatement,
    DropTable,
)
from exdbsql.schema.model.partition_members import key_columns
from exdbsql.schema.model.table import Column


def execute_in_transaction(database: EngineState, transaction: Transaction, statement: DdlStatement) -> None:
    """Apply a statement to the private catalog of a transaction, or to its temporary tables."""
    temporary, below = transaction.temporary, transaction.below
    if isinstance(statement, CreateTable) and stores_padding(database):
        statement = _keeping_padding(statement)
    if (own := for_temporary(statement, below)) is not None:
        transaction.temporary = execute_temporary(transaction, temporary, _ignoring_padding(own))
        return
    if database.before_ddl is None or database.before_ddl():
        statement = _ignoring_padding(statement)
    else:
        statement = replace(statement, keeps_oids=False)
        if isinstance(statement, CreateIndex):
            statement = replace(statement, index=statement.index.without_inert_collations())
    catalog = private_catalog_of(database, transaction)
    by_table = dict(transaction.by_table)
    may_repeat = database.disk.is_open and not has_client_writes(transaction, catalog)
    try:
        made = execute_privately(transaction, catalog, statement, in_cluster=database.in_cluster)
        if temporary is not None:
            temporary = after_permanent_ddl(transaction, temporary, statement, catalog, made)
    except BaseException:
        transaction.by_table = by_table
        if transaction.builds is not None:
            transaction.builds.close()
        raise
    if transaction.builds is not None:
        transaction.builds.progress = None
    transaction.temporary = temporary
    if made.steps:
        transaction.catalog = made
        if may_repeat and (rewrites := change_counts(transaction)):
            transaction.catalog = replace(made, rewrites=rewrites)


def private_catalog_of(
    database: EngineState, transaction: Transaction, used: Iterable[TableStore] = ()
) -> PrivateCatalog:
    """Return the transaction's catalog, or a new one. ConflictError says that it would lack a table that is `used`."""
    if transaction.catalog is not None:
        return transaction.catalog
    with database.commit_lock:  # dictionary and tables that belong together
        _check_used_tables([*used, *(overlay.store for overlay in transaction.overlays)])
        base = database.dictionary
        return PrivateCatalog(base, base, database.tables_by_id, graph=database.links)


def _check_used_tables(stores: list[TableStore]) -> None:
    """From its first DDL on, a table that is not among the transaction's own counts as dropped by itself, and what
    it wrote there with it.
    """
    for store in stores:
        if store.dropped and not store.definition.is_temporary:
            raise constraints.missing_table_conflict(store.name)


def drop_temporary(transaction: Transaction) -> None:
    """Drop all temporary tables."""
    if transaction.temporary is None:
        return
    if transaction.temporary.tables:
        statement = DropTable(tuple(transaction.temporary.tables), cascade=True)
        transaction.temporary = execute_temporary(transaction, transaction.temporary, statement)
    transaction.temporary = without_objects(transaction.temporary)


def stores_padding(database: EngineState) -> bool:
    """Whether a new column may have `Column.keeps_padding`. A start-up schema must always give the same tables."""
    return database.has_level_4() and compiles_current_values() and not in_startup_schema()


def _keeping_padding(statement: CreateTable) -> CreateTable:
    """Stop the trimming of bpchar where a key is unlikely, because some kinds of keys do not support a `key_rule`."""
    table, is_view = statement.table, isinstance(statement, CreateMaterializedView)
    if statement.exclusions:
        return statement
    keyed = {name for keys in (table.unique_keys, table.foreign_keys) for key in keys for name in key.columns}
    keyed.update(key_columns(table))

    def padded(column: Column) -> Column:
        kind = column.type.element or (column.type if is_view else None)
        applies = kind and kind.trimmed and column.domain is None and column.name not in keyed
        return replace(column, type=column.type.unconstrained) if applies else column

    return replace(statement, table=replace(table, columns=tuple(map(padded, table.columns))))


def _ignoring_padding(statement: DdlStatement) -> DdlStatement:
    if isinstance(statement, CreateIndex) and compiles_current_values():
        return replace(statement, index=statement.index.with_padding(is_ignored=True))
    return statement
