"""Nodes whose snapshots store rows by column. A node that has read one must have exactly the rows of the others."""

from random import Random
from unittest.mock import patch
from zlib import crc32

from column_workload import EXTENSIONS, TYPES, contents, statements

from exdbsim.engine_machine import SCHEMA, EngineMachine, Work
from exdbsim.world import World
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.types import column_batches
from logged_ddl import execute_ddl

LARGE_ROWS = 6


class ColumnMachine(EngineMachine):
    """Writes and alters tables of many column types."""

    schema = SCHEMA + TYPES + EXTENSIONS
    ddl_share = 0

    def __init__(self, node_id: int) -> None:
        super().__init__(node_id)
        self.replication.log.bound_chunks(3 * LARGE_ROWS, 3000)

    def _works(self) -> tuple[Work, ...]:
        return (self._change,)

    def _change(self, transaction: Transaction, rng: Random) -> None:
        self.engine.row_ids._next = rng.getrandbits(60)  # the real ids depend on the clock
        for text in statements(rng, transaction.dictionary, LARGE_ROWS):
            (execute_ddl if text.startswith(("CREATE", "ALTER")) else self._run)(transaction, text)

    def _look(self) -> None:
        super()._look()
        for store in self.engine.tables.values():
            store.check()
        self._contents = crc32(repr(contents(self.engine)).encode())

    _contents = crc32(b"{}")

    def digest(self) -> int:
        """Unlike the digest of a table, it covers row ids and the classes of values."""
        return self._contents


class ColumnWorld(World):
    """The limits are lowered, so that small tables have several chunks and batches."""

    def __init__(self, seed: int, trace: bool = False) -> None:
        super().__init__(seed, trace=trace, gentle=True, machine=ColumnMachine, ranks=(1, 1, 1), disks=seed % 2 == 1)

    def run(self) -> None:
        with patch.multiple(column_batches, FEWEST_ROWS=LARGE_ROWS, BATCH_ROWS=2 * LARGE_ROWS):
            super().run()
