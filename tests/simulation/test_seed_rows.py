"""Competing and late proposals of seed rows, under crashes and partitions: at most one takes effect."""

from functools import cache

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine, dictionary_of
from exdbsim.runs import first_failure, run_seed
from exdbsql.database.startup_schema import load_startup_schema, split_seed
from exdbsql.engine.database import Database
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.replication.cluster_seed import cluster_seed


def seed_command(number):
    """Seeds with different numbers share no key, like those with random keys."""
    dictionary, seed = split_seed(load_startup_schema(f"{SCHEMA} INSERT INTO ledger VALUES (-1, {number})"))
    base = dictionary_of(SCHEMA)
    return cluster_seed(seed, dictionary, base).pending_command(Database(base))


@pytest.fixture
def machine():
    command_of = cache(seed_command)

    class SeedingMachine(EngineMachine):
        seeded = 0

        def command(self, rng):
            if not self.engine.applied_position or rng.random() < 0.1:
                return command_of(rng.randrange(5))
            return super().command(rng)

        def _look(self):
            super()._look()
            seeds = [row for row in self.engine.tables["ledger"].rows_at().values() if row[0] == -1]
            assert len(seeds) == bool(self.engine.applied_position), f"seeded {len(seeds)} times"
            SeedingMachine.seeded += len(seeds)

    return SeedingMachine


def test_exactly_one_proposal_takes_effect(machine):
    for seed in range(6):
        run_seed(seed, machine=machine, disks=seed % 2 == 1)
    assert machine.seeded


def test_a_seed_that_commits_at_any_position_is_found(machine, monkeypatch):
    def any_position(delta, tables, sequences, is_seed):
        return ResolvedDdl(delta, tables, sequences=sequences)

    monkeypatch.setattr("exdbsql.replication.cluster_seed.ResolvedDdl", any_position)
    assert first_failure(range(6), lambda replica: None, machine, says="seeded 2 times") is not None
