"""Executes the general form of a planned statement, in the session's transaction or in one of its own."""

from collections.abc import Callable, Sequence
from contextvars import Context
from threading import get_ident
from typing import Any

from exdbsql.commands.control import (
    READ_COMMITTED,
)
from exdbsql.commands.statement_cache import PlannedStatement
from exdbsql.common.cancellation import BUSY, StatementCancelled
from exdbsql.common.result import Answer, Parameters
from exdbsql.engine.query.codegen.function import with_exact_numerics
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.schema.errors import (
    ConflictError,
)
from exdbsql.session.definitions import SessionDefinitions
from exdbsql.session.owner import SessionOwner
from exdbsql.session.read_committed import STALE, kept_rows


class SessionExecution(SessionDefinitions):
    """The part of a session that binds and executes plans. The caller has marked the session as busy."""

    def __init__(self, database: SessionOwner) -> None:
        self._functions = database.statements.user_functions
        self._in_own_context: Callable[..., Any] = with_exact_numerics(Context()).run
        super().__init__(database)

    def _run_planned(self, planned: PlannedStatement, parameters: Parameters) -> Answer | None:
        """Bind and execute a plan. Return None, with no effect, if DDL came between the plan and the snapshot."""
        block, functions = self.block, self._functions
        # Only user-defined functions need the caller's context variables.
        call = self._in_callers_context if functions.functions or functions.aggregates else self._in_own_context
        if planned.with_floats:
            planned = planned.for_floats(parameters)
        bind = planned.bind
        try:
            values = bind(parameters, call)
        except NeedsTypedPlan:
            values = None
        if values is None:
            self._running.thread = get_ident()
            planned = call(planned.typed_for, parameters)
            self._running.shield()
            values = planned.bind(parameters, call)
        if not block.modes.is_plain:
            outcome = self._run_with_hooks(call, planned, values)
        elif block.autocommitting:
            outcome = self._run_autocommit(call, planned, values)
        else:
            transaction = block.transaction
            if transaction is None:
                transaction = block.transaction = block.start()
                if planned.dictionary is not self._catalog.dictionary:
                    return None
            self._running.thread = get_ident()
            if transaction.snapshot < self.engine.rebuilt_at:
                if planned.dictionary is not self._catalog.dictionary:
                    return None
                transaction.check_tables(planned.tables)
            outcome = call(planned.run, transaction, values)
        if outcome is STALE:
            return None
        if planned.gives_rows:
            return planned.shape, outcome, len(outcome), None
        return planned.shape, None, outcome, None

    def _run_with_hooks(self, call: Callable[..., Any], planned: PlannedStatement, values: tuple[Any, ...]) -> Any:
        """Execute a plan with the steps that a cluster, waiting locks and non-default modes add."""
        block = self.block
        self._before_statement(planned)
        if block.autocommitting:
            return self._run_autocommit(call, planned, values)
        transaction = block.transaction or block.enter()
        if planned.dictionary is not self._catalog.dictionary:
            return STALE
        self._running.thread = get_ident()
        if block.log is None:
            if transaction.snapshot < self.engine.rebuilt_at:
                transaction.check_tables(planned.tables)
            if block.locks.waits and planned.writes:
                outcome = call(block.locks.run, transaction, planned.run, values, False)
            else:
                outcome = call(planned.run, transaction, values)
        else:
            outcome = call(block.log.run, planned, planned.run, values)
        if block.early is not None and planned.writes:
            block.early.after_statement(block.enter())  # which may be another one by now: see `replace`
        return outcome

    def _before_statement(self, planned: PlannedStatement) -> None:
        """Run the hooks that precede a snapshot, or note that the session needs no hooks."""
        block = self.block
        if block.failed or block.modes.read_only or self._in_cluster:
            self.check_may_run(planned)
            if self.consistency.linearizable:
                self.consistency.before_statement(block, uses_replicated=planned.uses_replicated)
        elif block.log is None and block.modes.isolation != READ_COMMITTED and not block.locks.waits:
            block.skip_hooks()

    def _run_autocommit(
        self, call: Callable[..., Any], planned: PlannedStatement, values: tuple[Any, ...], attempt: int = 1
    ) -> Any:
        """One statement as a transaction of its own; again where another commit came first."""
        locks, running = self.block.locks, self._running
        transaction = self.block.start()
        try:
            if planned.dictionary is not self._catalog.dictionary:
                return STALE
            running.thread = get_ident()
            if locks.waits and planned.writes:
                outcome = call(locks.run, transaction, planned.run, values, True)
            else:
                outcome = call(planned.run, transaction, values)
            running.thread = BUSY
            if running.requested:
                running.settle()
            if planned.writes or self.notifications.pending:
                self._commit_transaction(transaction)
            elif self._database.storage is not None:
                self.consistency.after_query()
            if self.settings.before is not None:  # the statement called set_config
                self.settings.end_transaction(undo=False)
            return outcome
        except ConflictError as conflict:
            running.shield()
            if not (planned.writes and locks.retries(conflict, attempt)):
                raise
        finally:
            running.thread = BUSY
            if running.requested:
                try:
                    running.settle()
                except StatementCancelled:
                    running.settle()
            if transaction.is_open:
                try:
                    transaction.rollback()
                except (KeyboardInterrupt, SystemExit):  # before it began: a snapshot must not stay open
                    transaction.rollback()
                    raise
            if self.settings.before is not None:
                self.settings.end_transaction(undo=True)
            if locks.active:
                locks.end()
        return self._run_autocommit(call, planned, values, attempt + 1)

    def _run_planned_many(
        self, planned: PlannedStatement, rows: Sequence[Any], run_many: Callable[..., int]
    ) -> int | object:
        """How many rows changed; or STALE if DDL came between the plan and the snapshot."""
        block = self.block
        if not block.modes.is_plain:
            self._before_statement(planned)
        transaction, log = block.enter(), block.log
        if planned.dictionary is not self._catalog.dictionary:
            return STALE
        if log is None:
            transaction.check_tables(planned.tables)
        self._running.thread = get_ident()
        count: int | object
        if log is not None:
            count = log.run(planned, run_many, kept_rows(rows))
        elif block.locks.waits:
            count = block.locks.run(transaction, run_many, rows, block.autocommitting)
        else:
            count = run_many(transaction, rows)
        self._running.shield()
        if block.autocommitting:
            self._commit_block()
        elif block.early is not None:
            block.early.after_statement(block.enter())  # which may be another one by now: see `replace`
        return count

    def check_may_run(self, planned: PlannedStatement) -> None:
        """Refuse a statement that the transaction or the cluster does not allow now; 25P02, 25006, NoQuorumError."""
        self.block.check_not_failed()
        if planned.writes:
            if not planned.writes_temporary:
                self.block.check_writable(planned.shape.kind)
            if planned.writes_replicated:
                self._database.require_quorum()
