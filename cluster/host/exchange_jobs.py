"""Runs the tasks of exchanges in the node's strand, and shows each operation as a job."""

import logging
from collections.abc import Iterator

from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.host.hosted_machine import HostedMachine
from exdbsql.schema.errors import OperationalError, ProtocolError
from exdbsql.schema.threads.jobs import Job
from exdbsql.schema.threads.steps import BLOCKED

log = logging.getLogger("exdbsql.cluster")


class ExchangeJobs:
    """The exchanges of one node. They share their turns, so the log waits for one slice however many there are."""

    def __init__(self, coordinator: ExchangeCoordinator, machine: HostedMachine) -> None:
        self._coordinator, self._machine = coordinator, machine
        self._turns: Job | None = None
        self._shown: dict[str, Job] = {}

    def wake(self) -> None:
        """Schedule a turn, unless one is scheduled."""
        if self._turns is None:
            self._schedule(self._machine.strand.scheduler.job("exchange"))

    def _schedule(self, turns: Job) -> None:
        self._turns = turns if self._coordinator.tasks else None
        if self._turns is not None:
            self._machine.strand.call_later(turns.rest_s, self._turn, turns)

    def _turn(self, turns: Job) -> None:
        try:
            turns.turn(self._steps())
        except ProtocolError as error:
            log.warning("an exchange was aborted: %s", error.message)
        finally:
            self._schedule(turns)

    def _steps(self) -> Iterator[int]:
        while tasks := self._coordinator.tasks:
            yield 0 if tasks.work() else BLOCKED

    def review(self) -> None:
        """Update the progress of the jobs, and pass on their cancellation. Only an operation's origin can cancel it."""
        before, self._shown = self._shown, {}
        for name, (own, (phase, done, total)) in self._coordinator.operations().items():
            job = before.pop(name, None) or self._machine.strand.scheduler.job("exchange", is_cancellable=bool(own))
            self._shown[name] = job
            job.report(phase.name.lower(), done, total)
            try:
                job.check()
            except OperationalError as reason:
                assert own is not None
                own.cancel(reason)
        for job in before.values():
            job.end()

    def close(self) -> None:
        """End the jobs."""
        for job in self._shown.values():
            job.end()
