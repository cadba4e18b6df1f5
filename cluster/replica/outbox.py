"""Holds this node's unsettled proposals and resends them when the leader changes (R4)."""

from typing import Final

from exdbsql.cluster.core.entries import Proposal

BATCH_BYTES: Final = 1 << 20

SMALL_BYTES: Final = 4096
"""Proposals of up to this total size get no time to travel."""

FASTEST_BYTES_PER_MS: Final = 2048
SLOWEST_BYTES_PER_MS: Final = 8
"""The rates at which proposals are assumed to return as entries. A site always assumes the slowest one.

Another node begins with the fastest. Its rate falls with each timeout, because duplicates would fill a thin link.
"""

LONGEST_TRAVEL_MS: Final = 20_000
"""The most time to travel that a node other than a site allows."""


class Outbox:
    """Proposals in the order of their numbers.

    Attributes:
        unsettled: number -> (kind, data), for what is proposed and not settled or withdrawn.
        next_number: the number that the next proposal gets.
    """

    def __init__(self, is_site: bool = False) -> None:
        self.unsettled: dict[int, tuple[int, bytes]] = {}
        self.next_number = 1
        self._sent_up_to = 0
        self._route = (-1, -1)
        self._since_ms = 0
        self._stuck_at = 0
        self._is_site = is_site
        self._bytes_per_ms = FASTEST_BYTES_PER_MS
        self._is_late = False
        """Whether large proposals have been unsettled for a whole timeout."""

    def add(self, kind: int, data: bytes) -> int:
        number = self.next_number
        self.next_number += 1
        self.unsettled[number] = (kind, data)
        return number

    def reserve(self) -> int:
        """A number for an entry that this node appends itself and does not wait for."""
        number = self.next_number
        self.next_number += 1
        return number

    def settle(self, number: int) -> bool:
        """Remove a proposal that has an outcome, and return whether it was still awaited."""
        return self.unsettled.pop(number, None) is not None

    def withdraw(self, number: int) -> bool:
        """Stop proposing it. Whether it surely never left this node."""
        return self.settle(number) and number > self._sent_up_to

    def resend(self) -> None:
        """Have the next `take` return all unsettled proposals."""
        self._route = (-1, -1)

    def take(self, route: tuple[int, int], now_ms: int, retry_ms: int | None) -> list[Proposal]:
        """What is to be sent now along this route (leader, term).

        That is everything unsettled if the route is new, or if nothing was settled for `retry_ms` and the time that
        the proposals need to travel. Otherwise it is what is new. `retry_ms` is None if the route loses nothing.
        """
        unsettled, resends = self.unsettled, route != self._route
        if resends:
            self._route, self._since_ms, self._bytes_per_ms = route, now_ms, FASTEST_BYTES_PER_MS
        elif retry_ms is not None and self._sent_up_to and unsettled and now_ms >= self._since_ms + retry_ms:
            resends = self._check_timeout(now_ms, now_ms - self._since_ms - retry_ms)
        if self._sent_up_to >= self.next_number - 1 and not resends:
            return []
        low, proposals = self._low(), []
        for number in unsettled if resends else range(self._sent_up_to + 1, self.next_number):
            if number in unsettled:
                kind, data = unsettled[number]
                proposals.append(Proposal(kind, number, low, data))
        self._sent_up_to = self.next_number - 1
        return proposals

    def _check_timeout(self, now_ms: int, overdue_ms: int) -> bool:
        """Return whether to resend. A lowered rate lasts only while one late proposal follows another."""
        oldest = next(iter(self.unsettled))
        if oldest > self._stuck_at:
            if not self._is_late or overdue_ms > 2 * LONGEST_TRAVEL_MS:
                self._bytes_per_ms = FASTEST_BYTES_PER_MS
            self._since_ms, self._stuck_at, self._is_late = now_ms, oldest, False
            return False
        size = sum(len(data) for _, data in self.unsettled.values())
        self._is_late = size > SMALL_BYTES
        if self._is_late:
            if overdue_ms < self._travel_ms(size):
                return False
            self._bytes_per_ms = max(self._bytes_per_ms // 4, SLOWEST_BYTES_PER_MS)
        self._since_ms = now_ms
        return True

    def _travel_ms(self, size_bytes: int) -> int:
        if self._is_site:
            return size_bytes // SLOWEST_BYTES_PER_MS
        return min(size_bytes // self._bytes_per_ms, LONGEST_TRAVEL_MS)

    def _low(self) -> int:
        """Every number up to this is settled or withdrawn, and will not be proposed again."""
        for number in self.unsettled:
            return number - 1
        return self.next_number - 1


def batches(proposals: list[Proposal]) -> list[tuple[Proposal, ...]]:
    """Split proposals into batches of bounded size."""
    out: list[tuple[Proposal, ...]] = []
    some: list[Proposal] = []
    size = 0
    for proposal in proposals:
        some.append(proposal)
        size += len(proposal.data) + 32
        if size >= BATCH_BYTES:
            out.append(tuple(some))
            some, size = [], 0
    if some:
        out.append(tuple(some))
    return out
