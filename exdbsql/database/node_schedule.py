"""Times the runs of a schedule separately for each other node, so that a slow or offline node delays no other."""

import threading
from abc import abstractmethod
from dataclasses import dataclass
from time import monotonic
from typing import Final

from exdbsql.common.schedule import RETRY_S, START_S, Schedule

Nodes = tuple[int, ...]

POLL_S: Final = 0.25
HEAD_START_S: Final = 0.25
"""A run has this long before the next one starts beside it. Runs in turn cannot reserve each other's rows."""

FIRST_RETRY_S: Final = 1.0
"""A node that has just reconnected may still be catching up. The pause after a failure doubles from this value."""


@dataclass(slots=True)
class _Timer:
    """The state of one target. While `thread` runs, no other thread changes it."""

    due: float
    has_failed: bool = False
    was_reachable: bool = True
    retry_s: float = RETRY_S
    thread: threading.Thread | None = None

    @property
    def is_running(self) -> bool:
        return self.thread is not None and self.thread.is_alive()


class NodeSchedule(Schedule):
    """A job with several targets. The runs for one target never overlap."""

    def __init__(self, name: str, interval_s: float) -> None:
        super().__init__(name, interval_s)
        self._timers: dict[Nodes, _Timer] = {}

    @abstractmethod
    def targets(self) -> list[Nodes]:
        """Return the nodes of each run."""

    @abstractmethod
    def reachable(self) -> set[int]:
        """Return the nodes with which a run can succeed now."""

    @abstractmethod
    def run_with(self, nodes: Nodes) -> bool:
        """Run the job for one target, and return whether it succeeded. It must not raise an exception."""

    def run_once(self) -> bool:
        """Run the job for each target in this thread."""
        targets = self.targets()
        for nodes in targets:
            self._run_timed(nodes, self._timer(nodes))
        return not any(self._timer(nodes).has_failed for nodes in targets)

    def _timer(self, nodes: Nodes) -> _Timer:
        return self._timers.setdefault(nodes, _Timer(monotonic() + min(START_S, self.interval_s)))

    @property
    def is_running(self) -> bool:
        """Whether the job or one of its runs has a thread."""
        return super().is_running or any(timer.is_running for timer in self._timers.values())

    def _step(self) -> float:
        reachable = self.reachable()
        for nodes in self.targets():
            timer, is_reachable = self._timer(nodes), reachable.issuperset(nodes)
            if timer.is_running:
                continue
            if is_reachable and not timer.was_reachable and timer.has_failed:
                timer.due, timer.retry_s = monotonic(), FIRST_RETRY_S
            timer.was_reachable = is_reachable
            if timer.due <= monotonic():
                timer.thread = self.task.supervisor.start(self.task.name, self._run_timed, nodes, timer)
                timer.thread.join(HEAD_START_S)
        return POLL_S

    def _run_timed(self, nodes: Nodes, timer: _Timer) -> None:
        timer.due = monotonic() + self.interval_s
        timer.has_failed = not self.run_with(nodes)
        if timer.has_failed:
            timer.due = min(timer.due, monotonic() + timer.retry_s)
        timer.retry_s = min(2 * timer.retry_s, RETRY_S) if timer.has_failed else RETRY_S
