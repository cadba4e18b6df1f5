"""Long computations that run in short steps, so that their thread can do other work in between."""

from collections.abc import Generator
from typing import Final, cast

from exdbsql.schema.threads.preemption import give_way

type Steps[T] = Generator[int, None, T]
"""Yields the cost of each step in narrow rows, or BLOCKED, and returns the result. It holds no lock when it yields."""

BLOCKED: Final = -1
"""The step did nothing, because it waits for other work."""

BYTES_PER_ROW: Final = 256
"""Wide rows cost as much as one narrow row for this many bytes."""


def run_steps[T](steps: Steps[T]) -> T:
    """Run all steps now and return the result."""
    try:
        while True:
            next(steps)
            give_way()
    except StopIteration as end:
        return cast(T, end.value)
