"""Read leases: a node that holds one serves current reads without a message (R12).

1. A lease comes with a ReadReply (read_index.py). It runs from before the request was sent, on the holder's clock. It
   starts once the reply's index is applied, and ends early if the holder's leader or configuration changes.
2. While the grant lasts, the leader commits only entries that the holder has acknowledged. The holder's log thus has
   every entry that any node has applied, and so has its disk.
3. The leader, and the members that confirmed it for the lease, promise to complete no election until the lease has ended.

Grants and promises run from the tick after they were made, and last an eighth longer than the lease. This tolerates
clocks whose rates differ by 12%. A node asks for leases only while its readers use them.

The leader chooses each duration, because only it knows the round trips of a renewal: to the holder, and to the quorum.
A *long* lease exceeds the `lease_ms` of the settings. It delays a failover, so near nodes get none.

A holder renews a short lease every 66 ms. A follower uses ReadIndex instead of a lease in these cases:

- Its round trip to the leader exceeds that of the leader's nearest quorum by more than 25 ms plus an eighth.
- Its acknowledgements are more than 50 to 100 ms behind those of a quorum.
- Commits had to wait until its grant expired, within the last 2 s.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.messages import ReadReply
from exdbsql.cluster.core.phases import LEADER, NORMAL
from exdbsql.cluster.core.progress import REPLICATE

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

IDLE_LEASES: Final = 5
"""A node renews its lease until it has had no reader for so many lease durations."""

BARRED_LEASES: Final = 10
"""A follower that has delayed commits until its grant expired gets no lease for so many lease durations."""

MAX_OFFERS: Final = 64
"""The most leases that wait for their index. A far node gets the next offer before it has applied the last one."""

LONGEST_LEASES: Final = 4
"""The longest lease, in short ones. Restarted members rely on this limit, so all releases must agree on it."""


def outlasting_ms(lease_ms: int) -> int:
    """The duration of a grant or a promise."""
    return lease_ms + lease_ms // 8


class Lease:
    """This node's lease. Any thread may call `is_valid`, `is_current` and `leads`."""

    def __init__(self, core: Core) -> None:
        self.core = core
        self.until_ms = -1
        self._offers: deque[tuple[int, int]] = deque(maxlen=MAX_OFFERS)
        """The index and the end of each lease that starts when its index is applied."""
        self._was_used = False
        self._wanted_until_ms = self._renew_at_ms = -1

    def is_valid(self, now_ms: int) -> bool:
        """Whether the lease holds. The call also keeps the node asking for leases."""
        self._was_used = True
        return now_ms < self.until_ms

    def is_current(self, now_ms: int) -> bool:
        """Whether this node has certainly applied all that any node had applied at `now_ms`."""
        index = self.core.read_index()  # first: a lease that starts later covers an index of an earlier role
        self._was_used = True
        return now_ms < self.until_ms and index <= self.core.applied

    def leads(self, now_ms: int) -> bool:
        """Whether this node leads, has applied the entries of earlier terms, and certainly has no successor."""
        return self.is_valid(now_ms) and self.core.role == LEADER

    def drop(self) -> None:
        """End the lease now."""
        self.until_ms = -1
        self._offers.clear()

    def request_ms(self) -> int:
        """The start of the lease that a request of this turn asks for, or -1 if it asks for none."""
        c = self.core
        is_wanted = self._was_used or c.clock_ms < self._wanted_until_ms
        if not (is_wanted and c.config.lease_ms and c.phase == NORMAL) or c.membership.leaving or c.config.hub_only:
            return -1
        self._renew_at_ms = c.clock_ms + c.config.lease_ms // 3
        return c.clock_ms

    def tick(self) -> None:
        """Renew a lease that is in use."""
        c = self.core
        if self._was_used and not c.config.hub_only:
            self._was_used, self._wanted_until_ms = False, c.clock_ms + IDLE_LEASES * c.config.lease_ms
        if self._renew_at_ms <= c.clock_ms < self._wanted_until_ms:
            c.reads.ask()

    def accept(self, m: ReadReply) -> None:
        """Take the lease that a reply of the present leader offers, if any."""
        c = self.core
        if m.lease_from_ms >= 0 and m.configuration_index == c.configuration.log_index and not c.membership.leaving:
            self._offers.append((m.log_index, m.lease_from_ms + c.config.lease_ms))

    def advance(self) -> bool:
        """Start an offered lease if its index is applied. Return whether an offer remains."""
        while self._offers and self._offers[0][0] <= self.core.applied:
            self.until_ms = max(self.until_ms, self._offers.popleft()[1])
        return bool(self._offers)


