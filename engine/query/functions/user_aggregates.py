"""Runs user-defined aggregates: classes with ``step`` and ``finalize``, and optionally ``value`` and ``inverse``.

``finalize`` is called once per instance and may destroy its state. By default each window frame therefore gets a new
instance. As in sqlite3's ``create_window_function``, ``value()`` returns the current result and ``inverse(*arguments)``
removes a row. With both, one instance serves a partition if the frame ends never move back. Without ``inverse``, all
frames must also start at the same row.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from typing import Any, Protocol

from exdbsql.engine.query.runtime.window_ranges import SKIPPED
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import SqlType


class Accumulator(Protocol):
    """The state of a user-defined aggregate for one group, with the interface of sqlite3."""

    def step(self, *values: Any) -> None:
        """Add one row's arguments."""

    def finalize(self) -> Any:
        """The result of the group."""


Guard = Callable[[Callable[..., Any]], Callable[..., Any]]
"""Makes a function whose result is converted, and whose exceptions are errors of ours."""


class UserAggregateRunner:
    """Computes a user-defined aggregate from the list of a group's arguments, or over the frames of a partition.

    Args:
        make: the class or factory of accumulators.
        width: the number of arguments. With two or more, each row is a tuple.
        guard: wraps calls of user code.
        result: converts a result.
    """

    def __init__(self, make: Callable[[], Accumulator], width: int, guard: Guard, result: Callable[[Any], Any]) -> None:
        self._make = make
        self._width = width
        self._result = result
        self._guarded = guard(self._run)
        self._guarded_over = guard(self._over)

    def __call__(self, rows: Sequence[Any]) -> Any:
        """The aggregate of some rows."""
        return self._guarded(rows)

    def _run(self, rows: Sequence[Any]) -> Any:
        made = self._make()
        self._feed(made.step, rows)
        return self._result(made.finalize())

    def _feed(self, call: Callable[..., None], rows: Iterable[Any]) -> None:
        """Call a method with the arguments of each row, except those that FILTER left out."""
        for row in rows:
            if row is not SKIPPED:
                call(*(row if self._width > 1 else (row,)))

    def over(
        self, mine: Sequence[Any], frames: Sequence[tuple[int, int]], function: Any, keeps_nulls: bool
    ) -> list[Any] | None:
        """The aggregate of each frame, or None if the class lacks a required method or a frame moves back."""
        found: list[Any] | None = self._guarded_over(mine, frames)
        return found

    def _over(self, mine: Sequence[Any], frames: Sequence[tuple[int, int]]) -> list[Any] | None:
        made: Any = self._make()
        inverse = getattr(made, "inverse", None)
        if not callable(getattr(made, "value", None)) or not _move_forward(frames, callable(inverse)):
            return None
        results: list[Any] = []
        low = high = frames[0][0]
        last = None
        for frame in frames:
            if frame != last:
                start, end = frame
                end = max(start, end)
                self._feed(made.step, mine[high:end])
                if inverse is not None:
                    self._feed(inverse, mine[low:start])
                low, high, last = start, max(high, end), frame
                value = self._result(made.value())
            results.append(value)
        made.finalize()
        return results


def _move_forward(frames: Sequence[tuple[int, int]], may_leave: bool) -> bool:
    """Whether no frame begins or ends before the one before it, and `may_leave` or all begin at one row."""
    pairs = pairwise(frames)
    if may_leave:
        return all(a <= c and max(a, b) <= max(c, d) for (a, b), (c, d) in pairs)
    return all(a == c and max(a, b) <= max(c, d) for (a, b), (c, d) in pairs)


@lazy_dataclass(frozen=True)
class UserAggregate:
    """A user-defined aggregate."""

    name: str
    args: tuple[SqlType, ...]
    result: SqlType
    run: UserAggregateRunner
