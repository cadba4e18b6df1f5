"""The pipeline through which every planned statement of a client runs.

A server has *received* (1) and *scheduled* (2) the statement. `Pipeline.run` takes the other steps of
docs/internals/architecture.md, and the comments below have their numbers:

    3 catch up -> 4 plan -> 5 authorize -> 6 lock the tables and take the snapshot -> 7 run -> 8 commit

The first statement of a transaction ends step 6 in `_execute`, after it has bound its parameters, because invalid
parameters must not open a transaction. `_check_versions` runs there too, because it needs the snapshot.

A step may find that DDL has outdated the plan. It raises `DefinitionsChanged`, and the statement starts over at step 3.
Most steps cost one test if the session does not need them. Statements without a plan use :mod:`.utility_steps`, and
those of routines use :mod:`.routines.statements`.
"""

import operator
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from time import perf_counter
from typing import Any, Final

from exdbsql.cluster.threads.callbacks import inside as in_callbacks
from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.commands.result_rows import FilePages
from exdbsql.commands.syntax.prepared_syntax import Execute
from exdbsql.common.result import Answer, Parameters
from exdbsql.engine.mvcc.tables.catalog import definitions_in_force
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, Error, IntegrityError, InterfaceError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.model.published import require_streamed
from exdbsql.schema.threads.cancellation import BUSY
from exdbsql.session.commits import Committer
from exdbsql.session.forecast import Overrun
from exdbsql.session.plans import SessionPlans
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.streams import RowStream, Streams
from exdbsql.session.table_access import TableAccess
from exdbsql.session.transactions.attempts import retry
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.statement_restart import Call, run_restartable, with_late_locks
from exdbsql.session.transactions.transaction_block import TransactionBlock
from exdbsql.session.utilities import Utilities, match_savepoint
from exdbsql.session.utility_steps import UtilitySteps

_LOCKED_ATTEMPTS: Final = 3
"""A waiting autocommit statement keeps its locks after so many conflicts. After more, it asks for priority instead."""

InContext = Callable[..., Any]
"""Calls a function with the context variables of a statement, such as its DateStyle."""


