"""Runs the work of one connection in its fiber or in the pool, for any wire protocol.

The switch to a pool thread and back costs more than a small statement. These therefore stay in the event loop:

- statements that are always short (:mod:`exdbsql.engine.query.short_statements`);
- queries that have been quick so far (`LoopBudget`);
- BEGIN, savepoints and settings, and the end of a small transaction.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from exdbsql.cluster.threads import fibers
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.common.result import Answer, Parameters
from exdbsql.database.database import Database
from exdbsql.replication import commit_ids
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.statements import first_keywords, first_word
from exdbsql.schema.threads.cancellation import StatementCancelled
from exdbsql.schema.threads.jobs import Slice
from exdbsql.schema.threads.supervisor import Supervisor
from exdbsql.schema.threads.time_slices import QUICK_S, SlicedRequest, TimeSlicer
from exdbsql.schema.threads.workers import Workers
from exdbsql.session.forecast import Overrun
from exdbsql.session.session import Session

SHARE: Final = 16
"""The number of pipelined statements that one client may start before the loop serves the others."""

WAITS_FOR_NODES: Final = frozenset({"SCATTER", "GATHER", "EVICT", "QUARANTINE"})
_ENDS_WORK: Final = frozenset({"COMMIT", "END", "ROLLBACK", "ABORT"})
_CHANGES_SESSION: Final = frozenset({"BEGIN", "START", "SAVEPOINT", "RELEASE", "SET", "RESET", "DEALLOCATE"})
_MAX_UTILITY_LENGTH: Final = 200
_KEPT_UTILITIES: Final = 32

PROBATION_RUNS: Final = 100
_FEW_ROWS: Final = 1000
KEPT_PLANS: Final = 4096

Run = Callable[[str, Parameters, PlannedStatement], Answer]


class LoopBudget:
    """Lets quick queries run in the event loop, and makes one that turns out long leave it.

    It keeps the history of one service's plans, by their identity.

    1. A query starts in the loop if its plan last took less than `QUICK_S`. All sessions share that history.
    2. After `QUICK_S`, the time slicer makes it raise `Overrun`, and the query starts again in the pool.
    3. A plan that has been slow needs up to `PROBATION_RUNS` quick runs in the pool before it returns to the loop.
    4. A plan is measured in the pool again when its tables have doubled in size.

    A scan with a simple filter has no yield point for the rows that it rejects. It can delay the loop once, by one
    pass.
    """

    def __init__(self, slicer: TimeSlicer) -> None:
        self._slicer = slicer
        self._probation: dict[int, int] = {}
        self._most_rows: dict[int, int] = {}

    def run_in_loop(
        self, run: Run, rows: int, sql: str, parameters: Parameters, planned: PlannedStatement
    ) -> Answer | None:
        """Run a query that has no effects, on tables with so many `rows`. Return None if it has to run in the pool."""
        plan = id(planned.statement)
        if self._probation.get(plan, 1) or rows > self._most_rows.get(plan, 0):
            return None
        try:
            return self._slicer.run_in_loop(self._overran, run, sql, parameters, planned)
        except Overrun:
            return None

    def _overran(self, used_s: float, sql: str, parameters: Parameters, planned: PlannedStatement) -> None:
        self._probation[id(planned.statement)] = _runs_after(used_s)

    def run_in_pool(self, run: Run, rows: int, sql: str, parameters: Parameters, planned: PlannedStatement) -> Answer:
        """Run such a query in this pool thread, and record its CPU time."""
        probation, plan, run_slice = self._probation, id(planned.statement), Slice()
        if len(probation) > KEPT_PLANS:
            probation.clear()
            self._most_rows.clear()
        needed = probation.get(plan)
        try:
            return run(sql, parameters, planned)
        finally:
            used_s = run_slice.used_s
            if needed is None:  # this run may have compiled a further form of the plan
                probation[plan] = int(used_s >= QUICK_S)
            else:
                probation[plan] = max(needed - 1, _runs_after(used_s))
            self._most_rows[plan] = 2 * rows + _FEW_ROWS


def _runs_after(used_s: float) -> int:
    """The probation for a run that took so long. A slight excess has a short one."""
    return min(PROBATION_RUNS, int(used_s / QUICK_S) * 4)


class Pools:
    """The threads that all connections share: `workers` for statements, and `callers` to wait for nodes and disks."""

    def __init__(self, workers: int, callers: int, supervisor: Supervisor) -> None:
        self.statements = Workers(workers, "statement", supervisor)
        self.time_slices = TimeSlicer(self.statements, Overrun)
        self.calls = Workers(callers, "call", supervisor)
        self.loop_budget = LoopBudget(self.time_slices)

    def run_later(self, work: Callable[[], None], *, may_wait: bool) -> None:
        """Run a function in a pool thread, unless the pools have been shut down."""
        with suppress(RuntimeError):
            (self.calls if may_wait else self.statements).submit(work)


class Executor:
    """Runs the work of one session. The connection's fiber calls it, and is suspended while a thread does the work.

    Attributes:
        request: the number of the current request. The protocol increments it when a request ends.
        cancelled: the number of the request that was last cancelled.
        ending: the error that replaces 57014 while the connection ends.
        share: how many more statements may start before other connections have their turn.
        keeps_settings: whether the last statement cannot have changed settings or other session state.
        checks_types: whether parameters may have other types than their placeholders, and so need another plan.
        is_in_pool: whether the caller runs within `offload`.
    """

    def __init__(self, session: Session, database: Database, pools: Pools) -> None:
        self.session = session
        self.request, self.cancelled, self.share = 0, -1, SHARE
        self.ending: Error | None = None
        self.keeps_settings = self.checks_types = self.is_in_pool = False
        self._pools, self._budget, self._database = pools, pools.loop_budget, database
        self._sliced = SlicedRequest(session.cancellation, is_sending=session.streams.may_pause)
        self._plans, self._locks, self._forecast = session.plans, session.coordination, session.forecast
        self._run: Callable[..., Answer] = session.run
        self._utilities: dict[str, bool] = {}
        """Recent utility statements that may run in the loop, and whether each ends a transaction's work."""

    def run[T](
        self, sql: str, parameters: Parameters, is_small: bool, finish: Callable[[Answer, Any], T], argument: object
    ) -> T:
        """Run a statement, and call ``finish(answer, argument)`` in the same thread.

        `is_small` tells whether the parameters are.
        """
        self.share -= 1
        if self.share < 0 or self.cancelled == self.request or self._locks.verifies:
            self.admit()
        run, planned = self._run, self._plans.planned.get(sql)
        if planned is None:
            ends_work = self._utilities.get(sql)
            if ends_work is None and (planned := self._plans.of_known_shape(sql)) is None:
                ends_work = self._classify(sql)
            if ends_work is not None and (self._forecast.commits_soon if ends_work else self._database.is_at_hand):
                self.keeps_settings = False
                return finish(run(sql, parameters), argument)
        self.keeps_settings = False
        if (
            planned is not None
            and is_small
            and self._forecast.never_blocks(planned)
            and (not (self.checks_types and parameters) or planned.stays_short(parameters))
        ):
            if planned.is_short:
                self.keeps_settings = True
                return finish(run(sql, parameters, planned), argument)
            if self._forecast.may_restart(planned):
                self.keeps_settings, rows = True, self._forecast.table_rows(planned)
                if (answer := self._budget.run_in_loop(run, rows, sql, parameters, planned)) is not None:
                    return finish(answer, argument)
                run = partial(self._budget.run_in_pool, run, rows)
        may_wait = planned is None and first_word(sql) in WAITS_FOR_NODES
        return self.offload_statement(
            partial(_run_and_finish, run, (sql, parameters, planned), finish, argument), may_wait=may_wait
        )

    def _classify(self, sql: str) -> bool | None:
        """Add a utility statement to `_utilities` and return its entry. Return None if it has to run in the pool."""
        word = first_word(sql) if len(sql) <= _MAX_UTILITY_LENGTH else ""
        if word not in _ENDS_WORK and word not in _CHANGES_SESSION:
            return None
        if word == "SET" and first_keywords(sql)[-1] == "CONSTRAINTS":
            return None
        if len(self._utilities) >= _KEPT_UTILITIES:
            self._utilities.clear()
        return self._utilities.setdefault(sql, word in _ENDS_WORK)

    def commit(self) -> None:
        """Commit the open transaction."""
        if self._forecast.commits_soon:
            self.session.commit()
        else:
            self.offload_statement(self.session.commit)

    def admit(self) -> None:
        """Take the steps that precede a statement. An error fails the open transaction."""
        if self.share < 0:
            self.share = SHARE
            fibers.sleep(0)
        self._check_not_cancelled()
        locks = self._locks
        if locks.verifies:  # a session must not act as the holder of an advisory lock that it may have lost
            try:
                self.session.cancellation.statement(locks.confirm_advisory_locks)
            except Error:
                self.ending = self.ending or locks.ended_by
                self.session.block.fail()
                raise

    def _check_not_cancelled(self) -> None:
        if self.cancelled == self.request:
            self.session.block.fail()
            raise StatementCancelled.error()

    def offload_statement[T](self, work: Callable[[], T], *, may_wait: bool = False) -> T:
        """Like `offload`, but the work does not begin if its request is cancelled while it waits for a thread."""

        def begin() -> T:
            self._check_not_cancelled()
            return work()

        return self.offload(begin, may_wait=may_wait)

    def offload[T](self, work: Callable[[], T], *, may_wait: bool = False) -> T:
        """Call `work` in the bounded pool. Work that `may_wait` for other nodes gets a thread outside that bound."""
        if self.is_in_pool:
            return work()
        pools, call, commit_id = self._pools, Call(), commit_ids.current.get()

        def execute() -> None:
            commit_ids.current.set(commit_id)
            call.settle_by(work if may_wait else partial(pools.time_slices.run, self._sliced, work))

        self.is_in_pool = True
        pools.run_later(execute, may_wait=may_wait)
        try:
            result: T = call.outcome()
            return result
        finally:
            self.is_in_pool = False


def _run_and_finish[T](
    run: Callable[..., Answer], arguments: tuple[Any, ...], finish: Callable[[Answer, Any], T], argument: object
) -> T:
    return finish(run(*arguments), argument)
