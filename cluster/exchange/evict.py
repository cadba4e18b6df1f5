"""The origin of an eviction, which removes rows from this node only. It needs no quorum.

1. The origin asks each named node to confirm. That node syncs its log and answers with its inventories, the *receipts*.
2. The origin removes the rows that all receipts cover (engine/distributed/eviction.py).

A node gives no receipt for a table while it is evicting that table, and later receipts exclude what it has evicted. A
receipt for a row therefore precedes the giver's own eviction of that row. In a ring of nodes that name each other, every
eviction would have to begin before the next one. That is impossible, so one copy remains.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.operations import Operation
from exdbsql.cluster.information import ExchangeReport
from exdbsql.schema.distribution.shipment import Condition, Inventory, Phase, Progress
from exdbsql.schema.errors import ClusterError, Error, ProtocolError, invalid_option
from exdbsql.schema.threads.steps import Steps


def check_receivers(node_id: int, nodes: Sequence[int]) -> None:
    """Raise ProgrammingError unless `nodes` are one or more other nodes."""
    if not nodes or node_id in nodes:
        raise invalid_option(
            f"node {node_id} cannot confirm its own eviction" if nodes else "an eviction must name at least one node",
            hint="Name the other nodes that keep the rows.",
        )


class Evict(Operation):
    """Collects the receipts, and then evicts."""

    def __init__(self, conditions: Mapping[str, Condition | None], *arguments: Any) -> None:
        super().__init__(*arguments)
        self._conditions = conditions
        self._asked = set(self.nodes)
        self._receipts: dict[int, dict[str, Inventory]] = {}

    def start(self) -> None:
        for node in filter(self._store.is_confined, self.nodes):
            message = f"node {node} is a confined site, so it cannot confirm an eviction"
            raise invalid_option(message, hint="Name only trusted nodes.")
        self._evict = self._store.plan_eviction(self._conditions)
        ids = self._store.distributed_tables()
        self._table_ids = {ids.get(table) for table in self._conditions}
        request = frames.frame(frames.CONFIRM, self.name, list(self._conditions), self._store.is_durable)
        for node in self.nodes:
            if not self._host.send_bulk(node, request):
                self.lost(node)

    def refuse_receipts(self, tables: Sequence[str]) -> None:
        """Raise a retryable ClusterError if this operation evicts one of the tables, even under an earlier name."""
        ids = self._store.distributed_tables()
        for table in tables:
            if ids.get(table) in self._table_ids:
                raise ClusterError(f"table {table} is being evicted, so its rows cannot be confirmed", retryable=True)

    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        if sender not in self._asked or not fields or step not in (frames.VECTORS, frames.FAILED):
            raise ProtocolError(f"unexpected exchange step {step}")
        if step == frames.FAILED:
            raise frames.error_from_wire(fields[0], sender)
        self._receipts[sender] = frames.inventories_from_wire(fields)
        if self._receipts[sender].keys() != self._conditions.keys():
            raise ProtocolError("a node confirmed other tables than it was asked for")
        self._asked.discard(sender)
        if not self._asked:
            self._run(self._remove_rows())

    def _remove_rows(self) -> Steps[None]:
        evicted, kept = yield from self._evict(self._receipts)
        self.finish(ExchangeReport(evicted=evicted, kept=kept))

    def progress(self) -> Progress:
        return Progress(Phase.CHECKING if self._asked else Phase.APPLYING)

    def lost(self, node_id: int) -> None:
        if node_id in self._asked:
            self.fail(ClusterError(f"node {node_id} did not answer, so nothing was evicted", retryable=True))

    def give_up(self) -> None:
        if self._asked:
            self.lost(min(self._asked))

    def stop(self) -> None:
        self.fail(ClusterError("this node stopped or left its cluster before the eviction ended", retryable=True))

    def fail(self, error: Error) -> None:
        self.finish(error)