class Pipeline:
    """Executes the statements of one session.

    Attributes:
        last_query: the text of the current or last statement.
        running_tables: the tables of the client's statement.
        streams: the queries whose results are computed in batches.
    """

    def __init__(
        self,
        block: TransactionBlock,
        guard: ConcurrencyGuard,
        timer: StatementTimer,
        consistency: Consistency,
        plans: SessionPlans,
        access: TableAccess,
        committer: Committer,
        utilities: Utilities,
        utility_steps: UtilitySteps,
    ) -> None:
        locks = block.locks
        self.last_query = ""
        self.running_tables: frozenset[str] = frozenset()
        self.streams = Streams(guard, timer, locks)
        self._block, self._locks, self._guard, self._running, self._timer = block, locks, guard, guard.running, timer
        self._consistency, self._plans, self._access, self._committer = consistency, plans, access, committer
        self._utilities, self._utility_steps, self._controls = utilities, utility_steps, utilities.controls
        self._database, self._engine = locks.database, locks.database.engine
        self._locked_under = self._engine.dictionary
        self._functions = self._database.statements.user_functions
        self._in_cluster = self._database.replication is not None

    def run(
        self, sql: str, parameters: Parameters = None, planned: PlannedStatement | None = None, replans: bool = True
    ) -> Answer:
        """Run one statement. `planned` is its authorized plan, if the caller has just looked that up.

        Without `replans`, an outdated plan raises DefinitionsChanged.
        """
        running, timer = self._running, self._timer
        if running.thread or in_callbacks:
            if self._guard.is_reentered:
                return self._run_reentered(sql, parameters, None if replans else planned)
            self._guard.check_may_start()
        self.last_query, outer = sql, running.started
        try:
            running.started = outer or perf_counter()
            planned = planned or self._plans.planned.get(sql)
            if planned is None and sql in self._controls and not parameters:  # BEGIN, COMMIT and ROLLBACK
                return self._controls[sql](sql)
            # 3. Catch up.
            if self._consistency.catches_up:
                self._consistency.before_statement(sql)
            # 4. Plan, and 5. authorize. A cached plan has passed both.
            if planned is None or planned.dictionary is not self._plans.catalog.dictionary:
                if not replans:
                    raise DefinitionsChanged
                if not isinstance(found := self._plan_or_run_utility(sql, parameters), PlannedStatement):
                    return found
                planned = found
            try:
                running.thread = BUSY
                timer.started = running.started if planned.usage.credit <= timer.untimed_above else None
                # 6. Lock the tables, and take the snapshot.
                if self._block.modes.checks_statements:
                    self._lock_tables(planned, (parameters,))
                # 7. Run, and 8. commit.
                answer = (planned.read and self._read_briefly(planned, parameters)) or self._run(planned, parameters)
                timer.record(planned, sql, answer)
                return answer
            except BaseException as problem:
                if type(problem) is not DefinitionsChanged:
                    self._fail(sql, problem)
                    raise
            finally:
                running.thread = running.at_rest
            if not replans:
                raise DefinitionsChanged
            return self.run(sql, parameters)
        finally:
            if not outer:
                running.started = 0.0

    def open_query(self, sql: str, parameters: Parameters, planned: PlannedStatement | None = None) -> Answer:
        """Like `run`, for a cursor. In a transaction block, a query with effects or settings computes no row yet."""
        streams, in_block = self.streams, not self._block.autocommitting
        outer = streams.demand, streams.is_enabled
        streams.demand, streams.is_enabled, streams.follows_settings = 0 if in_block else None, True, in_block
        try:
            return self.run(sql, parameters, planned, replans=planned is None)
        finally:
            streams.demand, streams.is_enabled, streams.follows_settings = *outer, False

    def run_many(self, sql: str, rows: Sequence[Any]) -> Answer:
        """Run one statement for each row of parameters, as one statement: all or nothing."""
        self.last_query, self._timer.started = sql, perf_counter()
        if self._consistency.catches_up:
            self._consistency.before_statement(sql)
        planned = self._plans.current(sql, rows[0] if rows else None)
        if not isinstance(planned, PlannedStatement) or planned.gives_rows:
            raise InterfaceError("executemany requires a data-modifying statement that returns no rows")
        try:
            count = self.run_batch(planned, rows, planned.run_many)
        except DefinitionsChanged:
            return self.run_many(sql, rows)
        self._timer.finish_many(planned, sql, len(rows), count)
        return planned.shape, None, count, None

    def run_batch(self, planned: PlannedStatement, rows: Sequence[Any], call: Call) -> int:
        """Take steps 6 to 8 with `call` in place of the plan's function. Return its row count."""
        count: int = self._guard.run_guarded(partial(self._run_batch, planned), call, rows)
        return count

    def _run_batch(self, planned: PlannedStatement, call: Call, rows: Sequence[Any]) -> Any:
        if self._locks.in_routine:
            return self._run_in_routine(planned, rows, call)
        self._lock_tables(planned, None if isinstance(rows, range) else rows)  # COPY passes the numbers of its rows.
        return self._execute(planned, call, rows, operator.call)

    def _run_reentered(self, sql: str, parameters: Parameters, authorized: PlannedStatement | None) -> Answer:
        """Run the statement of an EXECUTE or DECLARE in a routine."""
        if authorized is not None and authorized.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged
        found = authorized or self._plans.prepare(sql, parameters)
        assert isinstance(found, PlannedStatement)
        try:
            planned, values = found, found.bind(parameters, operator.call)
        except NeedsTypedPlan:
            planned, values = self._bind_typed(found, parameters, operator.call)
        outcome = self._run_in_routine(planned, values)
        return (
            (planned.shape, outcome, len(outcome), None) if planned.gives_rows else (planned.shape, None, outcome, None)
        )

    def _run_in_routine(self, planned: PlannedStatement, values: Any, call: Call | None = None) -> Any:
        transaction = self._utility_steps.enter_statement(replicated=planned.uses_replicated)
        return self._utility_steps.run_nested(transaction, planned, values, call)

    def _fail(self, sql: str, problem: BaseException) -> None:
        if not isinstance(problem, Overrun):
            self._timer.fail(sql, problem)
            self._guard.fail(problem)

    # 4. Plan, and 5. authorize

    def _plan_or_run_utility(self, sql: str, parameters: Parameters) -> PlannedStatement | Answer:
        """Return the authorized plan of a text, or run a statement that has no plan."""
        if type(sql) is str and (savepoint := match_savepoint(sql)) and not parameters:
            return self._utilities.run_savepoint(savepoint)
        if (planned := self._plans.of_known_shape(sql)) is not None and not self._running.thread:
            return planned
        self._timer.started = started = perf_counter()
        while not isinstance(found := self._plans.prepare(sql, parameters), PlannedStatement):
            self.running_tables = frozenset()
            if self._consistency.has_only_definitions:
                self._consistency.before_utility(sql)
            with suppress(DefinitionsChanged):
                answer = self._utilities.run(sql, found, parameters)
                return self._timer.finish_utility(sql, started, answer, isinstance(found, Execute))
        self._timer.planned_at = perf_counter()
        return found

    def _bind_typed(
        self, planned: PlannedStatement, parameters: Parameters, in_context: InContext
    ) -> tuple[PlannedStatement, Any]:
        """Plan a statement for the types of its parameters. Return that plan and the bound values."""
        self._running.allow()
        planned = in_context(self._planning, planned, planned.typed_for, parameters)
        self._running.shield()
        return planned, planned.bind(parameters, in_context)

    def _planning(self, planned: PlannedStatement, work: Callable[..., Any], *arguments: Any) -> Any:
        """Run work that plans the statement again and has no effect. If DDL disturbs it, the statement starts over."""
        try:
            return work(*arguments)
        except ConflictError as conflict:
            is_from_execution = isinstance(conflict.__cause__, Error | None)  # See `planning_again`.
            if is_from_execution or planned.dictionary is definitions_in_force(self._plans.catalog).dictionary:
                raise
            raise DefinitionsChanged from None

    # 6. Lock the tables, and take the snapshot

    def _lock_tables(self, planned: PlannedStatement, runs: Sequence[Any] | None) -> None:
        """Refuse the statement, or lock its tables and wait for the unapplied commits to them.

        An open READ COMMITTED transaction then gets a new snapshot. A new transaction takes its own when it begins.
        `runs` has the parameters of each execution, if they are known.
        """
        block, locks = self._block, self._locks
        modes, transaction = block.modes, block.transaction
        if block.failed or modes.read_only:
            self._access.check_may_run(planned)
        elif self._in_cluster:
            if planned.writes_replicated:
                locks.require_quorum()
        else:
            modes.checks_statements = modes.waits  # An error had set it for the failed block, which has ended.
        if modes.waits:
            wanted, self._locked_under = planned.table_locks, self._engine.dictionary
            if planned.statement.partition_locks:
                wanted = self._access.locks_of(planned, *runs) if runs else planned.locks_for(None)
            if transaction is not None and transaction.catalog is not None:
                self._access.lock_weakly(wanted)
            else:
                locks.lock_weakly(wanted)
        if self._in_cluster:
            if transaction is not None and transaction.streamed_kinds:
                require_streamed(planned.dictionary, planned.tables, transaction.streamed_kinds)
            if self._consistency.catches_up:
                self._consistency.before_snapshot(planned.uses_replicated, planned)
            elif self._consistency.lags and planned.writes_replicated and locks.queued_by is None:
                self._consistency.before_replicated_write()
        # A repeated INSERT keeps the snapshot against which its queued locks are checked.
        if (
            transaction is not None
            and transaction.snapshot != self._engine.head[0]
            and transaction.isolation == READ_COMMITTED
            and locks.queued_by is None
        ):
            self._access.renew_snapshot(transaction)
        if planned.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged

    def _check_versions(self, planned: PlannedStatement, transaction: Transaction, values: Any) -> None:
        """Raise DefinitionsChanged or ConflictError unless the plan's versions of its tables fit the snapshot."""
        locks = partial(self._guard.in_own_context, planned.locks_for, values)
        may_renew = self._block.autocommitting or transaction.isolation == READ_COMMITTED
        if not self._access.check_versions(planned, transaction, locks, may_renew):
            raise DefinitionsChanged

    # 7. Run

    def _read_briefly(self, planned: PlannedStatement, parameters: Parameters) -> Answer | None:
        """Run the short form of a query. Return None if it declines, for example at a long index range."""
        block, read = self._block, planned.read
        if read is None or self.streams.follows_settings:
            return None
        transaction = block.transaction
        if transaction is not None:
            if not planned.observed_tables <= transaction.observed_tables:
                transaction.observe(planned.observed_tables)
            if not transaction.is_plain:
                return None
            rows = read(planned.literals, parameters, transaction.snapshot, transaction.by_table, block.given_values)
        elif block.autocommitting:
            rows = read(planned.literals, parameters, self._engine.head[0], (), block.given_values)
            if self._locks.active and rows is not None:
                self._locks.end()
        else:
            return self._begin_with_read(planned, parameters)
        return None if rows is None else (planned.shape, rows, len(rows), None)

    def _begin_with_read(self, planned: PlannedStatement, parameters: Parameters) -> Answer | None:
        """Like `_read_briefly`, for the first statement of a block. If it declines, no transaction has begun."""
        if self._locks.losses is not None:  # A retry reserves rows when it begins, and must not do that twice.
            return None
        transaction, answer = self._block.enter(), None
        if planned.dictionary is self._plans.catalog.dictionary:
            transaction.observed_tables = planned.observed_tables
            answer = self._read_briefly(planned, parameters)
        if answer is None:  # The parameters may be invalid, which must not open a transaction.
            self._block.transaction = None
            transaction.end()
        return answer

    def _run(self, planned: PlannedStatement, parameters: Parameters) -> Answer:
        """Bind the parameters, choose the form in which the statement delivers its rows, and execute it."""
        running, guard, functions = self._running, self._guard, self._functions
        if not planned.is_short:
            self._timer.note_wait()
        try:
            in_context = (
                guard.in_callers_context if functions.functions or functions.aggregates else guard.in_own_context
            )
            try:
                planned = planned.for_floats(parameters) if planned.with_floats else planned
                values = planned.bind(parameters, in_context)
            except NeedsTypedPlan:
                planned, values = self._bind_typed(planned, parameters, in_context)
            call, running.command = planned.run, planned.shape.kind
            if not planned.is_short:
                if self.streams.is_enabled and not planned.writes:
                    call = partial(self.streams.start, planned)
                else:  # `spool` makes this test too, but its calls would slow down small queries in memory.
                    transaction = self._block.transaction
                    for store in planned.statement.scanned_stores:
                        if store.is_on_disk or (transaction is not None and transaction.has_spilled):
                            call = planned.spool
                if planned.statement.kind == "explain" and not (planned.writes or planned.statement.calls_volatile):
                    call = partial(self._planning, planned, call)
            if self.streams.demand is not None and planned.shape.kind == "SELECT":
                call = partial(self.streams.open, planned, call)
            outcome = self._execute(planned, call, values, in_context)
        finally:
            running.thread, running.command = BUSY, ""
        if not planned.gives_rows:
            return planned.shape, None, outcome, None
        if type(outcome) is RowFile:
            pages = FilePages(outcome)
            return planned.shape, pages(), len(outcome), pages
        if type(outcome) is tuple:
            first, more = outcome
            return planned.shape, first, len(first), None if self._block.autocommitting else more
        if type(outcome) is RowStream:
            first, outcome.first = outcome.first, []
            return planned.shape, first, -1, outcome.next_batch
        return planned.shape, outcome, len(outcome), None

    def _execute(self, planned: PlannedStatement, call: Call, values: Any, in_context: InContext) -> Any:
        """Run ``call(transaction, values)`` in the block's transaction, or in autocommit in one of its own.

        Only that call goes through `in_context`, because a commit reads the caller's context variables.
        """
        block, locks = self._block, self._locks
        self.running_tables, commits = planned.tables, block.procedure_commits
        is_batch = call is not planned.run and planned.writes
        if locks.ordered is not None:
            in_context = partial(locks.ordered.run, planned, len(values) if is_batch else None, in_context)
        if planned.statement.locks_late and locks.waits:
            call = with_late_locks(block, planned, self._locked_under, call)
        try:
            if block.autocommitting:
                return self._execute_and_commit(planned, call, values, in_context)
            transaction = block.transaction or block.enter()
            if planned.dictionary is not self._plans.catalog.dictionary:
                raise DefinitionsChanged
            self._running.allow()
            if not planned.observed_tables <= transaction.observed_tables:
                transaction.observe(planned.observed_tables)
            if transaction.snapshot < self._engine.ddl_versions.replaced_at or not transaction.is_plain:
                self._check_versions(planned, transaction, None if is_batch else values)
            if self._in_cluster and planned.may_change_node_local:
                outcome = run_restartable(block, planned, in_context, (call, transaction, values))
            else:
                outcome = in_context(call, transaction, values)
            if transaction.has_spare_locks and locks.queued_by is None:  # A repeated INSERT needs them again.
                locks.release_spare(transaction, block.saved_locks)
            if block.early is not None and planned.writes:
                block.early.after_statement(transaction)
            self._running.shield()
            return outcome
        except ConflictError as conflict:
            if block.autocommitting and planned.writes and commits == block.procedure_commits:
                return retry(locks, conflict, partial(self._execute_again, planned, call, values, in_context, commits))
            if locks.waits and block.transaction is not None and not planned.statement.calls_routines:
                locks.lost(block.transaction, conflict)
            raise
        finally:
            if locks.effects:
                locks.effects.clear()

    # 8. Commit, in autocommit

    def _execute_and_commit(
        self, planned: PlannedStatement, call: Call, values: Any, in_context: InContext, conflicts: int = 0
    ) -> Any:
        """Run a statement as a transaction of its own. `conflicts` counts its earlier attempts."""
        locks, running, settings = self._locks, self._running, self._committer.settings
        transaction, keeps_locks = self._block.start(), False
        try:
            if planned.dictionary is not self._plans.catalog.dictionary:
                raise DefinitionsChanged
            if transaction.snapshot < self._engine.ddl_versions.replaced_at:
                self._check_versions(planned, transaction, None)
            transaction.observed_tables = planned.observed_tables
            running.allow()
            outcome = in_context(call, transaction, values)
            running.shield()
            if transaction.deferred_events is not None and transaction.is_open:
                self._block.transaction = transaction
            if self._block.transaction is not None:  # Routines have used the block, or deferred triggers will.
                self._committer.commit_block()
            elif planned.writes or transaction.by_table or locks.notifications.pending or locks.ids.own:
                self._committer.commit_transaction(transaction)
            elif self._database.storage is not None:
                self._consistency.after_query()
            if settings.before is not None:  # The statement has called set_config.
                settings.end_transaction(undo=False)
            return outcome
        except DefinitionsChanged:
            keeps_locks = True
            raise
        except ConflictError as conflict:
            if locks.waits and locks.losses is None and not locks.has_lost_locks:
                keeps_locks = conflicts < _LOCKED_ATTEMPTS or planned.statement.calls_routines
                if not keeps_locks:
                    locks.lost(transaction, conflict)
            self._guard.redact(conflict)
            raise
        except IntegrityError as error:
            self._guard.redact(error)
            raise
        finally:
            running.thread = BUSY
            if self._block.transaction is not None:
                self._block.rollback(keeps_locks=keeps_locks)
            if transaction.is_open:
                try:
                    transaction.rollback()
                except KeyboardInterrupt, SystemExit:  # The rollback may not have begun, and its snapshot must end.
                    transaction.rollback()
                    raise
            if settings.before is not None:
                settings.end_transaction(undo=True)
            if locks.active and not keeps_locks:
                locks.end()

    def _execute_again(
        self,
        planned: PlannedStatement,
        call: Call,
        values: Any,
        in_context: InContext,
        commits: int,
        conflict: ConflictError,
        conflicts: int,
    ) -> Any:
        """Repeat steps 6 to 8 after a conflict, unless a procedure has committed since it had `commits`."""
        if commits != self._block.procedure_commits:
            raise conflict
        self._lock_tables(planned, None)
        in_context = partial(in_context, self._guard.date_style.run)  # The failed attempt may have changed the style.
        return self._execute_and_commit(planned, call, values, in_context, conflicts)
