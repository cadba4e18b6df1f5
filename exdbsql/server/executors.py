"""Decides where the statements of a session run, for any wire protocol.

The switch to a pool thread and back costs more than a small statement. These therefore run in the event loop:

- statements that are always short (:mod:`exdbsql.engine.query.short_statements`);
- transaction control, while the transaction is small;
- index reads that took less than `QUICK_S` when they last ran.

An index read can be slow for other parameters. It then delays the loop by one pass over the matching rows, and returns
to the pool for up to `PROBATION_RUNS` runs.
"""

from collections.abc import Callable
from time import perf_counter, thread_time
from typing import Final, Literal

from exdbsql.common.result import Answer, Parameters
from exdbsql.schema.base.statements import first_word
from exdbsql.session.session import Session

Executor = Literal["loop", "pool", "thread"]
"""Where a request runs: in a fiber of the event loop, in the bounded pool, or in a thread outside that bound."""

QUICK_S: Final = 0.002
PROBATION_RUNS: Final = 100
KEPT_STATEMENTS: Final = 256

_TRANSACTION_CONTROL: Final = frozenset({"BEGIN", "START", "SAVEPOINT", "RELEASE", "ROLLBACK", "COMMIT", "END"})
_MAX_CONTROL_LENGTH: Final = 200
_KEPT_CONTROLS: Final = 16


class ExecutorPolicy:
    """Chooses executors for one session, and measures the statements whose duration decides the choice.

    Attributes:
        run: runs the statement of the last call of `for_statement`.
        keeps_settings: whether that statement cannot change settings or other session state.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._probation: dict[int, int] = {}
        """The quick runs that a statement still needs, by the identity of its plan."""
        self._measured = 0
        self._controls: set[str] = set()
        self._run_directly: Callable[[str, Parameters], Answer] = session.run
        self.run: Callable[[str, Parameters], Answer] = session.run
        self.keeps_settings = False

    def for_statement(self, sql: str, parameters: Parameters, is_small: bool = True) -> Executor:
        """Choose the executor for the next call of `run`. `is_small` tells whether the parameters are."""
        self.run, self.keeps_settings, session = self._run_directly, False, self._session
        if sql in self._controls:
            return self.for_commit()
        planned = session.known_plan(sql)
        if planned is None:
            if len(sql) > _MAX_CONTROL_LENGTH or first_word(sql) not in _TRANSACTION_CONTROL:
                return "pool"
            if len(self._controls) < _KEPT_CONTROLS:
                self._controls.add(sql)
            return self.for_commit()
        is_short = session.forecast.is_short_plan(planned, None)
        if not (is_small and (is_short or session.forecast.is_short_plan(planned, None, index_reads=True))):
            return "pool"
        if parameters and not planned.stays_short(parameters):
            return "pool"
        self.keeps_settings = True
        if is_short:
            return "loop"
        self._measured, self.run = id(planned.statement), self._run_measured
        return "loop" if self._probation.get(self._measured) == 0 else "pool"

    def for_commit(self) -> Executor:
        """Choose the event loop for a small commit that does not flush the disk itself."""
        return "loop" if self._session.forecast.commits_soon else "pool"

    def _run_measured(self, sql: str, parameters: Parameters) -> Answer:
        self.run = self._run_directly
        probation, key = self._probation, self._measured
        if len(probation) > KEPT_STATEMENTS:
            probation.clear()
        needed, probation[key] = probation.get(key, 1), PROBATION_RUNS
        # CPU time needs system calls. Wall time includes other threads, so a slight excess has a short probation.
        clock = thread_time if needed else perf_counter
        start = clock()
        answer = self._session.run(sql, parameters)
        seconds = clock() - start
        if seconds < QUICK_S:
            probation[key] = needed and needed - 1
        elif not needed:
            probation[key] = min(PROBATION_RUNS, int(seconds / QUICK_S) * 4)
        return answer
