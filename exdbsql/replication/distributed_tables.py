"""Adapts the engine's DISTRIBUTED tables to the cluster's exchange interface.

The engine writes log records. This module decides when a durable node syncs them.
"""

from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from typing import Final, cast

from exdbsql.cluster.state_machine import Vector
from exdbsql.engine.distributed.eviction import Counts, Receipts
from exdbsql.engine.distributed.exchange import Exchange, KeysOf, Pieces, Shipped
from exdbsql.schema.distribution.shipment import Condition
from exdbsql.schema.errors import ClusterError, OperationalError
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.threads.steps import Steps

SYNC_ROWS: Final = 30_000
"""The log is synced after this many staged rows, so that no commit's sync has to write much more."""


class EngineTables:
    """The :class:`~exdbsql.cluster.state_machine.DistributedTables` over an engine.

    Args:
        exchange: the engine's part.
        sync: returns when the disk of a durable node has what the engine has written; None in memory.
    """

    def __init__(self, exchange: Exchange, sync: Callable[[], None] | None = None) -> None:
        self.vectors = exchange.vectors
        self.distributed_tables = exchange.distributed_tables
        self.inventories = exchange.inventories
        self.sweep = exchange.sweep
        self.is_durable = sync is not None
        self.count_unknown_to = exchange.count_unknown_to
        self.map_on_disk = exchange.map_on_disk
        self.free_disk_bytes = exchange.free_disk_bytes
        self.progress = exchange.progress
        self.replaced = exchange.replaced
        self.overruled = exchange.overruled
        self.quarantined = exchange.quarantined
        self.prepare_quarantined = exchange.prepare_quarantined
        self.record_abandoned_dots = exchange.record_abandoned_dots
        self.is_confined = exchange.is_confined
        self.read_keys = exchange.read_keys
        self.kept = exchange.kept
        self._exchange = exchange
        self._sync = sync

    def keep(self, operation: str) -> Steps[bool]:
        """Persist a prepared operation on a durable node."""
        if self._sync is None:
            return True
        is_written = yield from _syncing(self._exchange.keep(operation), self._sync)
        if is_written:
            self._sync()
        return is_written

    def finish(self, operation: str, commit: bool) -> Steps[None]:
        """Commit or abort the incoming rows. The requester is answered only once they are durable."""
        steps = self._exchange.finish(operation, commit)
        if commit and self._sync is not None:
            yield from _syncing(steps, self._sync)
            self._sync()
        else:
            yield from steps

    def read_changes(self, wanted: Mapping[str, Vector], filters: Mapping[str, str]) -> Pieces:
        """Yield the rows and tombstones that each table's vector does not cover."""
        return self._synced(self._exchange.read_changes(wanted, filters))

    def deliver(self, site: int, wanted: Mapping[str, Vector], filters: Mapping[str, str], keys_of: KeysOf) -> Pieces:
        """Like `read_changes`, for a confined site."""
        return self._synced(self._exchange.deliver(site, wanted, filters, keys_of))

    def _synced(self, pieces: Pieces) -> Pieces:
        """A durable node syncs its changes first, because a commit replayed from the log would get different dots."""
        sync = self._sync
        with closing(pieces):
            for piece in pieces:
                if piece is not None and sync is not None:
                    sync()
                    sync = None
                yield piece

    def prepare(self, operation: str, shipped: Shipped, keep: str | None) -> Steps[list[dict[str, int]]]:
        """Validate incoming rows and reserve their keys until the outcome is known."""
        return self._exchange.prepare(operation, shipped, keep)

    def sync_receipts(self, needs_disk: bool) -> None:
        """Make all received rows durable, because another node will evict them."""
        if self._sync is not None:
            if not self._exchange.is_logging:
                raise ClusterError("the rows are not on disk yet, so nothing was evicted", retryable=True)
            self._sync()
        elif needs_disk:
            raise OperationalError(
                "an in-memory node cannot confirm the rows of a durable node",
                sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
                hint="Name only durable nodes in RECEIVED BY.",
            )

    def plan_eviction(self, conditions: Mapping[str, Condition | None]) -> Callable[[Receipts], Steps[Counts]]:
        """Bind conditions to their tables. The requester is answered only once the eviction is durable."""
        evict, sync = self._exchange.plan_eviction(conditions), self._sync or (lambda: None)

        def evict_durably(receipts: Receipts) -> Steps[Counts]:
            with closing(evict(receipts)) as steps:
                counts = yield from _syncing(steps, sync)
            sync()
            return counts

        return evict_durably

    def has_tombstones(self, table: str) -> bool:
        """Whether deleted rows of a table are remembered."""
        return self._exchange.tombstones(table) > 0


def _syncing[T](steps: Steps[T], sync: Callable[[], None]) -> Steps[T]:
    unsynced = 0
    while True:
        try:
            cost = next(steps)
        except StopIteration as end:
            return cast(T, end.value)
        unsynced += cost
        if unsynced >= SYNC_ROWS:
            unsynced = 0
            with suppress(OperationalError):  # the steps must go on; the log repeats the error at its next use
                sync()
        yield cost
