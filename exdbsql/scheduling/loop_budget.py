"""Lets quick queries run in the event loop, and makes one that turns out long leave it.

1. A query starts in the loop if its plan last took less than `QUICK_S`. All sessions share that history.
2. After `QUICK_S`, the time slicer makes it raise `Overrun`, and the query starts again in the pool.
3. A plan that has been slow needs up to `PROBATION_RUNS` quick runs in the pool before it returns to the loop.
4. A plan is measured in the pool again when its tables have doubled in size.

A scan with a simple filter has no yield point for the rows that it rejects. It can delay the loop once, by one pass.
"""

from collections.abc import Callable
from typing import Final

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.common.result import Answer, Parameters
from exdbsql.schema.threads.jobs import Slice
from exdbsql.schema.threads.time_slices import QUICK_S, TimeSlicer
from exdbsql.session.forecast import Overrun

PROBATION_RUNS: Final = 100
_FEW_ROWS: Final = 1000
KEPT_PLANS: Final = 4096

Run = Callable[[str, Parameters, PlannedStatement], Answer]


class LoopBudget:
    """The history of one service's plans, by their identity."""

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
