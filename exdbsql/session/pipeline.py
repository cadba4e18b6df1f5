"""The pipeline through which every statement of a session runs.

    catch up -> plan -> privileges -> table locks -> snapshot -> run -> row locks -> log -> commit

`SessionPlans` checks privileges once for each plan. The isolation level, the lock mode and a cluster select
the others (`TransactionModes`). *Run* has two forms. A repeated short statement first tries a function that has the
selected row steps compiled in. If that gives up, the general form runs, which can be cancelled and reports all errors.

A step that waits may find that DDL has been committed. It raises `DefinitionsChanged`, and the statement starts over.
`run_nested` enters the pipeline again from within a statement. Routines do so through :mod:`.routines`.
"""

import itertools
import operator
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from time import perf_counter
from typing import Any

from exdbsql.cluster.threads.callbacks import inside as in_callbacks
from exdbsql.commands.planning.statement_cache import SMALL_BATCH, DefinitionsChanged, PlannedStatement
from exdbsql.common.cancellation import BUSY
from exdbsql.common.result import Answer, Parameters
from exdbsql.engine.query.codegen.write_fast_path import COMMITS, LOCKS, WriteFastPath
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.monitoring.statements import FAST_S
from exdbsql.schema.base.lock_modes import TableLocks
from exdbsql.schema.errors import ConflictError, Error, InterfaceError
from exdbsql.session.forecast import Overrun
from exdbsql.session.limits.concurrency_guard import ConcurrencyGuard
from exdbsql.session.locking.coordination import SessionCoordination
from exdbsql.session.plans import SessionPlans
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.streams import RowStream, Streams
from exdbsql.session.transactions.commits import Committer
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.read_committed import Call, follow, follow_in_routine, kept_rows, log_read, run_logged
from exdbsql.session.transactions.transaction_block import TransactionBlock
from exdbsql.session.utilities import Utilities, match_savepoint

Offload = Callable[[Callable[[], Answer]], Answer]


