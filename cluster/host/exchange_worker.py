"""Gives the tasks of exchanges a share of the listener's event loop."""

import logging
import time
from collections.abc import Callable
from typing import Final

from exdbsql.cluster.exchange.tasks import Tasks
from exdbsql.cluster.host.hosted_machine import HostedMachine
from exdbsql.schema.errors import ProtocolError

log = logging.getLogger("exdbsql.cluster")

SLICE_S: Final = 0.005
"""The tasks run for this long before the loop handles messages, commits and timers again."""

BLOCKED_S: Final = 0.002
"""The delay before blocked tasks are tried again."""

HAND_OVER_S: Final = 0.00005
"""The pause after a slice. Locks are not fair, so a thread that waits for the commit lock might otherwise starve."""

BUSY_S: Final = 0.5
"""The node counts as busy for this long after it has applied an entry."""


class ExchangeWorker:
    """Runs slices of work while there are tasks. `applied` returns the index of the last applied entry.

    One step on disk can outlast a slice, and a commit needs many turns of the loop. On a busy node, the worker
    therefore pauses for as long as a slice has overrun, up to `SLICE_S`. The commit takes several turns meanwhile.
    """

    def __init__(self, tasks: Tasks, machine: HostedMachine, applied: Callable[[], int]) -> None:
        self._applied = applied
        self._seen, self._busy_until = 0, 0.0
        self._machine = machine
        self._tasks = tasks
        self._is_scheduled = False

    def wake(self, delay: float = 0.0) -> None:
        """Schedule a slice, unless one is scheduled."""
        if self._tasks and not self._is_scheduled:
            self._is_scheduled = True
            self._machine.strand.call_later(delay, self._run)

    def _run(self) -> None:
        self._is_scheduled = False
        end, advances = time.monotonic() + SLICE_S, True
        try:
            while advances and time.monotonic() < end:
                self._machine.strand.give_way()
                advances = self._tasks.work()
            time.sleep(HAND_OVER_S)
        except ProtocolError as error:
            log.warning("an exchange was aborted: %s", error.message)
        finally:
            self.wake(self._pause_after(end) if advances else BLOCKED_S)

    def _pause_after(self, end: float) -> float:
        now, applied = time.monotonic(), self._applied()
        if applied != self._seen:
            self._seen, self._busy_until = applied, now + BUSY_S
        return min(now - end, SLICE_S) if end < now < self._busy_until else 0.0
