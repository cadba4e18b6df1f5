"""Transfers leadership away from a node that suffers from GIL contention or cannot reach all members.

**GIL contention.** While an application thread is CPU-bound, the node waits about one switch interval each time it
releases the GIL. A leader acts twice for each commit of another node, so its delay affects all nodes. Each node samples
its delay and reports it, and a delayed leader transfers to a member that is not delayed. If all nodes are delayed, the
leader stays. No samples are taken while the local application commits, because they would measure those commits. To
prevent flapping, the leader must be delayed for :data:`WINDOWS` consecutive windows, the successor must be much less
delayed, and a node transfers at most once in :data:`REST_S`. A large commit or a migration delays the nodes in turn, so
it causes no transfer. A node that is busy with one could also miss the time to reclaim its advisory locks.
A served node only reports. It has no application threads, so its delay comes from a checkpoint or a busy machine.
A site never leads, so it neither sends nor gets reports.

**Reachability.** If the link between the leader and one of two followers fails, that follower has a quorum of
connections but can neither commit nor win an election. With the third node as leader, all can commit.

1. A node that has a quorum but no leader reports the nodes that it reaches to its peers.
2. A follower that receives such a report sends its own to the leader.
3. The leader transfers to a node that reaches more members than it does.

Each transfer increases the number of members reached, so the process terminates. A node that is down causes none.
"""

import logging
import sys
import time
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.configuration import named
from exdbsql.cluster.transport.frames import GIL_CONTENTION, REACH
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ProtocolError

if TYPE_CHECKING:
    from exdbsql.cluster.host.runtime import Runtime

log = logging.getLogger("exdbsql.cluster")

SAMPLES: Final = 25
"""Of one window; one is taken at each tick."""

IDLE_S: Final = 0.001
"""Other threads that have used less CPU time since the last sample do not contend for the GIL."""

WINDOWS: Final = 2
LATE: Final = 80
"""From so many late samples in a hundred on a window counts as late. A thread that calculates makes all of them late; on a
machine with too little of everything half of them may be."""

BETTER: Final = 40
"""So many less than the leader has a node that may be handed the leadership."""

FRESH_S: Final = 3.0
"""For how long another node's word counts, in s."""

REST_S: Final = 10.0
"""Between two hand-overs of this node, in s."""

LEADERLESS_S: Final = 0.4
"""For how long a node has no leader before it says so, in s: an election takes less, and so does it to connect with all."""

INTERVAL_S: Final = 0.5
"""Between two words of one node, or two hand-overs, in s."""


class GilContention:
    """GIL contention as measured on this node and reported by its peers.

    Attributes:
        percent: late samples of the last window, in a hundred.
    """

    def __init__(self) -> None:
        self.percent = 0
        self._taken = self._late = 0
        self._windows = 0
        self._rest_until = self._others_s = 0.0
        self._others: dict[int, tuple[int, float]] = {}

    def sample(self) -> bool:
        """Release the GIL and measure the time to regain it. Return whether this completes a window."""
        before, self._others_s = self._others_s, time.process_time() - time.thread_time()
        if self._others_s < before + IDLE_S:  # the sleep would only hold up the loop
            return self.count(0.0)
        begun = time.perf_counter()
        time.sleep(0)
        return self.count(time.perf_counter() - begun)

    def count(self, waited_s: float) -> bool:
        """Record one sample, and return whether it completes a window."""
        self._taken += 1
        self._late += waited_s > sys.getswitchinterval() / 2
        if self._taken < SAMPLES:
            return False
        self.percent = 100 * self._late // self._taken
        self._windows = self._windows + 1 if self.percent >= LATE else 0
        self._taken = self._late = 0
        return True

    def hear(self, node_id: int, percent: int, now: float) -> None:
        """Record a peer's contention percentage."""
        self._others[node_id] = (percent, now)

    def forget(self, node_id: int) -> None:
        """Discard a disconnected peer's percentage."""
        self._others.pop(node_id, None)

    def successor(self, ranks: Iterable[tuple[int, int]], now: float) -> int | None:
        """To whom this node, which leads, should hand over now, or None.

        Args:
            ranks: (node id, rank) of members that could lead.
            now: a clock's time, in s; the same clock as that of `hear`.
        """
        if self._windows < WINDOWS or now < self._rest_until:
            return None
        fit = []
        for node_id, rank in ranks:
            percent, heard = self._others.get(node_id, (100, 0.0))
            if percent <= self.percent - BETTER and heard + FRESH_S >= now:
                fit.append((rank, -percent, -node_id))
        if not fit:
            return None
        self._rest_until = now + REST_S
        return -max(fit)[2]


