"""Runs a schedule and records its trace.

1. The runner sends the first unsent step whose connection is idle. Later steps of a blocked connection stay behind.
2. It then waits until each running step has finished or is blocked, according to `pg_blocking_pids`.
3. A step that should finish now, according to the expected trace, counts as blocked only after `timeout_s`. A slow
   round trip therefore cannot look like a wait.
4. When no step can be sent, the runner resets the connections and runs the checks on every node.
"""

import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager
from functools import partial

from .cases import UNFINISHED, Case, Trace
from .targets import Session, Target

TIMEOUT_S = 10.0
DEADLINE_S = 60.0
"""The limit for a step that neither finishes nor waits for a lock."""
POLL_S = 0.002


@contextmanager
def prepared(target: Target, case: Case) -> Iterator[None]:
    """Run the setup of a case in a new schema."""
    with target.empty_schema():
        with target.sessions([0]) as sessions:
            for sql in case.setup:
                sessions[0].connection.execute(sql)
        target.flush(0)
        yield


def finishes(future: Future, blockers: Callable[[], list[int]], settle_s: float = 0.0) -> bool:
    """Wait until a step finishes, or has shown the same blockers for `settle_s`."""
    start, seen, since = time.monotonic(), [], 0.0
    # The pauses grow, so that polls do not slow a busy server further.
    while not wait([future], POLL_S + (time.monotonic() - start) / 4).done:
        current, now = blockers(), time.monotonic()
        if current != seen:
            seen, since = current, now
        if seen and now - since >= settle_s and not future.done():
            return False
        if now - start > DEADLINE_S:
            raise TimeoutError("a step neither finishes nor waits for a lock")
    return True


def run(target: Target, case: Case, expected: Trace | None = None, timeout_s: float = TIMEOUT_S) -> Trace:
    with prepared(target, case):
        with target.sessions(sorted({number for number, _ in case.steps})) as sessions:
            trace = _Run(target, sessions, case, expected, timeout_s).play()
        trace.check = target.check(case.check)
        return trace


class _Run:
    def __init__(
        self, target: Target, sessions: dict[int, Session], case: Case, expected: Trace | None, timeout_s: float
    ) -> None:
        self.target, self.sessions, self.case = target, sessions, case
        self.expected, self.timeout_s = expected, timeout_s
        self.trace = Trace([UNFINISHED] * len(case.steps), {}, [])
        self.running: dict[int, tuple[int, Future]] = {}
        """The step that each busy connection runs."""
        self.overdue: set[int] = set()

    def play(self) -> Trace:
        while step := self._next_step():
            number, sql = self.case.steps[step - 1]
            self.trace.sent.append(step)
            self.running[number] = step, self.sessions[number].send(sql)
            self._settle(step)
            while self.running and self._next_step() is None:
                # No step can end these waits. Give a release or a deadlock check time to arrive.
                futures = [future for _, future in self.running.values()]
                if not wait(futures, self.timeout_s, FIRST_COMPLETED).done:
                    break
                self._settle(step)
        return self.trace

    def _next_step(self) -> int | None:
        idle = (step for step, (number, _) in enumerate(self.case.steps, 1) if number not in self.running)
        return next((step for step in idle if step not in self.trace.sent), None)

    def _settle(self, latest: int) -> None:
        """A step that finishes can release others, so all steps are examined again after it."""
        while (number := next(filter(self._finishes, self._busy()), None)) is not None:
            step, future = self.running.pop(number)
            self.trace.results[step - 1], message = future.result()
            if message is not None:
                self.trace.messages[step] = message
            if step in self.trace.waits:
                self.trace.waits[step] = latest
            if self._may_have_released(number, step):
                self.target.flush(number)
        for step, _ in self.running.values():
            self.trace.waits[step] = 0

    def _may_have_released(self, number: int, step: int) -> bool:
        """Whether a finished step may have released locks. A transaction otherwise keeps them."""
        if self.sessions[number].is_idle or step in self.trace.waits or step in self.trace.messages:
            return True
        return bool(re.search("rollback|commit|unlock|fetch|vacuum|analyze", self.case.steps[step - 1][1].lower()))

    def _busy(self) -> list[int]:
        """The busy connections, first those whose step is due, then the most recent."""
        numbers = list(reversed(self.running))
        return sorted(numbers, key=lambda number: not self._is_due(self.running[number][0]))

    def _is_due(self, step: int) -> bool:
        if step in self.overdue:
            return False
        if step in self.case.timeouts:
            return True
        return self.expected is not None and self.expected.waits.get(step, step) in self.trace.sent

    def _finishes(self, number: int) -> bool:
        """Wait until the connection's step finishes or is blocked."""
        step, future = self.running[number]
        is_due = self._is_due(step)
        if is_due:
            wait([future], self.timeout_s)
        if finishes(future, partial(self.target.wait_of, number, self.sessions[number].pid), self.target.settle_s):
            return True
        if is_due:
            self.overdue.add(step)
        return False
