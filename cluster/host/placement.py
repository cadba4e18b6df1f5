"""Moves the leadership to the node where it should be. The first rule that applies decides.

1. A leader that drains (departure.py) or has rank 0 hands over. A draining node is never the target.
2. A node keeps the leadership for `HOLD_S` after an operator has transferred it there.
3. The first eligible node of the stored preference leads.
4. The leadership follows the time that clients wait (placement_costs.py).

Health (cluster/core/gray_failures.py), GIL contention and reachability (leader_transfer.py) override these rules. A
node that one of them would depose is not *eligible*, so the rules do not undo their transfers.

Each member but a site reports to the leader in a REACH frame: the nodes that it reaches, the round trips to them in
microseconds, and how many of its reads have waited for the leader. An embedded node under GIL contention is silent.
An operator's statement is announced to all voters, because the leader must transfer and its successor must hold on.
"""

import logging
import time
from collections import Counter
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from exdbsql.cluster.core.entries import COMMAND, READ_MARK
from exdbsql.cluster.core.phases import LEADER
from exdbsql.cluster.host.leader_transfer import has_long_work
from exdbsql.cluster.host.placement_costs import Backoff, CostModel, Load
from exdbsql.cluster.transport.frames import REACH
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ProtocolError

if TYPE_CHECKING:
    from exdbsql.cluster.host.runtime import Runtime

log = logging.getLogger("exdbsql.cluster")

HOLD_S: Final = 60.0
REPORT_S: Final = 0.5
FRESH_S: Final = 2.0
"""A node is eligible for so long after its report."""

STEADY_S: Final = 2.0
"""A preferred node must be eligible for so long. A new leader needs that time to diagnose the members."""

RETRY_S: Final = 2.0
"""The interval between two attempts of a leader that must hand over. It takes no proposals during an attempt."""

_ANNOUNCEMENT: Final = "transfer leadership"


class _Report(NamedTuple):
    round_trips_ms: dict[int, float]
    expires: float


