"""Role and privilege DDL in the definitions workload, under crashes and partitions."""

import pytest

from exdbsim.definition_machine import RoleMachine
from exdbsim.runs import first_failure, run_seed


class OlderRoles(RoleMachine):
    """At feature level 1, the log has the text of a statement, and every node checks its privileges."""

    first_level = 1


@pytest.mark.parametrize("machine", [RoleMachine, OlderRoles])
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds, machine):
    for seed in seeds:
        run_seed(seed, machine=machine, disks=seed % 2 == 1)


def test_unchecked_privileges_are_found(monkeypatch):
    monkeypatch.setattr("exdbsql.schema.changes.apply.authorize_ddl", lambda *_: None)
    assert first_failure(range(20), lambda replica: None, OlderRoles, says="without the privilege") is not None
