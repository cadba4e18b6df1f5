"""Serves the reads that wait until their node is current (R12). Everything here runs in the node's strand.

The core finds each read's position (cluster/core/read_index.py). A node that is cut off fails all reads at once, so
only the first ones wait for a timeout.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import Final, cast

from exdbsql.cluster.host.proposals import DETACH, Proposals, Settle, leaving_error
from exdbsql.cluster.replica.replica import Replica
from exdbsql.schema.errors import Error, NoQuorumError

LEASE_MS: Final = 200
"""The duration of a read lease between near nodes. A promise that outlasts it must end within the election timeout."""

NO_QUORUM_MS: Final = 1000
"""A node is cut off after so long without a quorum. Reset connections are back by then, or after their allowance."""

NO_LEADER_MS: Final = 5000
"""A node is cut off after so long without a leader, although its connections would make a quorum."""

_HAS_BOOT_TIME: Final = hasattr(time, "clock_gettime") and hasattr(time, "CLOCK_BOOTTIME")

clock_s: Final[Callable[[], float]] = (
    partial(time.clock_gettime, time.CLOCK_BOOTTIME) if _HAS_BOOT_TIME else time.monotonic
)
"""The clock of ticks and leases. Where possible it includes the time for which the machine was suspended."""


class CurrentReads:
    """The waiting reads of one runtime.

    Attributes:
        is_cut_off: whether reads fail at once. Any thread may read it.
        was_cut_off: whether that has ever been so.
    """

    def __init__(self, replica: Replica, proposals: Proposals, schedule_run: Callable[[], None]) -> None:
        """`schedule_run` has the replica's pending work carried out soon."""
        self.is_cut_off = self.was_cut_off = False
        self._replica, self._core, self._proposals = replica, replica.core, proposals
        self._schedule_run = schedule_run
        self._had_quorum = False
        self._since_ms = self._core.now
        """When the node last had a leader, or gained or lost its quorum."""

    def leads(self) -> bool:
        """Whether this node leads, has applied the entries of earlier terms, and certainly has no successor."""
        return self._core.lease.leads(int(clock_s() * 1000))

    def confirm(self, settle: Settle) -> None:
        """Call `settle` with None once this node has applied all that any node has applied by now, or with an error.

        The outcome does not depend on clocks.
        """
        self.begin(settle, by_lease=False)
        self._schedule_run()

    def begin(self, settle: Settle, *, by_lease: bool) -> None:
        """Like `confirm`, but the caller runs the Ready loop. With `by_lease`, a valid lease saves the messages."""
        refusal = self._refusal()
        if refusal is not None:
            settle(refusal)
        else:
            self._replica.begin_read(settle, int(clock_s() * 1000) if by_lease else None)

    def advance(self) -> None:
        """Settle the reads that the last turn has finished."""
        reads = self._core.reads
        finished, reads.finished = reads.finished, []
        _settle_all(finished, self._refusal() if self._replica.is_leaving else None)

    def look(self) -> None:
        """Follow the quorum and the leader. Called at events, and periodically."""
        core = self._core
        has_quorum = core.has_quorum()
        if has_quorum != self._had_quorum or (has_quorum and core.leader is not None):
            self.is_cut_off = self.is_cut_off and not has_quorum
            self._had_quorum, self._since_ms = has_quorum, core.now
        overdue_ms = core.now - self._since_ms - (NO_LEADER_MS if has_quorum else NO_QUORUM_MS)
        if overdue_ms >= 0 and overdue_ms >= core.round_trips.voters_allowance_ms():
            self.is_cut_off = self.was_cut_off = True
        if self.is_cut_off or self._replica.is_leaving:
            self.fail_all(self._refusal())

    def fail_all(self, error: Error | None) -> None:
        """End the waits."""
        _settle_all(self._core.reads.withdraw_all(), error)

    def _refusal(self) -> Error | None:
        if self._replica.is_leaving:
            return leaving_error(self._proposals.ended_by or DETACH)
        if not self.is_cut_off:
            return None
        why = "this node has no leader" if self._had_quorum else f"no quorum: {self._replica.quorum_report().text}"
        return NoQuorumError(f"cannot determine the latest commit: {why}")


def _settle_all(waiting: list[object], outcome: object) -> None:
    for settle in waiting:
        cast(Settle, settle)(outcome)
