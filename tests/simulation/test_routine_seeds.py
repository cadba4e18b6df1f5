"""DDL on routines and triggers beside writers, under crashes and partitions."""

import pytest

from exdbsim.routine_machine import RoutineMachine
from exdbsim.runs import first_failure, run_seed


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, machine=RoutineMachine, disks=seed % 2 == 1)


@pytest.mark.slow
def test_a_writer_that_bypasses_a_trigger_is_found(monkeypatch):
    monkeypatch.setattr("exdbsql.engine.ddl.ddl_commits.with_new_triggers", lambda *_: [])
    assert first_failure(range(40), lambda replica: None, RoutineMachine, says="bypassed the trigger") is not None


@pytest.mark.soak
def test_a_lost_routine_is_found(monkeypatch):
    monkeypatch.setattr("exdbsql.schema.model.preconditions._dependents", lambda *_: frozenset())
    assert first_failure(range(40), lambda replica: None, RoutineMachine, says="lost its routine") is not None
