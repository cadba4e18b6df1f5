"""Executes DDL inside an open transaction."""

from dataclasses import replace

from exdbsql.engine.ddl.private_catalog import execute_privately
from exdbsql.engine.ddl.temporary import changes_used_type, execute_temporary, for_temporary, without_objects
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.catalogs import (
    PrivateCatalog,
    Step,
)
from exdbsql.engine.txn.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.coercion_rules import LEVEL_2_RULES, rules
from exdbsql.schema.model.access import SUPERUSER
from exdbsql.schema.model.ddl_statements import DdlStatement, DropTable, TruncateRewritten
from exdbsql.schema.model.dictionary import Dictionary


def execute_in_transaction(database: EngineState, transaction: Transaction, statement: DdlStatement, text: str) -> None:
    """Apply a statement to the private catalog of a transaction, or to its temporary tables."""
    catalog, temporary, below = transaction.catalog, transaction.temporary, transaction.below
    if (own := for_temporary(statement, temporary, below)) is not None:
        transaction.temporary = execute_temporary(transaction, temporary, own, below)
        return
    version = _admit(database, Step(statement, text), below)
    if catalog is None:
        with database.commit_lock:  # dictionary and tables that belong together
            _check_written_tables(transaction)
            catalog = PrivateCatalog(database.dictionary, database.dictionary, database.tables, links=database.links)
    try:
        with rules(version):
            made = execute_privately(transaction, catalog, Step(statement, text))
        if changes_used_type(statement, temporary):
            temporary = execute_temporary(transaction, temporary, replace(statement, role=SUPERUSER), below)
        rewritten = _rewritten(database, catalog, made)
    except BaseException:
        transaction.discard_writes_outside(transaction.catalog)
        raise
    transaction.temporary = temporary
    if made.steps:
        transaction.catalog = made
        transaction.emptied |= rewritten


def _admit(database: EngineState, step: Step, dictionary: Dictionary) -> int:
    admit = database.before_ddl
    return LEVEL_2_RULES if admit is None else admit(step.text, step.statement, dictionary)


def _rewritten(database: EngineState, before: PrivateCatalog, made: PrivateCatalog) -> set[TableStore]:
    """Admit the steps that a statement has added to empty committed tables, and return those tables."""
    found = set()
    for step in made.steps[: max(len(made.steps) - len(before.steps) - 1, 0)]:
        assert isinstance(step.statement, TruncateRewritten)
        _admit(database, step, made.base)
        found |= {store for store in made.copied.values() if store.name == step.statement.name}
    return found


def _check_written_tables(transaction: Transaction) -> None:
    """From its first DDL on, a table that is not among the transaction's own counts as dropped by itself, and what
    it wrote there with it.
    """
    for overlay in transaction.overlays:
        if overlay.store.dropped and not overlay.store.definition.is_temporary:
            raise constraints.missing_table_conflict(overlay.store.name)


def drop_temporary(transaction: Transaction) -> None:
    """Drop all temporary tables."""
    if transaction.temporary is None:
        return
    if transaction.temporary.tables:
        statement = DropTable(tuple(transaction.temporary.tables), cascade=True)
        transaction.temporary = execute_temporary(transaction, transaction.temporary, statement, transaction.below)
    transaction.temporary = without_objects(transaction.temporary)
