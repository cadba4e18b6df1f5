"""TRUNCATE as one record, beside writers, foreign keys and new layouts, under crashes and partitions.

After every entry, each child has its parent. A SERIALIZABLE transaction that reads parent 0 by key records a witness,
and TRUNCATE removes the witnesses that it sees, so no witness may exist without that parent.

`FreeingMachine` empties its replaced tables as early as it may. A snapshot that is read slowly must not change by that.
"""

from unittest.mock import patch

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.database import reclaimer
from exdbsql.engine.ddl.truncation import replace_by_empty
from exdbsql.engine.replication.replicated_state import export_replicated
from exdbsql.engine.txn.certifying.certification import CertificationHistory
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.types.codec import unpack
from logged_ddl import execute_ddl


class TruncatingMachine(EngineMachine):
    schema = SCHEMA + (
        "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE witness (id int PRIMARY KEY);"
        "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent); CREATE INDEX ON child (parent);"
    )
    ddl_share = 0

    def _works(self):
        return self._insert, self._insert, self._witness, self._witness, self._truncate, self._truncate, self._alter

    def _insert(self, transaction, rng):
        transaction.check_tables(("parent", "child"))
        self._run(transaction, "INSERT INTO parent VALUES (0) ON CONFLICT DO NOTHING")
        self._run(transaction, f"INSERT INTO child VALUES ({rng.getrandbits(30)}, 0)")

    def _witness(self, transaction, rng):
        if transaction.isolation == "serializable" and self._rows(transaction, "SELECT id FROM parent WHERE id = 0"):
            self._run(transaction, f"INSERT INTO witness VALUES ({rng.getrandbits(30)})")

    def _truncate(self, transaction, rng):
        self._run(transaction, "DELETE FROM witness")
        transaction.emptied |= {transaction.table("witness")}
        replace_by_empty(self.engine, transaction, [*map(transaction.table, ("parent", "child"))], SUPERUSER)
        if rng.random() < 0.3:
            self._insert(transaction, rng)

    def _alter(self, transaction, rng):
        execute_ddl(transaction, "ALTER TABLE child DROP IF EXISTS n, ADD n int DEFAULT 7")
        self._run(transaction, "DELETE FROM child WHERE id % 3 = 0")

    def _look(self):
        super()._look()
        parent, child, witness = map(self.engine.table, ("parent", "child", "witness"))
        child.check()
        assert parent.count() or not child.count(), "a child has no parent"
        assert parent.count() or not witness.count(), "a reader has missed the truncation"


class FreeingMachine(TruncatingMachine):
    """Its clients keep no transaction open, so only the slow snapshot prolongs a grace period."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._reclaimer, self._reading = reclaimer.Reclaimer(self.engine, bool, list, is_node=True), iter(())
        self.engine.hooks.on_discarded = lambda storage, tables: self._reclaimer.note({}, tables)

    def command(self, rng):
        return super().command(rng) or (self._commit(self._open.pop()) if self._open else None)

    def restore(self, chunks):
        self._reading = iter(())
        super().restore(chunks)

    def _look(self):
        if not next(self._reading, False):
            self._reading = self._read_slowly()
        for _ in range(2):  # A table that is dropped during a grace period belongs to the next one.
            self._reclaimer._needs_grace = True
            self._reclaimer._advance_grace()
        super()._look()

    def _read_slowly(self):
        with patch.dict(self.engine.sequences._upcoming, {0: 1}):  # Its chunk lies between the rows and the history.
            expected, chunks, sent = list(export_replicated(self.engine)), export_replicated(self.engine), []
        for chunk in chunks:
            sent.append(chunk)
            yield True
        assert content_of(sent) == content_of(expected), "a snapshot has changed"


def content_of(chunks):
    parts = list(map(unpack, chunks))
    rows = {(part[1], *row) for part in parts if part[0] == "rows" for row in part[3]}
    return rows, [part for part in parts if part[0] == "memory"]


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_replaced_tables_are_freed_beside_snapshots(seeds):
    for seed in seeds:
        run_seed(seed, machine=FreeingMachine)


@pytest.mark.slow
def test_a_missing_grace_period_is_found(monkeypatch):
    monkeypatch.setattr(reclaimer._GracePeriod, "is_over", lambda self: True)
    assert first_failure(range(5), lambda replica: None, FreeingMachine, says="has dropped or altered") is not None


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_truncation_is_certified(seeds):
    for seed in seeds:
        run_seed(seed, machine=TruncatingMachine)


@pytest.mark.slow
def test_a_read_that_ignores_the_truncation_is_found(monkeypatch):
    monkeypatch.setattr(CertificationHistory, "has_replaced", lambda *arguments, only_rows: False)
    assert first_failure(range(30), lambda replica: None, TruncatingMachine, says="missed the truncation") is not None
