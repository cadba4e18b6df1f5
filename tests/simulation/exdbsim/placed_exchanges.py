"""Exchanges in many steps between nodes that place their DISTRIBUTED tables differently.

By its id and the seed, a node keeps them in memory, on disk, or in memory until an exchange spills and moves them.
"""

from unittest.mock import patch

from exdbsim.durable_exchanges import DurableExchanges
from exdbsim.staged_exchanges import StagedExchanges
from exdbsql.engine.distributed.prepared_exchange import PreparedExchange
from exdbsql.engine.mvcc import moves
from exdbsql.engine.mvcc.dots import dot_space
from exdbsql.engine.placement import settings
from exdbsql.engine.placement.placement import Placement
from exdbsql.replication.detached.detachment import KeptTables
from exdbsql.schema.model.objects.table import TableKind

OPTIONS = ("disk", "auto", "memory")


class PlacedExchanges(StagedExchanges):
    """The world without data directories. `spills` counts the tables whose incoming rows went to disk."""

    spills = 0

    def run(self):
        disks, move = set(), KeptTables._move

        def option_of(placement, table):
            disks.add(placement._database.disk)
            is_distributed = table.kind is TableKind.DISTRIBUTED
            return OPTIONS[(self.seed + placement._database.node_id) % 3] if is_distributed else "memory"

        def allows_disk(placement, table):
            return option_of(placement, table) != "memory"

        def should_spill(pending, incoming, placement):
            spills = incoming.spilled is None and pending.is_large and allows_disk(placement, incoming.store.definition)
            self.spills += spills
            return spills

        def restore_table(kept, old, store):
            """A table on disk gets its dots back in batches, all under the commit lock."""
            with self.ledger.one_step(kept._engine):
                move(kept, old, store)

        try:
            with (
                patch.object(settings, "DEFAULT", settings.StorageSettings(cache=1 << 22, spill=1500)),
                patch.multiple(Placement, option_of=option_of, allows_disk=allows_disk, _start_mover=lambda _: None),
                patch.object(PreparedExchange, "should_spill", should_spill),
                patch.object(KeptTables, "_move", restore_table),
                patch.object(moves, "STEP_ROWS", 2),
                patch.object(dot_space, "SPAN_BITS", 2),
            ):
                super().run()
        finally:
            for disk in disks:
                disk.close()


class PlacedDurableExchanges(PlacedExchanges, DurableExchanges):
    """The same with real data directories."""
