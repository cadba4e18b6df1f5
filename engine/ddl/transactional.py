"""Executes DDL inside an open transaction."""

from collections.abc import Iterable

from exdbsql.engine.ddl.own_writes import change_counts, has_client_writes
from exdbsql.engine.ddl.padded_columns import keeping_padding, trimming_steps
from exdbsql.engine.ddl.private_catalog import execute_privately
from exdbsql.engine.ddl.temporary import after_permanent_ddl, execute_temporary, for_temporary, without_objects
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.model.statements.ddl_statements import (
    AlterTrigger,
    CreateIndex,
    DdlStatement,
    DropTable,
)
from exdbsql.schema.structures.copies import replace


def execute_in_transaction(database: EngineState, transaction: Transaction, statement: DdlStatement) -> None:
    """Apply a statement to the private catalog of a transaction, or to its temporary tables."""
    statement = keeping_padding(transaction.dictionary, statement)
    before = transaction.catalog, transaction.temporary, dict(transaction.by_table), transaction.deferral
    try:
        for step in (*trimming_steps(transaction.dictionary, statement), statement):
            _execute(database, transaction, step)
    except BaseException:
        transaction.catalog, transaction.temporary, transaction.by_table, transaction.deferral = before
        raise
    if isinstance(statement, AlterTrigger):
        old, new = (sibling_name(statement.relation, name) for name in (statement.name, statement.new_name))
        if any(one.constraint_name == new for one in transaction.dictionary.triggers.get(statement.relation, ())):
            transaction.deferral = transaction.deferral.renamed({old: new})


def with_history(statement: DdlStatement) -> DdlStatement:
    """Set `keeps_history` and `keeps_annotations`. Copy only on a change: a preview knows it by identity."""
    is_set = statement.keeps_history and statement.keeps_annotations
    return statement if is_set else replace(statement, keeps_history=True, keeps_annotations=True)


def _execute(database: EngineState, transaction: Transaction, statement: DdlStatement) -> None:
    temporary, below = transaction.temporary, transaction.below
    statement = with_history(statement)
    if (own := for_temporary(statement, below)) is not None:
        transaction.temporary = execute_temporary(transaction, temporary, _ignoring_padding(own))
        return
    database.features.check_ddl(below, statement)
    statement = _ignoring_padding(statement)
    catalog = private_catalog_of(database, transaction)
    may_repeat = database.disk.is_open and not has_client_writes(transaction, catalog)
    try:
        made = execute_privately(transaction, catalog, statement, in_cluster=database.in_cluster)
        if temporary is not None:
            temporary = after_permanent_ddl(transaction, temporary, statement, catalog, made)
    except BaseException:
        if transaction.builds is not None:
            transaction.builds.close()
        raise
    if transaction.builds is not None:
        transaction.builds.job.end()
    transaction.temporary = temporary
    if made.steps:
        transaction.catalog = made
        if may_repeat and (rewrites := change_counts(transaction)):
            transaction.catalog = replace(made, rewrites=rewrites)


def private_catalog_of(
    database: EngineState, transaction: Transaction, used: Iterable[StoredTable] = ()
) -> PrivateCatalog:
    """Return the transaction's catalog, or a new one. ConflictError says that it would lack a table that is `used`."""
    if transaction.catalog is not None:
        return transaction.catalog
    with database.commit_lock:  # dictionary and tables that belong together
        _check_used_tables([*used, *(overlay.store for overlay in transaction.overlays)])
        base = database.dictionary
        return PrivateCatalog(base, base, database.tables_by_id, graph=database.links)


def _check_used_tables(stores: list[StoredTable]) -> None:
    """From its first DDL on, a table that is not among the transaction's own counts as dropped by itself, and what
    it wrote there with it.
    """
    for store in stores:
        if store.is_obsolete and not store.definition.is_temporary:
            raise constraints.missing_table_conflict(store.name)


def drop_temporary(transaction: Transaction) -> None:
    """Drop all temporary tables."""
    if transaction.temporary is None:
        return
    if transaction.temporary.tables:
        statement = DropTable(tuple(transaction.temporary.tables), cascade=True)
        transaction.temporary = execute_temporary(transaction, transaction.temporary, statement)
    transaction.temporary = without_objects(transaction.temporary)


def _ignoring_padding(statement: DdlStatement) -> DdlStatement:
    if isinstance(statement, CreateIndex):
        index = statement.index.with_padding(is_ignored=True)
        return statement if index == statement.index else replace(statement, index=index)
    return statement
