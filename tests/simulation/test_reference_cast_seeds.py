"""A foreign key from char(n) to text ignores the padding from the entry that activates feature level 4."""

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.engine.log.features import EntryRules


class Codes(EngineMachine):
    schema = SCHEMA + (
        "CREATE TABLE parent (id text PRIMARY KEY);"
        "CREATE TABLE child (id int PRIMARY KEY, code char(2) REFERENCES parent DEFERRABLE INITIALLY DEFERRED);"
        "CREATE INDEX ON child (code);"
    )
    first_level = ddl_share = 0

    def _works(self):
        return self._insert, self._insert, self._delete

    def _insert(self, transaction, rng):
        code = f"{rng.randrange(6)}{rng.choice(('', ' '))}"
        self._run(transaction, f"INSERT INTO parent VALUES ('{code}') ON CONFLICT DO NOTHING")
        self._run(transaction, f"INSERT INTO child VALUES ({rng.getrandbits(30)}, '{code}')")

    def _delete(self, transaction, rng):
        code = f"{rng.randrange(6)}{rng.choice(('', ' '))}"
        change = rng.choice(("DELETE FROM child", "UPDATE child SET id = id", "SELECT id FROM child"))
        self._run(transaction, f"{change} WHERE code = '{code}'")
        self._run(transaction, f"DELETE FROM parent WHERE id = '{code}'")

    def apply(self, index, origin, command):
        before = set(self.engine.table("child").rows_at())
        result = super().apply(index, origin, command)
        parents = set(self.engine.table("parent").rows_at())
        for key, code in self.engine.table("child").rows_at().values():
            wanted = code.rstrip() if self.replication.log.level >= 4 else code
            assert wanted in parents or (key in before and code in parents), "a child has no parent"
        return result


class LateActivation(World):
    def client(self):
        super().client()
        node = self.rng.choice(self.nodes)
        is_member = node.up and node.replica.core.phase in IN_CLUSTER and not node.replica.is_leaving
        if self.faults and is_member:
            level = 4 if node.machine.engine.table("child").count() > 2 else 3
            if node.replica.feature_level < level:
                node.replica.submit_feature_level(level)
                self.turn(node)


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 30), marks=pytest.mark.soak)], ids=["few", "many"])
def test_every_child_keeps_its_parent(seeds):
    for seed in seeds:
        run_seed(seed, machine=Codes, kind=LateActivation, disks=seed % 2 == 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "result"),
    [
        ("engine.upgrade.levels.EntryRules", EntryRules(casts_references=True)),
        ("engine.upgrade.levels.EntryRules", EntryRules(casts_references=False)),
        ("engine.txn.integrity.foreign_keys.Reference._cast_children", []),
        ("engine.txn.integrity.foreign_key_checks._keeps_padding", False),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, rule, result):
    monkeypatch.setattr(f"exdbsql.{rule}", lambda *arguments, **options: result)
    assert first_failure(range(30), lambda replica: None, Codes, kind=LateActivation, says="has no parent") is not None
