"""Runs a sequence server (cluster/locks/sequences.py) on a node's replica (R13)."""

from collections.abc import Callable
from functools import partial

from exdbsql.cluster.core.entries import COMMAND
from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.cluster.replica.lock_epochs import split_epoch
from exdbsql.cluster.state_machine import SequenceState


class NodeSequenceHost:
    """The :class:`~exdbsql.cluster.locks.sequences.SequenceHost` of one term. `flush` follows each callback."""

    def __init__(
        self, ready_loop: ReadyLoop, store: SequenceState, clock: Callable[[], float], flush: Callable[[], None]
    ) -> None:
        self._ready_loop, self._store, self._clock, self._flush = ready_loop, store, clock, flush
        self._core = ready_loop.replica.core
        self._scanned = self._last_change = 0

    def now(self) -> float:
        """A monotonic time in seconds."""
        return self._clock()

    def accepts(self, term: int) -> bool:
        """Whether this node believes that it leads in `term`, and is not handing over."""
        return self._core.term == term and self._core.leading.accepts() and not self._ready_loop.ended

    def is_current(self) -> bool:
        """Whether this node surely leads, and has applied every entry that may affect a sequence."""
        return self._ready_loop.reads.leads() and self._has_applied_changes()

    def _has_applied_changes(self) -> bool:
        """A follower may have reported an entry as committed before the leader knows that it is."""
        log, applied = self._core.log, self._core.applied
        for index in range(max(self._scanned, applied) + 1, log.last_index + 1):
            entry = log.entry(index)
            if entry.kind == COMMAND and self._store.may_change(split_epoch(entry.data)[1]):
                self._last_change = index
        self._scanned = log.last_index
        return self._last_change <= applied

    def confirm(self, settle: Callable[[object], None]) -> None:
        """Report None once this node has applied all that is committed now, or report an error."""
        self._ready_loop.reads.confirm(partial(self._report, settle))

    def propose(self, command: bytes, settle: Callable[[object], None]) -> None:
        """Propose a command, and report its outcome."""
        ready_loop = self._ready_loop
        ready_loop.proposals.ask(partial(ready_loop.replica.submit, command), partial(self._report, settle))
        ready_loop.schedule_run()

    def _report(self, settle: Callable[[object], None], outcome: object) -> None:
        settle(outcome)
        self._flush()
