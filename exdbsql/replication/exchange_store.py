"""Adapts the engine's DISTRIBUTED tables to the cluster's exchange interface.

The engine and the cluster do not import each other, so this module converts between their change classes.
"""

from collections.abc import Callable, Sequence

from exdbsql.cluster.state_machine import TableShipment, Vector
from exdbsql.engine.replication.distributed import Exchange


class ClusterExchangeStore:
    """The :class:`~exdbsql.cluster.state_machine.ExchangeStore` over an engine.

    Args:
        exchange: the engine's part.
        sync: returns when the disk of a durable node has what the engine has written; None in memory.
    """

    def __init__(self, exchange: Exchange, sync: Callable[[], None] | None = None) -> None:
        self.vectors = exchange.vectors
        self.distributed_tables = exchange.distributed_tables
        self.forget_tombstones = exchange.forget_tombstones
        self.count_unknown_to = exchange.count_unknown_to
        self.kept = exchange.kept
        self._exchange = exchange
        self._sync = sync

    def keep(self, operation: str) -> bool:
        """Persist a prepared operation on a durable node."""
        if self._sync is None:
            return True
        is_written = self._exchange.keep(operation)
        if is_written:
            self._sync()
        return is_written

    def finish(self, operation: str, commit: bool) -> None:
        """Commit or abort the incoming rows. The requester is answered only once they are durable."""
        self._exchange.finish(operation, commit)
        if commit and self._sync is not None:
            self._sync()

    def changes_unknown_to(self, table: str, vector: Vector) -> TableShipment:
        """Return the rows and tombstones of `table` that `vector` does not cover.

        A durable node syncs them first, because a commit replayed from the log would get different dots (R10,
        version-vector merge).
        """
        shipment = self._exchange.changes_unknown_to(table, vector)
        if self._sync is not None:
            self._sync()
        return TableShipment(shipment.table, shipment.vector, shipment.changes, shipment.form)

    def prepare(
        self, operation: str, shipped: Sequence[tuple[int, Sequence[TableShipment]]], keep: str | None
    ) -> list[dict[str, int]]:
        """Validate incoming rows and reserve their keys until the outcome is known."""
        return self._exchange.prepare_all(operation, shipped, keep)

    def has_tombstones(self, table: str) -> bool:
        """Whether deleted rows of a table are remembered."""
        return self._exchange.tombstones(table) > 0
