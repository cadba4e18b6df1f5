"""Certification validates the rows that a transaction with DDL has selected FOR SHARE."""

import pytest

from exdbsim.engine_machine import PEOPLE, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.reading.read_set import TableReads
from logged_ddl import execute_ddl


class SharedRows(EngineMachine):
    """Under REPEATABLE READ, only the shared row of a colleague prevents write skew."""

    ddl_share = 0

    def _works(self):
        return (self._leave_to_a_colleague,)

    def _leave_to_a_colleague(self, transaction, rng):
        execute_ddl(transaction, f"CREATE SEQUENCE s{rng.getrandbits(40)}")
        own, colleague = rng.sample(range(PEOPLE), 2)
        [(is_present,)] = self._rows(transaction, f"SELECT present FROM duty WHERE id = {colleague}")
        shared = TableReads()
        shared.keys.add(colleague)
        transaction.shared = {transaction.table("duty"): shared}
        self._run(transaction, f"UPDATE duty SET present = {not is_present} WHERE id = {own}")


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_somebody_stays_on_duty(seeds):
    worlds = (run_seed(seed, machine=SharedRows, disks=seed % 2 == 1) for seed in seeds)
    committed = [max(node.machine.effective for node in world.nodes) for world in worlds]
    assert sum(committed) > 5 * len(seeds)  # Without commits, the invariants hold trivially.


@pytest.mark.slow
def test_an_entry_without_the_shared_rows_is_found(monkeypatch):
    monkeypatch.setattr(commits, "with_replaced_tables", lambda reads, transaction: {})
    assert first_failure(range(20), lambda replica: None, SharedRows, says="write skew") is not None
