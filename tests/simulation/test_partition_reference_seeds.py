"""A foreign key between partitioned tables, while rows move and a referenced partition is detached and attached."""

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from logged_ddl import execute_ddl


class ReferencingMachine(EngineMachine):
    schema = SCHEMA + (
        "CREATE TABLE parent (id int PRIMARY KEY) PARTITION BY LIST (id);"
        "CREATE TABLE parent0 PARTITION OF parent FOR VALUES IN (0);"
        "CREATE TABLE parent1 PARTITION OF parent FOR VALUES IN (1);"
        "CREATE TABLE child (parent int REFERENCES parent ON UPDATE CASCADE) PARTITION BY LIST (parent);"
        "CREATE TABLE child0 PARTITION OF child FOR VALUES IN (0); CREATE TABLE child1 PARTITION OF child DEFAULT;"
    )
    ddl_share = 0

    def _works(self):
        return self._insert, self._insert, self._insert, self._move, self._detach_or_attach

    def _insert(self, transaction, rng):
        if not self._rows(transaction, "SELECT id FROM parent"):
            self._run(transaction, "INSERT INTO parent VALUES (0)")
        self._run(transaction, "INSERT INTO child SELECT id FROM parent")

    def _move(self, transaction, rng):
        if transaction.dictionary.table("parent1").partition_of:
            for (key,) in self._rows(transaction, "SELECT id FROM parent")[:1]:
                self._run(transaction, f"DELETE FROM child WHERE parent <> {key}")
                self._run(transaction, f"DELETE FROM parent WHERE id <> {key}")
                self._run(transaction, "UPDATE parent SET id = 1 - id")

    def _detach_or_attach(self, transaction, rng):
        if transaction.dictionary.table("parent1").partition_of:
            self._run(transaction, "DELETE FROM child1")
            execute_ddl(transaction, "ALTER TABLE parent DETACH PARTITION parent1")
        else:
            execute_ddl(transaction, "ALTER TABLE parent ATTACH PARTITION parent1 FOR VALUES IN (1)")

    def _look(self):
        super()._look()
        for key in (0, 1):
            parent, child = self.engine.table(f"parent{key}"), self.engine.table(f"child{key}")
            assert {*parent.rows_at().values(), *child.rows_at().values()} <= {(key,)}, "a row is in the wrong leaf"
            assert not child.count() or (parent.count() and parent.definition.partition_of), "a child has no parent"


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 30), marks=pytest.mark.soak)], ids=["few", "many"])
def test_every_child_keeps_its_parent(seeds):
    for seed in seeds:
        run_seed(seed, machine=ReferencingMachine, disks=seed % 2 == 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "result"),
    [
        ("txn.integrity.foreign_key_checks.new_orphans", ()),
        ("txn.integrity.foreign_key_checks._gone", {}),
        pytest.param("ddl.reference_checks.shrunk_references", (), marks=pytest.mark.soak),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, rule, result):
    monkeypatch.setattr(f"exdbsql.engine.{rule}", lambda *arguments: result)
    assert first_failure(range(30), lambda replica: None, ReferencingMachine, says="has no parent") is not None
