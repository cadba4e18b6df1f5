"""The row locks that recent commits have released, in the tables that SKIP LOCKED reads.

Workers near the leader finish jobs while the request of a distant worker travels. The first free candidate of each
request would be such a job, so the distant worker would never get one. Its next request therefore names a position that
includes an earlier grant to the same statement. A lock that was released after that position was held while the statement
ran, so the statement may skip its row. Forgetting a release costs only another request.
"""

from collections import deque
from collections.abc import Hashable
from itertools import takewhile
from typing import Final

from exdbsql.cluster.locks.table import LockRequest, LockTable, Owner, Space
from exdbsql.schema.isolation.lock_modes import CONFLICTS

WATCH_S: Final = 2.0
"""How long a space is watched after its last request with `most`."""

_MOST_LOCKS: Final = 4096
_MOST_KEYS: Final = 512


class ReleasedKeys:
    """The recent releases of one lock table.

    Attributes:
        watched: the spaces whose releases are recorded, with the time at which that ends.
    """

    def __init__(self, table: LockTable) -> None:
        self.watched: dict[Space, float] = {}
        self._table = table
        self._locks: deque[tuple[int, Space, int, tuple[Hashable, ...]]] = deque(maxlen=_MOST_LOCKS)

    def record(self, owner: Owner, position: int) -> None:
        """Remember the locks that an owner is about to release, when the server has applied `position`."""
        for space, mode, keys in self._table.held_by(owner):
            if space in self.watched and len(keys) <= _MOST_KEYS:
                self._locks.append((position, space, mode, tuple(keys)))

    def omit_from(self, request: LockRequest) -> bool:
        """Remove the candidates that were released after `request.after`. Return whether any remain."""
        self.watched[request.space] = self._table.now + WATCH_S
        if request.after:
            released: set[Hashable] = set()
            for _, space, mode, keys in takewhile(lambda lock: lock[0] > request.after, reversed(self._locks)):
                if space == request.space and mode & CONFLICTS[request.mode]:
                    released.update(keys)
            request.order = [key for key in request.order if key not in released]
        return bool(request.order)

    def expire(self) -> None:
        """Stop watching the spaces whose time has passed."""
        self.watched = {space: end for space, end in self.watched.items() if end > self._table.now}
        if not self.watched:
            self._locks.clear()
