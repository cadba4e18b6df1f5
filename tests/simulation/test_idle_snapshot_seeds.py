"""READ COMMITTED transfers stay open while the entries and snapshots of other nodes prune their row versions."""

from types import SimpleNamespace

import pytest

from exdbsim.engine_machine import EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.shared import pruning
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED

SEEDS = [pytest.param(range(2), marks=pytest.mark.slow), pytest.param(range(2, 40), marks=pytest.mark.soak)]


class IdleMachine(EngineMachine):
    """A transaction takes a new snapshot before its commit, so certification cannot find a lost update."""

    def _works(self):
        return self._transfer, self._transfer, self._claim

    def _work(self, rng):
        transaction = super()._work(rng)
        if type(transaction) is Transaction:
            transaction.isolation, transaction.locker = READ_COMMITTED, SimpleNamespace(is_idle=True)
        return transaction

    def _commit(self, transaction):
        if transaction.isolation == READ_COMMITTED:
            transaction.locker.is_idle = False
            try:
                transaction.refresh()
            except ConflictError:
                transaction.rollback()
                return None
        return super()._commit(transaction)


@pytest.fixture(autouse=True)
def release_always(monkeypatch):
    monkeypatch.setattr(pruning, "LEAST_CHANGES", 0)
    monkeypatch.setattr(pruning, "CHANGES_PER_SNAPSHOT", 0)
    monkeypatch.setattr("exdbsql.engine.txn.shared.pruning._PRUNE_EVERY", 1)


@pytest.mark.parametrize("seeds", SEEDS, ids=["few", "many"])
def test_a_release_loses_no_update(seeds):
    for seed in seeds:
        run_seed(seed, machine=IdleMachine, disks=seed % 2 == 1)


@pytest.mark.slow
def test_unrecorded_stale_keys_are_found(monkeypatch):
    monkeypatch.setattr(pruning, "_note_stale_keys", lambda transaction, released: True)
    assert first_failure(range(30), lambda replica: None, IdleMachine, says="the accounts' sum") is not None
