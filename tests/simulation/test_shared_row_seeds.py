"""Certification validates the rows that a transaction has locked but not written, with and without DDL of its own.

Under REPEATABLE READ, a transaction locks a gate and copies its value into a witness. The gate must still have that
value when the witness commits. The simulator takes no real locks, so every change of a gate is like an optimistic
commit that was already under way.
"""

from types import SimpleNamespace

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.ddl import ddl_commits
from exdbsql.engine.ddl.truncation import replace_by_empty
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.certifying import certification
from exdbsql.engine.txn.reading.read_set import TableReads
from exdbsql.schema.model.objects.access import SUPERUSER
from logged_ddl import execute_ddl

GATES = 3


class Gates(EngineMachine):
    schema = SCHEMA + (
        "CREATE TABLE gate (id int PRIMARY KEY, turn int); CREATE TABLE witness (id int PRIMARY KEY, gate int, turn int);"
    )
    opening = (*EngineMachine.opening, f"INSERT INTO gate SELECT n, 0 FROM generate_series(1, {GATES}) n")
    ddl_share = 0
    isolations = ("repeatable read",)
    changes = ("_turn", "_turn_all", "_truncate", "_redefine")
    takes_locks = has_ddl = True

    def _works(self):
        return *[self._witness] * len(self.changes), *[getattr(self, name) for name in self.changes]

    def _witness(self, transaction, rng):
        if self.has_ddl:
            execute_ddl(transaction, f"CREATE SEQUENCE s{rng.getrandbits(40)}")
        shared, gate = TableReads(), rng.randint(1, GATES)
        shared.keys.add(gate)
        transaction.shared = {transaction.table("gate"): shared}
        self._run(transaction, f"INSERT INTO witness SELECT {rng.getrandbits(30)}, * FROM gate WHERE id = {gate}")

    def _turn(self, transaction, rng):
        self._run(transaction, f"INSERT INTO gate VALUES ({rng.randint(1, GATES)}, 0) ON CONFLICT DO NOTHING")
        self._run(transaction, f"UPDATE gate SET turn = turn + 1 WHERE id = {rng.randint(1, GATES)}")

    def _turn_all(self, transaction, rng):
        execute_ddl(transaction, f"ALTER TABLE gate DROP turn, ADD turn int DEFAULT {rng.getrandbits(20)}")

    def _truncate(self, transaction, rng):
        replace_by_empty(self.engine, transaction, [transaction.table("gate")], SUPERUSER)

    def _redefine(self, transaction, rng):
        execute_ddl(transaction, "ALTER TABLE gate DROP CONSTRAINT IF EXISTS own")
        execute_ddl(transaction, "ALTER TABLE gate ADD CONSTRAINT own FOREIGN KEY (id) REFERENCES gate")

    def _commit(self, transaction):
        if transaction.shared and self.takes_locks:
            transaction.takes_locks = True
            transaction.locker = SimpleNamespace(shared_reads=lambda transaction: transaction.shared)
        return super()._commit(transaction)

    def apply(self, index, origin, command):
        before = set(self.engine.table("witness").rows_at())
        result = super().apply(index, origin, command)
        for number, gate, turn in self.engine.table("witness").rows_at().values():
            assert number in before or self.engine.table("gate").newest(gate) == (gate, turn), "a locked row changed"
        return result


class OlderGates(Gates):
    """At level 4, a redefinition counts as a rewrite, so the history never has the key `REDEFINED`."""

    first_level = 4

    def _look(self):
        super()._look()
        assert certification.REDEFINED not in self.engine.table("gate").touched


class QuietGates(Gates):
    """Only the definition of the gates changes, so certification may refuse no witness."""

    changes = ("_redefine",)

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._witnesses = set()

    def _commit(self, transaction):
        command = super()._commit(transaction)
        if transaction.shared:
            self._witnesses.add(command)
        return command

    def apply(self, index, origin, command):
        result = super().apply(index, origin, command)
        assert command not in self._witnesses or "table gate" not in str(result), "a witness was refused"
        return result


def variant(machine, **attributes):
    return type(machine.__name__, (machine,), attributes)


def finds(machine, says, **attributes):
    return first_failure(range(30), lambda replica: None, variant(machine, **attributes), says=says) is not None


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 12), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.parametrize("has_ddl", [False, True])
@pytest.mark.parametrize(
    ("machine", "takes_locks"), [(Gates, False), (Gates, True), (OlderGates, True), (QuietGates, True)]
)
def test_a_witness_commits_only_beside_its_gate(seeds, machine, takes_locks, has_ddl):
    machine = variant(machine, takes_locks=takes_locks, has_ddl=has_ddl)
    worlds = (run_seed(seed, machine=machine, disks=seed % 2 == 1) for seed in seeds)
    witnesses = [max(node.machine.engine.table("witness").count() for node in world.nodes) for world in worlds]
    assert sum(witnesses) > 0  # Without commits, the invariants hold trivially.


@pytest.mark.slow
@pytest.mark.parametrize("has_ddl", [False, True])
def test_an_entry_that_trusts_its_waiting_locks_is_found(monkeypatch, has_ddl):
    original = commits.read_set_of
    monkeypatch.setattr(commits, "read_set_of", lambda txn, reads: () if txn.takes_locks else original(txn, reads))
    assert finds(Gates, "a locked row changed", has_ddl=has_ddl)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["_turn_all", "_truncate"])
def test_a_rewrite_that_counts_as_a_redefinition_is_found(monkeypatch, change):
    monkeypatch.setattr(ddl_commits, "REWRITTEN", certification.REDEFINED)
    assert finds(Gates, "a locked row changed", has_ddl=False, changes=("_turn", change))


@pytest.mark.slow
@pytest.mark.parametrize("has_ddl", [False, True])
def test_a_redefinition_that_counts_as_a_rewrite_is_found(monkeypatch, has_ddl):
    monkeypatch.setattr(ddl_commits, "REDEFINED", certification.REWRITTEN)
    assert finds(QuietGates, "a witness was refused", has_ddl=has_ddl)
