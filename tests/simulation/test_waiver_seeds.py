"""Writes that waive a foreign key beside writes that do not, under crashes and partitions (R1, R2)."""

from collections import Counter

import pytest

from exdbsim.engine_machine import OPENING, SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.certifying import certification
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.schema.ddl.parser import parse_ddl


class Waivers(EngineMachine):
    """Only odd parents are ever written without checks, so an even one must never have an orphan.

    A transaction may have both kinds of statements. Each unchecked one leaves a row in `waived`.
    """

    schema = SCHEMA + (
        "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE waived (id int PRIMARY KEY);"
        "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent);"
    )
    opening = (*OPENING, "INSERT INTO parent VALUES (0), (1), (2), (3)")
    ddl_share = 0

    def _works(self):
        return self._checked, self._as_replica, self._as_replica, self._with_disabled_triggers

    def _checked(self, transaction, rng):
        parent, number = rng.choice((0, 2)), rng.getrandbits(20)
        scripts = (
            f"INSERT INTO parent VALUES ({parent}) ON CONFLICT DO NOTHING; INSERT INTO child VALUES ({number}, {parent})",
            f"DELETE FROM child WHERE parent = {parent}; DELETE FROM parent WHERE id = {parent}",
            f"UPDATE child SET id = id + {number} WHERE parent % 2 = 1",
        )
        for text in rng.choices(scripts, (4, 4, 1))[0].split(";"):
            self._run(transaction, text)

    def _unchecked(self, transaction, rng):
        parent, number = rng.choice((1, 3, 5)), rng.getrandbits(20)
        texts = (f"INSERT INTO child VALUES ({number}, {parent})", f"DELETE FROM parent WHERE id = {parent}")
        self._run(transaction, rng.choice(texts))
        self._run(transaction, f"INSERT INTO waived VALUES ({number})")

    def _as_replica(self, transaction, rng):
        transaction.given_values = SessionValues()
        transaction.given_values.is_replica = True
        self._unchecked(transaction, rng)
        transaction.given_values.is_replica = False
        self._checked(transaction, rng)

    def _with_disabled_triggers(self, transaction, rng):
        for word, work in (("DISABLE", self._unchecked), ("ENABLE", self._checked)):
            for table in ("parent", "child"):
                text = f"ALTER TABLE {table} {word} TRIGGER ALL"
                transaction.execute_ddl(parse_ddl(text)[0])
            work(transaction, rng)

    def _orphans(self):
        parents = self.engine.tables["parent"].rows_at()
        return Counter(parent for _, parent in self.engine.tables["child"].rows_at().values() if parent not in parents)

    def apply(self, index, origin, command):
        before, waived = self._orphans(), self.engine.tables["waived"].count()
        result = super().apply(index, origin, command)
        new = self._orphans() - before
        assert all(parent % 2 for parent in new), "an orphan that was not waived"
        assert not new or self.engine.tables["waived"].count() > waived, "an orphan of a checked transaction"
        if getattr(result, "sqlstate", None) == "23503":
            assert any(f"=({even})" in result.detail for even in (0, 2)), "a waived value was refused"
        return result


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_verdicts_are_equal_and_only_waived_values_have_orphans(seeds):
    for seed in seeds:
        run_seed(seed, machine=Waivers, disks=seed % 2 == 1)


def test_a_waiver_of_the_whole_key_is_found(monkeypatch):
    check = certification.reference_violation
    monkeypatch.setattr(certification, "reference_violation", lambda *given: None if given[-1] else check(*given))
    assert first_failure(range(30), lambda replica: None, Waivers, says="not waived") is not None


def test_waivers_that_miss_the_log_are_found(monkeypatch):
    encode = WriteSet.to_bytes
    monkeypatch.setattr(WriteSet, "to_bytes", lambda it: encode(WriteSet(it.snapshot_position, it.tables, it.read_set)))
    assert first_failure(range(30), lambda replica: None, Waivers, says="was refused") is not None
