"""NOT VALID constraints, also as the text of feature level 1, under crashes and partitions (R1)."""

from collections import Counter

import pytest

from exdbsim.engine_machine import OPENING, SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS
from exdbsql.schema.ddl.parser import parse_ddl


class Orphans(EngineMachine):
    """A NOT VALID foreign key to a unique index is added, validated and dropped while rows change."""

    schema = SCHEMA + (
        "CREATE TABLE parent (id int); CREATE UNIQUE INDEX ON parent (id);"
        "CREATE TABLE child (id int PRIMARY KEY, parent int);"
    )
    opening = (*OPENING, "INSERT INTO parent VALUES (0)", "INSERT INTO child VALUES (0, -1)")
    ddl = (
        *["ALTER TABLE child ADD CONSTRAINT fk FOREIGN KEY (parent) REFERENCES parent (id) NOT VALID"] * 4,
        *["ALTER TABLE child VALIDATE CONSTRAINT fk"] * 2,
        "ALTER TABLE child DROP CONSTRAINT fk",
    )
    ddl_share = 0

    def command(self, rng):
        return self.ddl_command(rng.choice(self.ddl), rng) if rng.random() < 0.15 else super().command(rng)

    def _works(self):
        return self._write, self._define

    def _write(self, transaction, rng):
        [(parent,)] = self._rows(transaction, "SELECT id FROM parent")
        number = rng.getrandbits(20)
        scripts = (
            f"DELETE FROM child WHERE parent = {parent}; UPDATE parent SET id = id + 1",
            f"INSERT INTO child VALUES ({number}, {parent})",
            f"UPDATE child SET id = id + {number}",
            f"DELETE FROM child WHERE parent <> {parent}",
        )
        for text in rng.choices(scripts, (6, 6, 2, 1))[0].split(";"):
            self._run(transaction, text)

    def _define(self, transaction, rng):
        self._write(transaction, rng)
        unchanged = ("COMMENT ON TABLE child IS 'x'", "COMMENT ON TABLE child IS NULL")
        for text in unchanged if self._keys() else self.ddl[:1]:
            transaction.execute_ddl(parse_ddl(text)[0])

    def _keys(self):
        return self.engine.dictionary.table("child").foreign_keys

    def _orphans(self):
        parents = {row[0] for row in self.engine.tables["parent"].rows_at().values()}
        return Counter(parent for _, parent in self.engine.tables["child"].rows_at().values() if parent not in parents)

    def apply(self, index, origin, command):
        had_key, before = self._keys(), self._orphans()
        result = super().apply(index, origin, command)
        for key in self._keys():
            assert not (had_key and self._orphans() - before), "a new orphan"
            assert not (key.is_valid and self._orphans()), "an orphan under a validated key"
        return result


class OlderOrphans(Orphans):
    first_level = 1


@pytest.mark.parametrize("machine", [Orphans, OlderOrphans])
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_verdicts_are_equal_and_constraints_hold(seeds, machine):
    for seed in seeds:
        run_seed(seed, machine=machine, disks=seed % 2 == 1)


@pytest.mark.parametrize(
    ("rule", "result", "machine", "says"),
    [
        ("engine.txn.certifying.certification.reference_violation", None, Orphans, "a new orphan"),
        ("engine.ddl.ddl_commits.links_to_recheck", NO_LINKS, Orphans, "a new orphan"),
        ("engine.upgrade.text_changes.validate_rows", None, OlderOrphans, "validated key"),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, rule, result, machine, says):
    monkeypatch.setattr(f"exdbsql.{rule}", lambda *arguments: result)
    assert first_failure(range(30), lambda replica: None, machine, says=says) is not None
