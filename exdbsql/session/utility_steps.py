"""The steps that a utility statement, such as DDL or COPY, takes in place of those of :mod:`.pipeline`.

Such a statement has no plan. It takes its table locks itself, and then asks for a snapshot and a commit here.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.threads.cancellation import BUSY
from exdbsql.session.commits import Committer
from exdbsql.session.plans import SessionPlans
from exdbsql.session.table_access import TableAccess
from exdbsql.session.transactions.attempts import retry
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.statement_restart import Call, with_late_locks
from exdbsql.session.transactions.transaction_block import TransactionBlock


class UtilitySteps:
    """The steps for one session."""

    def __init__(
        self,
        block: TransactionBlock,
        guard: ConcurrencyGuard,
        consistency: Consistency,
        plans: SessionPlans,
        access: TableAccess,
        committer: Committer,
    ) -> None:
        self._block, self._locks, self._guard, self._running = block, block.locks, guard, guard.running
        self._consistency, self._plans, self._access, self._committer = consistency, plans, access, committer
        self._database = block.locks.database

    def enter_statement(self, *, replicated: bool) -> Transaction:
        """Return the block's transaction, with the snapshot for a new statement.

        Raises:
            ConflictError: as `Transaction.refresh`.
            NoQuorumError: a current read of `replicated` tables is not possible now.
        """
        self._consistency.before_snapshot(uses_replicated=replicated)
        transaction = self._block.enter()
        if transaction.isolation == READ_COMMITTED:
            if self._locks.in_routine:  # The calling statement is still using the present versions of its tables.
                transaction.refresh()
            else:
                self._access.renew_snapshot(transaction)
        self._plans.follow_ddl()
        return transaction

    def run_nested(
        self, transaction: Transaction, planned: PlannedStatement, values: Any, call: Call | None = None
    ) -> Any:
        """Run a plan within a utility statement, or `call` in its place."""
        self._access.check_may_run(planned)
        before = self._database.engine.dictionary
        self._access.lock_weakly(wanted := planned.locks_for(None if call and planned.writes else values))
        self._consistency.before_nested(transaction, planned)
        transaction.note_statement(planned.tables, planned.read_tables)
        transaction.check_tables(planned.locked_tables(wanted) if self._locks.waits else planned.tables)
        call = call or planned.statement.call
        if planned.statement.locks_late and self._locks.waits:
            call = with_late_locks(self._block, planned, before, call)
        if self._running.thread and not self._guard.is_reentered:
            return call(transaction, values)
        return self._guard.run_cancellable(call, transaction, values)

    def perform(self, change: Callable[[Transaction], None], *, replicated: bool = True) -> None:
        """Run a change in the open transaction, or as a transaction of its own. It must have its table locks."""
        block, autocommitting, is_first = self._block, self._block.autocommitting, self._block.transaction is None
        try:
            transaction = self.enter_statement(replicated=replicated)
            self._locks.run_routines(change, transaction)
            if is_first and transaction.catalog is not None:
                transaction.has_unlisted_reads = False
            if autocommitting:
                self._committer.commit_block()
        except BaseException as problem:
            if isinstance(problem, Error):
                self._guard.redact(problem)
            if autocommitting:
                block.rollback()
            raise
        finally:
            self._running.thread = BUSY if self._locks.in_routine else self._running.at_rest
        self._plans.choose_catalog()

    def run_as_transaction[T](self, work: Callable[[], T]) -> T:
        """In autocommit, run the steps of `work` in one transaction, and again after a conflict."""

        def attempt(conflict: ConflictError | None = None, _: int = 0) -> T:
            if conflict is not None:
                self._database.catch_up()
            self._block.autocommitting = False
            try:
                result = work()
                self._committer.commit()
            except BaseException:
                self._block.rollback()
                raise
            return result

        try:
            return attempt()
        except ConflictError as conflict:
            return retry(self._locks, conflict, attempt)
