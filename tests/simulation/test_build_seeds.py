"""R15: an entry has the same result whether a node has prepared it fully, partly or not at all."""

import pytest

from exdbsim.runs import SeedFailure, run_kind
from exdbsql.engine.mvcc.builds.journal import Journal
from exdbsql.engine.mvcc.builds.table_build import TableBuild
from exdbsql.replication.large import preparations
from exdbsql.schema.threads import jobs


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(jobs, "FIRST_STEP_ITEMS", 4)
    monkeypatch.setattr(jobs, "MOST_STEP_ITEMS", 4)
    monkeypatch.setattr(jobs, "STEP_S", 1e9)
    monkeypatch.setattr(preparations, "ENTRY_BYTES", 0)


@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 10))])
def test_seed(seed):
    run_kind(seed, "builds")


@pytest.mark.soak
def test_many_seeds():
    for seed in range(10, 300):
        run_kind(seed, "builds")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "method", "broken"),
    [(Journal, "take", lambda journal: {}), (TableBuild, "continues_as", lambda build, fresh: True)],
    ids=["no catching up", "outdated values"],
)
def test_a_broken_rule_is_found(monkeypatch, owner, method, broken):
    monkeypatch.setattr(owner, method, broken)
    with pytest.raises(SeedFailure):
        for seed in range(60):
            run_kind(seed, "builds")