class Grants:
    """The leases that this node has granted to its followers.

    Attributes:
        holders: the end of each grant, by node. A renewal counts from the next tick.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.holders: dict[int, int] = {}
        self._renewed_ms: dict[int, int] = {}
        """The longest lease that each node has got since the last tick."""
        self._barred_until_ms: dict[int, int] = {}
        self._overdue = self._next_overdue = 0
        """The last index that a quorum held at the two latest samples. A follower that lacks the older one lags."""
        self._sample_at_ms = 0

    def start_over(self) -> None:
        """The leader has changed. This node's promise still covers what it granted."""
        self.holders.clear()
        self._renewed_ms.clear()
        self._overdue = self._next_overdue = 0

    def duration_ms(self, node_id: int) -> int:
        """The lease that lasts until a node's next one begins, or 0 if commits would have to wait for that node."""
        c = self.core
        short_ms, own_ms, quorum_ms = c.config.lease_ms, c.round_trips.last_ms(node_id), c.round_trips.quorum_ms()
        if own_ms > quorum_ms + (quorum_ms + short_ms) // 8:
            return 0
        renewal_ms = own_ms if c.is_quorum_with(node_id) else own_ms + quorum_ms
        if renewal_ms <= short_ms // 4:
            return short_ms
        return min(short_ms + 2 * renewal_ms, LONGEST_LEASES * short_ms)

    def grant(self, node_id: int, lease_ms: int) -> bool:
        """Grant a lease if possible. A quorum must have confirmed this leader for a lease of this duration."""
        c = self.core
        if c.is_changing or c.leading.handing_to is not None or node_id not in c.configuration.ids():
            return False
        if node_id == c.id:
            return True
        if not (self._keeps_up(node_id) and c.health.detector.is_fit(node_id) and c.promise.renew(lease_ms)):
            return False
        self.holders.setdefault(node_id, 0)
        self._renewed_ms[node_id] = max(lease_ms, self._renewed_ms.get(node_id, 0))
        return True

    def _keeps_up(self, node_id: int) -> bool:
        c = self.core
        p = c.leading.progress[node_id]
        is_barred = c.clock_ms < self._barred_until_ms.get(node_id, -1)
        return p.state == REPLICATE and p.match >= max(self._overdue, c.leading.term_start) and not is_barred

    def limit(self, index: int) -> int:
        """The highest index up to `index` that all holders have acknowledged."""
        for node_id in self.holders:
            p = self.core.leading.progress.get(node_id)
            index = min(index, 0 if p is None else p.match)
        return index

    def tick(self) -> None:
        """Start the time of new grants, and end the expired ones."""
        c = self.core
        if c.clock_ms >= self._sample_at_ms:
            self._sample_at_ms = c.clock_ms + c.config.lease_ms // 4
            self._overdue, self._next_overdue = self._next_overdue, self._held_by_quorum()
        for node_id, until_ms in list(self.holders.items()):
            if lease_ms := self._renewed_ms.pop(node_id, 0):
                self.holders[node_id] = max(until_ms, c.clock_ms + outlasting_ms(lease_ms))
            elif c.clock_ms >= until_ms:
                del self.holders[node_id]
                p = c.leading.progress.get(node_id)
                if p is not None and p.match <= c.commit < self._overdue:
                    self._barred_until_ms[node_id] = c.clock_ms + BARRED_LEASES * c.config.lease_ms

    def _held_by_quorum(self) -> int:
        """The commit index as it would be without leases."""
        c = self.core
        if not self.holders or c.commit == c.log.last_index:
            return c.commit
        return c.leading.committed([(c.id, c.log.last_index), *((i, p.match) for i, p in c.leading.progress.items())])


class Promise:
    """This node's promise to complete no election while a lease that it has backed may last.

    Attributes:
        may_be_long: whether a restart must assume a promise for the longest lease. The membership file records it.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.may_be_long = core.config.marker is not None and core.config.marker.backs_long_leases
        self._has_backed_long = False
        self._until_ms = -1
        self._renewed_ms = 0
        """The longest lease that this node has backed since the last tick."""

    @property
    def holds(self) -> bool:
        """Whether the node must neither confirm a vote nor become leader."""
        return self._until_ms >= 0 or self._renewed_ms > 0

    def restart(self) -> None:
        """Cover the promises that a restarted member has forgotten."""
        config = self.core.config
        self._record(may_be_long=config.lease_ms > 0 and (self.may_be_long or config.marker is None))
        self._renewed_ms = max(self._renewed_ms, config.lease_ms * (LONGEST_LEASES if self.may_be_long else 1))

    def renew(self, lease_ms: int) -> bool:
        """Cover a lease that began before now. Return False if the promise would not survive a restart."""
        c = self.core
        if lease_ms > c.config.lease_ms:
            self._has_backed_long = True
            self._record(may_be_long=True)
            is_recorded = c.last_marker is not None and c.last_marker.backs_long_leases
            if not is_recorded or lease_ms > LONGEST_LEASES * c.config.lease_ms:
                return False
        self._renewed_ms = max(self._renewed_ms, lease_ms)
        return True

    def tick(self) -> None:
        """Start the time of a new promise, or end an expired one."""
        c = self.core
        if self._renewed_ms:
            self._until_ms, self._renewed_ms = max(self._until_ms, c.clock_ms + outlasting_ms(self._renewed_ms)), 0
        elif 0 <= self._until_ms <= c.clock_ms:
            self._until_ms = -1
            self._record(may_be_long=self._has_backed_long)
            c.elections.resume()

    def _record(self, *, may_be_long: bool) -> None:
        """The host writes the membership file before it sends the messages of this turn."""
        if may_be_long != self.may_be_long:
            self.may_be_long = may_be_long
            self.core.refresh()
