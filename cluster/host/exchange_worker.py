"""Gives the tasks of exchanges a share of the listener's event loop."""

import logging
import time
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


class ExchangeWorker:
    """Runs slices of work while there are tasks."""

    def __init__(self, tasks: Tasks, machine: HostedMachine) -> None:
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
            self.wake(0.0 if advances else BLOCKED_S)
