"""Fails pending proposals after the node has been without a quorum or a leader for too long."""

from typing import Final

from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.schema.errors import NoQuorumError

GRACE_S: Final = 1.0
"""For how long a submission waits for a quorum that was lost under it, in s."""

LEADERLESS_S: Final = 5.0
"""For how long a submission waits for a leader, in s, where the ranks of connected nodes would do: of nodes that came back
without memory too few may remember (R6), and that does not pass by itself."""

LONGEST_LOOK_S: Final = 0.5
"""No more than this counts between two looks, in s: a process that was paused has had no leader only since it runs again."""


class ProposalTimeout:
    """The proposal timeouts of one runtime. Times are in seconds of the event loop's clock."""

    def __init__(self, ready_loop: ReadyLoop) -> None:
        self._ready_loop = ready_loop
        self._leaderless_s = self._looked_at = 0.0
        self._quorum_changes = 0

    def begin(self, now: float) -> None:
        """Start the timeout for the first election."""
        self._leaderless_s, self._looked_at = 0.0, now

    def quorum_changed(self, has_quorum: bool) -> None:
        """The quorum was lost, or is back."""
        self._quorum_changes += 1
        if not has_quorum:
            allowance_s = self._ready_loop.replica.core.round_trips.voters_allowance_ms() / 1000
            self._ready_loop.call_later(GRACE_S + allowance_s, self._give_up_without_quorum, self._quorum_changes)

    def _give_up_without_quorum(self, loss: int) -> None:
        """The quorum was lost so long ago. One that came back, and was lost again, has its time from then on."""
        replica = self._ready_loop.replica
        if loss != self._quorum_changes or replica.has_quorum() or self._ready_loop.ended:
            return
        self._ready_loop.proposals.give_up_all(self._why_none(), NoQuorumError)

    def _why_none(self) -> str:
        return f"no quorum: {self._ready_loop.replica.quorum_report().text}"

    def look(self, leader: int | None, now: float, why_none: str = "") -> None:
        """Check the timeout, given the current leader or the reason that there is none. Called periodically."""
        passed_s, self._looked_at = now - self._looked_at, now
        if leader is not None:
            self._leaderless_s = 0.0
            return
        self._leaderless_s += min(passed_s, LONGEST_LOOK_S)
        if self._leaderless_s > LEADERLESS_S:
            why = f"this node has had no leader for {self._leaderless_s:.0f} s" + (why_none and f"; {why_none}")
            has_quorum = self._ready_loop.replica.has_quorum()
            self._ready_loop.proposals.give_up_all(why if has_quorum else self._why_none(), NoQuorumError)
