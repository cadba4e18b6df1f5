"""Role and privilege DDL in the definitions workload, under crashes and partitions."""

import pytest

from exdbsim.definition_machine import RoleMachine
from exdbsim.runs import first_failure, run_seed


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, machine=RoleMachine, disks=seed % 2 == 1)


def test_unchecked_privileges_are_found(monkeypatch):
    monkeypatch.setattr("exdbsql.schema.changes.apply.authorize_ddl", lambda *_: None)
    assert first_failure(range(20), lambda replica: None, RoleMachine, says="without the privilege") is not None
