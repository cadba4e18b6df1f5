"""Nodes that collect DISTRIBUTED rows under READ COMMITTED, while node 0 alters and recreates their table.

1. Each committed row is in the table with its dot, or exactly once in a saved script.
2. A writer on another node fails only if the table was dropped, or if a new index refuses its row.
3. Each row has all current columns, and can be updated.
"""

import re
from pathlib import Path
from random import Random
from tempfile import mkdtemp

from exdbsim.engine_machine import SCHEMA, EngineMachine, Work
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, DataError
from logged_ddl import execute_ddl

READING = "CREATE DISTRIBUTED TABLE reading (id int PRIMARY KEY, raw text);"
CHANGES = (
    *["ALTER TABLE reading ADD c{n} int DEFAULT 7", "ALTER TABLE reading ALTER id TYPE bigint"] * 2,
    "CREATE INDEX IF NOT EXISTS parsed ON reading ((raw::int))",
    f"DROP TABLE reading; {READING}",
)


class CollectingMachine(EngineMachine):
    """The test sets `folder`."""

    schema = SCHEMA + READING
    ddl_share = 0
    folder: Path

    def __init__(self, node_id: int) -> None:
        super().__init__(node_id)
        self._saved = Path(mkdtemp(dir=self.folder))
        self.replication.save_rows_in(self._saved, {0})
        self._writers: list[tuple[Transaction, int, int]] = []
        self._collected: list[int] = []

    def _works(self) -> tuple[Work, ...]:
        return (self._transfer if self.node_id else self._migrate,)

    def _migrate(self, transaction: Transaction, rng: Random) -> None:
        execute_ddl(transaction, rng.choice(CHANGES).format(n=rng.getrandbits(30)))

    def command(self, rng: Random) -> bytes | None:
        if self.node_id and not self.replication._kept:
            self._collect(rng)
        return super().command(rng)

    def _collect(self, rng: Random) -> None:
        table_id = self.engine.dictionary.table("reading").id
        if len(self._writers) > 1:
            writer, key, written_id = self._writers.pop(0)
            try:
                writer.commit()
                self._collected.append(key)
            except ConflictError:
                assert written_id != table_id, "a writer got 40001"
            except DataError:
                assert "parsed" in self.engine.dictionary.indexes
        writer, key = self.engine.begin(isolation="read committed"), rng.getrandbits(30)
        start = writer.savepoint()
        self._run(writer, "UPDATE reading SET id = id")
        writer.rollback_to(start)
        raw = "1" if "parsed" in self.engine.dictionary.indexes else "n/a"
        self._run(writer, f"INSERT INTO reading VALUES ({key}, '{raw}')")
        self._writers.append((writer, key, table_id))

    def _look(self) -> None:
        super()._look()
        if self.replication._kept:
            return
        store = self.engine.tables["reading"]
        rows, scripts = store.rows_at(), "".join(path.read_text() for path in self._saved.glob("*.sql"))
        saved = map(int, re.findall(r"VALUES \(CAST\('(\d+)'", scripts))
        assert sorted([*rows, *saved]) == sorted(self._collected), "rows are lost or repeated"
        assert all(map(store.distributed.get, rows)), "a row has lost its dot"
        added = (7,) * (len(store.definition.columns) - 2)
        assert all(row[2:] == added for row in rows.values()), "a row lacks a column"
