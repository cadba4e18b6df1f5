"""Nodes with different start-up schemas found no cluster together, and join one only through a snapshot."""

import pytest

from exdbsim.checks import Violation
from exdbsim.readings import Readings
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.host.starting_schema import SchemaAdmission

FEW = range(16)
REVIEW, REFUSE_FOUNDER = SchemaAdmission.review, SchemaAdmission._refuse_founder


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [FEW, pytest.param(range(16, 600), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    fates = set()
    for world in map(Readings, seeds):
        world.run()
        fates |= world.fates
    assert fates == {"admitted", "stopped"}


def compares_only_definitions(self, hello, own, refusal):
    return refusal if self._schema.refusal is None else REFUSE_FOUNDER(self, hello, own, refusal)


def compares_only_texts(self, hello, own, refusal):
    return None if hello.dictionary == own.dictionary else REFUSE_FOUNDER(self, hello, own, refusal)


def excuses_all(self, hello, own, refusal):
    return None if own.running else REVIEW(self, hello, own, refusal)


def excuses_none(self, hello, own, refusal):
    return refusal or REVIEW(self, hello, own, refusal)


@pytest.mark.parametrize(
    ("owner", "name", "broken", "symptom"),
    [
        (Core, "begin_elsewhere", property(lambda _: set(), lambda *_: None), "differ"),
        (SchemaAdmission, "_refuse_founder", compares_only_definitions, "founded on .*hash"),
        (SchemaAdmission, "_refuse_founder", compares_only_texts, "founded on ''"),
        (SchemaAdmission, "review", excuses_all, "has admitted"),
        (SchemaAdmission, "review", excuses_none, "has stopped"),
    ],
    ids=["no snapshot", "clauses", "refused schema", "new cluster", "old cluster"],
)
def test_a_broken_rule_is_found(monkeypatch, owner, name, broken, symptom):
    monkeypatch.setattr(owner, name, broken, raising=False)
    with pytest.raises(Violation, match=symptom):
        test_seeds(FEW)
