"""Stops a statement at its next yield point (:mod:`exdbsql.schema.threads.preemption`).

1. A statement is identified by its start time. A request names that time, so it cannot stop a later statement.
2. A yield point raises only between `allow` and `shield`. A commit, whose outcome must be definite, and the start and
   end of a transaction run outside. A request that arrives meanwhile stays pending.
3. Fibers and greenlets share a thread. The context variable `executing` therefore tells whose code is running.
4. A wait calls `check` at short intervals, or sets `wake`.
"""

from collections.abc import Callable
from contextvars import ContextVar
from math import inf
from time import perf_counter
from typing import Any, ClassVar, Final

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import QUERY_CANCELED
from exdbsql.schema.threads.preemption import add_check, blocking, remove_check, unpatched

ENDED: Final = -1
"""The value of `Cancellation.thread` after the session has ended."""

BUSY: Final = -2
"""The value of `Cancellation.thread` during work that cannot be cancelled."""

executing: Final[ContextVar[Cancellation | None]] = ContextVar("executing", default=None)
_thread_id: Final[Callable[[], int]] = unpatched("_thread", "get_ident")


class StatementCancelled(BaseException):
    """Raised at a yield point and caught by the session. ``except Exception`` does not catch it."""

    message: ClassVar[str] = "canceling statement due to user request"
    sqlstate: ClassVar[str] = QUERY_CANCELED
    hint: ClassVar[str | None] = None

    @classmethod
    def error(cls) -> OperationalError:
        """The error that the client receives."""
        return OperationalError(cls.message, sqlstate=cls.sqlstate, hint=cls.hint)


class StatementTimedOut(StatementCancelled):
    """The statement ran longer than `statement_timeout`."""

    message = "canceling statement due to statement timeout"


class Cancellation:
    """The cancellation state of one session.

    Attributes:
        started: the `perf_counter` at the start of the current statement, or 0.
        thread: the ID of the thread that runs cancellable work, or BUSY, or `at_rest`.
        at_rest: 0, or ENDED if the session has closed.
        steps: counts the cancellable steps. The memory of each step is measured separately.
        timeout_s: `statement_timeout`, or infinity.
        limits_memory: whether `work_mem` applies to the running work.
        command: its command tag, or "". The limit on the node's memory depends on it.
        wake: makes the current wait call `check`. Any thread may call it.
    """

    __slots__ = ("_request", "at_rest", "command", "limits_memory", "started", "steps", "thread", "timeout_s", "wake")

    def __init__(self) -> None:
        self.thread = self.at_rest = self.steps = 0
        self.started, self.timeout_s = 0.0, inf
        self.limits_memory, self.command = True, ""
        self.wake: Callable[[], object] = bool
        self._request: tuple[float, type[StatementCancelled]] = (inf, StatementCancelled)

    # Callable from any thread

    def end(self) -> None:
        """Mark the session as ended."""
        self.at_rest = self.thread = ENDED  # in this order, because the executing thread copies the first to the second

    def end_when_at_rest(self) -> bool:
        """End the session now, or after the running operation. Return whether it has ended now."""
        self.at_rest = ENDED
        if not self.thread:
            self.thread = ENDED
        self.wake()
        return self.thread == ENDED

    @property
    def has_ended(self) -> bool:
        """Whether the session has ended. An operation may still be running."""
        return self.at_rest == ENDED

    @property
    def requested(self) -> bool:
        """Whether the current statement has been asked to stop."""
        return self._request[0] == self.started

    def cancel(self, reason: type[StatementCancelled] = StatementCancelled, started: float = 0.0) -> None:
        """Stop the current statement, if there is one. With `started`, stop only the statement that began then."""
        current = self.started
        if current and started in (0.0, current) and not self.requested:
            self._request = current, reason
            add_check(self._at_yield_point)
            self.wake()

    def enforce_timeout(self) -> None:
        """Stop the current statement if it has exceeded `timeout_s`."""
        started = self.started
        if started and perf_counter() - started >= self.timeout_s:
            self.cancel(StatementTimedOut, started)

    @property
    def is_caller(self) -> bool:
        """Whether the caller is cancellable work of this session."""
        return executing.get() is self and self.thread == _thread_id()

    def _at_yield_point(self) -> None:
        if self.is_caller and self.requested:
            self.shield()
        elif self.thread <= 0 or not self.requested:
            remove_check(self._at_yield_point)
            if self.thread > 0 and self.requested:  # another thread has just added the check
                add_check(self._at_yield_point)

    # For the executing thread

    def statement[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Call `work` as one statement, or as a part of the current one."""
        if self.started:
            return work(*arguments)
        try:
            self.started = perf_counter()
            return work(*arguments)
        finally:
            self.started = 0.0

    def allow(self, is_new_step: bool = True) -> None:
        """Begin or resume a cancellable step of the statement."""
        self.steps += is_new_step
        self.thread = _thread_id()
        if self._request[0] == self.started:
            self.shield()

    def shield(self) -> None:
        """End a cancellable step, and raise a pending request."""
        self.thread = BUSY
        if self._request[0] == self.started:
            remove_check(self._at_yield_point)
            raise self._request[1]

    def shielded[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Call `work`, whose yield points must not raise."""
        thread = self.thread
        if thread <= 0:
            return work(*arguments)
        try:
            self.thread = BUSY
            return work(*arguments)
        finally:
            self.thread = thread
            if self._request[0] == self.started:
                add_check(self._at_yield_point)

    def wait[T](self, poll: Callable[..., T], *arguments: Any) -> T:
        """Call a function that waits and calls `check`. The memory that other fibers take meanwhile is not charged."""
        with blocking():
            return self.statement(lambda: self.shielded(poll, *arguments))

    def check(self) -> None:
        """Raise OperationalError if the statement is cancelled or has timed out, or the session has ended."""
        if self.timeout_s != inf:
            self.enforce_timeout()
        if self._request[0] == self.started:
            raise self._request[1].error()
        if self.at_rest:
            raise StatementCancelled.error()

    def run(self, work: Callable[[], object]) -> None:
        """Run `work` as a cancellable step, in any context. A cancellation raises OperationalError."""
        if not self.started:
            return self.statement(self.run, work)
        before, outer = self.thread, executing.set(self)
        try:
            self.allow()
            work()
            return self.shield()
        except StatementCancelled as cancelled:
            raise cancelled.error() from None
        finally:
            self.thread = before or self.at_rest
            executing.reset(outer)
