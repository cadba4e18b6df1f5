"""Decides under which leader the clients of a cluster would wait least. It performs no I/O and has no clock.

The *cost* of a leader is the time that the present load would spend on the network:

- A request for a lock or a sequence value costs the round trip from its node to the leader.
- A commit costs that round trip, and the one from the leader to its quorum.
- A read without a lease costs the longer of the two.

Each candidate has a *credit*: a cumulative sum (CUSUM) of its saving, which never falls below 0. Three deductions keep
a small saving from adding up, and thus prevent flapping: `SHARE`, `RIVAL_WEIGHT` and `DRAIN_MS_PER_S`. The leader
transfers when a credit exceeds the price of a transfer.

The price grows with the candidate's distance from its quorum. A candidate that is near its quorum serves all clients
well, so one waiting client earns it the leadership in seconds. Among equally distant nodes, a transfer only moves the
advantage from one node's clients to another's. That needs nearly all of the load, for hundreds of round trips.
"""

from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping
from itertools import combinations
from typing import Final, NamedTuple

NEAR_MS: Final = 10.0
HOP_MS: Final = 0.3
"""A round trip below `NEAR_MS` costs `HOP_MS`, because a busy machine adds that much noise to a measurement."""

HISTORY_S: Final = 5.0
"""The leader's cost uses the least round trips of this period, and a candidate's cost uses the latest ones.

Neither noise nor a change that the nodes report at different times can then favour a candidate.
"""

SHARE: Final = 0.2
"""The share of the leader's cost that a candidate must save."""

RIVAL_WEIGHT: Final = 4
"""Each request or commit of another node deducts so many of the candidate's round trips to its quorum."""

DRAIN_MS_PER_S: Final = 50.0
"""The saving that is too small to matter."""

PAUSE_MS: Final = 300.0
PAUSE_TRIPS: Final = 20
QUORUM_TRIPS: Final = 200
"""The price: the end of the leases, round trips to the candidate, and round trips from there to its quorum."""

IDLE_S: Final = 1.0
IDLE_COMMITS_PER_S: Final = 2
"""After `IDLE_S` without load, a leader is charged for so many commits. It thus moves near a quorum before clients come."""

REST_S: Final = 10.0
LONGEST_REST_S: Final = 240.0

Links = dict[tuple[int, int], float]
"""Round trips in ms, by the ascending pair of node ids."""

IsQuorum = Callable[[Collection[int]], bool]


class Load(NamedTuple):
    """The numbers of operations in one period, by the node whose client has waited."""

    requests: Counter[int]
    commits: Counter[int]
    reads: Counter[int]


