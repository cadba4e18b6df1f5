"""Chooses the control connection or bulk connection 0 (frames.py) for each consensus message.

Large messages use the bulk connection, so they never delay heartbeats. If a small Append overtook a large one, the
follower would reject it and the leader would resend. Appends therefore stay on the bulk connection until all sent there
are acknowledged. This affects only speed: the core is safe under any message order.

All Appends to a site use the bulk connection, because even small ones can queue on its link.
"""

from typing import Final

from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.core.leader import Leader
from exdbsql.cluster.core.messages import Message, SnapshotChunk
from exdbsql.cluster.transport.tcp import BULK_FROM

MOST_BEHIND: Final = 1000
"""Small Appends that follow a large one, at most: where commits never pause, some are always unacknowledged."""


class ChannelSelector:
    """Chooses the connection for each outgoing message."""

    def __init__(self, leading: Leader) -> None:
        self._leading = leading
        self._in_bulk: dict[int, tuple[int, int, int]] = {}
        """Follower -> term and last index of the latest Append, where that took the bulk connection, and how many more may follow."""

    def choose(self, to: int, message: Message, size_bytes: int) -> int | None:
        """The lane of a message that is sent now, as the transport takes it."""
        if not isinstance(message, Append):
            return 0 if type(message) is SnapshotChunk else None
        if to in self._leading.core.sites.ids:
            return 0
        left = MOST_BEHIND
        if size_bytes < BULK_FROM:
            if to not in self._in_bulk:
                return None
            term, last, left = self._in_bulk.pop(to)
            progress = self._leading.progress.get(to)
            if not left or term != message.term or progress is None or progress.match >= last:
                return None
            left -= 1
        self._in_bulk[to] = message.term, message.prev_index + len(message.entries), left
        return 0
