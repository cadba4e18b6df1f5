"""Deep recursion without raising Python's recursion limit.

The limit applies to the whole process. A function that recurses over a statement is therefore decorated with
`recursive`, which divides the call stack into segments. Each segment is a greenlet. A greenlet inherits the recursion
depth of the code that starts it, so one loop (a trampoline) starts all segments from the same depth.
"""

import threading
from collections.abc import Callable
from contextvars import copy_context
from functools import partial, wraps
from typing import Any, Final

from greenlet import getcurrent, greenlet

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.threads.preemption import give_way, preempted

MOST_NESTED: Final = 1000
"""So many parentheses, CASEs and signs may stand within each other."""

MAX_LEVELS: Final = 50_000
"""The maximum depth of decorated calls. It bounds the memory that one statement's recursion can use."""

_SEGMENT_LEVELS: Final = 32


class _Depth(threading.local):
    level = 0


_depth: Final = _Depth()


def too_complex() -> OperationalError:
    """The error for a statement that is nested too deeply."""
    return OperationalError(
        "the statement is nested too deeply",
        sqlstate=sqlstate.STATEMENT_TOO_COMPLEX,
        hint=f"at most {MOST_NESTED} levels; break it into several statements",
    )


def recursive[**P, T](function: Callable[P, T], levels: int = 1) -> Callable[P, T]:
    """Let `function` recurse beyond the recursion limit. One function in each cycle of calls needs this decorator.

    A call is a yield point, and counts as `levels` levels of about eight frames each. Beyond `MAX_LEVELS` it raises
    RecursionError.
    """

    @wraps(function)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        if preempted:
            give_way()
        outer = _depth.level
        try:
            _depth.level = inner = outer + levels
            if inner % _SEGMENT_LEVELS >= levels:
                return function(*arguments, **options)
            if outer > MAX_LEVELS:
                raise RecursionError("the statement is nested too deeply")
            return in_new_segment(partial(function, *arguments, **options))
        finally:
            _depth.level = outer

    return call


class _Segment(greenlet):
    """A part of the call stack. Its parent runs the trampoline."""


def in_new_segment[T](work: Callable[[], T]) -> T:
    """Call `work` on an empty stack."""
    current = getcurrent()
    trampoline = current.parent if isinstance(current, _Segment) else None
    segment = _Segment(lambda: [work()], current if trampoline is None else trampoline)
    segment.gr_context = copy_context()
    results: list[T] = _run_segments(segment) if trampoline is None else trampoline.switch(segment)
    return results[0]


def _run_segments(first: _Segment) -> Any:
    """Run `first` and the segments that it calls. Each result or exception is passed to the calling segment."""
    stack = [first]
    try:
        outcome = first.switch()
        while not first.dead:
            try:
                if isinstance(outcome, _Segment):
                    stack.append(outcome)
                    outcome = outcome.switch()
                    continue
                stack.pop()
                caller = stack[-1]
                if isinstance(outcome, BaseException):
                    outcome = caller.throw(type(outcome), outcome, outcome.__traceback__)
                else:
                    outcome = caller.switch(outcome)
            except Exception as error:
                if first.dead or not stack[-1].dead:
                    raise
                outcome = error
        return outcome
    finally:
        for segment in reversed(stack):  # After a cancellation, suspended segments remain to be unwound.
            if not segment.dead:
                segment.throw()
