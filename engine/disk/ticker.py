"""Background work that must also happen while a database is idle."""

from typing import Final

from exdbsql.schema.threads.jobs import SLICE_S
from exdbsql.schema.threads.supervisor import Task

TICK_S: Final = 0.5


class Ticker(Task):
    """A task that runs until it is stopped. Its method returns whether a job is under way, which it then polls."""

    def start(self, delay_s: float = 0.0) -> None:
        """The first call comes after one tick at the earliest."""
        super().start(max(delay_s, TICK_S))

    def _call(self) -> float | None:
        if (method := self._method()) is None:
            return None
        return SLICE_S if method() else TICK_S
