"""Gives a generated schedule one right outcome, in one pass on PostgreSQL.

1. At most one step waits at a time. This excludes deadlocks, and races between waiters that wake together.
2. While a statement that locks rows in an unspecified order waits, the others only begin or end transactions and
   savepoints.
3. No step fails because its table has pending trigger events, which is a limit of PostgreSQL.

A step that breaks rule 1 is cancelled. The schedule then gets a statement that fails in its place, which has the same
effect. The same holds for rule 3. Steps without any effect are dropped, such as those of a failed transaction.
"""

import re
from concurrent.futures import Future
from dataclasses import replace
from functools import partial

from . import runner
from .cases import Case, Trace
from .generator import ANY_ORDER
from .targets import Session, Target

FAILURE = "SELECT 1 / 0"
ENDINGS = ("COMMIT", "ROLLBACK")


def decided(postgresql: Target, case: Case) -> Case:
    """Return the case with the steps that obey the rules, in the order of their sending, and with their trace."""
    with runner.prepared(postgresql, case):
        with postgresql.sessions(sorted({number for number, _ in case.steps})) as sessions:
            run = _Decision(postgresql, sessions)
            run.play(case.steps)
        run.trace.check = postgresql.check(case.check)
    return replace(case, steps=run.steps, postgresql=run.trace)


def failing(sql: str) -> tuple[str, str]:
    """A statement with the effect of an error in `sql`, and its result."""
    return ("ROLLBACK", "ROLLBACK") if sql == "COMMIT" else (FAILURE, "ERROR 22012")


class _Decision:
    def __init__(self, postgresql: Target, sessions: dict[int, Session]) -> None:
        self.postgresql, self.sessions = postgresql, sessions
        self.steps: list[tuple[int, str]] = []
        self.trace = Trace([], {}, [])
        self.waiter: tuple[int, int, Future] | None = None
        """The connection, the step and the result of the statement that waits."""
        self.cancelled_cursors: set[str] = set()

    def play(self, steps: list[tuple[int, str]]) -> None:
        for session in self.sessions.values():
            session.execute("SET deadlock_timeout = '1h'")  # Rule 1 ends each deadlock.
        unsent = [*steps, *((number, "ROLLBACK") for number in self.sessions)]
        while unsent:
            step = next(step for step in unsent if not self.waiter or step[0] != self.waiter[0])
            unsent.remove(step)
            if self._is_wanted(*step):
                self._send(*step)
                self._settle_waiter()

    def _is_wanted(self, number: int, sql: str) -> bool:
        session = self.sessions[number]
        if sql.startswith(ENDINGS):
            return not session.is_idle
        if session.has_failed or self.cancelled_cursors.intersection(sql.split()):
            return False
        if sql.startswith(("BEGIN", "SAVEPOINT", "RELEASE")):
            return session.is_idle == sql.startswith("BEGIN")
        return not (self.waiter and self.steps[self.waiter[1] - 1][1].endswith(ANY_ORDER))

    def _send(self, number: int, sql: str) -> None:
        session = self.sessions[number]
        was_idle, future = session.is_idle, session.send(sql)
        if not self._finishes(number, future):
            if self.waiter is None:
                self._record(number, sql, "")
                self.waiter = number, len(self.steps), future
                return
            session.cancel()
        result, message = future.result()
        if result in ("ERROR 57014", "ERROR 40P01") or "pending trigger events" in (message or ""):
            self.cancelled_cursors.update(re.findall(r"^FETCH \w+ FROM (\w+)", sql))
            if not was_idle:
                self._record(number, *failing(sql))
        else:
            self._record(number, sql, result)

    def _record(self, number: int, sql: str, result: str) -> None:
        self.steps.append((number, sql))
        self.trace.results.append(result)

    def _settle_waiter(self) -> None:
        if self.waiter:
            number, step, future = self.waiter
            if self._finishes(number, future):
                self.trace.results[step - 1], self.trace.waits[step] = future.result()[0], len(self.steps)
                self.waiter = None

    def _finishes(self, number: int, future: Future) -> bool:
        return runner.finishes(future, partial(self._blockers, number))

    def _blockers(self, number: int) -> list[int]:
        """The sessions of this schedule that block a connection. Autovacuum can block it too, but only briefly."""
        pids = self.postgresql.blockers(number, self.sessions[number].pid)
        return [session.pid for session in self.sessions.values() if session.pid in pids]
