"""The pipeline through which every statement of a session runs.

    catch up -> plan -> privileges -> table locks -> snapshot -> run -> commit

`SessionPlans` checks privileges once for each plan. *Run* calls the generated function, which takes its own row locks.
A step before it may find that DDL has been committed. It raises `DefinitionsChanged`, and the statement is planned again.
`run_nested` enters the pipeline from within a statement. Routines do so through :mod:`.routines`.
"""

import operator
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from decimal import getcontext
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
from exdbsql.schema.isolation.lock_modes import TableLocks
from exdbsql.schema.model.published import require_streamed
from exdbsql.schema.threads.cancellation import BUSY
from exdbsql.schema.threads.decimal_context import NumericContext
from exdbsql.session.commits import Committer
from exdbsql.session.forecast import Overrun
from exdbsql.session.locking.coordination import SessionCoordination
from exdbsql.session.plans import SessionPlans
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.streams import RowStream, Streams
from exdbsql.session.transactions.attempts import retry
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.read_committed import Call, follow, kept_rows, log_read, run_logged
from exdbsql.session.transactions.statement_restart import run_restartable, with_late_locks
from exdbsql.session.transactions.transaction_block import TransactionBlock
from exdbsql.session.utilities import Utilities, match_savepoint

_LOCKED_ATTEMPTS: Final = 3
"""A waiting autocommit statement keeps its locks after so many conflicts. After more, it asks for priority instead."""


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
        locks: SessionCoordination,
        guard: ConcurrencyGuard,
        timer: StatementTimer,
        consistency: Consistency,
        plans: SessionPlans,
        committer: Committer,
        utilities: Utilities,
    ) -> None:
        self.last_query = ""
        self.running_tables: frozenset[str] = frozenset()
        self.streams = Streams(guard, timer, locks)
        self._block, self._locks, self._guard, self._running, self._timer = block, locks, guard, guard.running, timer
        self._consistency, self._plans, self._committer, self._utilities = consistency, plans, committer, utilities
        self._database, self._engine, self._controls = locks.database, locks.database.engine, utilities.controls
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
            if planned is None and sql in self._controls and not parameters:
                return self._controls[sql](sql)
            if self._consistency.catches_up:
                self._consistency.before_statement(sql)
            if planned is None or planned.dictionary is not self._plans.catalog.dictionary:
                if not replans:
                    raise DefinitionsChanged
                if not isinstance(found := self._plan_or_run_utility(sql, parameters), PlannedStatement):
                    return found
                planned = found
            try:
                running.thread = BUSY
                timer.started = running.started if planned.usage.credit <= timer.untimed_above else None
                if self._block.modes.checks_statements:
                    self._before_snapshot(planned, (parameters,))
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
            return self.run(sql, parameters)  # DDL has outdated the plan.
        finally:
            if not outer:
                running.started = 0.0

    def open_query(
        self, sql: str, parameters: Parameters, planned: PlannedStatement | None = None, *, scrolls: bool = False
    ) -> Answer:
        """Like `run`, for a cursor. In a transaction block, a query with effects or settings computes no row yet."""
        outer, self.streams.demand = self.streams.demand, None if self._block.autocommitting else 0
        was_enabled = self.streams.is_enabled
        # Optimistic READ COMMITTED can repeat only a query whose rows are all known.
        self.streams.is_enabled = not self._block.modes.replays or (was_enabled and not scrolls)
        self.streams.follows_settings = not self._block.autocommitting
        try:
            return self.run(sql, parameters, planned, replans=planned is None)
        finally:
            self.streams.follows_settings = False
            self.streams.demand, self.streams.is_enabled = outer, was_enabled

    def _plan_or_run_utility(self, sql: str, parameters: Parameters) -> PlannedStatement | Answer:
        """Return the plan of a text, or run a statement that has no plan."""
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

    def _fail(self, sql: str, problem: BaseException) -> None:
        if not isinstance(problem, Overrun):
            self._timer.fail(sql, problem)
            self._guard.fail(problem)

    # The steps before the snapshot

    def _before_snapshot(self, planned: PlannedStatement, runs: Sequence[Any] | None) -> None:
        """Refuse the statement or take its table locks. Under READ COMMITTED, also take its snapshot.

        `runs` has the parameters of each execution, if they are known.
        """
        block, locks = self._block, self._locks
        modes, transaction = block.modes, block.transaction
        if block.failed or modes.read_only:
            self.check_may_run(planned)
        elif self._in_cluster:
            if planned.writes_replicated:
                locks.require_quorum()
        else:
            modes.checks_statements = modes.waits or modes.replays
        if modes.waits:
            wanted, self._locked_under = planned.table_locks, self._engine.dictionary
            if planned.statement.partition_locks:
                wanted = self.locks_of(planned, *runs) if runs else planned.locks_for(None)
            if transaction is not None and transaction.catalog is not None:
                self.lock_weakly(wanted)
            else:
                locks.lock_weakly(wanted)
        if self._in_cluster:
            if transaction is not None and transaction.streamed_kinds:
                require_streamed(planned.dictionary, planned.tables, transaction.streamed_kinds)
            if self._consistency.catches_up:
                self._consistency.before_snapshot(planned.uses_replicated, planned)
            elif self._consistency.lags and planned.writes_replicated and locks.queued_by is None:
                self._consistency.before_replicated_write()
        is_behind = (
            transaction and transaction.snapshot != self._engine.head[0] and transaction.isolation == READ_COMMITTED
        )
        if is_behind and locks.queued_by is None:  # A repeated INSERT keeps the snapshot of its queued locks.
            follow(block)
        if planned.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged

    def locks_of(self, planned: PlannedStatement, *runs: Parameters) -> TableLocks:
        """The table locks for executions with these parameters. Invalid ones lock no partition."""
        wanted, call = (
            planned.table_locks,
            operator.call if type(getcontext()) is NumericContext else self._guard.in_own_context,
        )
        for parameters in runs if planned.statement.partition_locks and self._locks.waits else ():
            with suppress(Error):
                try:
                    typed, values = planned, planned.bind(parameters, call)
                except NeedsTypedPlan:
                    values = (typed := call(planned.typed_for, parameters)).bind(parameters, call)
                wanted |= call(typed.locks_for, values)
        return wanted

    def check_may_run(self, planned: PlannedStatement) -> None:
        """Refuse a statement that the transaction or the cluster does not allow now; 25P02, 25006, NoQuorumError."""
        self._block.check_not_failed()
        if planned.changes_rows:
            if not planned.writes_temporary:
                self._block.check_writable(planned.shape.kind)
            if planned.writes_replicated:
                self._locks.require_quorum()

    def lock_weakly(self, wanted: TableLocks) -> None:
        """With waiting locks, take the table locks of a plan. The plan may be outdated afterwards."""
        block = self._block
        if block.modes.waits and not block.failed:
            catalog = None if block.transaction is None else block.transaction.catalog
            if catalog is not None and any(table >= catalog.base.next_table_id for table, _ in wanted):
                wanted = frozenset(lock for lock in wanted if lock[0] < catalog.base.next_table_id)
            self._locks.lock_weakly(wanted)
            if catalog is not None:
                self._plans.follow_ddl()

    def lock_tables(self, wanted: Mapping[int, int], names: Mapping[str, int] | None = None) -> None:
        """With waiting locks, take those of a utility statement, by table id, and its locks on names."""
        if self._locks.waits:
            transaction, dictionary = self._block.transaction, self._plans.catalog.dictionary
            base = dictionary if transaction is None or transaction.catalog is None else transaction.catalog.base
            self._locks.lock_tables(
                {one: mode for one, mode in wanted.items() if one < base.next_table_id}, names or {}
            )
            self._plans.follow_ddl()
            if self._plans.catalog.dictionary is not dictionary:
                raise DefinitionsChanged

    # The run and the commit

    def _read_briefly(self, planned: PlannedStatement, parameters: Parameters) -> Answer | None:
        """Run the short form of a query. Return None if it declines, for example at a long index range."""
        block, read = self._block, planned.read
        if read is None or self.streams.follows_settings:
            return None
        transaction = block.transaction
        if transaction is not None:
            if not planned.observed_tables <= transaction.observed_tables:
                transaction.observed_tables |= planned.observed_tables
            rows = (
                read(planned.literals, parameters, transaction.snapshot, transaction.by_table, block.given_values)
                if transaction.is_plain
                else None
            )
            if transaction.log and rows is not None:
                log_read(transaction, planned, parameters, rows)
        elif block.autocommitting:
            rows = read(planned.literals, parameters, self._engine.head[0], (), block.given_values)
            if self._locks.active and rows is not None:
                self._locks.end()
        else:
            return self._begin_with_read(planned, parameters)
        return None if rows is None else (planned.shape, rows, len(rows), None)

    def _begin_with_read(self, planned: PlannedStatement, parameters: Parameters) -> Answer | None:
        if self._locks.losses is not None:  # Its priority must not be taken twice.
            return None
        transaction = self._block.enter()
        answer = (
            self._read_briefly(planned, parameters) if planned.dictionary is self._plans.catalog.dictionary else None
        )
        if answer is None:  # Invalid parameters must not open a transaction.
            self._block.transaction = None
            transaction.end()
        return answer

    def _run(self, planned: PlannedStatement, parameters: Parameters) -> Answer:
        """Bind the parameters, and execute the statement."""
        running, guard, functions = self._running, self._guard, self._functions
        if not planned.is_short:
            self._timer.note_wait()
        try:
            call = guard.in_callers_context if functions.functions or functions.aggregates else guard.in_own_context
            try:
                planned = planned.for_floats(parameters) if planned.with_floats else planned
                values = planned.bind(parameters, call)
            except NeedsTypedPlan:
                planned, values = self._bind(call, planned, parameters)
            run, running.command = planned.run, planned.shape.kind
            if not planned.is_short:
                if self.streams.is_enabled and not planned.writes:
                    run = partial(self.streams.start, planned)
                else:  # `spool` makes this test too, but its calls would slow down small queries in memory.
                    transaction = self._block.transaction
                    for store in planned.statement.scanned_stores:
                        if store.is_on_disk or (transaction is not None and transaction.has_spilled):
                            run = planned.spool
                if planned.statement.kind == "explain" and not (planned.writes or planned.statement.calls_volatile):
                    run = partial(self._planning, planned, run)
            if self.streams.demand is not None and planned.shape.kind == "SELECT" and not self._block.modes.replays:
                run = partial(self.streams.open, planned, run)
            outcome = self._execute(planned, run, values, call)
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

    def _bind(
        self, call: Callable[..., Any], planned: PlannedStatement, parameters: Parameters
    ) -> tuple[PlannedStatement, Any]:
        try:
            return planned, planned.bind(parameters, call)
        except NeedsTypedPlan:
            self._running.allow()
        planned = call(self._planning, planned, planned.typed_for, parameters)
        self._running.shield()
        return planned, planned.bind(parameters, call)

    def _planning(self, planned: PlannedStatement, work: Callable[..., Any], *arguments: Any) -> Any:
        """Run work that plans the statement again and has no effect. If DDL disturbs it, the statement starts over."""
        try:
            return work(*arguments)
        except ConflictError as conflict:
            is_from_execution = isinstance(conflict.__cause__, Error | None)  # See `planning_again`.
            if is_from_execution or planned.dictionary is definitions_in_force(self._plans.catalog).dictionary:
                raise
            raise DefinitionsChanged from None

    def _execute(self, planned: PlannedStatement, call: Call, values: Any, in_context: Callable[..., Any]) -> Any:
        """Run ``call(transaction, values)`` in the open transaction, or in one of its own.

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
                return self._execute_alone(planned, call, values, in_context)
            transaction = block.transaction or block.enter()
            if planned.dictionary is not self._plans.catalog.dictionary:
                raise DefinitionsChanged
            self._running.allow()
            if not planned.observed_tables <= transaction.observed_tables:
                transaction.observed_tables |= planned.observed_tables
            if transaction.catalog is not None:
                transaction.note_reads(planned.read_tables)
            if transaction.snapshot < self._engine.ddl_versions.rebuilt_at:
                self._check_tables(planned, transaction, None if is_batch else values)
            elif transaction.began_during_ddl:
                transaction.check_written_tables(planned.tables)
            is_logged = transaction.log is not None
            arguments = (run_logged, block, planned, call, values) if is_logged else (call, transaction, values)
            if self._in_cluster and planned.may_change_node_local:
                outcome = run_restartable(block, planned, in_context, arguments)
            else:
                outcome = in_context(*arguments)
            if transaction.has_spare_locks and locks.queued_by is None:  # The next run would keep the snapshot.
                locks.release_spare(transaction, block.saved_locks)
            if block.early is not None and planned.writes:
                block.early.after_statement(block.enter())  # A replay replaces the transaction.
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

    def _execute_again(
        self,
        planned: PlannedStatement,
        call: Call,
        values: Any,
        in_context: Callable[..., Any],
        commits: int,
        conflict: ConflictError,
        conflicts: int,
    ) -> Any:
        if commits != self._block.procedure_commits:
            raise conflict
        self._before_snapshot(planned, None)
        in_context = partial(in_context, self._guard.date_style.run)  # The failed attempt may have changed the style.
        return self._execute_alone(planned, call, values, in_context, conflicts)

    def _check_tables(self, planned: PlannedStatement, transaction: Transaction, values: Any) -> None:
        """Under READ COMMITTED, start over if DDL on a table that is not locked has come just after the snapshot."""
        is_late = transaction.snapshot < self._engine.ddl_versions.altered_at or transaction.takes_locks
        if is_late and transaction.isolation == READ_COMMITTED and not (transaction.catalog or transaction.emptied):
            self._locks.settle()
            self._await_replaced_tables(planned, transaction)
        if not self._plans.check_tables(
            planned, transaction, partial(self._guard.in_own_context, planned.locks_for, values)
        ):
            raise DefinitionsChanged

    def _await_replaced_tables(self, planned: PlannedStatement, transaction: Transaction) -> None:
        """Start over after a commit that has installed one of the statement's tables, but not yet its rows."""
        stores = filter(None, map(self._engine.tables.get, planned.tables))
        if any(store.rebuilt_at > transaction.snapshot for store in stores):
            with self._engine.commit_lock:
                if self._engine.health.failure is not None:  # After a halt, the rows never come.
                    raise self._engine.health.failure.again()
                raise DefinitionsChanged

    def _execute_alone(
        self, planned: PlannedStatement, call: Call, values: Any, in_context: Callable[..., Any], conflicts: int = 0
    ) -> Any:
        """Run a statement as a transaction of its own."""
        locks, running, settings = self._locks, self._running, self._committer.settings
        transaction, starts_over = self._block.start(), False
        try:
            if planned.dictionary is not self._plans.catalog.dictionary:
                raise DefinitionsChanged
            if transaction.snapshot < self._engine.ddl_versions.rebuilt_at:
                self._await_replaced_tables(planned, transaction)
            transaction.observed_tables = planned.observed_tables
            running.allow()
            outcome = in_context(call, transaction, values)
            running.shield()
            if transaction.deferred_events is not None and transaction.is_open:
                self._block.transaction = transaction
            if self._block.transaction is not None:  # a routine has used the block
                self._committer.commit_block()
            elif planned.writes or transaction.by_table or locks.notifications.pending or locks.ids.own:
                self._committer.commit_transaction(transaction)
            elif self._database.storage is not None:
                self._consistency.after_query()
            if settings.before is not None:  # the statement called set_config
                settings.end_transaction(undo=False)
            return outcome
        except DefinitionsChanged:
            starts_over = True
            raise
        except ConflictError as conflict:
            if locks.waits and locks.losses is None and not locks.has_lost_locks:
                starts_over = conflicts < _LOCKED_ATTEMPTS or planned.statement.calls_routines
                if not starts_over:
                    locks.lost(transaction, conflict)
            self._guard.redact(conflict)
            raise
        except IntegrityError as error:
            self._guard.redact(error)
            raise
        finally:
            running.thread = BUSY
            if self._block.transaction is not None:
                self._block.rollback(keeps_locks=starts_over)
            if transaction.is_open:
                try:
                    transaction.rollback()
                except KeyboardInterrupt, SystemExit:  # before it began: a snapshot must not stay open
                    transaction.rollback()
                    raise
            if settings.before is not None:
                settings.end_transaction(undo=True)
            if locks.active and not starts_over:
                locks.end()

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
        """Run `call` with a transaction and the rows as one statement. Return its row count."""
        count: int = self._guard.run_guarded(partial(self._run_batch, planned), call, rows)
        return count

    def _run_batch(self, planned: PlannedStatement, call: Call, rows: Sequence[Any]) -> Any:
        if self._locks.in_routine:
            return self.run_nested(self.enter_statement(replicated=planned.uses_replicated), planned, rows, call)
        if self._block.modes.replays and not self._block.autocommitting:
            rows = kept_rows(rows)
        self._before_snapshot(planned, None if isinstance(rows, range) else rows)
        return self._execute(planned, call, rows, operator.call)

    def run_nested(
        self, transaction: Transaction, planned: PlannedStatement, values: Any, call: Call | None = None
    ) -> Any:
        """Run a plan within a utility statement, or `call` in its place."""
        self.check_may_run(planned)
        before = self._engine.dictionary
        self.lock_weakly(wanted := planned.locks_for(None if call and planned.writes else values))
        self._consistency.before_nested(transaction, planned)
        transaction.note_reads(planned.read_tables)
        transaction.check_tables(planned.locked_tables(wanted) if self._locks.waits else planned.tables)
        if planned.writes and transaction.log is not None:
            transaction.log.append(None)
        call = call or planned.statement.call
        if planned.statement.locks_late and self._locks.waits:
            call = with_late_locks(self._block, planned, before, call)
        if self._running.thread and not self._guard.is_reentered:
            return call(transaction, values)
        return self._guard.run_cancellable(call, transaction, values)

    def _run_reentered(self, sql: str, parameters: Parameters, authorized: PlannedStatement | None) -> Answer:
        """Run the statement of an EXECUTE or DECLARE in a routine."""
        if authorized is not None and authorized.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged
        found = authorized or self._plans.prepare(sql, parameters)
        assert isinstance(found, PlannedStatement)
        planned, values = self._bind(operator.call, found, parameters)
        outcome = self.run_nested(self.enter_statement(replicated=planned.uses_replicated), planned, values)
        return (
            (planned.shape, outcome, len(outcome), None) if planned.gives_rows else (planned.shape, None, outcome, None)
        )

    # Statements without a plan

    def enter_statement(self, *, replicated: bool) -> Transaction:
        """Return the block's transaction, with the snapshot for a new statement.

        Raises:
            ConflictError: under READ COMMITTED, the earlier statements cannot be repeated.
            NoQuorumError: a current read of `replicated` tables is not possible now.
        """
        block = self._block
        self._consistency.before_snapshot(uses_replicated=replicated)
        if block.enter().isolation == READ_COMMITTED:
            if self._locks.in_routine:  # A conflict ends the outermost statement.
                block.enter().refresh()
            else:
                follow(block)
        self._plans.follow_ddl()
        return block.enter()  # a replay replaces the transaction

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

    def perform(self, change: Callable[[Transaction], None], *, replicated: bool = True) -> None:
        """Run a change in the open transaction, or as a transaction of its own. It must have its table locks."""
        block, autocommitting, is_first = self._block, self._block.autocommitting, self._block.transaction is None
        try:
            transaction = self.enter_statement(replicated=replicated)
            if self._locks.ordered is None:
                change(transaction)
            else:
                self._locks.ordered.run(None, None, change, transaction)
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
        if transaction.log is not None:
            transaction.log.append(None)
        self._plans.choose_catalog()
