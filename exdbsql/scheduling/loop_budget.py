"""Lets quick queries run in the event loop, and makes one that turns out long leave it.

1. A query starts in the loop if its plan last took less than `QUICK_S`. All sessions share that history.
2. A watcher thread asks a query that has run for `QUICK_S` to stop. Its next yield point
   (:mod:`exdbsql.schema.threads.preemption`) raises `Overrun`, and the query starts again in the pool.
3. A plan that has been slow needs up to `PROBATION_RUNS` quick runs in the pool before it returns to the loop.
4. A plan is measured in the pool again when its tables have doubled in size.

A scan with a simple filter has no yield point for the rows that it rejects. It can delay the loop once, by one pass.
"""

from collections.abc import Callable
from threading import get_ident
from time import perf_counter, sleep, thread_time
from typing import Final

from greenlet import getcurrent, greenlet

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.common.result import Answer, Parameters
from exdbsql.schema.threads.preemption import preempted
from exdbsql.session.forecast import Overrun

QUICK_S: Final = 0.002
PROBATION_RUNS: Final = 100
_FEW_ROWS: Final = 1000
KEPT_PLANS: Final = 4096
_IDLE_LOOKS: Final = 20
"""The watcher ends when it has seen no new query so many times in a row."""

Run = Callable[[str, Parameters, PlannedStatement], Answer]


class LoopBudget:
    """The history of one service's plans, by their identity, and the watcher of its event loop.

    Args:
        start_thread: calls a function in another thread.
    """

    def __init__(self, start_thread: Callable[[Callable[[], None]], None]) -> None:
        self._start_thread = start_thread
        self._probation: dict[int, int] = {}
        self._most_rows: dict[int, int] = {}
        self._running: dict[greenlet, float] = {}
        self._last_start = 0.0
        self._thread = 0
        """The loop's thread while the watcher runs, or else 0."""

    def run_in_loop(
        self, run: Run, rows: int, sql: str, parameters: Parameters, planned: PlannedStatement
    ) -> Answer | None:
        """Run a query that has no effects, on tables with so many `rows`. Return None if it has to run in the pool."""
        plan = id(planned.statement)
        if self._probation.get(plan, 1) or rows > self._most_rows.get(plan, 0):
            return None
        fiber = getcurrent()
        used_s = thread_time()
        self._running[fiber] = self._last_start = start = perf_counter()
        try:
            if not self._thread:
                self._thread = get_ident()
                self._start_thread(self._watch)
            return run(sql, parameters, planned)
        except Overrun:
            return None
        finally:
            del self._running[fiber]
            if perf_counter() - start > QUICK_S and (used_s := thread_time() - used_s) > QUICK_S:
                self._probation[plan] = _runs_after(used_s)  # the time includes other fibers if the query has waited

    def run_in_pool(self, run: Run, rows: int, sql: str, parameters: Parameters, planned: PlannedStatement) -> Answer:
        """Run such a query in this pool thread, and record its CPU time."""
        probation, plan, start = self._probation, id(planned.statement), thread_time()
        if len(probation) > KEPT_PLANS:
            probation.clear()
            self._most_rows.clear()
        needed = probation.get(plan)
        try:
            return run(sql, parameters, planned)
        finally:
            used_s = thread_time() - start
            if needed is None:  # this run may have compiled a further form of the plan
                probation[plan] = int(used_s >= QUICK_S)
            else:
                probation[plan] = max(needed - 1, _runs_after(used_s))
            self._most_rows[plan] = 2 * rows + _FEW_ROWS

    def _watch(self) -> None:
        thread, seen, idle_looks = self._thread, 0.0, 0
        while idle_looks < _IDLE_LOOKS or self._running:
            sleep(QUICK_S)
            idle_looks, seen = idle_looks + 1 if seen == self._last_start else 0, self._last_start
            if any(map(_is_overdue, self._running.copy().values())):
                preempted[thread] = self._stop_if_overdue
            else:
                preempted.pop(thread, None)
        preempted.pop(thread, None)
        self._thread = 0
        if self._running:  # it has begun during the last lines
            self._thread = thread
            self._start_thread(self._watch)

    def _stop_if_overdue(self) -> None:
        """Runs at a yield point. That may belong to another fiber, if the overdue query waits for a lock."""
        start = self._running.get(getcurrent())
        if start is not None and _is_overdue(start):
            raise Overrun


def _runs_after(used_s: float) -> int:
    """The probation for a run that took so long. A slight excess has a short one."""
    return min(PROBATION_RUNS, int(used_s / QUICK_S) * 4)


def _is_overdue(start: float) -> bool:
    return perf_counter() - start > QUICK_S
