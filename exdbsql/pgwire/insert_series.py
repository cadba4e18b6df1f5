"""Lets the pipelined runs of one plain INSERT share their requests to the leader.

A *series* is a sequence of such runs that has already arrived, with only their own Parse, Bind and Describe between
them. Each run but the last leaves its locks in the session's queue (:mod:`exdbsql.session.locking.statement_locks`).
The answers stay in the output buffer until the queue is settled. A run is identified by the offset of its answer, so
the error of a queued lock replaces that answer and all later ones.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.pgwire.frontend import BIND, DESCRIBE, EXECUTE, PARSE, RUN
from exdbsql.pgwire.output import Output
from exdbsql.schema.errors import Error
from exdbsql.schema.sqlstate import QUERY_CANCELED
from exdbsql.session.session import Session

LONGEST: Final = 256
"""The most runs in a series. It bounds the output that is held back."""


def runs_ahead(messages: Sequence[tuple[int, bytes, int]]) -> dict[int, int]:
    """By the position of an Execute, the number of directly following runs of the same statement."""
    series: list[list[int]] = [[]]
    last: dict[int, bytes] = {}
    is_bound = False
    for at, (kind, body, _) in enumerate(messages):
        is_unnamed = body.startswith(b"\0")
        if is_bound and (kind == RUN or (kind == EXECUTE and is_unnamed)):
            series[-1].append(at)
            continues, is_bound = kind == EXECUTE and len(series[-1]) < LONGEST, False
        elif kind in (PARSE, BIND) and is_unnamed:
            statement = body if kind == PARSE else body[: body.find(0, 1)]
            continues, last[kind] = last.get(kind) == statement, statement
            is_bound = kind == BIND
        else:
            continues = kind == DESCRIBE and body == b"P\0"
            is_bound &= continues
        if not continues:
            series.append([])
    return {at: ahead for runs in series for ahead, at in enumerate(reversed(runs))}


class InsertSeries:
    """The current series of one connection.

    Attributes:
        plan: its statement, or None if there is no series.
    """

    def __init__(self, session: Session, output: Output) -> None:
        self.plan: PlannedStatement | None = None
        self._session, self._locks, self._output = session, session.coordination, output
        self._grants = -1

    def begin_run(self, sql: str, ahead: int) -> None:
        """Prepare for an Execute after which the same statement runs `ahead` more times."""
        locks = self._locks
        if self.plan is None:
            plan = self._session.known_plan(sql)  # Bind has locked its tables, so it stays valid.
            if plan is None or not (locks.waits and plan.writes_replicated and plan.only_inserts):
                return
            self.plan, self._output.before_flush, self._grants = plan, self._settle, -1
        locks.run, locks.repeated = len(self._output.buffer), self.plan if ahead else None
        if locks.ordered is not None:  # A statement that needs a grant for each run would only lose these values.
            locks.ordered.runs_ahead = ahead if self._grants == locks.grants else 0
        self._grants = locks.grants

    def end_run(self, ahead: int) -> None:
        """Follow a successful Execute of the series."""
        self._locks.run = self._locks.repeated = None
        if not ahead:
            if self._locks.queued_by is not None:
                self._settle()
            self.plan = self._output.before_flush = None

    def fail(self, error: Error) -> Error:
        """End the series after an error. Return that of the earliest run, and drop the answers from that run on."""
        locks = self._locks
        if locks.ordered is not None:
            locks.ordered.end_runs()
        try:
            if locks.failed_run is None and error.sqlstate != QUERY_CANCELED:
                self._settle()
        except Error as earlier:
            error = earlier
        locks.abandon_queue()
        if locks.failed_run is not None:
            del self._output.buffer[locks.failed_run :]
        self.plan = self._output.before_flush = locks.run = locks.repeated = locks.failed_run = None
        return error

    def _settle(self) -> None:
        self._session.run_cancellable(self._locks.settle)
