"""Runs a statement again if DDL has altered its node-local tables while it ran, or a partition that it had yet to lock.

Table locks prevent this for other tables. :mod:`exdbsql.engine.ddl.remote_ddl` handles DDL between statements.
This module only undoes the statement. The pipeline plans it again, as after any `DefinitionsChanged`.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.engine.partitions.tree import Leaf
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, IntegrityError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.isolation.lock_modes import ROW_EXCLUSIVE_LOCK
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.session.locking.locks import NO_LOCKS
from exdbsql.session.transactions.read_committed import is_current
from exdbsql.session.transactions.transaction_block import NamedSavepoint, TransactionBlock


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
    except (ConflictError, IntegrityError):  # A check may have mixed old and new tables. A true violation recurs.
        if not _is_overtaken(block, planned, transaction, snapshot):
            raise
    else:
        if engine.ddl_versions.altered_at <= snapshot or not (
            planned.writes and _is_overtaken(block, planned, transaction, snapshot)
        ):
            if journal is None and type(outcome) in (int, list) and not block.cursors:
                transaction.journal = None  # Nothing has a position in it.
            return outcome
    start = NamedSavepoint("", *position)
    block.go_back(transaction, start)
    block.locks.undo_effects()
    if transaction.log is not None:
        del transaction.log[start.statements :]
    raise DefinitionsChanged


def _is_overtaken(block: TransactionBlock, planned: PlannedStatement, transaction: Transaction, snapshot: int) -> bool:
    """Whether remote DDL may have affected the statement, and it can run again. Routines can use any table."""
    engine = transaction._database
    with engine.commit_lock:  # waits for the end of the installation
        has_remote_ddl = engine.ddl_versions.has_only_remote_ddl(snapshot)
    if not has_remote_ddl or block.transaction is not transaction or block.locks.has_lost_locks:
        return False
    return planned.statement.calls_routines or not is_current(block, planned)


def run_routing(
    block: TransactionBlock,
    before: Dictionary,
    call: Callable[[Transaction, Any], Any],
    transaction: Transaction,
    values: Any,
) -> Any:
    """Run a change that locks each partition at its first routed row. `before` was committed when its plan was checked.

    If DDL has changed that partition since, this undoes the statement and raises DefinitionsChanged. The locks stay.
    """
    given, locks, journal = transaction.given_values, block.locks, transaction.journal

    def lock_leaf(leaf: Leaf) -> None:
        first_own = (
            transaction.catalog.base if transaction.catalog else transaction._database.dictionary
        ).next_table_id
        locks.lock_weakly(frozenset([(table, ROW_EXCLUSIVE_LOCK) for table in leaf.path if 0 < table < first_own]))
        now = transaction._database.dictionary
        if now is not before and (leaf.store.dropped or _rules(before, leaf) != _rules(now, leaf)):
            locks.settle()  # A rollback would drop the queued locks of earlier statements.
            raise DefinitionsChanged

    outer, effects = given.lock_leaf, len(locks.effects)
    position = None if block.autocommitting and not locks.in_routine else block.position(transaction, NO_LOCKS)
    try:
        given.lock_leaf = lock_leaf
        return call(transaction, values)
    except DefinitionsChanged:
        locks.undo_effects(effects)
        if position is not None:
            block.go_back(transaction, NamedSavepoint("", *position[:-1], locks.mark()))
        raise
    finally:
        given.lock_leaf = outer
        if journal is None and not block.cursors:
            transaction.journal = None  # Nothing has a position in it.


def _rules(dictionary: Dictionary, leaf: Leaf) -> object:
    """The definitions that a writer of a partition must obey."""
    name = leaf.table.name
    return dictionary.tables.get(name), dictionary.indexes_of(name), dictionary.triggers.get(name)
