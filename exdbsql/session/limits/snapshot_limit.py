"""Ends the session with the oldest snapshot, before the row versions that it preserves exhaust the node's memory.

A node must apply the commits of other nodes, so refusing writes would not stop that growth. The session ends as a whole,
because it may be idle or blocked, and its cursors outlive a transaction. The node's own snapshots are never ended.
"""

import logging
from time import monotonic
from typing import Final, Protocol

from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.memory.allocator import release_free_memory
from exdbsql.schema.sqlstate import SNAPSHOT_TOO_OLD
from exdbsql.schema.threads.jobs import LOW
from exdbsql.schema.threads.on_demand import OnDemand
from exdbsql.schema.threads.steps import BLOCKED, Steps
from exdbsql.session.limits.process_memory import resident_bytes

log = logging.getLogger("exdbsql.service")

TIGHT: Final = 0.75
"""A smaller process ends no snapshot. This is below the share at which the node refuses the writes of other clients."""

OLD_SHARE: Final = 0.125
"""The old versions must take so much of the budget. Otherwise they are not the cause."""

GRACE_S: Final = 0.5
"""A younger snapshot is never ended."""

_POLL_S: Final = 0.05


class _Owner(Protocol):
    """The `locker` of a session's snapshot."""

    ended_by: Error | None

    def end_with(self, error: Error) -> None: ...


class SnapshotLimit:
    """The limit of one node, whose process may use `total_bytes`."""

    def __init__(self, engine: EngineState, total_bytes: int) -> None:
        self._engine, self._total_bytes = engine, total_bytes
        priority = LOW._replace(longest_s=_POLL_S, blocked_s=_POLL_S)
        self._job = OnDemand(engine.jobs, "snapshot limit", priority, self._steps)

    def watch(self, resident: int) -> None:
        """Examine the old versions in the background, if a process of this size needs that."""
        if resident > self._total_bytes * TIGHT and self._engine.pruner.unpruned:
            self._job.request()

    def _steps(self) -> Steps[None]:
        engine = self._engine
        version, end_of_grace = engine.head[0], monotonic() + GRACE_S
        while monotonic() < end_of_grace:
            yield BLOCKED
        while (owner := self._oldest_owner(version)) is not None and self._excess_bytes():
            if owner.ended_by is None:
                self._free_unread()
                if size := self._excess_bytes():
                    error = _too_old(size)
                    log.warning("%s. %s", error.message, error.detail)
                    owner.end_with(error)
            yield BLOCKED

    def _oldest_owner(self, version: int) -> _Owner | None:
        """The session that holds the oldest snapshot, if that is from before `version`."""
        oldest = self._engine.snapshots.oldest()
        return None if oldest is None or oldest[0] >= version else getattr(oldest[1], "locker", None)

    def _excess_bytes(self) -> int:
        """The size of the old versions if they exceed the limit, or 0."""
        size = self._engine.pruner.old_bytes() if resident_bytes() > self._total_bytes * TIGHT else 0
        return size if size > self._total_bytes * OLD_SHARE else 0

    def _free_unread(self) -> None:
        pruner = self._engine.pruner
        with self._engine.commit_lock:
            pruner.prune_tables(is_urgent=True)
            pruner.thin(pruner.unpruned)
        pruner.prune_if_wanted()
        release_free_memory()


def _too_old(size: int) -> OperationalError:
    return OperationalError(
        "snapshot too old: terminating the connection whose transaction, cursor or backup has the oldest snapshot",
        sqlstate=SNAPSHOT_TOO_OLD,
        detail=f"Old row versions take about {size // 2**20} MB, and the node is short of memory.",
        hint="Connect again. End transactions and close cursors sooner, or raise the node's memory.",
    )