class CostModel:
    """The credits of the candidates under one leader. Times are in seconds."""

    def __init__(self, leader: int, now: float) -> None:
        self._leader = leader
        self._now = self._busy_at = now
        self._history: deque[tuple[float, Links]] = deque()
        self._credits_ms: dict[int, float] = {}

    def advance(
        self,
        now: float,
        load: Load,
        round_trips_ms: Mapping[int, Mapping[int, float]],
        candidates: Collection[int],
        is_quorum: IsQuorum,
        *,
        counts_hops: bool = True,
    ) -> int | None:
        """Account for the load since the last call, and return the node that should take over, or None.

        Args:
            now: the time.
            load: the operations since the last call. Those of nodes outside `round_trips_ms` do not count.
            round_trips_ms: for the leader and each node that answers it, the known round trips to other nodes.
            candidates: the followers that may lead.
            is_quorum: tells whether some nodes are a quorum.
            counts_hops: whether a round trip below `NEAR_MS` has a cost.
        """
        elapsed_s, self._now = now - self._now, now
        if any(map(Counter.total, load)):
            self._busy_at = now
        idle_commits = IDLE_COMMITS_PER_S * elapsed_s if now > self._busy_at + IDLE_S else 0
        nodes, latest = sorted(round_trips_ms), self._links(round_trips_ms)
        least, hop_ms = self._least(latest, now), HOP_MS if counts_hops else 0.0
        cost_ms = _Seat(self._leader, nodes, least, hop_ms, is_quorum).cost_ms(load, idle_commits)
        credits_ms, due = {}, []
        for candidate in candidates:
            seat = _Seat(candidate, nodes, latest, hop_ms, is_quorum)
            rivals = sum(load.requests[one] + load.commits[one] for one in nodes if one != candidate)
            saving_ms = (1 - SHARE) * cost_ms - seat.cost_ms(load, idle_commits)
            saving_ms -= RIVAL_WEIGHT * rivals * seat.quorum_ms + DRAIN_MS_PER_S * elapsed_s
            price_ms = PAUSE_MS + PAUSE_TRIPS * seat.trips_ms[self._leader] + QUORUM_TRIPS * seat.quorum_ms
            credit_ms = self._credits_ms.get(candidate, 0.0) + saving_ms
            credits_ms[candidate] = max(0.0, min(credit_ms, price_ms))  # a surplus would outlast its load
            if credit_ms >= price_ms:
                due.append((credit_ms - price_ms, candidate))
        self._credits_ms = credits_ms
        return max(due)[1] if due else None

    def _links(self, round_trips_ms: Mapping[int, Mapping[int, float]]) -> Links:
        """The shorter measurement of each link. One that neither end reports counts as the way through the leader."""
        own, links = round_trips_ms[self._leader], {}
        for a, b in combinations(sorted(round_trips_ms), 2):
            measured = [ms for ms in (round_trips_ms[a].get(b), round_trips_ms[b].get(a)) if ms is not None]
            links[a, b] = min(measured, default=own.get(a, 0.0) + own.get(b, 0.0))
        return links

    def _least(self, latest: Links, now: float) -> Links:
        """The leader's links, each with its least round trip in `HISTORY_S`."""
        own = {pair: ms for pair, ms in latest.items() if self._leader in pair}
        self._history.append((now, own))
        while self._history[0][0] < now - HISTORY_S:
            self._history.popleft()
        return {pair: min(links.get(pair, ms) for _, links in self._history) for pair, ms in own.items()}


class _Seat:
    """The round trips of one possible leader: to each node, and to its nearest quorum."""

    def __init__(self, leader: int, nodes: list[int], links: Links, hop_ms: float, is_quorum: IsQuorum) -> None:
        measured = {one: links[min(one, leader), max(one, leader)] for one in nodes if one != leader}
        self.trips_ms = {leader: 0.0} | {one: hop_ms if ms < NEAR_MS else ms for one, ms in measured.items()}
        nearest = sorted(self.trips_ms, key=self.trips_ms.__getitem__)
        size = next((size for size in range(1, len(nearest)) if is_quorum(nearest[:size])), len(nearest))
        self.quorum_ms = self.trips_ms[nearest[size - 1]]

    def cost_ms(self, load: Load, idle_commits: float) -> float:
        quorum_ms = self.quorum_ms
        return idle_commits * quorum_ms + sum(
            load.requests[one] * ms + load.commits[one] * (ms + quorum_ms) + load.reads[one] * max(ms, quorum_ms)
            for one, ms in self.trips_ms.items()
        )


class Backoff:
    """The least time between two transfers by one node. It doubles while the leadership keeps coming back."""

    def __init__(self) -> None:
        self._rest_ends = 0.0
        self._rest_s = REST_S

    def take(self, now: float) -> bool:
        """Return whether a transfer may begin, and if so begin the next rest."""
        if now < self._rest_ends:
            return False
        is_recent = self._rest_ends and now < self._rest_ends + 2 * self._rest_s
        self._rest_s = min(2 * self._rest_s, LONGEST_REST_S) if is_recent else REST_S
        self._rest_ends = now + self._rest_s
        return True
