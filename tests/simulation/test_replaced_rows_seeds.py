"""Entries that replace all rows and change their type, and inserts of nodes that start with the same row IDs each time."""

from types import SimpleNamespace

import advisory_failures
import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.migration_machine import MigrationMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.mvcc.tables import row_ids

SEEDS = [pytest.param(range(2), marks=pytest.mark.slow), pytest.param(range(2, 40), marks=pytest.mark.soak)]


class BackfillMachine(MigrationMachine):
    """Only the even nodes have a memory limit, and so measure their rows."""

    def __init__(self, node_id):
        self.memory_limit = None if node_id % 2 else 1 << 30
        super().__init__(node_id)

    def _works(self):
        return self._write, self._backfill

    def _backfill(self, transaction, rng):
        self._run(transaction, "UPDATE stock SET note = 1")
        self._convert(transaction, rng)


class KeylessMachine(EngineMachine):
    """The ledger, which must keep one row for each commit, has no primary key."""

    schema = SCHEMA.replace(", PRIMARY KEY (node, number)", "")


@pytest.fixture
def stopped_clock(monkeypatch):
    monkeypatch.setattr(row_ids, "time", SimpleNamespace(time=lambda: 1.8e9))


@pytest.mark.parametrize("seeds", SEEDS, ids=["few", "many"])
def test_all_nodes_apply_a_backfill_with_a_change_of_type(seeds):
    for seed in seeds:
        run_seed(seed, machine=BackfillMachine, disks=seed % 2 == 1)


@pytest.mark.slow
def test_a_failing_estimate_is_found_and_changes_no_outcome(monkeypatch):
    def measure_with_new_types(old, store, projection, omitted):
        return store.size_of_rows(map(projection.convert, omitted))

    monkeypatch.setattr("exdbsql.engine.mvcc.memory.takeover.converted_size", measure_with_new_types)
    for seed in range(2):
        run_seed(seed, machine=BackfillMachine)
    assert "could not estimate a size" in advisory_failures.take()


@pytest.mark.parametrize("seeds", SEEDS, ids=["few", "many"])
def test_no_insert_replaces_a_row(stopped_clock, seeds):
    for seed in seeds:
        run_seed(seed, machine=KeylessMachine, disks=seed % 2 == 1)


@pytest.mark.slow
def test_unchecked_row_ids_are_found(stopped_clock, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.writes.rows._has_rows", lambda *arguments: False)
    assert first_failure(range(30), lambda replica: None, KeylessMachine, says="rows in the ledger") is not None
