"""A transaction keeps its writes and its serializable reads when savepoints undo DDL."""

import pytest

from exdbsim.engine_machine import EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.reading.read_set import TableReads
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.transaction import Transaction
from logged_ddl import execute_ddl

RESHAPE = "ALTER TABLE account DROP IF EXISTS note, ADD note text"


class Savepoints(EngineMachine):
    """The savepoints lie between the two halves of a transfer, so a lost write changes the sum."""

    ddl_share = 0

    def _works(self):
        return self._transfer, self._interrupted_transfer

    def _interrupted_transfer(self, transaction, rng):
        execute_ddl(transaction, RESHAPE)
        self._run(transaction, "UPDATE account SET balance = balance - 1 WHERE id = 0")
        marks = []
        for statement in rng.choice((RESHAPE, "DROP TABLE account")), "CREATE TABLE undone (id int)":
            marks.append(transaction.savepoint())
            execute_ddl(transaction, statement)
        for mark in reversed(marks):
            transaction.rollback_to(mark)
        self._run(transaction, "UPDATE account SET balance = balance + 1 WHERE id = 1")


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_no_write_is_lost(seeds):
    for seed in seeds:
        run_seed(seed, machine=Savepoints, disks=seed % 2 == 1)


@pytest.mark.slow
def test_discarding_the_writes_of_outer_savepoints_is_found(monkeypatch):
    discard = Transaction._discard_writes_outside
    monkeypatch.setattr(Transaction, "_discard_writes_outside", lambda self, catalog, _: discard(self, catalog, ()))
    assert first_failure(range(1), lambda replica: None, Savepoints, says="the accounts' sum") is not None


class UndoneReads(EngineMachine):
    """The roster is read through an altered copy, which a savepoint discards before the write."""

    ddl_share = 0

    def _works(self):
        return (self._go_off_duty,)

    def _go_off_duty(self, transaction, rng):
        mark = transaction.savepoint()
        execute_ddl(transaction, "ALTER TABLE duty ADD note text")
        present = [one for (one,) in self._rows(transaction, "SELECT id FROM duty WHERE present ORDER BY id")]
        transaction.rollback_to(mark)
        if len(present) > 1:
            self._run(transaction, f"UPDATE duty SET present = false WHERE id = {rng.choice(present)}")
        else:
            self._run(transaction, "UPDATE duty SET present = true")


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_undone_reads_prevent_write_skew(seeds):
    worlds = (run_seed(seed, machine=UndoneReads, disks=seed % 2 == 1) for seed in seeds)
    commits = [max(node.machine.effective for node in world.nodes) for world in worlds]
    assert sum(commits) > 5 * len(seeds)  # Without commits, the invariants hold trivially.


@pytest.mark.slow
def test_forgetting_the_reads_of_a_copy_is_found(monkeypatch):
    monkeypatch.setattr(SerializableTransaction, "_scan_original", lambda self, store: TableReads())
    # An undone alteration also counts as a scan, which alone would prevent the write skew.
    monkeypatch.setattr(SerializableTransaction, "note_alteration", lambda self, store: None)
    assert first_failure(range(5), lambda replica: None, UndoneReads, says="write skew") is not None
