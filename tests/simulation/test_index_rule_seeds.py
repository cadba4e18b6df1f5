"""Certification evaluates an index under the rules of the feature level that is active at each log position."""

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.engine.txn.certifying.certification import CertificationHistory
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.upgrade.index_rules import _BY_LEVEL as RULES
from exdbsql.replication.commit_ids import NAME_BYTES
from exdbsql.schema.errors import ConflictError
from logged_ddl import text_entry

INDEX = "CREATE UNIQUE INDEX address ON person (lower(email))"
SPELLINGS = ("İ", "i", "İ".lower())
"""The first equals the second under the current rules, and the third under the old ones."""


@pytest.fixture(autouse=True)
def entries_without_keys(monkeypatch):
    """The releases that wrote these levels sent no index keys."""
    monkeypatch.setattr("exdbsql.engine.txn.certifying.index_keys.CostlyKeys.for_entry", lambda *_: None)


class Emails(EngineMachine):
    """Compares each verdict with a scan of all rows. At level 1, the index also comes and goes."""

    schema = f"{SCHEMA} CREATE TABLE person (id int PRIMARY KEY, email text); {INDEX};"
    index, spellings, level = INDEX, SPELLINGS, 1
    first_level = ddl_share = 0
    replica = None

    def command(self, rng):
        if self.replica and self.replica.feature_level == 1 and rng.random() < 0.1:
            return text_entry(rng.choice((self.index, self.index, "DROP INDEX address")))
        return super().command(rng)

    def _works(self):
        return (self._register,)

    def _register(self, transaction, rng):
        number = len(self._rows(transaction, "SELECT id FROM person")) // 2 + rng.randrange(2)
        one, other = (f"'{spelling}{number}'" for spelling in rng.sample(self.spellings, 2))
        if rng.random() < 0.3:
            self._run(transaction, f"UPDATE person SET email = {one} WHERE email = {other}")
        else:
            self._run(transaction, f"INSERT INTO person VALUES ({rng.getrandbits(30)}, {one})")

    def apply(self, index, origin, command):
        if not (self.replica and command.startswith(b"T")):
            return super().apply(index, origin, command)
        is_duplicate = self._is_duplicate(WriteSet.from_bytes(command[1 + NAME_BYTES :]))
        result = super().apply(index, origin, command)
        assert isinstance(result, ConflictError) or is_duplicate == (result is not None), "wrong verdict"
        return result

    def _is_duplicate(self, write_set):
        store = self.engine.tables["person"]
        writes = next((table.rows for table in write_set.tables if table.table_id == store.definition.id), {})
        values = [self._lower(email) for _, email in (store.rows_at() | writes).values()]
        return "address" in store.indexes and any(values.count(self._lower(email)) > 1 for _, email in writes.values())

    def _lower(self, text):
        return text.replace("İ", "i") if self.replica.feature_level else text.lower()


class Patterns(Emails):
    """At level 1, the pattern matches the letter d. At level 2, it matches a digit."""

    index = r"CREATE UNIQUE INDEX address ON person (substr(email, 2), (left(email, 1) SIMILAR TO '\d'))"
    schema = f"{SCHEMA} CREATE TABLE person (id int PRIMARY KEY, email text); {index};"
    spellings, level = ("1", "d", "x"), 2

    def _lower(self, text):
        return text[1:], text[0] == ("1" if self.replica.feature_level == 2 else "d")


class HistoryWithoutRules(CertificationHistory):
    """Ignores both the rules that a snapshot carries over and those that the applier sets afterwards."""

    rules = property(lambda self: None, lambda self, rules: None)


class LateActivation(World):
    def client(self):
        for node in self.nodes:
            if node.up:
                node.machine.replica = node.replica
        super().client()
        node = self.rng.choice(self.nodes)
        is_member = node.up and node.replica.core.phase in IN_CLUSTER and not node.replica.is_leaving
        level = node.replica.feature_level + 1 if is_member else 0
        if self.faults and is_member and level <= node.machine.level and self.rng.random() < 0.03 * node.machine.level:
            node.replica.submit_feature_level(level)
            self.turn(node)


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 60), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.parametrize("machine", [Emails, Patterns])
def test_verdicts_follow_the_rules_of_the_active_level(machine, seeds):
    for seed in seeds:
        run_seed(seed, machine=machine, kind=LateActivation, disks=seed % 2 == 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "broken"),
    [
        ("engine.upgrade.index_rules._BY_LEVEL", {0: RULES[1], 1: RULES[1]}),
        ("engine.upgrade.index_rules._BY_LEVEL", {0: RULES[0], 1: RULES[0]}),
        ("engine.upgrade.index_rules._different", lambda index, old: index),
        ("engine.upgrade.index_rules.same", lambda *values: True),
        ("engine.replication.snapshot_import._install_history", lambda *arguments: None),
        ("engine.mvcc.tables.table.StoredTable.retired_indexes", lambda store: ()),
        ("engine.replication.snapshot_import.CertificationHistory", HistoryWithoutRules),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, rule, broken):
    monkeypatch.setattr(f"exdbsql.{rule}", broken)
    assert first_failure(range(60), lambda replica: None, Emails, kind=LateActivation, says="verdict") is not None


@pytest.mark.slow
@pytest.mark.parametrize("levels", [(0,), (0, 1, 2)])
def test_the_rules_of_level_2_at_another_level_are_found(monkeypatch, levels):
    monkeypatch.setattr("exdbsql.engine.upgrade.index_rules._BY_LEVEL", {at: RULES[min(at, 1)] for at in levels})
    assert first_failure(range(60), lambda replica: None, Patterns, kind=LateActivation, says="verdict") is not None