def has_long_work(runtime: Runtime) -> bool:
    """Whether a leader knows of a large commit, a migration or a snapshot. A transfer for speed then waits."""
    core, server = runtime.replica.core, runtime.locks.service.server
    if core.repair.transfers or any(one.transfer for one in core.leading.progress.values()):
        return True  # a successor would send the snapshot from its beginning
    return core.health.pause_ms > 0 or (server is not None and server.table.has_ddl_locks())


class ContentionTransfer:
    """Transfers leadership under GIL contention. Used only in the listener thread.

    Attributes:
        contention: what this node knows of its own, and of the others'.
        delayed_until: until this time, the node must not seek the leadership, because it would hand it over again.
    """

    def __init__(self, runtime: Runtime) -> None:
        self.contention = GilContention()
        self.delayed_until = 0.0
        self._runtime = runtime
        self._submitted = 0

    def look(self, now: float) -> None:
        """At each tick: measure, tell the others, and hand over where that is due. `now`: by `time.monotonic()`."""
        runtime = self._runtime
        submitted, self._submitted = self._submitted, runtime.ready_loop.submitted
        if submitted != self._submitted or not runtime.proposals.is_idle or not self.contention.sample():
            return
        for node_id in () if runtime.params.hub_only else set(runtime.connected()) - runtime.status.sites:
            runtime.send_control(node_id, [GIL_CONTENTION, self.contention.percent])
        status, is_served = runtime.status, runtime.ready_loop.strand.fibers is not None
        if not is_served and self.contention.percent >= LATE:
            self.delayed_until = now + FRESH_S
        if is_served or status.role != "leader" or not status.ready or has_long_work(runtime):
            return
        others = set(filter(runtime.replica.core.health.detector.is_fit, status.present - {runtime.node_id}))
        voters = [(m.node_id, m.rank) for m in status.members if m.node_id in others and m.rank]
        successor = self.contention.successor(voters, now)
        if successor is not None:
            log.info(
                "node %d is delayed by GIL contention: transferring leadership to node %d", runtime.node_id, successor
            )
            runtime.locks.return_values()
            runtime.replica.transfer_leadership(successor)

    def received(self, node_id: int, frame: Frame) -> None:
        """Handle a GIL_CONTENTION frame. Raises ProtocolError if it is malformed."""
        if len(frame) != 2 or type(frame[1]) is not int or not 0 <= frame[1] <= 100:
            raise ProtocolError("GIL contention must be a percentage from 0 to 100")
        self.contention.hear(node_id, frame[1], time.monotonic())


class ReachabilityTransfer:
    """Transfers leadership to a better connected node. Sites do not count, because their links often fail.

    Used only in the listener thread, with `time.monotonic` times.
    """

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._report_at = self._rest_until = 0.0

    def look(self, now: float) -> None:
        """Report the reachable nodes if this node has a quorum but no leader. Called periodically."""
        status = self._runtime.status
        if status.leader is not None or not status.has_quorum or self._runtime.node_id in status.sites:
            self._report_at = now + LEADERLESS_S
        elif now >= self._report_at:
            self._tell(self._runtime.connected(), now)

    def _tell(self, to: list[int], now: float) -> None:
        if self._is_too_soon(now):
            return
        runtime = self._runtime
        reached = sorted({runtime.node_id, *runtime.connected()} - runtime.silences.keys() - runtime.status.sites)
        for node_id in to:
            runtime.send_control(node_id, [REACH, reached])

    def _is_too_soon(self, now: float) -> bool:
        if now < self._rest_until:
            return True
        self._rest_until = now + INTERVAL_S
        return False

    def received(self, node_id: int, frame: Frame) -> None:
        """Handle a REACH frame. Raises ProtocolError if it is malformed."""
        if len(frame) != 2 or type(frame[1]) is not list or any(type(one) is not int for one in frame[1]):
            raise ProtocolError("a reachability report must be a list of node ids")
        leader, now = self._runtime.status.leader, time.monotonic()
        if leader == self._runtime.node_id:
            self._compare(node_id, frozenset(frame[1]), now)
        elif leader is not None:
            self._tell([leader], now)

    def _compare(self, node_id: int, reached: frozenset[int], now: float) -> None:
        """This node leads: hand over where the other one is a better place for that."""
        replica = self._runtime.replica
        voters = {member.node_id for member in self._runtime.status.members if member.rank}
        reached, answering = reached & self._runtime.members(), replica.answering() - self._runtime.status.sites
        if node_id not in voters & answering or len(reached) <= len(answering) or self._is_too_soon(now):
            return
        log.warning(
            "%s cannot be reached from this node: transferring leadership to node %d, which can reach more members",
            named(reached - answering),
            node_id,
        )
        replica.transfer_leadership(node_id)