class Placement:
    """One node's part in the placement. It runs in the node's strand, with `time.monotonic` times."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._reports: dict[int, _Report] = {}
        self._reads: Counter[int] = Counter()
        self._costs: CostModel | None = None
        self._backoff = Backoff()
        self._term = self._counted_index = 0
        self._report_at = self._retry_at = self._hold_until = self._steady_at = 0.0
        self._requested: int | None = None
        self._preferred: int | None = None
        runtime.peer_calls.handlers[_ANNOUNCEMENT] = self._on_announcement

    def announce(self, target: int | None) -> None:
        """Tell all voters of an operator's transfer to `target`, or with None of a new preference."""
        runtime = self._runtime
        for node_id in runtime.connected():
            if runtime.replica.core.configuration.rank(node_id):
                runtime.peer_calls.call(node_id, [_ANNOUNCEMENT, target], lambda _: None)
        self._on_announcement([target])

    def _on_announcement(self, arguments: list[Any]) -> None:
        if [type(value) for value in arguments] not in ([int], [type(None)]):
            raise ProtocolError("a request for a transfer must name one node")
        is_target = arguments == [self._runtime.node_id]
        self._hold_until = time.monotonic() + HOLD_S if is_target else 0.0
        self._requested = arguments[0]
        self._backoff = Backoff()

    def received(self, node_id: int, frame: Frame) -> None:
        """Handle a report. Raises ProtocolError if it is malformed."""
        match frame:
            case [_, [*reached], [*trips_us], int(reads)] if len(reached) == len(trips_us) and all(
                type(number) is int and number >= 0 for number in (*reached, *trips_us, reads)
            ):
                trips_ms = {one: us / 1000 for one, us in zip(reached, trips_us, strict=True)}
                self._reports[node_id] = _Report(trips_ms, time.monotonic() + FRESH_S)
                self._reads[node_id] += reads
            case _:
                raise ProtocolError("a report must list node ids, their round trips and a number of reads")

    def look(self, now: float) -> None:
        """Report to the leader, or transfer the leadership if that is due. Call it about ten times a second."""
        runtime, core = self._runtime, self._runtime.replica.core
        requested, self._requested = self._requested, None
        self._report(now)
        if core.role != LEADER:
            return
        if self._term != core.term:
            self._term, self._costs, self._preferred = core.term, None, None
        load = self._take_load()
        if not core.leading.accepts() or not runtime.status.ready:
            return
        fit = self._fit()
        if requested is not None and requested in fit:
            self._transfer(requested, "as an operator has requested")
        elif has_long_work(runtime) or core.is_changing:
            self._costs = None
        elif core.id in runtime.departure.draining:
            self._resign(self._eligible(fit, now), "because it is stopping", now)
        elif not core.configuration.rank(core.id) and core.rule.callback is None:
            self._resign([one for one in fit if one in runtime.replica.answering()], "because its own rank is 0", now)
        elif now < self._hold_until:
            self._costs = None
        else:
            self._place(self._eligible(fit, now), load, now)

    def hand_over(self) -> None:
        """If this node leads, transfer to the best successor before it closes. A draining one is the last resort."""
        replica = self._runtime.replica
        if replica.core.role == LEADER:
            replica.transfer_leadership(next(iter(self._fit()), None))

    def _fit(self) -> list[int]:
        core, draining = self._runtime.replica.core, self._runtime.departure.draining
        return [one for one in core.leading.successors() if core.health.detector.is_fit(one) and one not in draining]

    def _resign(self, candidates: list[int], why: str, now: float) -> None:
        if candidates and now >= self._retry_at:
            self._retry_at = now + RETRY_S
            self._transfer((self._preferred_among(candidates) or candidates)[0], why)

    def _place(self, eligible: list[int], load: Load, now: float) -> None:
        me = self._runtime.node_id
        preferred = next(iter(self._preferred_among([me, *eligible])), None)
        if preferred != self._preferred:
            self._preferred, self._steady_at, self._costs = preferred, now + STEADY_S, None
        if preferred is None:
            target, why = self._cheapest(eligible, load, now), "under which clients wait less"
        else:
            target, why = preferred if now >= self._steady_at else None, "which is preferred"
        if target is not None and target != me and self._backoff.take(now):
            self._transfer(target, why)

    def _preferred_among(self, nodes: list[int]) -> list[int]:
        return [one for one in self._runtime.replica.preferred_leaders if one in nodes]

    def _eligible(self, fit: list[int], now: float) -> list[int]:
        """The fit voters that reach every member that this leader reaches."""
        runtime = self._runtime
        answering = runtime.replica.answering() - runtime.status.sites
        reaching = [one for one, reached in self._reported(now).items() if answering <= {one, *reached}]
        return [one for one in fit if one in answering and one in reaching]

    def _reported(self, now: float) -> dict[int, dict[int, float]]:
        return {one: report.round_trips_ms for one, report in self._reports.items() if now < report.expires}

    def _cheapest(self, eligible: list[int], load: Load, now: float) -> int | None:
        """The node to which the cost model would transfer now.

        A member that does not answer cannot reclaim its locks, and prolongs the pause of a transfer. The threads of an
        application delay an embedded leader. In both cases, only distance justifies a transfer.

        A quorum callback answers only for this node, so a candidate's quorum is unknown. All nodes then count as near.
        """
        runtime, core = self._runtime, self._runtime.replica.core
        members = runtime.members() - runtime.status.sites - runtime.status.confined
        answering = runtime.replica.answering() & members
        knows_quorums = core.rule.callback is None
        round_trips = self._reported(now) | {core.id: core.round_trips.measured_ms} if knows_quorums else {}
        self._costs = self._costs or CostModel(core.id, now)
        return self._costs.advance(
            now,
            load,
            {one: round_trips.get(one, {}) for one in answering | {core.id}},
            eligible,
            lambda ids: core.rule.is_quorum(core.configuration, ids) if knows_quorums else len(ids) > 1,
            counts_hops=answering == members and runtime.ready_loop.strand.fibers is not None,
        )

    def _take_load(self) -> Load:
        """Return the load since the last call. Counting commits in the log adds nothing to their path."""
        raft_log, server = self._runtime.replica.core.log, self._runtime.locks.service.server
        entries = raft_log.entries_from(self._counted_index + 1) if self._costs else ()
        commits = Counter([one.node_id for one in entries if one.kind in (COMMAND, READ_MARK)])
        load = Load(Counter(), commits, self._reads)
        self._counted_index, self._reads = raft_log.last_index, Counter()
        if server is not None:
            load.requests.update(server.requests)
            server.requests.clear()
        return load if self._costs else Load(Counter(), Counter(), Counter())

    def _report(self, now: float) -> None:
        runtime, replica = self._runtime, self._runtime.replica
        if now < self._report_at or replica.config.hub_only or replica.config.confined:
            return
        self._report_at = now + REPORT_S
        reads, replica.unleased_reads = replica.unleased_reads, 0
        leader, measured = replica.core.leader, replica.core.round_trips.measured_ms
        if leader == runtime.node_id:
            self._reads[leader] += reads
        elif leader is not None and now >= runtime.contention_transfer.delayed_until:
            reached = sorted(measured.keys() - runtime.silences.keys() - runtime.status.sites)
            runtime.send_control(leader, [REACH, reached, [round(1000 * measured[one]) for one in reached], reads])

    def _transfer(self, target: int, why: str) -> None:
        log.info("node %d transfers leadership to node %d, %s", self._runtime.node_id, target, why)
        self._costs = None
        self._runtime.locks.return_values()
        self._runtime.replica.transfer_leadership(target)
