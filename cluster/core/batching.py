"""Group commit on a durable leader: new entries wait until the previous batch is committed.

A batch costs each node a sync and a round of messages, whatever its size. The next batch also carries the commit
index, which would need a message of its own. The leader's own save waits too, and it counts itself only afterwards.
A wait can add a round trip to a commit, so it lasts at most two ticks. The host enables batching only while all
followers, except sites, have answered a ping within 1 ms on their current connection.

Safety does not depend on the wait. A follower that lacks anything else gets the waiting entries with it, and any save
includes them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core

SMALL_BYTES: Final = 64 * 1024
"""A larger batch neither waits nor delays the next one, because nodes can work on both at once."""


class Batching:
    """The batches of one leader.

    Attributes:
        is_enabled: set by the host.
        released: the last index of the newest batch.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.is_enabled = self._is_large = False
        self.released = self._released_bytes = self._ticks = 0

    def tick(self) -> None:
        """A batch that has seen two ticks may be lost, and delays no other."""
        self._ticks += 1

    def advance(self, *, is_urgent: bool) -> None:
        """Release the new entries, unless they should wait."""
        log = self.core.log
        is_large = not 0 <= log.size - self._released_bytes <= SMALL_BYTES
        is_in_flight = self.core.commit < self.released and self._ticks < 2 and not self._is_large
        if is_urgent or is_large or not (is_in_flight and self.is_enabled):
            self.released, self._released_bytes, self._is_large, self._ticks = log.last_index, log.size, is_large, 0