class Pipeline:
    """Executes the statements of one session.

    Attributes:
        last_query: the text of the current or last statement.
        running_tables: the tables of the client's statement, while its general form runs.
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
        self.streams = Streams(guard, timer)
        self._block, self._locks, self._guard, self._running, self._timer = block, locks, guard, guard.running, timer
        self._consistency, self._plans, self._committer, self._utilities = consistency, plans, committer, utilities
        self._database, self._engine, self._controls = locks.database, locks.database.engine, utilities.controls
        self._in_cluster = self._database.replication is not None
        self._commits_directly = not self._in_cluster and self._database.storage is None

    def run(
        self,
        sql: str,
        parameters: Parameters = None,
        planned: PlannedStatement | None = None,
        offload: Offload | None = None,
    ) -> Answer:
        """Run one statement.

        `planned` is its authorized plan, if the caller has just looked that up. `offload` runs the general form in
        another thread. It must fail the transaction block if it does not start that form.
        """
        running, plans = self._running, self._plans
        if running.thread or in_callbacks:
            if self._guard.is_reentered:
                return self._run_reentered(sql, parameters)
            self._guard.check_may_start()
        self.last_query = sql
        if planned is None:
            planned = plans.planned.get(sql)
        if self._consistency.catches_up and sql not in self._controls:
            self._consistency.before_planning(sql)
        if planned is None or planned.dictionary is not plans.catalog.dictionary:
            if sql in self._controls and not parameters:
                return self._controls[sql](sql)
            if type(sql) is str and (found := match_savepoint(sql)) and not parameters:
                return self._utilities.run_savepoint(found)
            planned = plans.of_known_shape(sql)
            if planned is None or running.thread:
                return self._run_general(sql, None, parameters, False, offload)
        block, timer, usage = self._block, self._timer, planned.usage
        modes, outcome, begun = block.modes, None, None
        running.thread = BUSY
        try:
            timer.started = None if usage.credit > timer.untimed_above else perf_counter()
            transaction = block.transaction
            if modes.checks_statements:
                if modes.only_locks and (
                    transaction is None or transaction.is_plain and transaction.snapshot == self._engine.head[0]
                ):
                    locks = self._locks  # all that `_before_snapshot` would do
                    locks.weak[planned.table_locks], locks.active = None, True
                    if locks.contested:
                        self._before_snapshot(planned)
                else:
                    self._before_snapshot(planned)
                transaction = block.transaction
            if transaction is None and not block.autocommitting and self._locks.losses is None:
                transaction = begun = block.transaction = block.start()
                if planned.dictionary is not plans.catalog.dictionary:
                    raise DefinitionsChanged
            if transaction is not None:
                if (short := planned.short[modes.steps]) is not None:
                    if transaction.is_plain and block.early is None:
                        outcome = short(planned, parameters, transaction)
                        if outcome is None and self._locks.outdated and transaction.log is not None:
                            follow(block)
                            outcome = self._repeat_short(planned, short, parameters, block.enter())
                elif (read := planned.read) is not None and transaction.is_plain:
                    outcome = read(planned.literals, parameters, transaction.snapshot, transaction.by_table)
                    if modes.steps and transaction.log and outcome is not None:
                        log_read(transaction, planned, parameters, outcome)
            elif block.autocommitting:
                if (read := planned.read) is not None:
                    outcome = read(planned.literals, parameters, self._engine.head[0], ())
                elif self._commits_directly and (modes.waits or not self._locks.guarded):
                    short = planned.short[COMMITS | modes.steps & LOCKS]
                    if short is not None and (outcome := short(planned, parameters, block.given_values)) is not None:
                        self._locks.counters.commits += 1
                    elif short is not None and modes.waits:  # a row may be locked
                        outcome = self._run_short_alone(planned, parameters)
                elif planned.writes:
                    outcome = self._run_short_alone(planned, parameters)
                if outcome is not None and self._locks.active:
                    self._locks.end()
        except DefinitionsChanged:
            planned = None
        except BaseException as problem:
            timer.fail(sql, problem)
            self._guard.fail(problem)
            raise
        finally:
            running.thread = running.at_rest
        if outcome is None or planned is None:
            if begun is not None and not self._locks.position:  # invalid parameters must not open a transaction
                block.transaction = None
                begun.end()
            return self._run_general(sql, planned, parameters, True, offload)
        if planned.gives_rows:
            count = len(outcome)
        else:
            count, outcome = outcome, None
        if timer.started is not None:
            timer.finish(planned, sql, timer.started, count)
        else:
            usage.credit -= 1
            if count != 1:
                usage.rows += count - 1
        return planned.shape, outcome, count, None

    def _repeat_short(
        self, planned: PlannedStatement, short: WriteFastPath, parameters: Parameters, transaction: Transaction
    ) -> Any:
        """After a wait, run a short form again on the new snapshot. Only the general form reuses sequence values."""
        if planned.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged
        if not transaction.is_plain or transaction.given_values.former:
            return None
        return self._locks.repeat(short, planned, parameters, transaction)

    def _run_short_alone(self, planned: PlannedStatement, parameters: Parameters) -> Any:
        """Run a short form as a transaction of its own. Return None if the general form must run."""
        block, locks = self._block, self._locks
        short = planned.short[block.modes.steps & LOCKS]
        if short is None or locks.losses is not None or block.given_values.former:
            return None
        transaction = block.start()
        try:
            if planned.dictionary is not self._plans.catalog.dictionary:
                raise DefinitionsChanged
            locks.commits_next = True
            outcome = short(planned, parameters, transaction) if transaction.is_plain else None
            if outcome is None and locks.outdated:
                transaction.refresh()
                outcome = self._repeat_short(planned, short, parameters, transaction)
            if outcome is not None:
                self._committer.commit_transaction(transaction)
            return outcome
        except ConflictError as conflict:
            locks.end()
            if not locks.retries(conflict, 1):
                raise
            if block.modes.checks_statements:
                self._before_snapshot(planned)
            return None
        finally:
            locks.commits_next = False
            transaction.end()

    # The steps before the snapshot

    def _before_snapshot(self, planned: PlannedStatement) -> None:
        """Refuse the statement or take its table locks. Under READ COMMITTED, also take its snapshot."""
        block, locks = self._block, self._locks
        modes = block.modes
        if block.failed or modes.read_only:
            self.check_may_run(planned)
        elif self._in_cluster:
            if planned.writes_replicated:
                locks.require_quorum()
        elif not modes.steps:
            modes.checks_statements = False
        else:
            modes.only_locks = modes.waits
        transaction = block.transaction
        if transaction is not None and transaction.catalog is not None:
            self.lock_weakly(planned.table_locks)
        elif modes.waits:
            locks.lock_weakly(planned.table_locks)
        if self._in_cluster:
            self._consistency.before_snapshot(uses_replicated=planned.uses_replicated)
        if transaction is not None and transaction.snapshot != self._engine.head[0] and transaction.log is not None:
            follow(block)
        if planned.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged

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
            if catalog is not None:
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

    # The general form

    def _run_general(
        self,
        sql: str,
        planned: PlannedStatement | None,
        parameters: Parameters,
        has_begun: bool,
        offload: Offload | None,
    ) -> Answer:
        """Plan a statement if necessary, and run its general form. `has_begun`: `_before_snapshot` has run."""
        if offload is not None:
            return offload(partial(self._run_general, sql, planned, parameters, has_begun, None))
        if not self._running.started:
            return self._running.statement(self._run_general, sql, planned, parameters, has_begun, None)
        timer = self._timer
        timer.started = started = (has_begun and timer.started) or perf_counter()
        while True:
            try:
                if planned is None:
                    found, has_begun = self._plans.prepare(sql, parameters), False
                    if not isinstance(found, PlannedStatement):
                        self.running_tables = frozenset()
                        return timer.finish_utility(sql, started, self._utilities.run(sql, found, parameters))
                    planned, started = found, perf_counter()
                answer = self._run_guarded(sql, planned, parameters, has_begun)
                break
            except Overrun:
                raise
            except DefinitionsChanged:
                planned = None
        usage, count = planned.usage, answer[2] if answer[3] is None else len(answer[1] or ())
        if usage.credit <= timer.untimed_above or perf_counter() - started > FAST_S:
            timer.finish(planned, sql, started, count)
        else:
            usage.credit -= 1
            usage.rows += count - 1
        return answer

    def _run_guarded(self, sql: str, planned: PlannedStatement, parameters: Parameters, has_begun: bool) -> Answer:
        """`ConcurrencyGuard.run_guarded`, without the copy of the caller's context variables."""
        running, guard, functions = self._running, self._guard, self._database.statements.user_functions
        if running.thread:
            raise guard.why_not()
        running.thread = BUSY
        try:
            try:
                call = guard.in_callers_context if functions.functions or functions.aggregates else guard.in_own_context
                planned, values = self._bind(call, planned, parameters)
                run, running.command = planned.run, planned.shape.kind
                if self.streams.is_enabled and not (planned.writes or planned.is_short):
                    run = partial(self.streams.start, planned)
                outcome = self._execute(planned, run, values, call, has_begun)
            finally:
                running.thread = BUSY
        except DefinitionsChanged:
            raise
        except BaseException as problem:
            self._timer.fail(sql, problem)
            guard.fail(problem)
            raise
        finally:
            running.thread, running.command = running.at_rest, ""
            if self._block.given_values.former:  # left by an attempt that gave up
                self._block.given_values.former = {}
            if self._locks.effects:
                self._locks.effects.clear()
        if not planned.gives_rows:
            return planned.shape, None, outcome, None
        if type(outcome) is RowStream:
            first, outcome.first = outcome.first, []
            return planned.shape, first, -1, outcome.next_batch
        return planned.shape, outcome, len(outcome), None

    def _bind(
        self, call: Callable[..., Any], planned: PlannedStatement, parameters: Parameters
    ) -> tuple[PlannedStatement, Any]:
        if planned.with_floats:
            planned = planned.for_floats(parameters)
        try:
            return planned, planned.bind(parameters, call)
        except NeedsTypedPlan:
            self._running.allow()
        planned = call(planned.typed_for, parameters)
        self._running.shield()
        return planned, planned.bind(parameters, call)

    def _execute(
        self,
        planned: PlannedStatement,
        call: Call,
        values: Any,
        in_context: Callable[..., Any] = operator.call,
        has_begun: bool = False,
    ) -> Any:
        """Take all steps from the table locks on. An autocommit statement starts over if another commit came first.

        Only the run step is called through `in_context`, because a commit reads the caller's context variables.
        """
        block, locks = self._block, self._locks
        if not locks.in_routine:
            self.running_tables = planned.tables
        if locks.ordered is not None:
            rows = None if call is planned.run or not planned.writes else len(values)
            in_context = partial(locks.ordered.run, block.given_values, planned, rows, in_context)
        for attempt in itertools.count(1):
            if block.modes.checks_statements and (attempt > 1 or not has_begun):
                self._before_snapshot(planned)
            if not block.autocommitting:
                break
            commits, effects = block.procedure_commits, len(locks.effects)
            try:
                return self._execute_alone(planned, call, values, in_context)
            except ConflictError as conflict:
                if not (planned.writes and commits == block.procedure_commits and locks.retries(conflict, attempt)):
                    raise
                locks.undo_effects(effects)
        transaction = block.enter()
        if planned.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged
        self._running.allow()
        if transaction.catalog is not None:
            transaction.note_reads(planned.read_tables)
        if transaction.log is not None:
            outcome = in_context(run_logged, block, planned, call, values)
        else:
            transaction.check_tables(planned.tables)
            outcome = (
                in_context(locks.run_planned, planned, transaction, call, values, False)
                if locks.waits and planned.writes
                else in_context(call, transaction, values)
            )
        if block.early is not None and planned.writes:
            block.early.after_statement(block.enter())  # a replay replaces the transaction
        self._running.shield()
        return outcome

    def _execute_alone(self, planned: PlannedStatement, call: Call, values: Any, in_context: Callable[..., Any]) -> Any:
        """Run a statement as a transaction of its own."""
        locks, running, settings = self._locks, self._running, self._committer.settings
        transaction, starts_over = self._block.start(), False
        try:
            if planned.dictionary is not self._plans.catalog.dictionary:
                raise DefinitionsChanged
            running.allow()
            outcome = (
                in_context(locks.run_planned, planned, transaction, call, values, True)
                if locks.waits and planned.writes
                else in_context(call, transaction, values)
            )
            running.shield()
            if transaction.deferred_events is not None and transaction.is_open:
                self._block.transaction = transaction
            if self._block.transaction is not None:  # a routine has used the block
                self._committer.commit_block()
            elif planned.writes or transaction.by_table or locks.notifications.pending:
                self._committer.commit_transaction(transaction)
            elif self._database.storage is not None:
                self._consistency.after_query()
            if settings.before is not None:  # the statement called set_config
                settings.end_transaction(undo=False)
            return outcome
        except DefinitionsChanged:
            starts_over = True
            raise
        except ConflictError:
            if locks.waits and planned.statement.calls_routines and locks.losses is None and not locks.has_lost_locks:
                starts_over = True  # the next attempt keeps the locks, so that the same rows cannot change again
                locks.notifications.rollback_to(0)
            raise
        finally:
            running.thread = BUSY
            if self._block.transaction is not None:
                self._block.rollback(keeps_locks=starts_over)
            if transaction.is_open:
                try:
                    transaction.rollback()
                except (KeyboardInterrupt, SystemExit):  # before it began: a snapshot must not stay open
                    transaction.rollback()
                    raise
            if settings.before is not None:
                settings.end_transaction(undo=True)
            if locks.active and not starts_over:
                locks.end()

    def run_many(self, sql: str, rows: Sequence[Any]) -> Answer:
        """Run one statement for each row of parameters, as one statement: all or nothing."""
        self.last_query, self._timer.started, block = sql, perf_counter(), self._block
        if self._consistency.catches_up:
            self._consistency.before_planning(sql)
        planned = self._plans.current(sql, rows[0] if rows else None)
        if not isinstance(planned, PlannedStatement) or planned.gives_rows:
            raise InterfaceError("executemany requires a data-modifying statement that returns no rows")
        if (
            0 < len(rows) <= SMALL_BATCH
            and planned.may_run_singly
            and not block.modes.checks_statements
            and block.is_open
        ):
            try:  # an error fails the block, so separate statements are atomic too
                return planned.shape, None, sum([self.run(sql, row)[2] for row in rows]), None
            except (KeyboardInterrupt, SystemExit):
                block.fail()
                raise
        try:
            count = self.run_batch(planned, rows, planned.run_many)
        except DefinitionsChanged:
            return self.run_many(sql, rows)
        self._timer.finish_many(planned, sql, len(rows), count)
        return planned.shape, None, count, None

    def run_batch(self, planned: PlannedStatement, rows: Sequence[Any], call: Call) -> int:
        """Run `call` with a transaction and the rows as one statement. Return its row count."""
        if self._block.modes.steps > LOCKS and not self._block.autocommitting:
            rows = self._guard.run_guarded(lambda rows, _: kept_rows(rows), rows, None)
        count: int = self._guard.run_guarded(partial(self._execute, planned), call, rows)
        if not self._locks.in_routine:
            self._locks.effects.clear()
        return count

    def run_nested(self, transaction: Transaction, planned: PlannedStatement, values: tuple[Any, ...]) -> Any:
        """Run a plan within a running statement. It sees that statement's rows, and is locked and undone with it."""
        self.check_may_run(planned)
        self.lock_weakly(planned.table_locks)
        transaction.note_reads(planned.read_tables)
        transaction.check_tables(planned.tables)
        call: Call = planned.statement.call
        if planned.writes and transaction.needs is None:  # the outer statement neither locks rows nor is replayed
            if transaction.log is not None:
                transaction.log.append(None)
            if self._locks.waits:
                call = lambda transaction, values: self._locks.run(transaction, planned.statement.call, values, False)
        return (
            call(transaction, values)
            if self._running.thread and not self._guard.is_reentered
            else self._guard.run_cancellable(call, transaction, values)
        )

    def _run_reentered(self, sql: str, parameters: Parameters) -> Answer:
        """Run the statement of an EXECUTE or DECLARE in a routine."""
        found = self._plans.prepare(sql, parameters)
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
            NoQuorumError: a linearizable read of `replicated` tables is not possible now.
        """
        block = self._block
        self._consistency.before_snapshot(uses_replicated=replicated)
        if self._locks.in_routine:
            follow_in_routine(block.enter())
        elif block.enter().log is not None:
            follow(block)
        self._plans.follow_ddl()
        return block.enter()  # a replay replaces the transaction

    def perform(self, change: Callable[[Transaction], None], *, replicated: bool = True) -> None:
        """Run a change in the open transaction, or as a transaction of its own. It must have its table locks."""
        block, autocommitting, is_first = self._block, self._block.autocommitting, self._block.transaction is None
        try:
            transaction = self.enter_statement(replicated=replicated)
            if self._locks.ordered is None:
                change(transaction)
            else:
                self._locks.ordered.run(block.given_values, None, None, change, transaction)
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
