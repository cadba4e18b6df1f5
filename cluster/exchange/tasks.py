"""Runs the long computations of exchanges in turns, between the other work of the listener thread."""

from collections.abc import Callable
from typing import Final

from exdbsql.schema.threads.steps import BLOCKED, Steps

TURN_ROWS: Final = 1000
"""A task's turn ends when its steps have cost this many rows."""


class Tasks:
    """The unfinished tasks of one node. `wake` asks the host to call `work` until none is left."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._tasks: dict[Steps[None], str | None] = {}
        self._running: set[Steps[None]] = set()

    def __bool__(self) -> bool:
        return bool(self._tasks)

    def __contains__(self, operation: str | None) -> bool:
        return operation in self._tasks.values()

    def start(self, task: Steps[None], operation: str | None = None) -> None:
        """Give a task its first turn now. A task without an operation cannot be cancelled."""
        self._tasks[task] = operation
        self._turn(task)
        if task in self._tasks:
            self._wake()

    def work(self) -> bool:
        """Give each task a turn. Return False if all are blocked."""
        advanced = [self._turn(task) for task in list(self._tasks)]
        return any(advanced)

    def _turn(self, task: Steps[None]) -> bool:
        cost, goes_on = 0, False
        self._running.add(task)
        try:
            for step in task:
                cost += step
                goes_on = task in self._tasks
                if step == BLOCKED or cost >= TURN_ROWS or not goes_on:
                    return step != BLOCKED
                goes_on = False
            return True
        finally:
            self._running.discard(task)
            if not goes_on:
                self._tasks.pop(task, None)
                task.close()

    def cancel(self, operation: str) -> None:
        """Stop the tasks of an operation. One that is running stops at the end of its step."""
        for task in [task for task, name in self._tasks.items() if name == operation]:
            del self._tasks[task]
            if task not in self._running:
                task.close()

    def close(self) -> None:
        """Cancel what can be cancelled, and complete the rest."""
        for operation in list(filter(None, self._tasks.values())):
            self.cancel(operation)
        while self._tasks:
            self.work()
