"""Runs a schedule and records its trace.

1. The runner sends the first unsent step whose connection is idle. Later steps of a blocked connection stay behind.
2. It then waits until each running step has finished or is blocked.
3. A step that should finish now, according to the expected trace, counts as blocked only after `timeout_s`. A slow
   round trip therefore cannot look like a wait.
4. When no step can be sent, the runner closes the connections and runs the checks on every node.
"""

import json
import re
import time
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress

import psycopg

from .cases import UNFINISHED, Case, Trace
from .targets import Target

TIMEOUT_S = 10.0
DEADLINE_S = 60.0
"""The limit for a step that neither finishes nor waits for a lock."""
POLL_S = 0.003


def execute(connection: psycopg.Connection, sql: str) -> tuple[str, str | None]:
    """Return the result of a statement and its error message. Rows are sorted unless the statement orders them."""
    try:
        cursor = connection.execute(sql)
    except psycopg.Error as error:
        return f"ERROR {error.sqlstate}", str(error).partition("\n")[0]
    if cursor.description is None:
        return str(cursor.statusmessage), None
    rows = [json.dumps(row, default=str, separators=(",", ":")) for row in cursor.fetchall()]
    is_ordered = re.search(r"order\s+by[^()]*$", sql, re.IGNORECASE)
    return " ".join([str(cursor.statusmessage), *(rows if is_ordered else sorted(rows))]), None


def run(target: Target, case: Case, expected: Trace | None = None, timeout_s: float = TIMEOUT_S) -> Trace:
    with target.empty_schema():
        with target.connect(0) as connection:
            for sql in case.setup:
                connection.execute(sql)
        target.flush(0)
        trace = _Run(target, case, expected, timeout_s).play()
        answers = []
        for node in range(len(target.addresses)):
            with target.connect(node) as connection:
                connection.execute("SET lock_timeout = '10s'")
                answers.append([execute(connection, sql)[0] for sql in case.check])
        trace.check = [" / ".join(dict.fromkeys(results)) for results in zip(*answers, strict=True)]
        return trace


class _Run:
    def __init__(self, target: Target, case: Case, expected: Trace | None, timeout_s: float) -> None:
        self.target, self.case, self.expected, self.timeout_s = target, case, expected, timeout_s
        self.trace = Trace([UNFINISHED] * len(case.steps), {}, [])
        self.connections: dict[int, psycopg.Connection] = {}
        self.pids: dict[int, int] = {}
        self.running: dict[int, tuple[int, Future]] = {}
        """The step that each busy connection runs."""
        self.overdue: set[int] = set()

    def play(self) -> Trace:
        numbers = sorted({number for number, _ in self.case.steps})
        with ExitStack() as stack:
            for number in numbers:
                connection = self.connections[number] = self.target.connect(number)
                stack.callback(connection.close)
                self.pids[number] = connection.info.backend_pid
            pool = stack.enter_context(ThreadPoolExecutor(len(numbers)))
            stack.callback(self._cancel)
            while step := self._next_step():
                number, sql = self.case.steps[step - 1]
                self.trace.sent.append(step)
                self.running[number] = step, pool.submit(execute, self.connections[number], sql)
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
            self.target.flush(number)
        for step, _ in self.running.values():
            self.trace.waits[step] = 0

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
        deadline = time.monotonic() + DEADLINE_S
        seen, since, polls = None, 0.0, 0
        while not wait([future], POLL_S).done:
            current, now = self.target.wait_of(number, self.pids[number]), time.monotonic()
            if current is None or current != seen:
                seen, since, polls = current, now, 0
            polls += 1
            if seen and polls >= self.target.stable_polls and now - since >= self.target.stable_s and not future.done():
                if is_due:
                    self.overdue.add(step)
                return False
            if now > deadline:
                raise TimeoutError(f"step {step} of {self.case.name} neither finishes nor waits for a lock")
        return True

    def _cancel(self) -> None:
        for number, (_, future) in self.running.items():
            with suppress(psycopg.Error):
                self.connections[number].cancel_safe()
            if not wait([future], self.timeout_s).done:
                self.connections[number].close()
