"""Runs a statement again if DDL has altered its node-local tables while it ran, or a table that it had yet to lock.

Table locks prevent this for other tables. :mod:`exdbsql.engine.ddl.remote_ddl` handles DDL between statements.
This module only undoes the statement. The pipeline plans it again, as after any `DefinitionsChanged`.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.engine.mvcc.tables.catalog import definitions_in_force
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.semantics.plan_dependencies import name_states
from exdbsql.engine.txn.deferral import AS_DEFINED
from exdbsql.engine.txn.row_locks import catch_up
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, IntegrityError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.isolation.lock_modes import ROW_SHARE_LOCK
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.session.locking.locks import NO_LOCKS
from exdbsql.session.transactions.transaction_block import NamedSavepoint, TransactionBlock

Call = Callable[[Transaction, Any], Any]
"""The function of a statement. It takes the transaction and the values of the parameters."""


def run_restartable(
    block: TransactionBlock, planned: PlannedStatement, run: Callable[..., Any], arguments: tuple[Any, ...]
) -> Any:
    """Return ``run(*arguments)``, or undo the statement and raise DefinitionsChanged."""
    transaction = block.transaction or block.enter()
    if transaction.isolation != READ_COMMITTED or transaction.catalog is not None or transaction.emptied:
        return run(*arguments)
    engine, snapshot, journal = transaction._database, transaction.snapshot, transaction.journal
    position = block.position(transaction)
    try:
        outcome = run(*arguments)
    except ConflictError, IntegrityError:  # A check may have mixed old and new tables. A true violation recurs.
        if not _is_overtaken(block, planned, transaction, snapshot):
            raise
    else:
        if engine.ddl_versions.altered_at <= snapshot or not (
            planned.writes and _is_overtaken(block, planned, transaction, snapshot)
        ):
            if journal is None and type(outcome) in (int, list) and not block.cursors:
                transaction.journal = None  # Nothing has a position in it.
            return outcome
    block.go_back(transaction, NamedSavepoint("", *position))
    block.locks.undo_effects()
    raise DefinitionsChanged


def _is_overtaken(block: TransactionBlock, planned: PlannedStatement, transaction: Transaction, snapshot: int) -> bool:
    """Whether remote DDL may have affected the statement, and it can run again. Routines can use any table."""
    engine = transaction._database
    with engine.commit_lock:  # waits for the end of the installation
        has_remote_ddl = engine.ddl_versions.has_only_remote_ddl(snapshot)
    if not has_remote_ddl or block.transaction is not transaction or block.locks.has_lost_locks:
        return False
    return planned.statement.calls_routines or not _is_current(block, planned, engine)


def _is_current(block: TransactionBlock, planned: PlannedStatement, engine: EngineState) -> bool:
    """Whether DDL has left all objects of a plan unchanged."""
    if planned.dictionary is block.dictionary():
        return True
    if block.dictionary() is not engine.dictionary:
        return False
    needed, now = planned.statement.dependencies, definitions_in_force(engine)
    return needed.hold(name_states(now.dictionary, needed.path), now.tables)


def with_late_locks(block: TransactionBlock, planned: PlannedStatement, before: Dictionary, call: Call) -> Call:
    """Wrap the run of a plan that `locks_late`. Most inserts need no wrapper, unless they would use an enclosing one."""
    is_as_defined = block.transaction is None or block.transaction.deferral is AS_DEFINED
    if planned.statement.locks_ahead and is_as_defined and block.given_values.lock_table is None:
        return call
    return partial(_run_locking, block, planned, before, call)


def _run_locking(
    block: TransactionBlock,
    planned: PlannedStatement,
    before: Dictionary,
    call: Call,
    transaction: Transaction,
    values: Any,
) -> Any:
    """Run a change that locks a partition, or the other table of a foreign key, at the first row that needs it.

    `before` was committed when its plan was checked. If DDL has changed that table since, this undoes the statement and
    raises DefinitionsChanged. The locks stay.
    """
    given, locks, journal, held = transaction.given_values, block.locks, transaction.journal, planned.table_locks

    def lock_table(store: StoredTable, mode: int, tables: tuple[int, ...]) -> None:
        engine, catalog = transaction._database, transaction.catalog
        first_own = (catalog.base if catalog else engine.dictionary).next_table_id
        wanted = frozenset([(table, mode) for table in tables if 0 < table < first_own])
        if locks.contested and tables[-1] in locks.contested and not (wanted <= held or wanted in locks.weak):
            locks.settle()  # Others must wait for the new keys of a waiting statement.
        locks.lock_weakly(wanted)
        if (now := engine.dictionary) is not before and not wanted <= held:
            is_replaced = store.is_obsolete or store.since > transaction.snapshot
            if is_replaced or _rules(before, store.name, mode) != _rules(now, store.name, mode):
                locks.settle()  # A rollback would drop the queued locks of earlier statements.
                raise DefinitionsChanged
        if store.since > transaction.snapshot and mode == ROW_SHARE_LOCK:  # A repeated INSERT keeps its snapshot.
            catch_up(transaction)

    outer, effects = given.lock_table, len(locks.effects)
    position = None if block.autocommitting and not locks.in_routine else block.position(transaction, NO_LOCKS)
    try:
        given.lock_table = lock_table
        return call(transaction, values)
    except DefinitionsChanged:
        locks.undo_effects(effects)
        if position is not None:
            block.go_back(transaction, NamedSavepoint("", *position[:-1], locks.mark()))
        raise
    finally:
        given.lock_table = outer
        if journal is None and not block.cursors:
            transaction.journal = None  # Nothing has a position in it.


def _rules(dictionary: Dictionary, name: str, mode: int) -> object:
    """The definitions on which a check of a table depends, or those that its writer must obey."""
    if (table := dictionary.tables.get(name)) is None:
        return None
    found = table, [one.id for one in subtree_of(dictionary, table)]
    return found if mode == ROW_SHARE_LOCK else (found, dictionary.indexes_of(name), dictionary.triggers.get(name))
