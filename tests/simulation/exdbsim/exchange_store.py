"""What a node's engine does for an exchange, seen from outside: what was prepared, what was taken, and by which dots."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from exdbsim.checks import Violation
from exdbsim.dot_ledger import DotLedger, Place
from exdbsql.engine.database import Database
from exdbsql.engine.txn.certifying.write_set import key_from_wire
from exdbsql.replication.distributed_tables import EngineTables
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.shipment import TableShipment
from exdbsql.schema.threads.steps import Steps

Finished = Callable[[str, bool], None]
"""Is told what became of a prepared operation."""


class CheckedStore(EngineTables):
    """Tells the world what becomes of prepared operations, and the ledger of dots what they bring."""

    def __init__(
        self,
        node_id: int,
        engine: Database,
        ledger: DotLedger,
        finished: Finished,
        sync: Callable[[], None] | None = None,
    ) -> None:
        super().__init__(engine.exchange, sync)
        self._node = node_id
        self._engine = engine
        self._ledger = ledger
        self._finished = finished
        self.finish = self._checked_finish
        self.sweep = self._checked_sweep
        self._open: dict[str, list[tuple[Any, int, Any]]] = {}
        """What was prepared: the dots of a table, its number, and the key of a row."""
        self._incoming: dict[str, dict[Place, frozenset[Dot]]] = {}

    def prepare(
        self, operation: str, shipped: Sequence[tuple[int, Sequence[TableShipment]]], keep: str | None
    ) -> Steps[list[dict[str, int]]]:
        shipped = [(source, list(shipments)) for source, shipments in shipped]
        result = yield from super().prepare(operation, shipped, keep)
        pending = self._exchange._pending[operation]
        self._open[operation] = [
            (one.store.distributed, one.store.definition.id, key)
            for one in pending.incoming.values()
            for key, row in one.writes.items()
            if row is not None
        ]
        incoming = self._incoming[operation] = {}
        for _, shipments in shipped:
            for shipment in shipments:
                table = self._engine.tables[shipment.table].definition.id
                for key, _, origin, counter in shipment.changes:
                    place = table, key_from_wire(key)
                    incoming[place] = incoming.get(place, frozenset()) | {(origin, counter)}
        return result

    def _checked_finish(self, operation: str, commit: bool) -> Steps[None]:
        pending = self._exchange._pending.get(operation)
        expected = self._open.get(operation, []) if pending is not None and commit else []
        steps = EngineTables.finish(self, operation, commit)
        while True:
            self._ledger.incoming = self._incoming.get(operation, {})
            try:
                cost = next(steps, None)
            finally:
                self._ledger.incoming = None
            if cost is None:
                break
            # A row may be deleted as soon as its key is released.
            expected = [one for one in expected if self._engine.tables_by_id[one[1]].newest(one[2]) is None]
            yield cost
        self._ledger.check(self._node, self._engine)
        for dots, table, key in expected:
            store = self._engine.tables_by_id[table]
            if store.distributed is dots and store.newest(key) is None:  # else the node gave up the rows of this table
                raise Violation(f"{operation} was taken on node {self._node} without {key} of table {table}")
        if operation in self._open:
            del self._open[operation]
            self._finished(operation, commit)

    def _checked_sweep(self, *arguments: Any) -> Steps[None]:
        yield from self._exchange.sweep(*arguments)
        self._ledger.check(self._node, self._engine)
