"""Records a session's statements in the statistics and the slow-statement log.

`Pipeline.run` counts the untimed calls itself; see :mod:`exdbsql.monitoring.statements`.
"""

from bisect import bisect_left
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from math import inf
from time import perf_counter, time
from typing import Final

from exdbsql.commands.configuration.setting_definitions import LOG_DURATION, milliseconds
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.common.result import Answer
from exdbsql.monitoring.query_text import MAX_LENGTH, for_log, normalize
from exdbsql.monitoring.statements import (
    CREDIT,
    FAST_S,
    FINE_BOUNDS_S,
    NO_USAGE,
    TIMED_FIRST,
    StatementStatistics,
    Usage,
)
from exdbsql.monitoring.statistics import Statistics
from exdbsql.monitoring.status_types import SlowStatement
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.memory.caches import text_cache
from exdbsql.session.plans import SessionPlans
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.transaction_block import TransactionBlock

SLOW_S: Final = 1.0
"""The status lists statements of this duration while the log is off."""

_TRANSACTION_CONTROL: Final = frozenset(("BEGIN", "START TRANSACTION", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE"))
_KEPT_UTILITIES: Final = 32
_SHORT_TEXT: Final = 200
_UNREAD: Final = StatementStatistics()
_normalize_planned: Final = text_cache(1000)(normalize)
"""Each plan looks up its statistics again after DDL."""


class StatementTimer:
    """The timing of one session. Times are values of `perf_counter`.

    Attributes:
        started: the start of the current or last statement, or None if it is untimed.
        ended: the end of the last timed statement.
        planned_at: when the last planning ended. The statistics of a plan exclude the time before.
        untimed_above: a call is untimed if its shape has more credit than this. Any value but 0 times all calls.
    """

    def __init__(
        self,
        pid: int,
        settings: Settings,
        block: TransactionBlock,
        plans: SessionPlans,
        consistency: Consistency,
        statistics: Statistics,
    ) -> None:
        self.started: float | None = None
        self.ended = self.planned_at = 0.0
        self.untimed_above = 0
        self._pid, self._settings, self._block = pid, settings, block
        self._plans, self._consistency = plans, consistency
        self._block.start_times = SessionStartTimes(self._block, self)
        self._statistics, self._statements = statistics, statistics.statements
        self._histogram = self._statements
        self._is_served = False
        self._log_s, self._slow_s = inf, SLOW_S
        self._utilities: dict[tuple[str, str], Usage] = {}
        statistics.sessions += 1
        if statistics.log_min_duration_ms >= 0:
            self._settings.set_defaults({LOG_DURATION: str(statistics.log_min_duration_ms)})
            self.refresh()

    def time_all(self) -> None:
        """Time every statement from now on. The cost is small beside that of a network request."""
        self._is_served = True
        self.refresh()

    def refresh(self) -> None:
        """Apply changed settings."""
        threshold = self._settings.get(LOG_DURATION)
        self._log_s = inf if threshold == "-1" else milliseconds(threshold) / 1000
        self._slow_s = SLOW_S if self._log_s == inf else self._log_s
        may_wait = self._consistency.catches_up
        self.untimed_above = CREDIT if self._is_served or may_wait or not self._log_s else 0

    @property
    def logs_all(self) -> bool:
        """Whether the log gets every statement, however quick."""
        return not self._log_s

    def note_wait(self) -> None:
        """Time a statement that may take long."""
        self.started = self.started or perf_counter()

    def record(self, planned: PlannedStatement, sql: str, answer: Answer) -> None:
        """Record a successful call. This inlines `Usage.add` and `end`."""
        started, usage = self.started, planned.usage
        if started is None:
            usage.credit -= 1
            if answer[2] != 1:
                usage.rows += answer[2] - 1
            return
        now = self.ended = perf_counter()
        elapsed, statements = now - started, self._histogram
        statements.buckets[bisect_left(FINE_BOUNDS_S, elapsed)] += 1
        statements.seconds += elapsed
        seconds = elapsed if self.planned_at <= started else now - self.planned_at
        rows = answer[2] if answer[3] is None else len(answer[1] or ())
        if usage.is_removed:
            usage = self._usage_of_plan(planned, sql)
        usage.timed += 1
        usage.rows += rows
        usage.seconds += seconds
        usage.squares += seconds * seconds
        if not usage.shortest <= seconds <= usage.longest:
            usage.shortest, usage.longest = min(usage.shortest, seconds), max(usage.longest, seconds)
        if usage.credit <= 0 and seconds < FAST_S and usage.timed >= TIMED_FIRST:
            usage.set_credit(CREDIT, seconds)
        block = self._block
        if block.transaction is not None and not 0 < block.started <= started:
            block.started = started
        if elapsed >= self._slow_s:
            self._add_slow(sql, elapsed)

    def finish_many(self, planned: PlannedStatement, sql: str, calls: int, rows: int) -> None:
        """Record a batch as one call for each row of parameters."""
        seconds = self.end(sql)
        if calls:
            self._usage_of_plan(planned, sql).add(calls, rows, seconds)

    @contextmanager
    def uncounted(self) -> Iterator[None]:
        """Keep the queries that are parts of a utility statement out of the histogram. An untimed call would count."""
        outer = self._histogram
        try:
            self._histogram, self.untimed_above = _UNREAD, CREDIT
            yield
        finally:
            self._histogram = outer
            self.refresh()

    def finish_utility(self, sql: str, started: float, answer: Answer, is_execute: bool = False) -> Answer:
        """Record a successful statement that has no plan, and return its answer."""
        kind = answer[0].kind
        if kind == "COMMIT" and self.ended > started:  # `Session.commit` has recorded it
            return answer
        if is_execute:  # The statistics and the log have the prepared statement.
            self._count(perf_counter() - started)
            return answer
        self.started = started
        self.end(sql, is_counted=kind not in _TRANSACTION_CONTROL)
        if kind not in _TRANSACTION_CONTROL:
            self._usage_of_text(sql).add(1, max(answer[2], 0), self.ended - started)
        return answer

    def finish_copy(self, sql: str, rows: int) -> None:
        """Record a COPY FROM STDIN, including the time in which the client sent its data."""
        self._usage_of_text(sql).add(1, rows, self.end(sql))

    def fail(self, sql: str, problem: BaseException) -> None:
        """Record the failure of a planned statement."""
        locks = self._block.locks
        if isinstance(problem, ConflictError):
            locks.count_conflict(problem)
        if self._block.autocommitting:
            locks.counters.rollbacks += 1
        self.end(sql)

    def end(self, sql: str, is_counted: bool = True) -> float:
        """Note the end of a statement, count it in the histogram, log it if it was slow, and return its duration."""
        block, started = self._block, self.started
        if not started:
            return 0.0
        self.ended = perf_counter()
        if (block.is_explicit or block.transaction is not None) and not block.started:
            block.started = started
        seconds = self.ended - started
        if is_counted:
            self._count(seconds)
        if seconds >= self._slow_s:
            self._add_slow(sql, seconds)
        return seconds

    def _count(self, seconds: float) -> None:
        self._histogram.buckets[bisect_left(FINE_BOUNDS_S, seconds)] += 1
        self._histogram.seconds += seconds

    def end_stream(self, sql: str) -> None:
        """Like `end`, after the last batch of a result, unless the first batch has been logged already."""
        if self.started and self.ended - self.started < self._slow_s:
            self.end(sql, is_counted=False)
        self.ended = perf_counter()

    def _usage_of_plan(self, planned: PlannedStatement, sql: str) -> Usage:
        usage = planned.shared_usage[0]
        if usage.is_removed:
            usage = planned.shared_usage[0] = self._look_up(*_normalize_planned(sql[:MAX_LENGTH]))
        planned.usage = usage
        return usage

    def _usage_of_text(self, sql: str) -> Usage:
        key = self._settings.current_user, sql
        usage = self._utilities.get(key, NO_USAGE)
        if usage.is_removed:
            usage = self._look_up(*normalize(sql))
            if len(self._utilities) >= _KEPT_UTILITIES:
                self._utilities.clear()
            if len(sql) <= _SHORT_TEXT and "password" not in sql.lower():
                self._utilities[key] = usage
        return usage

    def _look_up(self, query_id: int, query: str) -> Usage:
        return self._statements.usage_of(self._role_id(), self._plans.path.database, query_id, query)

    def _role_id(self) -> int:
        role = self._plans.catalog.dictionary.access.roles.get(self._settings.current_user)
        return -1 if role is None else role.id

    def _add_slow(self, sql: str, seconds: float) -> None:
        user, query = self._settings.current_user, for_log(sql)
        database = self._plans.path.database or self._plans.path.default_database
        slow = SlowStatement(time(), round(1000 * seconds, 3), self._pid, user, database, query)
        self._statistics.add_slow(self._role_id(), slow, logged=seconds >= self._log_s)


class SessionStartTimes:
    """Converts a session's start times to timestamps when ``statement_timestamp()`` or ``now()`` needs them."""

    def __init__(self, block: TransactionBlock, timer: StatementTimer) -> None:
        self._block, self._timer = block, timer
        self._offset_s = time() - perf_counter()
        self._statement = self._transaction = 0.0, datetime.now(UTC)

    def statement(self) -> datetime:
        """The start of the client's statement. An untimed statement is short, and starts now."""
        started = self._timer.started = self._timer.started or perf_counter()
        if started != self._statement[0]:
            self._statement = started, self._timestamp(started)
        return self._statement[1]

    def transaction(self) -> datetime:
        """The start of the first statement of the transaction."""
        block = self._block
        self.statement()
        if block.autocommitting or not 0 < block.started < self._statement[0]:
            self._transaction = self._statement
        elif block.started != self._transaction[0]:
            self._transaction = block.started, min(self._statement[1], self._timestamp(block.started))
        return self._transaction[1]

    def _timestamp(self, moment: float) -> datetime:
        # The thread may pause between the readings. The offset changes only as far as they prove it wrong.
        before, now, after = perf_counter(), time(), perf_counter()
        self._offset_s = min(max(self._offset_s, now - after), now - before)
        return datetime.fromtimestamp(moment + self._offset_s, UTC)
