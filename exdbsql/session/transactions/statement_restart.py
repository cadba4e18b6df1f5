"""Runs a READ COMMITTED statement again if another node's DDL has altered its node-local tables while it ran.

Table locks prevent this for replicated tables. :mod:`exdbsql.engine.ddl.remote_ddl` handles DDL between statements.
This module only undoes the statement. The pipeline plans it again, as after any `DefinitionsChanged`.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.isolation_levels import READ_COMMITTED
from exdbsql.schema.errors import ConflictError, IntegrityError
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
        if engine.altered_at <= snapshot or not (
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
        has_remote_ddl = engine.own_ddl_at <= snapshot < engine.altered_at
    if not has_remote_ddl or block.transaction is not transaction or block.locks.has_lost_locks:
        return False
    return planned.statement.calls_routines or not is_current(block, planned)
